//! Lifecycle tests on the simulators of KaiwuDB and related databases, each with its own system tables and unsupported features.

use db_engine::cluster::{ClusterSpec, DatabaseSpec, EngineKind, KaiwudbVariant, Role};
use db_engine::drivers::driver;
use db_engine::engine::{CommandOutput, Engine, MemberState, Request, Topology, UpgradeError};
use db_engine::placement::replica_map::Load;
use db_engine::simulated::{DatabaseProcess, ProcessKind, Simulated};
use db_engine::statement::{Answer, Statement};

use crate::removal;

struct TestCluster {
    branch: KaiwudbVariant,
    sim: Simulated,
    now_ms: u64,
}

fn process(branch: KaiwudbVariant, ordinal: u32) -> DatabaseProcess {
    let image = match branch {
        KaiwudbVariant::Kwdb => "kwdb/kwdb:3.2.1",
        KaiwudbVariant::Znbase => "znbasedb/znbase:v2.1.6",
        KaiwudbVariant::Cockroach => "cockroachdb/cockroach:v21.2.6",
        KaiwudbVariant::Bini => "bini:release2.0",
    };
    DatabaseProcess {
        kind: ProcessKind::Node(branch),
        address: format!("power-data-{ordinal}.x"),
        data: format!("volume-{ordinal}"),
        image: image.to_owned(),
        env: [].into(),
        arguments: Vec::new(),
    }
}

impl TestCluster {
    fn bootstrapped(branch: KaiwudbVariant, nodes: u32) -> Self {
        let mut sim = Simulated::new(&process(branch, 0), "an id", "");
        (0..nodes).for_each(|ordinal| sim.member_up(&process(branch, ordinal), 0));
        let mut fixture = Self { branch, sim, now_ms: 1_000 };
        let bootstrap = fixture.engine().info().bootstrap.statement().cloned().unwrap();
        fixture.send(&bootstrap);
        fixture
    }

    fn engine(&self) -> &'static dyn Engine {
        driver(EngineKind::Kaiwudb(self.branch))
    }

    fn send(&mut self, statement: &Statement) {
        let answer = self.sim.answer("power-data-0.x", statement, self.now_ms);
        assert_eq!(answer, Some(Answer::Accepted), "{:?}: {}", self.branch, statement.text);
    }

    fn query(&mut self, statements: &[Statement]) -> Vec<Answer> {
        let answer = |it| self.sim.answer("power-data-0.x", it, self.now_ms).unwrap();
        statements.iter().map(answer).collect()
    }

    /// Reads the topology 30 minutes later.
    fn observe(&mut self) -> Topology {
        self.observe_after(1_800_000)
    }

    fn observe_after(&mut self, ms: u64) -> Topology {
        self.now_ms += ms;
        let engine = self.engine();
        let answers = self.query(&engine.info().topology_statements);
        let observed = engine.read_topology(&answers).unwrap();
        let details = self.query(&engine.detail_statements(&observed));
        engine.read_details(&details, observed).unwrap()
    }

    /// Sends each pending change and checks that it takes effect.
    fn apply_due_changes(&mut self, cluster: &ClusterSpec) -> Vec<String> {
        let observed = self.observe();
        let mut sent = Vec::new();
        for change in self.engine().pending_changes(cluster, &[], &observed).unwrap() {
            let statement = change.statement.unwrap();
            self.send(&statement);
            assert_eq!(change.condition.check(&self.observe()), Ok(()), "{}", statement.text);
            sent.push(statement.text);
        }
        let observed = self.observe();
        assert_eq!(self.engine().pending_changes(cluster, &[], &observed), Ok(Vec::new()));
        sent
    }
}

fn spec() -> ClusterSpec {
    ClusterSpec { data_replication: 3, ..removal::spec() }
}

