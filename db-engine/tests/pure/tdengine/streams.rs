//! TDengine's snode, and the check for old streams before an upgrade across 3.3.7.0.

use db_engine::cluster::{ClusterSpec, EngineKind};
use db_engine::drivers::driver;
use db_engine::engine::{MemberState, Topology, UpgradeError};
use db_engine::statement::{Answer, Statement};
use db_engine::tdengine::rest;

use super::moments::{STEADY, lines, spec, td, topology_at};

/// A cluster with a stream, a TSMA and an snode, or after they were dropped. The table `failing` is
/// unreadable.
fn observe(version: &str, has_objects: bool, failing: &str) -> Topology {
    observe_with_tasks(version, has_objects, failing, "tasks ready")
}

fn observe_with_tasks(version: &str, has_objects: bool, failing: &str, tasks: &str) -> Topology {
    let engine = driver(EngineKind::Tdengine);
    let topology = Topology { version: version.to_owned(), ..topology_at(STEADY) };
    let moment = if has_objects { "in use" } else { "prepared" };
    let recorded = lines(include_str!("../recorded/tdengine/streams.jsonl"));
    let answer = |statement: &Statement| {
        let moment = if statement.text.ends_with("ins_stream_tasks") { tasks } else { moment };
        let line =
            recorded.iter().find(|line| line["moment"] == moment && line["sql"] == statement.text);
        match line.filter(|_| !statement.text.ends_with(failing)) {
            Some(line) => rest::parse(200, line["answer"].to_string().as_bytes()).unwrap(),
            None => Answer::Refused { code: 9731, message: "Table does not exist".to_owned() },
        }
    };
    let answers: Vec<Answer> = engine.detail_statements(&topology).iter().map(answer).collect();
    engine.read_details(&answers, topology).unwrap()
}

fn upgrade(topology: &Topology, to: &str) -> Result<(), UpgradeError> {
    driver(EngineKind::Tdengine).check_upgrade(&topology.version, to, Some(topology))
}

#[test]
fn old_streams_and_tsmas_refuse_the_upgrade() {
    let old = observe("3.3.6.13", true, "none");
    let Err(UpgradeError::Impossible(refusal)) = upgrade(&old, "3.3.7.0") else { panic!() };
    let drops = "DROP TSMA `shop`.`daily`; DROP STREAM `hourly`; Then";
    assert!(refusal.help.contains(drops), "{}", refusal.help);
    assert_eq!(upgrade(&old, "3.3.6.14"), Ok(()));
    assert_eq!(upgrade(&observe("3.3.7.5", true, "none"), "3.3.8.8"), Ok(()));
}

#[test]
fn stream_is_stopped_if_a_task_is_or_the_snode_is_gone() {
    let stopped = |has_snode, tasks| {
        let topology = observe_with_tasks("3.3.6.6", has_snode, "none", tasks);
        Vec::from_iter(topology.streams.unwrap().stopped)
    };
    assert_eq!(stopped(true, "tasks ready"), [""; 0]);
    assert_eq!(stopped(true, "tasks stopped"), ["agg"]);
    assert_eq!(stopped(false, "tasks ready"), ["agg"]);
}

#[test]
fn snode_with_a_task_is_not_removed() {
    let mut topology = observe("3.3.6.6", true, "none");
    topology.streams.as_mut().unwrap().snodes = [td(2)].into();
    let refusal = db_engine::tdengine::decommission::drain_statement(&spec(), &topology, &td(2));
    let refusal = refusal.unwrap_err().reason;
    assert!(refusal.contains("would stop permanently without it: `agg`"), "{refusal}");
}

#[test]
fn a_prepared_upgrade_passes_with_a_warning() {
    let prepared = observe("3.3.6.13", false, "none");
    assert_eq!(upgrade(&prepared, "3.3.8.8"), Ok(()));
    let cluster = ClusterSpec { version: "3.3.8.8".to_owned(), ..spec() };
    let warnings = driver(EngineKind::Tdengine).warnings(&cluster, &prepared).concat();
    assert!(warnings.contains("/var/lib/taos/backup/checkpoint"), "{warnings}");
}

#[test]
fn unknown_streams_do_not_count_as_none() {
    for table in ["ins_snodes", "ins_streams", "ins_tsmas"] {
        let checked = upgrade(&observe("3.3.6.13", false, table), "3.3.8.8");
        assert!(matches!(checked, Err(UpgradeError::Impossible(_))), "{table}");
    }
    // This release has no TSMAs.
    assert_eq!(upgrade(&observe("3.2.3.0", false, "ins_tsmas"), "3.3.8.8"), Ok(()));
    let offline = driver(EngineKind::Tdengine).check_upgrade("3.3.6.13", "3.3.8.8", None);
    assert!(matches!(offline, Err(UpgradeError::NeedsPreparation(_))));
}

#[test]
fn a_healthy_cluster_without_an_snode_gets_one_on_the_seed_node() {
    let names = |topology: &Topology| -> Vec<String> {
        // The recorded cluster has two mnodes.
        let spec = db_engine::cluster::ClusterSpec { voters: 2, ..spec() };
        let changes =
            driver(EngineKind::Tdengine).pending_changes(&spec, &[0, 1, 2].map(td), topology);
        changes.unwrap().into_iter().map(|change| change.name).collect()
    };
    for version in ["3.3.6.13", "3.3.8.8"] {
        assert_eq!(names(&observe(version, false, "none")), ["snode/td-0"]);
        assert!(names(&observe(version, true, "none")).is_empty());
        assert!(names(&observe(version, false, "ins_snodes")).is_empty());
        let mut degraded = observe(version, false, "none");
        degraded.members.get_mut(&td(2)).unwrap().state = MemberState::Unknown;
        assert!(names(&degraded).is_empty());
    }
}

#[test]
fn only_an_upgrade_across_3_3_7_0_drops_the_snode() {
    let drops = |from: &str, has_objects: bool, to: &str| {
        driver(EngineKind::Tdengine).upgrade_preparation(to, &observe(from, has_objects, "none"))
    };
    let [drop] = &drops("3.3.6.13", true, "3.3.7.0")[..] else { panic!() };
    assert!(drop.condition.check(&observe("3.3.6.13", true, "none")).is_err());
    assert!(drop.condition.check(&observe("3.3.6.13", false, "ins_snodes")).is_err());
    assert_eq!(drop.condition.check(&observe("3.3.6.13", false, "none")), Ok(()));
    assert!(drops("3.3.6.13", false, "3.3.7.0").is_empty());
    assert!(drops("3.3.6.6", true, "3.3.6.13").is_empty());
    assert!(drops("3.3.7.5", true, "3.3.8.8").is_empty());
}
