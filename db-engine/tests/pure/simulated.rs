//! The `Simulated` interface to every engine's simulator, as the sandbox and the live tests use it.

use std::collections::BTreeMap;

use db_engine::cluster::{EngineKind, KaiwudbVariant};
use db_engine::drivers::driver;
use db_engine::engine::{MemberState, Topology, host};
use db_engine::placement::replica_map::Load;
use db_engine::simulated::{
    DatabaseProcess, ProcessKind, RemovalReaction, Simulated, environment, variable,
};
use db_engine::statement::{Answer, Statement};
use proptest::prelude::*;

use crate::config::proptest_config;

/// A process as its container starts it.
fn process(runs: ProcessKind, name: &str) -> DatabaseProcess {
    let seeds = match runs {
        ProcessKind::ConfigNode => [("cn_seed_config_node", "a-0.x:10710")],
        ProcessKind::DataNode => [("dn_seed_config_node", "a-0.x:10710")],
        ProcessKind::Dnode => [("TAOS_FIRST_EP", "a-0.x:6030")],
        ProcessKind::Node(_) => [("PATH", "")],
    };
    let own = [("POD_NAME", name), (runs.address_variable(), "$(POD_NAME).x")];
    let env = own.into_iter().chain(seeds);
    let env = environment(env.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let image = match runs.engine() {
        EngineKind::Iotdb => "apache/iotdb:2.0.5-standalone",
        EngineKind::Tdengine => "registry.local:5000/tdengine/tdengine:3.3.7.5",
        EngineKind::Kaiwudb(KaiwudbVariant::Kwdb) => "kwdb/kwdb:3.2.1",
        EngineKind::Kaiwudb(KaiwudbVariant::Znbase) => "znbasedb/znbase:v2.1.6",
        EngineKind::Kaiwudb(KaiwudbVariant::Cockroach) => "cockroachdb/cockroach:v21.2.6",
        EngineKind::Kaiwudb(KaiwudbVariant::Bini) => "bini:release2.0",
    };
    let address = env[runs.address_variable()].clone();
    DatabaseProcess {
        kind: runs,
        address,
        data: format!("volume-of-{name}"),
        image: image.to_owned(),
        env,
        arguments: Vec::new(),
    }
}

/// The members of a small cluster, seed node first.
fn members(engine: EngineKind) -> Vec<DatabaseProcess> {
    let kinds = match engine {
        EngineKind::Iotdb => {
            [ProcessKind::ConfigNode, ProcessKind::DataNode, ProcessKind::DataNode]
        }
        EngineKind::Tdengine => [ProcessKind::Dnode; 3],
        EngineKind::Kaiwudb(branch) => [ProcessKind::Node(branch); 3],
    };
    let named = |(at, runs): (usize, ProcessKind)| process(runs, &format!("a-{at}"));
    kinds.into_iter().enumerate().map(named).collect()
}

fn bootstrapped_sim(engine: EngineKind) -> Simulated {
    let members = members(engine);
    let mut sim = Simulated::new(&members[0], "an-id", "a test");
    for member in &members {
        sim.member_up(member, 0);
    }
    if let Some(bootstrap) = driver(engine).info().bootstrap.statement().cloned() {
        assert_eq!(sim.answer(&members[0].address, &bootstrap, 1_000), Some(Answer::Accepted));
    }
    sim
}

fn observe_topology(sim: &mut Simulated, engine: EngineKind, now_ms: u64) -> Topology {
    let ask = |it| sim.answer("a-1.x", it, now_ms);
    let answers: Option<Vec<Answer>> =
        driver(engine).info().topology_statements.iter().map(ask).collect();
    driver(engine).read_topology(&answers.unwrap()).unwrap()
}

#[test]
fn process_kind_is_detected_from_environment() {
    for runs in ProcessKind::all() {
        assert_eq!(ProcessKind::detect(|name| name == runs.address_variable()), Some(runs));
    }
    assert_eq!(ProcessKind::detect(|name| name == "PATH"), None);
}

/// The expansion matches that of Kubernetes.
#[test]
fn variables_expand_from_earlier_ones() {
    let env = |pairs: &[(&str, &str)]| -> BTreeMap<String, String> {
        environment(pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())))
    };
    let pairs =
        [("A", "0"), ("A", "$(A)1"), ("B", "$(A).$(C)"), ("C", "$$(A) $A $(A"), ("D", "$(B)$")];
    let seen = env(&pairs);
    let all: Vec<&str> = seen.values().map(String::as_str).collect();
    assert_eq!(all, ["01", "01.$(C)", "$(A) $A $(A", "01.$(C)$"]);
    // Expanding one variable gives the same value as expanding all.
    for name in ["A", "B", "C", "D", "E"] {
        assert_eq!(variable(&pairs, name).as_ref(), seen.get(name));
    }
}