#[test]
fn every_branch_bootstraps_and_removes_a_node() {
    for branch in KaiwudbVariant::ALL {
        let mut fixture = TestCluster::bootstrapped(branch, 4);
        let observed = fixture.observe();
        assert_eq!((observed.busy_reason(), observed.members.len()), (None, 4), "{observed:?}");
        assert_eq!((observed.default_replicas, observed.zone_replicas), (3, 3));
        let removal = fixture.engine().remove_member(&spec(), &observed, "power-data-3.x").unwrap();
        fixture.send(&removal);
        let soon = fixture.observe_after(1_000);
        let leaving = &soon.members["power-data-3.x"];
        assert!(leaving.state == MemberState::Leaving && leaving.regions > 30, "{leaving:?}");
        let left = fixture.observe();
        assert!(!left.members.contains_key("power-data-3.x"));
        // The process still runs, and its data directory keeps its node identity.
        assert_eq!(left.decommissioned, [("power-data-3.x".to_owned(), 4)].into());
        let back = fixture.engine().cancel_removal(4).unwrap();
        fixture.send(&back);
        assert_eq!(fixture.observe().members["power-data-3.x"].state, MemberState::Running);
    }
}

#[test]
fn every_branch_applies_databases_and_settings() {
    for branch in KaiwudbVariant::ALL {
        let mut fixture = TestCluster::bootstrapped(branch, 5);
        let database = DatabaseSpec {
            pools: Default::default(),
            replicas: 5,
            groups: None,
            retention_days: None,
            is_relational: true,
            options: [].into(),
        };
        let settings = [
            ("server.time_until_store_dead", "1h"),
            ("server.clock.forward_jump_check_enabled", "true"),
        ];
        let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let cluster = ClusterSpec {
            databases: [("assets".to_owned(), database)].into(),
            settings: settings.into(),
            ..spec()
        };
        let sent = fixture.apply_due_changes(&cluster);
        assert!(sent.contains(&"CREATE DATABASE \"assets\"".to_owned()), "{sent:?}");
        assert!(sent.contains(
            &"SET CLUSTER SETTING server.clock.forward_jump_check_enabled = true".to_owned()
        ));
        let raised = ClusterSpec { data_replication: 5, ..cluster };
        let sent = fixture.apply_due_changes(&raised);
        assert_eq!(sent, ["ALTER RANGE default CONFIGURE ZONE USING num_replicas = 5"]);
    }
}

#[test]
fn every_branch_reports_stored_bytes_and_range_size() {
    for branch in KaiwudbVariant::ALL {
        let mut fixture = TestCluster::bootstrapped(branch, 3);
        fixture.observe();
        fixture
            .sim
            .load(Load { databases: 1, groups: 4, bytes: 500 << 20, partitions: 1 })
            .unwrap();
        let sizes = fixture.observe().group_sizes.unwrap();
        let largest =
            if matches!(branch, KaiwudbVariant::Znbase | KaiwudbVariant::Bini) { 64 } else { 512 };
        assert_eq!((sizes.stored >> 20, sizes.largest >> 20), (6_000, largest), "{branch:?}");
    }
}

#[test]
fn only_kwdb_has_time_series_databases() {
    for branch in KaiwudbVariant::ALL {
        let mut fixture = TestCluster::bootstrapped(branch, 3);
        let database = DatabaseSpec {
            pools: Default::default(),
            replicas: 3,
            groups: None,
            retention_days: None,
            is_relational: false,
            options: [].into(),
        };
        let cluster = ClusterSpec { databases: [("meters".to_owned(), database)].into(), ..spec() };
        let observed = fixture.observe();
        match fixture.engine().pending_changes(&cluster, &[], &observed) {
            // The other change switches off telemetry.
            Ok(due) => assert_eq!((branch, due.len()), (KaiwudbVariant::Kwdb, 2)),
            Err(unsupported) => {
                assert!(
                    branch != KaiwudbVariant::Kwdb
                        && unsupported[0].help.contains("relational = true")
                );
            }
        }
    }
}

#[test]
fn cockroachdb_cannot_skip_a_release_series() {
    let check = |from, to| {
        driver(EngineKind::Kaiwudb(KaiwudbVariant::Cockroach)).check_upgrade(from, to, None)
    };
    assert_eq!(check("20.1.17", "20.2.19"), Ok(()));
    assert_eq!(check("21.1.3", "21.1.21"), Ok(()));
    assert!(matches!(check("20.2.19", "21.1.21"), Err(UpgradeError::NeedsPreparation(_))));
    assert!(matches!(check("20.2.19", "21.2.6"), Err(UpgradeError::Impossible(_))));
}

