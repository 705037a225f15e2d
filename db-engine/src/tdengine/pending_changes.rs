//! Computes the changes that reconcile a TDengine cluster with its stack: mnodes, qnodes, the
//! snode, settings and databases.
//!
//! The changes run one at a time, because most conflict with any running transaction (code 979,
//! recorded).

use std::collections::VecDeque;

use crate::cluster::{ClusterSpec, DatabaseSpec, Durability, ScaleOut};
use crate::database_change::{DatabaseChange, DatabaseCondition, DatabaseTarget};
use crate::engine::{ObservedDatabase, Topology, Unsupported, host};
use crate::statement::Statement;
use crate::tdengine::moves::check_scale_out;
use crate::tdengine::vgroup_counts::{DEFAULT_VGROUPS, RESHARD_FIX};
use crate::tdengine::vnode_capacity::{self, VnodeShortage, reserve};
use crate::tdengine::{durability, globals, options, streams};

/// The maximum number of mnodes. Creating another fails with code 937.
const MNODES_MAX: usize = 3;

/// Returns the pending changes in execution order. Mnode changes come first, because the mnodes
/// commit all later ones.
///
/// # Errors
/// Every part of the stack that cannot be applied.
pub fn pending_changes(
    cluster: &ClusterSpec,
    voter_candidates: &[String],
    topology: &Topology,
) -> Result<Vec<DatabaseChange>, Vec<Unsupported>> {
    let mut changes = mnode_changes(cluster, voter_candidates, topology);
    let is_pending = |address: &&String| !topology.compute_members.contains(*address);
    changes.extend(
        cluster.compute_members.iter().filter(is_pending).map(|address| create_qnode(address)),
    );
    let node_changes = changes.len();
    let mut results = globals::pending_changes(cluster, topology);
    let can_split = check_scale_out(ScaleOut::Split, Some(topology)).is_ok();
    let mut capacity = vnode_capacity::free(topology);
    for (name, wanted) in &cluster.databases {
        let Some(observed) = topology.databases.get(name) else {
            let reserved = reserve_database(name, wanted, &mut capacity);
            results.push(reserved.and_then(|()| create_database(name, wanted, cluster.durability)));
            continue;
        };
        results.extend(options::pending_changes(name, wanted, topology));
        let altered = alter_database(name, wanted, observed, can_split).and_then(|changes| {
            reserve_replicas(name, wanted, observed, &mut capacity).map(|()| changes)
        });
        match altered {
            Ok(altered) => {
                let durability = durability::pending_change(cluster, topology, name);
                results.extend(durability.into_iter().chain(altered).map(Ok));
            }
            Err(unsupported) => results.push(Err(unsupported)),
        }
    }
    let mut errors = Vec::new();
    for result in results {
        match result {
            Ok(change) => changes.push(change),
            Err(unsupported) => errors.push(unsupported),
        }
    }
    if let Some(snode) = streams::pending_change(&cluster.seed_host, topology, !changes.is_empty())
    {
        changes.insert(node_changes, snode);
    }
    if errors.is_empty() { Ok(changes) } else { Err(errors) }
}

