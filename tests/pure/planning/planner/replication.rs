//! Replication lag, stalls and gaps in a simulated IoTDB under continuous writes. No step may lose a row.

use db_engine::iotdb::sim::IotdbSim;
use db_engine::placement::replica_map::Load;
use serde_json::json;
use tsinfra_execution::apply::StepOutcome;
use tsinfra_execution::apply::event::StepEventKind;
use tsinfra_model::lock::LEASE_DURATION;
use tsinfra_model::observed::{LiveObject, ObjectVersion, replication};
use tsinfra_model::plan::approved::Approval;
use tsinfra_model::plan::refusal_code::RefusalCode;
use tsinfra_model::plan::step::Action;
use tsinfra_model::world::{StepOutput, WriteError};

use super::injected_faults::within;
use super::resumed::{apply_approved, kill_at};
use super::*;

const THREE: &str = include_str!("cases/raise-nodes/before.toml");
const CONSENT: &str = "cluster.history.unclean-stop";

fn with_key(line: &str) -> String {
    THREE.replace("version = \"2.0.5\"", &format!("version = \"2.0.5\"\n{line}"))
}

fn with_setting(line: &str) -> String {
    format!("{THREE}\n[cluster.history.iotdb.settings]\n{line}")
}

fn asynchronous() -> String {
    with_key("durability = \"async\"")
}

fn scaled_in(text: &str) -> Stack {
    stack(&text.replace("nodes     = 3", "nodes     = 2"))
}

fn loaded(text: &str) -> Sandbox {
    let world = sandbox();
    apply_all(&world, &stack(text));
    let load = Load { databases: 2, groups: 6, bytes: 1 << 30, partitions: 4 };
    assert!(world.modify_cluster(|cluster| cluster.load_database("tsdb/history", load).is_ok()));
    world
}

fn rows(world: &Sandbox, count: fn(&IotdbSim) -> u64) -> u64 {
    count(world.snapshot().databases["tsdb/history"].replicating().unwrap())
}

/// Kills a DataNode for `seconds`, then waits for it to recover.
fn kill(world: &Sandbox, pod: &str, seconds: u64) {
    world.modify_cluster(|cluster| {
        cluster.crash(&within(Kind::Pod, pod), Duration::from_secs(seconds))
    });
    rest(world, seconds + 60);
}

fn restart(world: &Sandbox, text: &str) -> Task {
    Task::restart(world, &stack(text), Some("cluster.history.pool.data"))
}

fn wal_mode(world: &Sandbox, set: &str) -> Option<String> {
    let snapshot = world.snapshot();
    let template = &snapshot.get(&within(Kind::StatefulSet, set)).unwrap()["spec"]["template"];
    replication::variable(template, "wal_mode").map(str::to_owned)
}

#[test]
fn restart_waits_for_replication() {
    let world = loaded(THREE);
    let plan = plan(&world, &restart(&world, THREE));
    let (mut restarted, mut lagged) = (0, 0);
    let outcome = run_until(&world, &plan, |event| {
        match &event.kind {
            StepEventKind::Done { .. } if event.step.0.starts_with("delete/Pod") => {
                restarted += 1;
                assert_eq!(rows(&world, IotdbSim::missing_rows), 0, "{}", event.step);
            }
            StepEventKind::Waiting { why, .. } => {
                lagged += usize::from(why[0].contains("300 requests behind"))
            }
            _ => {}
        }
        false
    });
    assert!(outcome.is_complete(&plan) && restarted == 3 && lagged >= 3, "{outcome:#?}");
}

#[test]
fn drain_waits_for_replication() {
    let world = loaded(THREE);
    world.modify_cluster(|cluster| cluster.delete(&within(Kind::Pod, "history-data-0")));
    rest(&world, 20);
    assert!(rows(&world, IotdbSim::missing_rows) > 0);
    let two = scaled_in(THREE);
    let transcript = apply_approved(&world, &two, &plan(&world, &two), || ());
    assert!(transcript.is_complete() && transcript.count_lines("requests behind") > 0);
    assert_eq!(rows(&world, IotdbSim::missing_rows), 0);
}

#[test]
fn members_without_metrics_get_fixed_wait() {
    let text = with_setting("dn_metric_reporter_list = \"JMX\"");
    let world = loaded(&text);
    let plan = plan(&world, &restart(&world, &text));
    assert!(
        plan.note_lines().iter().any(|note| note.contains("wait 180 s for replication")
            && note.contains("does not detect stalled replication")),
        "{:?}",
        plan.note_lines()
    );
    let begun = world.elapsed();
    assert!(run(&world, &plan).is_complete(&plan));
    // Once before the first restart, and once after each.
    assert!(
        (4 * 180..5 * 180).contains(&(world.elapsed() - begun).as_secs()),
        "{:?}",
        world.elapsed() - begun
    );
}

