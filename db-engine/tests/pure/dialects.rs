//! KaiwuDB's relatives: a simulated cluster of each lives its life in its own tables, and what one of them cannot do is refused.

use db_engine::cluster::{Branch, ClusterSpec, DatabaseSpec, EngineKind, Role};
use db_engine::drivers::driver;
use db_engine::engine::{Engine, MemberState, Printed, Request, Topology, UnfitUpgrade};
use db_engine::holdings::Load;
use db_engine::simulated::{Process, ProcessKind, Simulated};
use db_engine::statement::{Answer, Statement};

use crate::leave;

/// A cluster of one of them, in the sandbox of this test.
struct Played {
    branch: Branch,
    sim: Simulated,
    now_ms: u64,
}

fn process(branch: Branch, ordinal: u32) -> Process {
    let image = match branch {
        Branch::Kwdb => "kwdb/kwdb:3.2.1",
        Branch::Znbase => "znbasedb/znbase:v2.1.6",
        Branch::Cockroach => "cockroachdb/cockroach:v21.2.6",
        Branch::Bini => "bini:release2.0",
    };
    Process {
        runs: ProcessKind::Node(branch),
        address: format!("power-data-{ordinal}.x"),
        data: format!("volume-{ordinal}"),
        image: image.to_owned(),
        env: [].into(),
    }
}

impl Played {
    fn founded(branch: Branch, nodes: u32) -> Self {
        let mut sim = Simulated::new(&process(branch, 0), "an id", "");
        (0..nodes).for_each(|ordinal| sim.member_up(&process(branch, ordinal), 0));
        let mut played = Self { branch, sim, now_ms: 1_000 };
        let found = played.engine().found().unwrap();
        played.say(&found);
        played
    }

    fn engine(&self) -> &'static dyn Engine {
        driver(EngineKind::Kaiwudb(self.branch))
    }

    fn say(&mut self, statement: &Statement) {
        let answer = self.sim.answer("power-data-0.x", statement, self.now_ms);
        assert_eq!(answer, Some(Answer::Accepted), "{:?}: {}", self.branch, statement.text);
    }

    fn ask(&mut self, statements: &[Statement]) -> Vec<Answer> {
        let answer = |it| self.sim.answer("power-data-0.x", it, self.now_ms).unwrap();
        statements.iter().map(answer).collect()
    }

    /// What it shows of itself half an hour later.
    fn look(&mut self) -> Topology {
        self.look_after(1_800_000)
    }

    fn look_after(&mut self, ms: u64) -> Topology {
        self.now_ms += ms;
        let engine = self.engine();
        let answers = self.ask(&engine.topology_statements());
        let seen = engine.read_topology(&answers).unwrap();
        let details = self.ask(&engine.detail_statements(&seen));
        engine.read_details(&details, seen).unwrap()
    }

    /// Says all that is due, one after the other, and sees each done.
    fn follow(&mut self, cluster: &ClusterSpec) -> Vec<String> {
        let seen = self.look();
        let mut told = Vec::new();
        for change in self.engine().due_changes(cluster, &[], &seen).unwrap() {
            let statement = change.statement.unwrap();
            self.say(&statement);
            assert_eq!(change.shows.holds(&self.look()), Ok(()), "{}", statement.text);
            told.push(statement.text);
        }
        let seen = self.look();
        assert_eq!(self.engine().due_changes(cluster, &[], &seen), Ok(Vec::new()));
        told
    }
}

fn spec() -> ClusterSpec {
    ClusterSpec { data_replication: 3, ..leave::spec() }
}

#[test]
fn a_cluster_of_each_begins_and_a_node_of_it_leaves() {
    for branch in Branch::ALL {
        let mut played = Played::founded(branch, 4);
        let seen = played.look();
        assert_eq!((seen.why_not_idle(), seen.members.len()), (None, 4), "{seen:?}");
        assert_eq!((seen.default_replicas, seen.zone_replicas), (3, 3));
        let leaves = played.engine().remove_member(&spec(), &seen, "power-data-3.x").unwrap();
        played.say(&leaves);
        let soon = played.look_after(1_000);
        let leaving = &soon.members["power-data-3.x"];
        assert!(leaving.state == MemberState::Leaving && leaving.regions > 30, "{leaving:?}");
        let left = played.look();
        assert!(!left.members.contains_key("power-data-3.x"));
        // It still runs there: whoever starts on what it stored is the same node.
        assert_eq!(left.returned, [("power-data-3.x".to_owned(), 4)].into());
        let back = played.engine().cancel_removal(4).unwrap();
        played.say(&back);
        assert_eq!(played.look().members["power-data-3.x"].state, MemberState::Running);
    }
}

#[test]
fn databases_and_settings_of_each_are_as_the_stack_says() {
    for branch in Branch::ALL {
        let mut played = Played::founded(branch, 5);
        let database =
            DatabaseSpec { replicas: 5, groups: None, keep_days: None, is_relational: true };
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
        let told = played.follow(&cluster);
        assert!(told.contains(&"CREATE DATABASE \"assets\"".to_owned()), "{told:?}");
        assert!(told.contains(
            &"SET CLUSTER SETTING server.clock.forward_jump_check_enabled = true".to_owned()
        ));
        let raised = ClusterSpec { data_replication: 5, ..cluster };
        let told = played.follow(&raised);
        assert_eq!(told, ["ALTER RANGE default CONFIGURE ZONE USING num_replicas = 5"]);
    }
}

