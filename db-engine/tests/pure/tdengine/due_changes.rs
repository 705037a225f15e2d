//! TDengine's mnode, qnode and database changes: the statements and the refusals.

use db_engine::cluster::{ClusterSpec, DatabaseSpec, EngineKind};
use db_engine::database_change::{DatabaseChange, DatabaseCondition};
use db_engine::drivers::driver;
use db_engine::engine::{MemberState, Topology, Unsupported, host};
use db_engine::statement::{Answer, Mode, Statement};
use db_engine::tdengine::sim::TdengineSim;
use proptest::prelude::*;

use super::moments::{spec, td, topology_at};
use super::removal::four_dnodes;
use crate::config::proptest_config;
use crate::tdengine_sim::{NOW, address, empty_sim, start_member};

type Due = Result<Vec<DatabaseChange>, Vec<Unsupported>>;

/// The pending changes of a cluster with four dnodes in its seed pool.
fn due(cluster: &ClusterSpec, topology: &Topology) -> Due {
    let seed_members: Vec<String> = (0..4).map(td).collect();
    driver(EngineKind::Tdengine).pending_changes(cluster, &seed_members, topology)
}

fn voters(voters: u32) -> ClusterSpec {
    ClusterSpec { voters, ..spec() }
}

fn database(replicas: u32, groups: Option<u32>, keep_days: Option<u32>) -> DatabaseSpec {
    DatabaseSpec {
        pools: Default::default(),
        replicas,
        groups,
        retention_days: keep_days,
        is_relational: false,
        options: [].into(),
    }
}

/// A spec with two mnodes, matching [`four_dnodes`], and one database.
fn with_database(name: &str, wanted: DatabaseSpec) -> ClusterSpec {
    ClusterSpec { databases: [(name.to_owned(), wanted)].into(), ..voters(2) }
}

fn texts(due: Due) -> Vec<String> {
    let text = |it: DatabaseChange| it.statement.map_or("a restart".to_owned(), |it| it.text);
    due.unwrap().into_iter().map(text).collect()
}

fn assert_refused(due: Due, why: &str, fix: &str) {
    let unsupported = due.unwrap_err();
    let found = unsupported.iter().any(|it| it.reason.contains(why) && it.help.contains(fix));
    assert!(found, "{unsupported:?}");
}

/// Four dnodes with mnodes on `ordinals`. The first mnode is the leader.
fn with_mnodes(ordinals: &[u32]) -> Topology {
    let mut topology = four_dnodes();
    let leader = topology.voters[&td(0)].clone();
    let follower = topology.voters[&td(1)].clone();
    let voter = |(at, ordinal): (usize, &u32)| {
        (td(*ordinal), if at == 0 { leader.clone() } else { follower.clone() })
    };
    topology.voters = ordinals.iter().enumerate().map(voter).collect();
    topology
}

#[test]
fn lowest_seed_members_get_mnodes() {
    let changes = due(&voters(3), &with_mnodes(&[0])).unwrap();
    let names: Vec<&str> = changes.iter().map(|it| it.name.as_str()).collect();
    assert_eq!(names, ["mnode/td-1", "mnode/td-2"]);
    let statement = changes[1].statement.as_ref().unwrap();
    assert_eq!((statement.mode, changes[1].member.as_ref()), (Mode::LongRunning, Some(&td(2))));
    assert_eq!(statement.text, format!("CREATE MNODE ON DNODE <{}>", td(2)));
    assert_eq!(four_dnodes().with_ids(statement).unwrap().text, "CREATE MNODE ON DNODE 3");
    assert_eq!(
        Topology::default().with_ids(statement).map_err(|member| member.address),
        Err(td(2)),
        "the dnode is not listed yet"
    );
    assert_eq!(due(&voters(3), &with_mnodes(&[0, 1, 2])), Ok(Vec::new()));
}

/// TDengine allows at most three mnodes (error 937).
#[test]
fn mnode_is_dropped_before_a_fourth_is_created() {
    let changes = texts(due(&voters(3), &with_mnodes(&[0, 1, 3])));
    let at = |ordinal| format!("MNODE ON DNODE <{}>", td(ordinal));
    assert_eq!(changes, [format!("DROP {}", at(3)), format!("CREATE {}", at(2))]);
    let changes = texts(due(&voters(3), &with_mnodes(&[0, 3])));
    assert_eq!(
        changes[0],
        format!("CREATE {}", at(1)),
        "below the limit, an mnode is created first"
    );
    assert_eq!(changes[1..], [format!("DROP {}", at(3)), format!("CREATE {}", at(2))]);
    let changes = texts(due(&voters(1), &with_mnodes(&[0, 1, 2])));
    assert_eq!(changes, [format!("DROP {}", at(1)), format!("DROP {}", at(2))]);
}

