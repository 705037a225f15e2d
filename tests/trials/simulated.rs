//! Fault-injection trials of every example stack, with a fixed sample of injection points and seeded random faults. The `live`
//! feature runs a larger sample instead. `examples/soak.rs` tries every injection point and any number of seeds.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use tsinfra::apply;
use tsinfra::apply::lock_guard::LockRequest;
use tsinfra::k8s::object::Kind;
use tsinfra::plan::PlanPurpose;
use tsinfra::plan::operation::Operation;
use tsinfra::rehearsal::faults::fault::Fault;
use tsinfra::rehearsal::matrix::{self, TrialOperation, operations};
use tsinfra::rehearsal::soak::{TrialCase, exhaustive_cases, random_case, run_all};
use tsinfra::rehearsal::trial::RealExecutor;
use tsinfra::sandbox::Sandbox;
use tsinfra::survey::{self, PlanRequest};

use crate::named_requests::{
    LOCK_CONFIRMED, LOCK_TAKEN, Request, STATE_SAVED_AGAIN, STEPS_ENDED, assert_survives, first,
};
use crate::seed::seed;

const STACKS: [(&str, &str); 6] = [
    ("iotdb-cloud", include_str!("../../stacks/iotdb-cloud.toml")),
    ("iotdb-local", include_str!("../../stacks/iotdb-local.toml")),
    ("quickstart", include_str!("../../stacks/quickstart.toml")),
    ("tdengine", include_str!("../../stacks/tdengine.toml")),
    ("iotdb-elastic", include_str!("../../stacks/iotdb-elastic.toml")),
    ("kaiwudb", include_str!("../../stacks/kaiwudb.toml")),
];

const NVME: (&str, &str) = ("iotdb-nvme", include_str!("../../stacks/iotdb-nvme.toml"));

/// The fast tests try every n-th injection point. The stride is prime, so that each fault meets each effect of some operation.
const SAMPLE_STRIDE: usize = 23;

/// The number of trials with random faults.
const SEEDS: u64 = 120;

/// The number of trials with random faults with the `live` feature, whatever the number of single faults.
const LIVE_SEEDS: u64 = 4_000;

/// The stride with the `live` feature. It must not divide the number of faults.
const LIVE_STRIDE: usize = 3;

pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(future)
}

/// Returns the `iotdb-local` stack with these text replacements.
fn local(changes: &[(&str, &str)]) -> String {
    changes.iter().fold(STACKS[1].1.to_owned(), |text, (from, to)| {
        assert!(text.contains(from), "`{from}` is not in the stack");
        text.replace(from, to)
    })
}

/// Returns the operations of every example stack, computed once.
pub(crate) fn all() -> &'static [TrialOperation] {
    static ALL: OnceLock<Vec<TrialOperation>> = OnceLock::new();
    ALL.get_or_init(|| operations_without(&[]))
}

/// Returns the operations of every example stack, after these keys are removed from its clusters.
fn operations_without(keys: &[&str]) -> Vec<TrialOperation> {
    let stack_operations = |(name, text): (&str, &str)| {
        let mut file: toml::Table = text.parse().unwrap();
        for (_, cluster) in file["cluster"].as_table_mut().unwrap().iter_mut() {
            cluster.as_table_mut().unwrap().retain(|key, _| !keys.contains(&key));
        }
        let stack = tsinfra::language::read(name, &file.to_string());
        let stack = stack.unwrap_or_else(|errors| panic!("{}", errors.render(false, 100)));
        block_on(operations(name, &stack))
    };
    let local = local(&[("kind = \"local\"", "kind = \"local\"\nprepare = \"create\"")]);
    // Prepared directories differ from other directories only while they are created.
    let adds_members = |operation: &TrialOperation| {
        [": create", ": scale out"].iter().any(|end| operation.name.ends_with(end))
    };
    let prepared =
        stack_operations(("iotdb-local, prepared", &local)).into_iter().filter(adds_members);
    // A second volume per member matters only when members are added, removed or replaced.
    let with_two_volumes = stack_operations(NVME).into_iter().filter(|operation| {
        let ends = [": create", ": scale out", ": scale in", ": replace"];
        ends.iter().any(|end| operation.name.ends_with(end))
    });
    let all = STACKS.into_iter().flat_map(stack_operations).chain(prepared).chain([recycled()]);
    all.chain(with_two_volumes).collect()
}