/// Returns the changes that place the mnodes on the lowest ordinals of the seed pool. If three
/// mnodes exist, one is dropped before the next is created. A leader must step down before it is
/// dropped, which requires a restart.
fn mnode_changes(
    cluster: &ClusterSpec,
    voter_candidates: &[String],
    topology: &Topology,
) -> Vec<DatabaseChange> {
    let voters = usize::try_from(cluster.voters).unwrap_or(usize::MAX);
    let wanted = &voter_candidates[..voters.min(voter_candidates.len())];
    let is_missing = |address: &&String| !topology.voters.contains_key(*address);
    let mut missing: Vec<&String> = wanted.iter().filter(is_missing).collect();
    // TDengine sorts the mnodes by dnode ID, and a follower keeps its heartbeat timers in the old
    // order. Two mnodes that were created out of order took leadership from each other every 5 s
    // (observed on 3.3.6.6). A new member gets the highest ID.
    let id = |address: &String| u64::try_from(topology.members.get(address)?.id).ok();
    missing.sort_by_key(|address| id(address).unwrap_or(u64::MAX));
    let mut missing = VecDeque::from(missing);
    let surplus = topology.voters.iter().filter(|(address, _)| !wanted.contains(address));
    let mut surplus: Vec<(&String, bool)> =
        surplus.map(|(address, voter)| (address, voter.is_leader)).collect();
    // Drop the leader first. Otherwise leadership could pass to a surplus mnode that has no restart
    // planned.
    surplus.sort_by_key(|(address, is_leader)| (!is_leader, *address));
    let (mut count, mut changes, mut leader_has_moved) = (topology.voters.len(), Vec::new(), false);
    let mut surplus = surplus.into_iter();
    loop {
        let to_create = if count < MNODES_MAX { missing.pop_front() } else { None };
        if let Some(address) = to_create {
            changes.push(create_mnode(address, cluster.voters));
            count += 1;
        } else if let Some((address, is_leader)) = surplus.next() {
            leader_has_moved |= is_leader;
            // The mnodes choose the new leader, which may be the next one to be dropped.
            changes.extend(leader_has_moved.then(|| restart_if_leader(address)));
            changes.push(drop_mnode(address, cluster.voters));
            count -= 1;
        } else {
            return changes;
        }
    }
}

fn restart_if_leader(address: &str) -> DatabaseChange {
    let name = host(address);
    DatabaseChange {
        name: format!("lead/{name}"),
        title: format!("restart dnode {name} if its mnode is the leader"),
        reason: "TDengine cannot drop the mnode leader, and only a restart triggers an election"
            .to_owned(),
        member: Some(address.to_owned()),
        statement: None,
        condition: DatabaseCondition::NotLeader { address: address.to_owned() },
    }
}

fn create_mnode(address: &str, voters: u32) -> DatabaseChange {
    let name = host(address);
    DatabaseChange {
        name: format!("mnode/{name}"),
        title: format!("create an mnode on dnode {name}: `CREATE MNODE ON DNODE`"),
        reason: match voters {
            1 => "the cluster needs one mnode to store its metadata".to_owned(),
            more => format!("the cluster needs {more} mnodes to tolerate the failure of one"),
        },
        member: Some(address.to_owned()),
        statement: Some(Statement::long_running("CREATE MNODE ON DNODE ").member_id(address)),
        condition: DatabaseCondition::Voter { address: address.to_owned() },
    }
}

fn drop_mnode(address: &str, voters: u32) -> DatabaseChange {
    let name = host(address);
    let count = if voters == 1 { "the first dnode" } else { "the first three dnodes" };
    DatabaseChange {
        name: format!("mnode/{name}"),
        title: format!("drop the mnode on dnode {name}: `DROP MNODE ON DNODE`"),
        reason: format!("only {count} should have an mnode"),
        member: Some(address.to_owned()),
        statement: Some(Statement::long_running("DROP MNODE ON DNODE ").member_id(address)),
        condition: DatabaseCondition::NotVoter { address: address.to_owned() },
    }
}

fn create_qnode(address: &str) -> DatabaseChange {
    let name = host(address);
    DatabaseChange {
        name: format!("qnode/{name}"),
        title: format!("create a qnode on dnode {name}: `CREATE QNODE ON DNODE`"),
        reason: "the dnode is in a compute pool".to_owned(),
        member: Some(address.to_owned()),
        statement: Some(Statement::long_running("CREATE QNODE ON DNODE ").member_id(address)),
        condition: DatabaseCondition::HasQnode { address: address.to_owned() },
    }
}

fn reserve_database(
    name: &str,
    wanted: &DatabaseSpec,
    capacity: &mut Option<Vec<u64>>,
) -> Result<(), Unsupported> {
    reserve(capacity, wanted.groups.unwrap_or(DEFAULT_VGROUPS), wanted.replicas).map_err(
        |shortage| {
            let help =
                "reduce the database's `vgroups`, add storage members, or increase `supportVnodes`";
            Unsupported { needs_member: true, ..Unsupported::new(shortage.describe(name), help) }
        },
    )
}