/// Dropping the leader fails with error 936, and no statement transfers leadership. The new leader may be the next mnode to drop.
#[test]
fn leader_restarts_before_its_mnode_is_dropped() {
    let changes = texts(due(&voters(1), &with_mnodes(&[2, 0, 1])));
    let drop = |ordinal| format!("DROP MNODE ON DNODE <{}>", td(ordinal));
    assert_eq!(changes, ["a restart".to_owned(), drop(2), "a restart".to_owned(), drop(1)]);
}

#[test]
fn compute_member_gets_one_qnode() {
    let cluster = ClusterSpec { compute_members: vec![td(3)], ..voters(2) };
    assert_eq!(
        texts(due(&cluster, &four_dnodes())),
        [format!("CREATE QNODE ON DNODE <{}>", td(3))]
    );
    let mut topology = four_dnodes();
    topology.compute_members.insert(td(3));
    assert_eq!(due(&cluster, &topology), Ok(Vec::new()));
}

#[test]
fn databases_are_created_and_altered() {
    let created = |wanted| texts(due(&with_database("new", wanted), &four_dnodes())).concat();
    assert_eq!(
        created(database(3, None, None)),
        "CREATE DATABASE `new` REPLICA 3 WAL_LEVEL 2 WAL_FSYNC_PERIOD 0"
    );
    let expected =
        "CREATE DATABASE `new` VGROUPS 8 REPLICA 1 KEEP 90d WAL_LEVEL 2 WAL_FSYNC_PERIOD 0";
    assert_eq!(created(database(1, Some(8), Some(90))), expected);

    let seen = four_dnodes().databases["r1"].clone();
    assert_eq!((seen.replicas, seen.groups, seen.keep_days), (1, 4, Some(3650)));
    let altered = |wanted| texts(due(&with_database("r1", wanted), &four_dnodes()));
    assert_eq!(altered(database(1, Some(4), Some(3650))), [""; 0]);
    assert_eq!(altered(database(1, None, None)), [""; 0]);
    let shorter =
        ["ALTER DATABASE `r1` REPLICA 3", "ALTER DATABASE `r1` KEEP 30d", "TRIM DATABASE `r1`"];
    assert_eq!(altered(database(3, None, Some(30))), shorter);
    assert_eq!(altered(database(1, None, Some(4000))), ["ALTER DATABASE `r1` KEEP 4000d"]);
}

/// If the edition can split vgroups, a database may have more than it was created with.
#[test]
fn extra_vgroups_are_accepted_if_splittable() {
    let mut topology = topology_at("steady");
    topology.databases.values_mut().for_each(|it| it.groups = 9);
    let name = topology.databases.keys().next().unwrap().clone();
    let replicas = topology.databases[&name].replicas;
    let cluster = with_database(&name, database(replicas, Some(2), None));
    assert_refused(due(&cluster, &topology), "has 9 vgroups", "vgroups = 9");
    topology.edition = "official".to_owned();
    assert!(due(&cluster, &topology).is_ok());
    let more = with_database(&name, database(replicas, Some(10), None));
    assert_refused(due(&more, &topology), "has 9 vgroups", "vgroups = 9");
}

#[test]
fn oversized_database_is_refused() {
    let topology = topology_at("steady");
    let most = |groups| due(&with_database("fresh", database(3, Some(groups), None)), &topology);
    assert_refused(
        most(4000),
        "needs 12000 vnodes, but the dnodes have capacity for",
        "reduce the database's `vgroups`",
    );
    assert!(most(2).is_ok());
}

#[test]
fn vgroup_count_is_immutable() {
    let result = due(&with_database("r1", database(3, Some(8), None)), &four_dnodes());
    assert_refused(result, "has 4 vgroups, but the stack sets 8", "set `vgroups = 4`");
}

#[test]
fn changes_stay_pending_while_busy() {
    let busy = topology_at("dropping");
    let changes = due(&voters(3), &busy).unwrap();
    assert_eq!(changes.len(), 1, "{changes:?}");
    let why =
        changes[0].condition.check(&busy).and(DatabaseCondition::Idle.check(&busy)).unwrap_err();
    assert!(
        DatabaseCondition::Idle
            .check(&busy)
            .unwrap_err()
            .to_string()
            .contains("is busy with `drop-dnode`"),
        "{why}"
    );
    assert_eq!(due(&voters(2), &busy), Ok(Vec::new()));
}

#[test]
fn all_refusals_are_reported_together() {
    let mut cluster = with_database("r1", database(3, Some(8), None));
    cluster.databases.insert("r3".to_owned(), database(3, Some(8), None));
    assert_eq!(due(&cluster, &four_dnodes()).unwrap_err().len(), 2);
}

fn observe_topology(sim: &mut TdengineSim, now_ms: u64) -> Option<Topology> {
    let engine = driver(EngineKind::Tdengine);
    let ask = |it: &Statement| sim.respond(&address("td-0"), it, now_ms);
    let answers: Option<Vec<Answer>> = engine.info().topology_statements.iter().map(ask).collect();
    engine.read_topology(&answers?).ok()
}