/// Returns the creation of a cluster that wipes and reuses the directories of a destroyed cluster.
fn recycled() -> TrialOperation {
    let scrubs = ("kind = \"local\"", "kind = \"local\"\nrecycle = \"scrub\"");
    let text = local(&[scrubs, ("protect     = true", "")]);
    let stack = tsinfra::language::read("iotdb-local", &text).unwrap();
    block_on(async {
        let created = matrix::after_apply(&matrix::initial_world(&stack), &stack).await;
        let sandbox = Sandbox::from_snapshot(created);
        let purpose = PlanPurpose::Destroy;
        let request =
            PlanRequest { stack: &stack, digest: "", operation: purpose.into(), consents: &[] };
        let plan = survey::plan(&sandbox, &request).await.unwrap();
        let holder = "before".to_owned();
        let lock_request =
            LockRequest { holder, purpose: "destroy".to_owned(), timeout: Duration::ZERO };
        let stop = AtomicBool::new(false);
        let ended = apply::run(&sandbox, &plan, &lock_request, &stop, |_| (), |_| ()).await;
        assert!(ended.is_complete(&plan), "{ended:#?}");
        sandbox.modify_cluster(|cluster| {
            for claim in cluster.keys_of(Kind::PersistentVolumeClaim) {
                cluster.delete(&claim);
            }
            cluster.advance(Duration::from_secs(60));
        });
        let base = sandbox.snapshot();
        let volumes = base.keys_of(Kind::PersistentVolume);
        let consents = volumes.iter().map(ToString::to_string).collect();
        let name = "iotdb-local, used again: create".to_owned();
        TrialOperation::new(name, base, stack.clone(), PlanPurpose::Apply, consents).await
    })
}

fn random_cases(count: u64) -> impl Iterator<Item = TrialCase> {
    (1..=count).map(|number| random_case(all(), (seed() << 32) + number))
}

/// Runs the trials, and panics with the minimized journal of the first failure.
fn assert_trials_pass(what: &str, cases: &[TrialCase]) {
    let started = std::time::Instant::now();
    let (summary, failures) = run_all(all(), cases);
    if let Some(failure) = failures.first() {
        let all = failures.iter().map(|failure| {
            let violations = failure.report.violations.join("; ");
            format!("{} under {:?}: {violations}", failure.operation, failure.faults)
        });
        panic!(
            "seed {}: {} of {} failed:\n{}\n\nThe first:\n{}\n\n{}",
            seed(),
            failures.len(),
            cases.len(),
            all.collect::<Vec<_>>().join("\n"),
            failure.report.violations.join("\n"),
            failure.report.journal.join("\n")
        );
    }
    #[expect(clippy::print_stdout, reason = "the test reports how many trials ran")]
    {
        println!(
            "{what}: {} trials of {} operations, {} plain runs after them, {} followed the fix of a refusal, no rule broken, {:.0} s",
            summary.trials,
            all().len(),
            summary.reruns,
            summary.fixed,
            started.elapsed().as_secs_f32()
        );
    }
}