#[test]
fn killed_stall_repair_restores_wal_size() {
    let (world, three) = (loaded(THREE), stack(THREE));
    kill(&world, "history-data-1", 600);
    assert!(rows(&world, IotdbSim::missing_rows) > 0);
    let size = || {
        world.snapshot().databases["tsdb/history"].replicating().unwrap().configured()["wal_file_size_threshold_in_byte"].clone()
    };
    kill_at(&world, &plan(&world, &three), |event| event.kind == StepEventKind::Started);
    assert_eq!(size(), "1");
    apply_all(&world, &three);
    assert_eq!((size().as_str(), rows(&world, IotdbSim::missing_rows)), ("31457280", 0));
    assert_settled(&world, &three);
}

#[test]
fn stall_during_rollout_repeats_no_restart() {
    let world = loaded(THREE);
    let requested = restart(&world, THREE);
    let slow = within(Kind::Pod, "history-data-2");
    let approved = plan(&world, &requested);
    let outcome = run_until(&world, &approved, |event| {
        if matches!(event.kind, StepEventKind::Waiting { .. })
            && world.snapshot().remaining_faults() == Default::default()
            && world.elapsed().as_secs() < 300
        {
            world.modify_cluster(|cluster| cluster.crash(&slow, Duration::from_secs(400)));
        }
        false
    });
    assert!(
        matches!(outcome.failed.values().next(), Some(StepOutcome::Stale(why)) if why.contains("stalled")),
        "{outcome:#?}"
    );
    let left = plan(&world, &requested);
    assert_eq!(left.first_unapproved(&Approval::new(&approved)), None);
    assert_eq!(left.steps.keys().filter(|id| id.0.starts_with("delete/Pod")).count(), 2);
    assert!(run(&world, &left).is_complete(&left));
    assert_eq!(rows(&world, IotdbSim::missing_rows), 0);
}

/// IoTDB rejects a cluster-wide statement while any member is down.
#[test]
fn stall_is_cleared_per_sender_if_config_node_is_down() {
    let (world, three) = (loaded(THREE), stack(THREE));
    kill(&world, "history-data-1", 600);
    let config = within(Kind::Pod, "history-config-2");
    world.modify_cluster(|cluster| cluster.crash(&config, Duration::from_secs(36_000)));
    rest(&world, 60);
    let mut plan = plan(&world, &three);
    plan.steps.retain(|id, step| step.clears_stall(id));
    let ids: Vec<&str> = plan.steps.keys().map(|id| id.0.as_str()).collect();
    assert_eq!(ids.len(), 4, "two senders: {ids:?}");
    let outcome = run(&world, &plan);
    assert!(outcome.is_complete(&plan), "{outcome:#?}");
    assert_eq!(rows(&world, IotdbSim::missing_rows), 0);
}

/// On a real cluster, a replica that IoTDB re-creates during `replace` can stall while a restart is pending.
#[test]
fn replacement_clears_stall_without_other_changes() {
    let text = THREE.replace("nodes     = 3", "nodes     = 4");
    let (world, four) = (loaded(&text), stack(&text));
    world.modify_cluster(|cluster| {
        cluster.delete(&within(Kind::PersistentVolumeClaim, "data-history-data-3"));
        cluster.delete(&within(Kind::Pod, "history-data-3"));
    });
    rest(&world, 120);
    let replacement = Task::replace(&world, &four, "history-data-3");
    let approved = plan(&world, &replacement);
    assert!(approved.refusals.is_empty(), "{:#?}", approved.refusals);
    kill(&world, "history-data-1", 600);
    let heavier = stack(&text.replace("cpu = \"2\"", "cpu = \"3\""));
    let transcript =
        apply_approved(&world, &Task { stack: heavier, ..replacement }, &approved, || ());
    assert!(
        transcript.is_complete() && transcript.count_lines("clear stalled replication") > 0,
        "{:#?}",
        transcript.lines
    );
    assert_eq!(rows(&world, IotdbSim::missing_rows), 0);
    assert_settled(&world, &four);
}

#[test]
fn default_sync_mode_survives_unclean_stop() {
    let world = loaded(THREE);
    assert_eq!(
        (wal_mode(&world, "history-data").as_deref(), wal_mode(&world, "history-config")),
        (Some("SYNC"), None)
    );
    kill(&world, "history-data-0", 10);
    assert_settled(&world, &stack(THREE));
    apply_all(&world, &scaled_in(THREE));
    assert_eq!(rows(&world, IotdbSim::missing_rows), 0);
}