/// Advances the simulator second by second until its topology satisfies `condition`.
fn wait(
    sim: &mut TdengineSim,
    now_ms: &mut u64,
    condition: impl Fn(&Topology) -> bool,
) -> Topology {
    for _ in 0..300 {
        *now_ms += 1_000;
        if let Some(seen) = observe_topology(sim, *now_ms).filter(&condition) {
            return seen;
        }
    }
    panic!("the expected change is never due: {:?}", observe_topology(sim, *now_ms));
}

proptest! {
    #![proptest_config(proptest_config(256))]

    /// Applying the pending changes one at a time terminates in the state that the stack declares.
    #[test]
    fn pending_changes_converge(
        dnodes in 3_u32..6,
        wanted_voters in prop::sample::select(vec![1_u32, 3]),
        others in prop::sample::subsequence(vec![1_u32, 2, 3, 4], 0..=2),
        is_restarted: bool,
        replicas in prop::sample::select(vec![(1_u32, 3_u32), (3, 1), (3, 3)]),
        keep_days in prop::option::of(30_u32..4000),
    ) {
        let mut sim = empty_sim();
        let seed_members: Vec<String> = (0..dnodes).map(|it| address(&format!("td-{it}"))).collect();
        for ordinal in 0..dnodes {
            start_member(&mut sim, &format!("td-{ordinal}"), "first", 0);
        }
        let mut now = NOW;
        let mut setup = vec![format!("CREATE DATABASE old VGROUPS 2 REPLICA {}", replicas.0)];
        let mnode = |it: &u32| format!("CREATE MNODE ON DNODE {}", it + 1);
        setup.extend(others.iter().filter(|it| **it < dnodes).map(mnode));
        for text in setup {
            let response = sim.respond(&address("td-0"), &Statement::long_running(text), now);
            prop_assert_eq!(response, Some(Answer::Accepted));
            wait(&mut sim, &mut now, |seen| seen.busy.is_empty());
        }
        let restart = |sim: &mut TdengineSim, address: &str, now: &mut u64| {
            sim.member_down(address, *now);
            *now += 20_000;
            start_member(sim, host(address), "first", *now);
        };
        if is_restarted {
            restart(&mut sim, &address("td-0"), &mut now);
        }
        let databases = [
            ("old".to_owned(), database(replicas.1, Some(2), keep_days)),
            ("new".to_owned(), database(replicas.1, None, keep_days)),
        ];
        let cluster = ClusterSpec {
            voters: wanted_voters,
            databases: databases.into(),
            seed_host: address("td-0"),
            ..spec()
        };
        for round in 0.. {
            prop_assert!(round < 3, "the changes do not converge");
            let seen = wait(&mut sim, &mut now, |seen| {
                let mut members = seen.members.values();
                seen.busy_reason().is_none() && members.all(|it| it.state == MemberState::Running)
            });
            let due = driver(EngineKind::Tdengine).pending_changes(&cluster, &seed_members, &seen).unwrap();
            if due.is_empty() {
                let voters: Vec<&String> = seen.voters.keys().collect();
                let lowest = &seed_members[..wanted_voters.try_into().unwrap()];
                prop_assert_eq!(voters, lowest.iter().collect::<Vec<_>>());
                for (name, wanted) in &cluster.databases {
                    let actual = &seen.databases[name];
                    prop_assert!(actual.is_ready && actual.replicas == wanted.replicas);
                    prop_assert!(keep_days.is_none() || actual.keep_days == keep_days);
                }
                break;
            }
            for due in due {
                let seen = wait(&mut sim, &mut now, |seen| seen.busy_reason().is_none());
                if due.condition.check(&seen).is_ok() {
                    continue;
                }
                match &due.statement {
                    Some(statement) => {
                        let statement = seen.with_ids(statement).unwrap();
                        let response = sim.respond(&address("td-0"), &statement, now);
                        prop_assert_eq!(response, Some(Answer::Accepted), "{}", statement.text);
                    }
                    None => restart(&mut sim, due.member.as_ref().unwrap(), &mut now),
                }
                wait(&mut sim, &mut now, |seen| due.condition.check(seen).is_ok());
            }
        }
    }
}

#[test]
fn mnodes_are_created_in_the_order_of_their_dnode_ids() {
    use super::moments::{STEADY, spec, td, topology_at};

    let mut topology = topology_at(STEADY);
    topology.voters.retain(|address, _| *address == td(0));
    topology.members.get_mut(&td(1)).unwrap().id = 9;
    let changes = db_engine::tdengine::pending_changes::pending_changes(
        &spec(),
        &[0, 1, 2].map(td),
        &topology,
    );
    let names: Vec<String> = changes.unwrap().into_iter().map(|change| change.name).collect();
    assert_eq!(names, ["mnode/td-2", "mnode/td-1"]);
}