#[test]
fn members_of_every_engine_join() {
    for engine in EngineKind::with_dialects() {
        let (mut sim, members) = (bootstrapped_sim(engine), members(engine));
        let now = 60_000;
        let seen = observe_topology(&mut sim, engine, now);
        let addresses: Vec<&String> = seen.members.keys().collect();
        assert_eq!(addresses, members.iter().map(|it| &it.address).collect::<Vec<_>>());
        assert!(seen.members.values().all(|it| it.state == MemberState::Running), "{seen:?}");
        let release = match engine {
            EngineKind::Iotdb => "2.0.5",
            EngineKind::Tdengine => "3.3.7.5",
            EngineKind::Kaiwudb(KaiwudbVariant::Kwdb) => "3.2.1",
            EngineKind::Kaiwudb(KaiwudbVariant::Znbase) => "2.1.6",
            EngineKind::Kaiwudb(KaiwudbVariant::Cockroach) => "21.2.6",
            // This branch reports its build commit as the version.
            EngineKind::Kaiwudb(KaiwudbVariant::Bini) => "ff04cdd",
        };
        assert!(seen.version.starts_with(release), "{seen:?}");
        for member in &members {
            assert!(
                sim.is_ready(&member.address, now) && sim.lists_host(host(&member.address), now)
            );
            assert_eq!(sim.removal_reaction(&member.address, now), None);
        }
        sim.member_down("a-2.x", now);
        assert!(!sim.serves("a-2.x", now) && !sim.is_ready(&members[2].address, now));
    }
}

/// A resumed simulator gives the same responses, except for state that was not observed.
#[test]
fn simulator_resumes_with_observed_ids() {
    for engine in EngineKind::with_dialects() {
        let mut before = bootstrapped_sim(engine);
        assert!(
            before.load(Load { databases: 1, groups: 4, bytes: 1 << 20, partitions: 1 }).is_ok()
        );
        let seen = observe_topology(&mut before, engine, 60_000);
        let mut after = Simulated::new(&members(engine)[0], "another", "a test");
        for member in members(engine) {
            after.member_up(&member, 0);
        }
        after.adopt_topology(&seen, 60_000);
        let again = observe_topology(&mut after, engine, 120_000);
        let ids = |it: &Topology| -> Vec<i64> { it.members.values().map(|it| it.id).collect() };
        assert_eq!((ids(&again), &again.cluster_id), (ids(&seen), &seen.cluster_id));
        let held = |it: &Topology| it.members.values().map(|it| it.regions).sum::<u64>();
        assert!(held(&seen) > 0);
        // IoTDB's region locations need a separate query, so they were not observed.
        let expected = if engine == EngineKind::Iotdb { 0 } else { held(&seen) };
        assert_eq!(held(&again), expected);
    }
}

/// A removed IoTDB DataNode stops responding, but a dropped dnode keeps running.
#[test]
fn removed_process_behavior_depends_on_engine() {
    for (engine, parting) in
        [(EngineKind::Iotdb, Some(RemovalReaction::StopsResponding)), (EngineKind::Tdengine, None)]
    {
        let mut sim = bootstrapped_sim(engine);
        let seen = observe_topology(&mut sim, engine, 60_000);
        let id = seen.members["a-2.x"].id;
        let text = match engine {
            EngineKind::Iotdb => format!("REMOVE DATANODE {id}"),
            EngineKind::Tdengine => format!("DROP DNODE {id}"),
            EngineKind::Kaiwudb(_) => format!("node decommission {id}"),
        };
        let response = sim.answer("a-1.x", &Statement::change(text), 60_000);
        assert!(!matches!(response, None | Some(Answer::Refused { .. })), "{response:?}");
        let later = (60_000..).step_by(500).take(600).find(|&now| !sim.lists_host("a-2", now));
        let later = later.unwrap() + 1_000;
        sim.finish_due(later);
        assert_eq!(sim.removal_reaction("a-2.x", later), parting, "{engine}");
    }
}

proptest! {
    #![proptest_config(proptest_config(256))]

    #[test]
    fn no_environment_panics(pairs in prop::collection::vec(("[A-C]", "[$()A-C]{0,8}"), 0..6)) {
        let env = environment(pairs.into_iter());
        prop_assert!(env.len() <= 3);
    }
}