#[test]
fn fault_free_operations_break_no_rule() {
    let summarize =
        |it: &TrialOperation| (it.name.clone(), it.baseline.violations.clone(), it.baseline.reruns);
    // Replicas move to pods on CSI volumes in a second plan, when their nodes are known.
    let second_plans =
        ["iotdb-cloud: exchange", "iotdb-cloud: scale out with migration", "quickstart: exchange"];
    let broken = all().iter().map(summarize).filter(|(name, violations, reruns)| {
        !violations.is_empty() || *reruns != usize::from(second_plans.contains(&name.as_str()))
    });
    assert_eq!(broken.collect::<Vec<_>>(), Vec::new());
    for operation in all().iter().filter(|operation| operation.baseline.reruns > 0) {
        let request = PlanRequest {
            stack: &operation.stack,
            digest: "",
            operation: Operation::Apply,
            consents: &operation.consents,
        };
        let first =
            block_on(survey::plan(&Sandbox::from_snapshot(operation.base.clone()), &request));
        assert!(first.unwrap().follow_up.is_some(), "{} hides its second plan", operation.name);
    }
    // Create and destroy have effects, and a no-op has none.
    let effects = |end: &str| {
        let of_kind = all().iter().filter(|operation| operation.name.ends_with(end));
        of_kind.map(|operation| operation.baseline.requests.len()).collect::<Vec<_>>()
    };
    assert!(effects(": create").into_iter().all(|effects| effects > 15));
    assert!(effects(": destroy").into_iter().all(|effects| effects > 15));
    assert_eq!(effects(": nothing to do"), [0; STACKS.len()]);
}

#[test]
#[cfg_attr(feature = "live", ignore = "the large sample includes these")]
fn single_faults_break_no_rule() {
    let cases: Vec<TrialCase> =
        exhaustive_cases(all()).into_iter().step_by(7 * SAMPLE_STRIDE).collect();
    assert_trials_pass("one fault at one effect", &cases);
}

#[test]
#[cfg_attr(feature = "live", ignore = "the large sample includes these")]
fn random_faults_break_no_rule() {
    let cases: Vec<TrialCase> = random_cases(SEEDS).collect();
    assert_trials_pass("drawn faults", &cases);
}

#[test]
#[cfg_attr(not(feature = "live"), ignore = "needs --features live")]
fn large_fault_sample_breaks_no_rule() {
    let mut cases: Vec<TrialCase> = exhaustive_cases(all())
        .into_iter()
        .skip(seed() as usize % LIVE_STRIDE)
        .step_by(LIVE_STRIDE)
        .collect();
    cases.extend(random_cases(LIVE_SEEDS));
    assert_trials_pass("one fault at an effect, and drawn faults", &cases);
}

