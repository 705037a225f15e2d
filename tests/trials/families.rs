//! The families of operations. The gate runs each family's stored cases, and exploration searches
//! for more.

use std::collections::BTreeSet;

use crate::replay::{assert_cases_pass, assert_sample_passes, regressions, sample};
use crate::search::search;
use crate::seed::seed;
use crate::subject::{StoredCase, Subject};
use crate::{backups, examples, imports, maintenance, rows, separation, users, zones};

fn subjects(operations: impl IntoIterator<Item = impl Into<Subject>>) -> Vec<Subject> {
    operations.into_iter().map(Into::into).collect()
}

macro_rules! search_test {
    ($name:ident, $operations:expr) => {
        #[test]
        #[ignore = ".ci/explore fast"]
        fn new_faults_break_no_rule() {
            let failures = search(&subjects($operations), seed(), &regressions(stringify!($name)));
            assert!(failures.is_empty(), "{}", failures.join("\n\n"));
        }
    };
}

macro_rules! families_with_a_sample {
    ($($(#[$stage:meta])? $name:ident: $operations:expr,)*) => {
        const SAMPLED: &[&str] = &[$(stringify!($name)),*];

        $(mod $name {
            use super::*;

            #[test]
            $(#[$stage])?
            fn stored_cases_pass() {
                let subjects = subjects($operations);
                assert_sample_passes(&sample(stringify!($name)), &subjects);
                assert_cases_pass(&regressions(stringify!($name)), &subjects);
            }

            search_test!($name, $operations);
        })*
    };
}

/// For the families that repeat the operations of a family with a sample.
macro_rules! variants {
    ($($name:ident: $operations:expr,)*) => {
        const VARIANTS: &[&str] = &[$(stringify!($name)),*];

        $(mod $name {
            use super::*;

            search_test!($name, $operations);
        })*

        #[test]
        #[ignore = ".ci/run fast"]
        fn regressions_of_variants_pass() {$(
            let file = regressions(stringify!($name));
            // Preparing a family's operations takes several seconds.
            if !file.read::<StoredCase>().is_empty() {
                assert_cases_pass(&file, &subjects($operations));
            }
        )*}
    };
}

families_with_a_sample! {
    quickstart: examples::operations("quickstart"),
    #[ignore = ".ci/run fast"]
    iotdb_cloud: examples::operations("iotdb-cloud"),
    #[ignore = ".ci/run fast"]
    iotdb_local: examples::operations("iotdb-local"),
    #[ignore = ".ci/run fast"]
    iotdb_elastic: examples::operations("iotdb-elastic"),
    #[ignore = ".ci/run fast"]
    tdengine: examples::operations("tdengine"),
    #[ignore = ".ci/run fast"]
    kaiwudb: examples::operations("kaiwudb"),
    #[ignore = ".ci/run fast"]
    directories: examples::directories(),
    #[ignore = ".ci/run fast"]
    takeovers: imports::takeovers(),
    #[ignore = ".ci/run fast"]
    backup_commands: backups::subjects(),
    #[ignore = ".ci/run fast"]
    maintenance_commands: maintenance::subjects(),
    #[ignore = ".ci/run fast"]
    writing_client: rows::subjects(),
    #[ignore = ".ci/run fast"]
    shared_nodes: separation::operations(),
    #[ignore = ".ci/run fast"]
    three_zones: zones::subjects(),
    #[ignore = ".ci/run fast"]
    application_users: users::operations(),
}

variants! {
    iotdb_nvme: examples::operations("iotdb-nvme"),
    minimal: examples::minimal(),
    iotdb_production: examples::operations("iotdb-production"),
    tdengine_production: examples::operations("tdengine-production"),
    kaiwudb_production: examples::operations("kaiwudb-production"),
    modules_cloud: examples::operations("modules-cloud"),
    modules_local: examples::operations("modules-local"),
    two_sites: examples::operations("two-sites"),
    seed_pools: examples::seed_pool_migrations(),
    imported: imports::later_operations(),
}

#[test]
fn every_file_of_cases_belongs_to_a_family() {
    let samples = SAMPLED.iter().map(|family| sample(family).path);
    let families = SAMPLED.iter().chain(VARIANTS);
    let read: BTreeSet<_> =
        families.map(|family| regressions(family).path).chain(samples).collect();
    for directory in BTreeSet::from_iter(read.iter().filter_map(|file| file.parent())) {
        for entry in directory.read_dir().expect("the directory exists").flatten() {
            assert!(read.contains(&entry.path()), "no test reads {}", entry.path().display());
        }
    }
}