fn reserve_replicas(
    name: &str,
    wanted: &DatabaseSpec,
    observed: &ObservedDatabase,
    capacity: &mut Option<Vec<u64>>,
) -> Result<(), Unsupported> {
    reserve(capacity, observed.groups, wanted.replicas.saturating_sub(observed.replicas)).map_err(
        |VnodeShortage { needed, available }| {
            let reason = format!(
                "`replica = {}` for database `{name}` needs {needed} more vnodes, but the dnodes \
                 have capacity for only {available}",
                wanted.replicas
            );
            let help = "add storage members, or increase `supportVnodes`";
            Unsupported { needs_member: true, ..Unsupported::new(reason, help) }
        },
    )
}

fn create_database(
    name: &str,
    wanted: &DatabaseSpec,
    mode: Option<Durability>,
) -> Result<DatabaseChange, Unsupported> {
    let groups = wanted.groups.map(|groups| format!(" VGROUPS {groups}")).unwrap_or_default();
    let keep = wanted.retention_days.map(|days| format!(" KEEP {days}d")).unwrap_or_default();
    let wal = durability::options(mode.unwrap_or(Durability::Sync));
    let options = options::create_clauses(name, wanted)?;
    let text = format!(
        "CREATE DATABASE `{name}`{groups} REPLICA {}{keep}{options} {wal}",
        wanted.replicas
    );
    let target = DatabaseTarget::new(name, wanted.replicas, wanted.retention_days);
    Ok(target.create(Statement::long_running(text)))
}

/// Returns one `ALTER DATABASE` change for each option that differs from the stack.
fn alter_database(
    name: &str,
    wanted: &DatabaseSpec,
    observed: &ObservedDatabase,
    can_split: bool,
) -> Result<Vec<DatabaseChange>, Unsupported> {
    // If vgroups can be split, the database may have more than it was created with.
    let fits =
        |groups: u32| if can_split { groups <= observed.groups } else { groups == observed.groups };
    if let Some(groups) = wanted.groups.filter(|groups| !fits(*groups)) {
        let plural = if observed.groups == 1 { "" } else { "s" };
        return Err(Unsupported::new(
            format!(
                "database `{name}` has {} vgroup{plural}, but the stack sets {groups}. `vgroups` \
                 cannot change after the database is created",
                observed.groups
            ),
            format!(
                "set `vgroups = {}`, or remove the key. To change the number, {RESHARD_FIX}",
                observed.groups
            ),
        ));
    }
    let mut changes = Vec::new();
    if wanted.replicas != observed.replicas {
        let text = format!("ALTER DATABASE `{name}` REPLICA {}", wanted.replicas);
        let target = DatabaseTarget::new(name, wanted.replicas, None);
        changes.push(target.set_replicas(observed.replicas, Statement::long_running(text)));
    }
    if let Some(days) = wanted.retention_days.filter(|days| Some(*days) != observed.keep_days) {
        let reason = "the stack sets a different retention";
        let text = format!("ALTER DATABASE `{name}` KEEP {days}d");
        let target = DatabaseTarget::new(name, wanted.replicas, Some(days));
        let statement = Statement::long_running(text);
        if observed.keep_days.is_some_and(|previous| previous <= days) {
            let title = format!("extend the retention of database `{name}`");
            changes.push(target.change("keep", &title, reason, statement));
        } else {
            let title = format!(
                "delete all data older than {days} days from database `{name}`, now and in the \
                 future"
            );
            changes.extend([target.change("keep", &title, reason, statement), trim(name)]);
        }
    }
    Ok(changes)
}

/// The mnode passes the request to the vnodes without waiting for them (`mndTrimDb` in `mndDb.c` at
/// 80e229ce), so the step cannot promise free space.
fn trim(database: &str) -> DatabaseChange {
    let text = format!("TRIM DATABASE `{database}`");
    DatabaseChange {
        name: format!("database/{database}/trim"),
        title: format!("start deleting the expired files of database `{database}`: {text}"),
        reason: "the files would otherwise use disk space until TDengine's hourly check".to_owned(),
        member: None,
        statement: Some(Statement::change(text)),
        condition: DatabaseCondition::Unobservable,
    }
}