/// Regressions that random seeds found:
/// - plans that only save the state;
/// - an unresponsive database during planning;
/// - concurrent effects of a paused process;
/// - waits for a revision that no pod gets;
/// - a member that cannot join a database without a leader;
/// - steps that wait for each other;
/// - false reports by the monitors.
#[test]
#[cfg_attr(not(feature = "live"), ignore = "slow; needs --features live")]
fn seeded_regressions_stay_fixed() {
    use Fault::*;
    let regressions: [(&str, &[(Request, Fault)]); 20] = [
        (
            "quickstart: upgrade",
            &[
                (first("delete/Pod/quickstart/demo-config-0"), Rival),
                (first("delete Pod/quickstart/demo-data-2"), Autoscaled),
            ],
        ),
        (
            "quickstart: restart",
            &[
                (LOCK_CONFIRMED, DatabaseEmpty),
                (first("update/StatefulSet/quickstart/demo-config"), CrashBefore),
            ],
        ),
        ("iotdb-local: destroy", &[(first("delete Service/tsdb/history-config"), Paused)]),
        (
            "quickstart: restart",
            &[
                (first("delete/Pod/quickstart/demo-config-1"), RecordDeleted),
                (first("delete Pod/quickstart/demo-config-0"), PodDeleted),
                (first("delete Pod/quickstart/demo-data-2"), Autoscaled),
            ],
        ),
        (
            "tdengine: grow",
            &[
                (LOCK_CONFIRMED, PodDeleted),
                (first("expand PersistentVolumeClaim/tdengine/data-power-data-2"), NodeLost),
            ],
        ),
        (
            "iotdb-nvme: replace",
            &[
                (first("create PersistentVolume/mill-disk-worker-1"), AnotherDatabase),
                (first("relabel PersistentVolumeClaim/tsdb/data-meters-data-0"), Autoscaled),
                (STEPS_ENDED, LockDeleted),
            ],
        ),
        (
            "iotdb-cloud: create",
            &[
                (first("create/StorageClass/"), Rival),
                (first("create StatefulSet/telemetry/metrics-config"), LockDeleted),
            ],
        ),
        (
            "iotdb-cloud: rename",
            &[
                (first("update StatefulSet/telemetry/metrics-data"), Late),
                (STATE_SAVED_AGAIN, LockDeleted),
            ],
        ),
        (
            "iotdb-local: restart",
            &[
                (Request { words: "delete/Pod/tsdb/history-data-2", nth: 2 }, SetOrphaned),
                (Request { words: "delete/Pod/tsdb/history-data-2", nth: 3 }, Late),
            ],
        ),
        (
            "iotdb-elastic: upgrade",
            &[
                (first("update StatefulSet/elastic/history-config"), SetOrphaned),
                (first("delete Pod/elastic/history-config-1"), Scaled),
            ],
        ),
        ("kaiwudb: restart", &[(LOCK_TAKEN, AnotherDatabase)]),
        ("kaiwudb: upgrade", &[(LOCK_TAKEN, PodDeleted)]),
        (
            "iotdb-local, prepared: scale out",
            &[(STEPS_ENDED, SetDeleted), (STATE_SAVED_AGAIN, Autoscaled)],
        ),
        ("quickstart: exchange", &[(LOCK_CONFIRMED, SetOrphaned)]),
        ("quickstart: exchange", &[(LOCK_CONFIRMED, SetDeleted)]),
        (
            "quickstart: exchange",
            &[(first("label the claims of StatefulSet/quickstart/demo-data-anew"), SetDeleted)],
        ),
        ("iotdb-elastic: restart", &[(LOCK_TAKEN, SetDeleted)]),
        (
            "iotdb-local: replace",
            &[(first("mark/PersistentVolumeClaim/tsdb/data-history-data-0"), SetDeleted)],
        ),
        ("tdengine: upgrade all at once", &[(first("save the state"), Scaled)]),
        (
            "iotdb-cloud: upgrade",
            &[(LOCK_TAKEN, FieldEdited), (first("write the lock null"), AnotherDatabase)],
        ),
    ];
    // The regressions were found in stacks without these keys.
    let all = operations_without(&["credentials", "tls", "network_policy", "spread", "metrics"]);
    regressions.into_iter().for_each(|(name, faults)| assert_survives(&all, name, faults));
    // A dnode that is stopped while it drains blocks everything else until it recovers.
    let during_drain = [
        LOCK_CONFIRMED,
        first("save the state"),
        first("tell/power/vgroup/2"),
        first("REDISTRIBUTE VGROUP 2"),
        Request { words: "tell/power/vgroup/2", nth: 2 },
        first("tell/power/vgroup/3"),
        first("REDISTRIBUTE VGROUP 3"),
    ];
    for fault in [Scaled, SetOrphaned] {
        during_drain
            .iter()
            .for_each(|request| assert_survives(&all, "tdengine: scale in", &[(*request, fault)]));
    }
}

/// The members of a new pool share a zone if another zone is down while they start. Their volumes keep them there, so the plan
/// that drains the old pool needs two consents. A scale-in that leaves the zones uneven relaxes their constraint in a later plan.
#[test]
#[cfg_attr(not(feature = "live"), ignore = "slow; needs --features live")]
fn pool_migration_recovers_from_a_lost_zone() {
    use Fault::*;
    assert_survives(all(), "iotdb-cloud: exchange", &[(LOCK_TAKEN, ZoneLost)]);
    assert_survives(
        all(),
        "iotdb-cloud: exchange",
        &[(first("update Secret/telemetry/metrics-certificates"), NodeLost)],
    );
    let creation = first("create/PodDisruptionBudget/telemetry/metrics-storing");
    assert_survives(
        all(),
        "iotdb-cloud: create",
        &[(creation, NodeLost), (Request { nth: 4, ..STEPS_ENDED }, Autoscaled)],
    );
}

