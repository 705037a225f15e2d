//! Trials of the takeover of imported clusters, and of their later operations.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use tsinfra::apply;
use tsinfra::apply::lock_guard::LockRequest;
use tsinfra::plan::PlanPurpose;
use tsinfra::plan::operation::Operation;
use tsinfra::rehearsal::faults::fault::Fault;
use tsinfra::rehearsal::matrix::{self, TrialOperation};
use tsinfra::rehearsal::soak::{exhaustive_cases, random_case, run_all};
use tsinfra::survey::{self, PlanRequest};

use crate::layouts::{self, LAYOUTS, REQUEST};
use crate::named_requests::{LOCK_TAKEN, Request, STATE_SAVED_AGAIN, assert_survives, first};
use crate::simulated::block_on;

/// Returns the operations on each layout. The takeover replaces the operation that creates the cluster.
fn operations() -> Vec<TrialOperation> {
    let of_layout = |(name, yaml): (&str, &str)| {
        let sandbox = layouts::installed(yaml);
        let imported = layouts::import(&sandbox, &REQUEST).unwrap();
        let (base, consents) = (sandbox.snapshot(), Vec::from_iter(imported.consents));
        let stack = tsinfra::language::read(name, &imported.text).unwrap();
        let request = PlanRequest {
            stack: &stack,
            digest: "",
            operation: Operation::Apply,
            consents: &consents,
        };
        let plan = block_on(survey::plan(&sandbox, &request)).unwrap();
        let lock = LockRequest {
            holder: "anna".to_owned(),
            purpose: "apply".to_owned(),
            timeout: Duration::ZERO,
        };
        assert!(
            block_on(apply::run(&sandbox, &plan, &lock, &AtomicBool::new(false), |_| (), |_| ()))
                .is_complete(&plan)
        );
        let mut all = block_on(matrix::operations_in(name, &stack, sandbox.snapshot()));
        all[0] = block_on(TrialOperation::new(
            format!("{name}: take over"),
            base,
            stack.clone(),
            PlanPurpose::Apply,
            consents,
        ));
        all
    };
    LAYOUTS.into_iter().flat_map(of_layout).collect()
}

#[test]
#[cfg_attr(not(feature = "live"), ignore = "slow; needs --features live")]
fn imported_clusters_survive_faults() {
    let operations = operations();
    let broken = operations.iter().filter(|it| !it.baseline.violations.is_empty());
    let broken: Vec<String> =
        broken.map(|it| format!("{}: {}", it.name, it.baseline.violations.join("; "))).collect();
    assert!(broken.is_empty(), "{}", broken.join("\n"));
    // The only mnode is deleted and has no StatefulSet, and the tag `latest` hides the version of the other members.
    let orphaned = (first("delete/Pod/tsdb/power-tdengine-0"), Fault::SetOrphaned);
    assert_survives(&operations, "tdengine-chart: upgrade all at once", &[orphaned]);
    // A different database responds when an interrupted takeover re-creates a StatefulSet.
    let replaced = (
        first("take over PersistentVolumeClaim/tsdb/map-confignode-confignode-1"),
        Fault::AnotherDatabase,
    );
    let orphaned = (first("relabel/Pod/tsdb/confignode-2"), Fault::SetOrphaned);
    assert_survives(&operations, "iotdb-chart: take over", &[replaced, orphaned]);
    // A node fails before the takeover, which changes the status of the foreign objects.
    let killed = (first("take over Secret/tsdb/sh.helm"), Fault::CrashBefore);
    let lost = (first("save the state"), Fault::NodeLost);
    assert_survives(&operations, "tdengine-chart: take over", &[lost, killed]);
    // The StatefulSet is deleted before the last PVC is taken over.
    let lost =
        (first("take over PersistentVolumeClaim/tsdb/taosdata-tdengine-2"), Fault::RequestLost);
    let orphaned = (STATE_SAVED_AGAIN, Fault::SetOrphaned);
    assert_survives(&operations, "tdengine-manifests: take over", &[lost, orphaned]);
    // The pods are deleted with their StatefulSet before the log PVCs are taken over.
    let deleted =
        (first("take over PersistentVolumeClaim/tsdb/power-tdengine-taosdata"), Fault::SetDeleted);
    let killed = (
        first("take over PersistentVolumeClaim/tsdb/power-tdengine-taoslog-power-tdengine-1"),
        Fault::CrashBefore,
    );
    assert_survives(&operations, "tdengine-chart: take over", &[deleted, killed]);
    // Two manual scale-ins also stop a member that must receive a vgroup.
    let scaled =
        [2, 17].map(|nth| (Request { words: "tell/tdengine/vgroup/2", nth }, Fault::Scaled));
    assert_survives(&operations, "tdengine-manifests: scale in", &scaled);
    // The moves need a repair first, and the repair needs a ConfigNode that was scaled away.
    let scaled = (Request { nth: 4, ..LOCK_TAKEN }, Fault::Scaled);
    let replaced = (Request { nth: 8, ..LOCK_TAKEN }, Fault::AnotherDatabase);
    assert_survives(&operations, "iotdb-2022-chart: scale out with migration", &[scaled, replaced]);
    let mut cases = exhaustive_cases(&operations);
    // Every fault at every request of two takeovers, and a random sample of all operations.
    let is_exhaustive =
        |name: &str| ["iotdb-chart: take over", "tdengine-manifests: take over"].contains(&name);
    cases.retain(|(index, _)| is_exhaustive(&operations[*index].name));
    cases.extend(
        (0..1500).map(|number| random_case(&operations, (crate::seed::seed() << 32) + number)),
    );
    let (summary, failures) = run_all(&operations, &cases);
    if let Some(failure) = failures.first() {
        let all: Vec<String> = failures
            .iter()
            .map(|it| {
                format!(
                    "{} under {:?}: {}",
                    it.operation,
                    it.faults,
                    it.report.violations.join("; ")
                )
            })
            .collect();
        panic!(
            "{} of {} failed:\n{}\n\n{}",
            all.len(),
            summary.trials,
            all.join("\n"),
            failure.report.journal.join("\n")
        );
    }
    assert!(summary.trials > 2000, "{}", summary.trials);
}

#[test]
fn takeover_converges_after_a_deleted_stateful_set_and_a_new_config_node() {
    let deleted =
        (first("take over PersistentVolumeClaim/tsdb/data-datanode-2"), Fault::SetDeleted);
    let scaled = (first("relabel/Pod/tsdb/confignode-0"), Fault::Autoscaled);
    assert_survives(&operations(), "iotdb-2022-chart: take over", &[deleted, scaled]);
}

/// The moves need a repair first, and the repair needs a member whose StatefulSet is missing.
#[test]
#[cfg_attr(not(feature = "live"), ignore = "slow; needs --features live")]
fn repair_is_possible_after_a_scaled_down_stateful_set_was_deleted() {
    let operations = operations();
    let scaled = (first("update StatefulSet/tsdb/datanode"), Fault::Scaled);
    let lost = (Request { nth: 13, ..LOCK_TAKEN }, Fault::NodeLost);
    let orphaned = (Request { nth: 29, ..LOCK_TAKEN }, Fault::SetOrphaned);
    let name = "iotdb-2022-chart: scale out with migration";
    assert_survives(&operations, name, &[scaled, lost, orphaned]);
}