#[test]
fn each_tells_how_much_it_stores_and_how_large_its_ranges_grow() {
    for branch in Branch::ALL {
        let mut played = Played::founded(branch, 3);
        played.look();
        played.sim.load(Load { databases: 1, groups: 4, bytes: 500 << 20, partitions: 1 }).unwrap();
        let sizes = played.look().group_sizes.unwrap();
        let largest = if matches!(branch, Branch::Znbase | Branch::Bini) { 64 } else { 512 };
        assert_eq!((sizes.stored >> 20, sizes.largest >> 20), (6_000, largest), "{branch:?}");
    }
}

#[test]
fn only_kaiwudb_has_databases_for_time_series() {
    for branch in Branch::ALL {
        let mut played = Played::founded(branch, 3);
        let database =
            DatabaseSpec { replicas: 3, groups: None, keep_days: None, is_relational: false };
        let cluster = ClusterSpec { databases: [("meters".to_owned(), database)].into(), ..spec() };
        let seen = played.look();
        match played.engine().due_changes(&cluster, &[], &seen) {
            Ok(due) => assert_eq!((branch, due.len()), (Branch::Kwdb, 1)),
            Err(unfit) => {
                assert!(branch != Branch::Kwdb && unfit[0].help.contains("relational = true"));
            }
        }
    }
}

#[test]
fn cockroachdb_takes_one_line_of_releases_after_the_other() {
    let check = |from, to| driver(EngineKind::Kaiwudb(Branch::Cockroach)).check_upgrade(from, to);
    assert_eq!(check("20.1.17", "20.2.19"), Ok(()));
    assert_eq!(check("21.1.3", "21.1.21"), Ok(()));
    assert!(matches!(check("20.2.19", "21.1.21"), Err(UnfitUpgrade::Prepared(_))));
    assert!(matches!(check("20.2.19", "21.2.6"), Err(UnfitUpgrade::Never(_))));
}

/// Constraints that keep data off them were seen of KWDB, and are in the source of two others.
#[test]
fn nodes_that_only_compute_store_nothing_where_there_are_such() {
    for branch in Branch::ALL {
        let mut played = Played::founded(branch, 3);
        let engine = played.engine();
        if engine.roles().iter().all(|role| role.role != Role::Compute) {
            assert_eq!(branch, Branch::Bini);
            continue;
        }
        let mut querier = process(branch, 3);
        for place in ["KWBASE_LOCALITY", "POD_LOCALITY"] {
            querier.env.insert(place.to_owned(), "role=compute".to_owned());
        }
        played.sim.member_up(&querier, played.now_ms);
        assert!(played.look().members["power-data-3.x"].regions > 0);
        let cluster = ClusterSpec { queriers: vec!["power-data-3.x".to_owned()], ..spec() };
        assert_eq!(played.follow(&cluster).len(), 1);
        assert_eq!(played.look().members["power-data-3.x"].regions, 0);
    }
}

/// What nodes tell each other of it falls to 0; the index of all ranges still has what is on it.
#[test]
fn a_killed_node_that_is_given_up_is_there_until_it_is_empty() {
    for branch in Branch::ALL {
        let mut played = Played::founded(branch, 4);
        played.look();
        played.sim.member_down("power-data-3.x", played.now_ms);
        let killed = played.look_after(60_000);
        assert_eq!(killed.members["power-data-3.x"].state, MemberState::Unknown);
        let engine = played.engine();
        let given_up = engine.remove_lost_member(&spec(), &killed, "power-data-3.x").unwrap();
        played.say(&given_up);
        assert!(played.look_after(1_000).members["power-data-3.x"].regions > 30, "{branch:?}");
        assert!(!played.look().members.contains_key("power-data-3.x"), "{branch:?}");
    }
}

/// Without a shell, and with what tells that it was done before.
#[test]
fn kaiwudb_1_is_spoken_to_by_its_own_program() {
    let engine = driver(EngineKind::Kaiwudb(Branch::Bini));
    let run = |text: &str| match engine.request(&Statement::change(text)) {
        Request::Run(command) => command,
        other => panic!("{other:?}"),
    };
    let leaves = run("node decommission 4");
    let argv = ["/bini/bini", "node", "decommission", "4", "--wait=none", "--insecure"];
    assert_eq!(leaves.argv[..6], argv);
    // What waits for a majority ends by itself: the program goes on in its pod when nobody listens any more.
    let asks = run("node status --all").argv;
    assert!(asks.iter().any(|it| it.contains("&statement_timeout=10s")), "{asks:?}");
    let says = |code, stderr: &str| {
        let printed = Printed { code, stderr: stderr.to_owned(), ..Printed::default() };
        (run("init").read_answer)(&printed).unwrap()
    };
    for done in ["cluster has already been initialized", "already connected to cluster"] {
        assert_eq!(says(1, &format!("Error: rpc error: {done}\n")), Answer::Accepted);
    }
    let waits = says(1, "Error: node waiting for init;\n Status/Gossip not available\n");
    let Answer::Refused { code: 1, message } = waits else { panic!("{waits:?}") };
    assert!(engine.awaits_founding(&message) && !message.contains('\n'), "{message}");
    assert!(matches!(engine.request(&engine.majority_probe()), Request::Sql(_)));
}