#[test]
fn initial_password_waits_for_the_result_of_labeling_the_claims() {
    let labeling = first("label the claims of StatefulSet/power/power-data");
    assert_survives(all(), "kaiwudb: create", &[(labeling, Fault::Late)]);
}

/// Before the first DataNode exists, no query can confirm that a ConfigNode's PVC belongs to a member.
#[test]
fn creation_resumes_after_a_config_node_was_scaled_away() {
    let volume = first("create/PersistentVolume/mill-meta-worker-2");
    let waiting = Request { words: "create/StatefulSet/tsdb/meters-config", nth: 3 };
    let faults = [(volume, Fault::NodeLost), (waiting, Fault::Scaled)];
    assert_survives(all(), "iotdb-nvme: create", &faults);
}

/// Manual changes to StatefulSets during an apply must not block the later plans.
#[test]
#[cfg_attr(not(feature = "live"), ignore = "slow; needs --features live")]
fn plans_recover_from_manual_scaling() {
    use Fault::*;
    let survives = |name, faults: &[_]| assert_survives(all(), name, faults);
    // An unused PVC, or an empty member without a pod, is left.
    let expansion = first("expand PersistentVolumeClaim/tdengine/data-power-data-0");
    survives("tdengine: grow", &[(expansion, Autoscaled), (STEPS_ENDED, Scaled)]);
    let restarts =
        [first("delete Pod/tdengine/power-data-2"), first("delete/Pod/tdengine/power-data-1")];
    survives("tdengine: restart", &[(restarts[0], Autoscaled), (restarts[1], Scaled)]);
    // A member is decommissioned before a member with a higher ordinal.
    let draining = Request { words: "drain/Pod/quickstart/demo-data-3", nth: 2 };
    survives("quickstart: scale in", &[(LOCK_CONFIRMED, Autoscaled), (draining, SetDeleted)]);
    let statements = [first("REDISTRIBUTE VGROUP 2"), first("DROP DNODE 4")];
    survives("tdengine: scale in", &[(statements[0], Autoscaled), (statements[1], SetOrphaned)]);
    // The restart of the ConfigNodes waits for regions whose DataNodes were scaled away.
    let update = first("update StatefulSet/tsdb/history-config");
    survives(
        "iotdb-local: upgrade",
        &[(update, Scaled), (first("delete/Pod/tsdb/history-config-1"), Scaled)],
    );
    // The database needs a member that has no stored ID, or a restart that needs its StatefulSet.
    let update = |nth| Request { words: "update/StatefulSet/tsdb/history-data", nth };
    survives("iotdb-local: scale out", &[(update(1), SetDeleted), (update(4), Scaled)]);
    let job = first("create Job/power/prepare-disk-worker-2");
    survives("kaiwudb: replace", &[(job, Scaled), (first("write the lock null"), RecordDeleted)]);
    let restart = |nth| Request { words: "delete/Pod/tdengine/power-data-2", nth };
    survives(
        "tdengine: restart",
        &[(restart(1), NodeLost), (restarts[0], PodDeleted), (restart(8), SetOrphaned)],
    );
    // One pool has orphaned pods, and another has no pods.
    let orphaning = first("orphan/StatefulSet/elastic/history-config");
    let expansion = first("expand PersistentVolumeClaim/elastic/data-history-archive-1");
    survives("iotdb-elastic: grow", &[(orphaning, SetOrphaned), (expansion, SetDeleted)]);
}