/// The constraints that keep data off compute nodes were observed on KWDB, and appear in the source of two other branches.
#[test]
fn compute_nodes_store_nothing() {
    for branch in KaiwudbVariant::ALL {
        let mut fixture = TestCluster::bootstrapped(branch, 3);
        let engine = fixture.engine();
        if engine.info().roles.iter().all(|role| role.role != Role::Compute) {
            assert_eq!(branch, KaiwudbVariant::Bini);
            continue;
        }
        let mut compute_node = process(branch, 3);
        for variable in ["KWBASE_LOCALITY", "POD_LOCALITY"] {
            compute_node.env.insert(variable.to_owned(), "role=compute".to_owned());
        }
        fixture.sim.member_up(&compute_node, fixture.now_ms);
        assert!(fixture.observe().members["power-data-3.x"].regions > 0);
        let cluster = ClusterSpec { compute_members: vec!["power-data-3.x".to_owned()], ..spec() };
        let telemetry = usize::from(branch == KaiwudbVariant::Kwdb);
        assert_eq!(fixture.apply_due_changes(&cluster).len(), 1 + telemetry);
        assert_eq!(fixture.observe().members["power-data-3.x"].regions, 0);
    }
}

/// The count that nodes report to each other drops to 0, but the range index still lists the node's replicas.
#[test]
fn force_removed_node_is_listed_until_empty() {
    for branch in KaiwudbVariant::ALL {
        let mut fixture = TestCluster::bootstrapped(branch, 4);
        fixture.observe();
        fixture.sim.member_down("power-data-3.x", fixture.now_ms);
        let killed = fixture.observe_after(60_000);
        assert_eq!(killed.members["power-data-3.x"].state, MemberState::Unknown);
        let engine = fixture.engine();
        let force_removal = engine.remove_lost_member(&spec(), &killed, "power-data-3.x").unwrap();
        fixture.send(&force_removal);
        assert!(fixture.observe_after(1_000).members["power-data-3.x"].regions > 30, "{branch:?}");
        assert!(!fixture.observe().members.contains_key("power-data-3.x"), "{branch:?}");
    }
}

/// Commands run without a shell, and a repeated `init` counts as success.
#[test]
fn kaiwudb_1_uses_its_own_cli() {
    let engine = driver(EngineKind::Kaiwudb(KaiwudbVariant::Bini));
    let run = |text: &str| match engine.request(&Statement::change(text)) {
        Request::Exec(command) => command,
        other => panic!("{other:?}"),
    };
    let removal = run("node decommission 4");
    let argv = ["/bini/bini", "node", "decommission", "4", "--wait=none", "--insecure"];
    assert_eq!(removal.argv[..6], argv);
    // A command that waits for a quorum needs a timeout, because it keeps running in its pod after the client disconnects.
    let status_argv = run("node status --all").argv;
    assert!(status_argv.iter().any(|it| it.contains("&statement_timeout=10s")), "{status_argv:?}");
    let parse_output = |code, stderr: &str| {
        let printed = CommandOutput {
            exit_code: code,
            stderr: stderr.to_owned(),
            ..CommandOutput::default()
        };
        (run("init").parse_response)(&printed).unwrap()
    };
    for done in ["cluster has already been initialized", "already connected to cluster"] {
        assert_eq!(parse_output(1, &format!("Error: rpc error: {done}\n")), Answer::Accepted);
    }
    let waits = parse_output(1, "Error: node waiting for init;\n Status/Gossip not available\n");
    let Answer::Refused { code: 1, message } = waits else { panic!("{waits:?}") };
    assert!(engine.is_uninitialized_error(&message) && !message.contains('\n'), "{message}");
    assert!(matches!(engine.request(&engine.info().majority_probe), Request::Sql(_)));
}