#[test]
fn existing_wal_mode_is_kept_and_inherited() {
    for text in [asynchronous(), with_setting("wal_mode = \"SYNC\"")] {
        let world = loaded(&text);
        let (mode, without_key) = (wal_mode(&world, "history-data"), plan(&world, &stack(THREE)));
        assert!(!without_key.changes.contains_key(&within(Kind::StatefulSet, "history-data")));
        assert_eq!(
            without_key.note_lines().iter().any(|note| note
                .contains("possible data loss. cluster.history acknowledges writes before")),
            mode.is_none()
        );
        let pool = "[cluster.history.pool.more]\nrole = \"mixed\"\nnodes = 1\nstorage = { tier = \"cloud\", size = \"20Gi\" }";
        apply_all(&world, &stack(&format!("{THREE}\n{pool}")));
        assert_eq!(wal_mode(&world, "history-more"), mode);
    }
}

#[test]
fn scale_in_after_unclean_stop_needs_consent() {
    let world = loaded(&asynchronous());
    kill(&world, "history-data-0", 10);
    let two = scaled_in(&asynchronous());
    let refused = plan(&world, &two);
    assert_eq!(
        refused.refusals.iter().map(|it| (it.code, &*it.consents[0])).collect::<Vec<_>>(),
        [(RefusalCode::UncleanStop, CONSENT)]
    );
    let consented = plan_for(&world, &two, PlanPurpose::Apply, &[CONSENT.to_owned()]);
    assert!(run(&world, &consented).is_complete(&consented));
    assert!(rows(&world, IotdbSim::lost_rows) > 0, "the refusal was about real rows");
}

#[test]
fn repair_works_with_refused_change_pending() {
    let world = loaded(&asynchronous());
    kill(&world, "history-data-0", 10);
    let two = scaled_in(&asynchronous());
    let repair = apply_all(&world, &Task::repair(&world, &two, None));
    assert!(repair.changes.is_empty());
    assert_eq!(rows(&world, IotdbSim::missing_rows), 0);
    apply_all(&world, &restart(&world, &asynchronous()));
    assert_settled(&world, &stack(&asynchronous()));

    kill(&world, "history-data-0", 10);
    assert_eq!(plan(&world, &two).refusals.len(), 1, "a second stop is a new finding");
}

#[test]
fn unclean_stop_outlives_pod_and_switch_to_sync() {
    let world = loaded(&asynchronous());
    kill(&world, "history-data-0", 10);
    world.modify_cluster(|cluster| cluster.delete(&within(Kind::Pod, "history-data-0")));
    rest(&world, 60);
    let sync = with_key("durability = \"sync\"");
    apply_all(&world, &stack(&sync));
    assert_eq!(plan(&world, &scaled_in(&sync)).refusals[0].code, RefusalCode::UncleanStop);
}

#[test]
fn unclean_stop_after_planning_stops_drain() {
    let world = loaded(&asynchronous());
    let planned = plan(&world, &scaled_in(&asynchronous()));
    kill(&world, "history-data-0", 10);
    let outcome = run(&world, &planned);
    assert!(
        matches!(outcome.failed.values().next(), Some(StepOutcome::Stale(why)) if why.contains("uncleanly")),
        "{outcome:#?}"
    );
    assert_eq!(rows(&world, IotdbSim::lost_rows), 0);
}

#[test]
fn only_exits_without_shutdown_hook_are_unclean() {
    let world = loaded(&asynchronous());
    let database = plan(&world, &stack(&asynchronous())).databases.remove(0);
    let pod = world.snapshot().get(&within(Kind::Pod, "history-data-0")).unwrap().clone();
    for (container, code, reason, is_unclean) in [
        ("datanode", 137, "OOMKilled", true),
        ("datanode", 255, "Unknown", true),
        ("datanode", 255, "Error", false),
        ("datanode", 143, "Error", false),
        ("sidecar", 137, "OOMKilled", false),
    ] {
        let mut pod = pod.clone();
        let ended = json!({ "terminated": { "exitCode": code, "reason": reason } });
        pod["status"]["containerStatuses"] = json!([{ "name": container, "lastState": ended }]);
        let found = replication::unclean_stop(&database, &LiveObject::new(pod));
        assert_eq!(found.is_some(), is_unclean, "{container} {code} {reason}");
    }
}

#[test]
fn ratis_for_data_regions_gets_a_warning() {
    let protocol = "data_region_consensus_protocol_class = \"org.apache.iotdb.consensus.ratis.RatisConsensus\"";
    let notes = plan(&sandbox(), &stack(&with_setting(protocol))).note_lines().join("\n");
    assert!(
        notes.contains("RatisConsensus for data regions risks data loss")
            && notes.contains("causes downtime"),
        "{notes}"
    );
}