/// `replace` needs the pool's StatefulSet, so nothing may block the apply that re-creates it.
#[test]
#[cfg_attr(not(feature = "live"), ignore = "slow; needs --features live")]
fn replacement_resumes_without_its_stateful_set() {
    use Fault::*;
    let deletion = first("delete/PersistentVolumeClaim/tsdb/wal-meters-data-0");
    assert_survives(
        all(),
        "iotdb-nvme: replace",
        &[(STEPS_ENDED, SetOrphaned), (deletion, LookFails)],
    );
    let removed = first("told/PersistentVolumeClaim/tsdb/data-history-data-0");
    let waiting = Request { nth: 4, ..STEPS_ENDED };
    assert_survives(all(), "iotdb-local: replace", &[(removed, SetDeleted), (waiting, Autoscaled)]);
}

/// The PVCs identify the database if the state does not, and a different database never annotates them.
#[test]
#[cfg_attr(not(feature = "live"), ignore = "slow; needs --features live")]
fn different_database_is_detected_without_an_id_in_the_plan() {
    use Fault::*;
    let survives = |name, faults: &[_]| assert_survives(all(), name, faults);
    let labeling = first("label the claims of StatefulSet/telemetry/metrics-data");
    survives(
        "iotdb-cloud: create",
        &[(labeling, Late), (Request { nth: 3, ..STATE_SAVED_AGAIN }, AnotherDatabase)],
    );
    let update = first("update/StatefulSet/quickstart/demo-config");
    survives(
        "quickstart: rename",
        &[(update, AnotherDatabase), (first("write the lock null"), RecordDeleted)],
    );
    let volume = first("create PersistentVolume/power-disk-worker-4");
    let waiting = Request { words: "update/StatefulSet/power/power-data", nth: 5 };
    survives(
        "kaiwudb: scale out",
        &[(LOCK_CONFIRMED, AnotherDatabase), (volume, RecordDeleted), (waiting, Paused)],
    );
}

/// A paused process or a delayed request must not wipe directories that members have started to use. This would happen if wipe
/// Jobs were not created suspended.
#[test]
#[cfg_attr(not(feature = "live"), ignore = "slow; needs --features live")]
fn late_request_wipes_nothing() {
    let operation = all().iter().find(|it| it.name == "iotdb-local, used again: create").unwrap();
    for effect in 0..operation.baseline.requests.len() {
        for fault in [Fault::Paused, Fault::Late] {
            let report = block_on(operation.run_with_faults(BTreeMap::from([(effect, fault)])));
            let journal = report.journal.join("\n");
            assert_eq!(report.violations, Vec::<String>::new(), "{effect}, {fault}:\n{journal}");
        }
    }
}

/// A trial that reuses the fault-free run up to its first fault must equal a trial that runs from the start.
#[test]
#[cfg_attr(not(feature = "live"), ignore = "needs --features live")]
fn cached_prefix_gives_the_same_trial() {
    let single_faults: Vec<TrialCase> =
        exhaustive_cases(all()).into_iter().step_by(10 * SAMPLE_STRIDE).collect();
    let random = (1..=20).map(|seed| random_case(all(), seed));
    for (index, faults) in single_faults.into_iter().chain(random) {
        let operation = &all()[index];
        let known = block_on(operation.run_with_faults(faults.clone()));
        let from_start = block_on(operation.run_with_executor(&RealExecutor, faults.clone()));
        assert_eq!(known, from_start, "{} under {faults:?}", operation.name);
    }
}

#[test]
fn trials_are_deterministic() {
    let operation = all().iter().find(|operation| operation.name == "quickstart: create").unwrap();
    for fault in [Fault::AnswerLost, Fault::Paused, Fault::NodeLost] {
        let once = || block_on(operation.run_with_faults(BTreeMap::from([(7, fault)])));
        assert_eq!(once(), once(), "{fault}");
    }
}
