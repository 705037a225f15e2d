//! Database options, compared with the recorded rows of `ins_databases`.

use db_engine::cluster::{ClusterSpec, DatabaseSpec, EngineKind};
use db_engine::drivers::driver;
use db_engine::tdengine::options::OPTIONS;

use super::moments::{STEADY, spec, td, topology_at};

/// The statements or refusals for a database, where `r3` exists with `current` in place of the recorded values.
fn planned(
    name: &str,
    keep: Option<u32>,
    wanted: &[(&str, &str)],
    current: &[(&str, &str)],
) -> Vec<String> {
    let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    let options = wanted.iter().map(owned).collect();
    let database =
        DatabaseSpec { replicas: 3, retention_days: keep, options, ..DatabaseSpec::default() };
    let cluster = ClusterSpec { databases: [(name.to_owned(), database)].into(), ..spec() };
    let mut topology = topology_at(STEADY);
    topology.database_options.get_mut("r3").unwrap().extend(current.iter().map(owned));
    match driver(EngineKind::Tdengine).pending_changes(&cluster, &[td(0)], &topology) {
        Ok(changes) => {
            let changes = changes.into_iter().filter(|it| it.name.starts_with("database/"));
            changes.map(|it| it.statement.unwrap().text).collect()
        }
        Err(refused) => refused.into_iter().map(|it| it.reason).collect(),
    }
}

#[test]
fn every_default_is_the_recorded_value() {
    let recorded = topology_at(STEADY).database_options;
    assert_eq!(recorded.keys().collect::<Vec<_>>(), ["r1", "r3"]);
    for option in OPTIONS {
        assert_eq!(recorded["r3"][option.name], option.default_value(), "{}", option.name);
    }
}

#[test]
fn a_new_database_gets_its_options() {
    let options = [
        ("precision", "us"),
        ("duration", "36h"),
        ("single_stable", "true"),
        ("table_prefix", "-2"),
    ];
    assert_eq!(
        planned("new", Some(7), &options, &[]),
        [
            "CREATE DATABASE `new` REPLICA 3 KEEP 7d PRECISION 'us' DURATION 36h SINGLE_STABLE 1 TABLE_PREFIX -2 \
          WAL_LEVEL 2 WAL_FSYNC_PERIOD 0"
        ]
    );
    assert!(planned("new", None, &[("duration", "200d")], &[])[0].contains("more than 121d"));
}

#[test]
fn only_differing_options_are_altered() {
    let options =
        [("precision", "ms"), ("cachemodel", "both"), ("buffer", "256"), ("pages", "512")];
    assert_eq!(
        planned("r3", None, &options, &[]),
        ["ALTER DATABASE `r3` CACHEMODEL 'both'", "ALTER DATABASE `r3` PAGES 512"]
    );
}

#[test]
fn changes_that_tdengine_rejects_or_ignores_are_refused() {
    for (refused, reason) in [
        (
            planned("r3", None, &[("precision", "us")], &[]),
            "has `precision` ms, but the stack sets us",
        ),
        (
            planned("r3", None, &[("wal_retention_size", "-1")], &[]),
            "cannot change `wal_retention_size` to -1",
        ),
        (planned("r3", Some(60), &[], &[("duration", "50d")]), "three times `duration` (50d)"),
        (
            planned("r3", None, &[("minrows", "500")], &[("maxrows", "200")]),
            "exceed `maxrows` (200)",
        ),
    ] {
        assert!(refused.len() == 1 && refused[0].contains(reason), "{refused:?}");
    }
}