#[test]
fn move_stops_at_a_silent_gap_until_it_is_repaired() {
    let (world, two) = (loaded(THREE), scaled_in(THREE));
    world.modify_cluster(|cluster| cluster.lose_batch(&within(Kind::Pod, "history-data-0")));
    let outcome = run(&world, &plan(&world, &two));
    let (_, why) = outcome.failed.values().next().expect("a failed step").describe();
    assert!(
        why.contains("on history-data-0 lacks at least 300 values that history-data-2 has"),
        "{why}"
    );

    let refused = plan(&world, &two).refusals;
    assert_eq!(refused[0].code, RefusalCode::UncleanStop);
    assert!(
        refused[0].reason.contains("history-data-0 had fewer rows than another replica"),
        "{refused:?}"
    );

    let overridden = Sandbox::from_snapshot(world.snapshot());
    let confirmed = plan_for(&overridden, &two, PlanPurpose::Apply, &[CONSENT.to_owned()]);
    assert!(run(&overridden, &confirmed).is_complete(&confirmed));

    apply_all(&world, &Task::repair(&world, &two, None));
    apply_all(&world, &two);
    assert_eq!(rows(&world, IotdbSim::missing_rows), 0);
}

/// The simulator rejects a `LOAD` from the data directory, as IoTDB does from 2.0.11.
#[test]
fn current_release_is_repaired() {
    let text = THREE.replace("2.0.5", "2.0.12");
    let world = loaded(&text);
    world.modify_cluster(|cluster| cluster.lose_batch(&within(Kind::Pod, "history-data-0")));
    let repair = plan(&world, &Task::repair(&world, &stack(&text), Some("history-data-0")));
    assert!(run(&world, &repair).is_complete(&repair));
    assert_eq!(rows(&world, IotdbSim::missing_rows), 0);
}

/// A world in which a statement never gets a response.
struct EndlessStatement<'a> {
    world: &'a Sandbox,
    /// The start of the statement's text.
    prefix: &'static str,
    /// The times at which the lock's Lease was written.
    renewals: std::cell::RefCell<Vec<Duration>>,
}

#[async_trait::async_trait(?Send)]
impl World for EndlessStatement<'_> {
    tsinfra_model::delegate_world!(me => me.world;
        target, observe, preview, save_state, delete_state, timestamp, wait_for_change, elapsed);

    async fn perform(&self, action: &Action) -> Result<Option<StepOutput>, WriteError> {
        if matches!(action, Action::Execute { statement, .. } if statement.text.starts_with(self.prefix))
        {
            std::future::pending::<()>().await;
        }
        self.world.perform(action).await
    }

    async fn compare_and_swap(
        &self,
        object: &ObjectKey,
        manifest: &Value,
        version: Option<&ObjectVersion>,
    ) -> Result<ObjectVersion, WriteError> {
        self.renewals.borrow_mut().push(self.world.elapsed());
        self.world.compare_and_swap(object, manifest, version).await
    }
}

#[test]
fn long_load_keeps_the_lock_and_can_time_out_or_be_interrupted() {
    let sandbox = loaded(THREE);
    let repair = plan(&sandbox, &Task::repair(&sandbox, &stack(THREE), Some("history-data-0")));
    let world = EndlessStatement { world: &sandbox, prefix: "LOAD", renewals: Default::default() };

    let outcome = run_until(&world, &repair, |_| false);
    let end = outcome.failed.values().next().expect("a failed step");
    assert!(
        matches!(end, StepOutcome::TimedOut(why) if why.ends_with("history-data-0 is running the statement")),
        "{end:?}"
    );
    let renewals = world.renewals.take();
    assert!(renewals.windows(2).all(|pair| pair[1] - pair[0] < LEASE_DURATION), "{renewals:?}");

    let outcome = run_until(
        &world,
        &repair,
        |event| matches!(&event.kind, StepEventKind::Waiting { why, .. } if why.concat().contains("is running the")),
    );
    assert_eq!(Vec::from_iter(outcome.failed.values()), [&StepOutcome::Interrupted]);
}

#[test]
fn slow_change_keeps_the_lock_and_can_be_interrupted() {
    let sandbox = loaded(THREE);
    let change = plan(&sandbox, &stack(&format!("{THREE}\n[cluster.history.database.fresh]\n")));
    let world = EndlessStatement {
        world: &sandbox,
        prefix: "CREATE DATABASE",
        renewals: Default::default(),
    };

    let started = sandbox.elapsed();
    let outcome = run_until(&world, &change, |event| {
        let StepEventKind::Waiting { why, .. } = &event.kind else { return false };
        assert_eq!(why, &["the database is running the statement"]);
        sandbox.elapsed() > started + 2 * LEASE_DURATION
    });

    assert_eq!(Vec::from_iter(outcome.failed.values()), [&StepOutcome::Interrupted]);
    assert!(outcome.has_written);
    let renewals = world.renewals.take();
    assert!(renewals.windows(2).all(|pair| pair[1] - pair[0] < LEASE_DURATION), "{renewals:?}");
}
