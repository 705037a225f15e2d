//! Keeps a database on some pools. Each storage node has an attribute with its pool's name, and the
//! database's zone prohibits the attributes of the other pools.
//!
//! The constraints are negative, because required constraints cannot express "one of these pools".

use std::collections::{BTreeMap, BTreeSet};

use super::compute::LOCALITY;
use super::databases::zone_database;
use super::dialect::KaiwudbDialect;
use super::replicas::DEFAULT_ZONE;
use super::zones::Zone;
use crate::cluster::ClusterSpec;
use crate::database_change::{DatabaseChange, DatabaseCondition};
use crate::engine::{Topology, Unsupported};
use crate::placement::replica_map::ReplicaMap;
use crate::statement::Statement;
use crate::topology::DatabaseConstraints;

/// The text before a pool's name in the attribute of its nodes.
pub(super) const ATTRIBUTE_PREFIX: &str = "pool-";

/// The text between a database's name and its constraints. KWDB rejects the `USING` form.
pub(super) const CLAUSE: &str = " CONFIGURE ZONE = 'constraints: ";

/// Returns the pool that a constraint such as `-pool-hot` prohibits.
pub(super) fn excluded_pool(constraint: &str) -> Option<&str> {
    constraint.strip_prefix('-')?.strip_prefix(ATTRIBUTE_PREFIX)
}

/// Formats the constraints of a database. They replace the inherited ones, so they repeat the
/// exclusion of compute nodes.
pub(super) fn constraint_list(excluded: &BTreeSet<String>) -> String {
    let mut list = format!("[-{LOCALITY}");
    for pool in excluded {
        list += &format!(", -{ATTRIBUTE_PREFIX}{pool}");
    }
    list + "]"
}

/// Returns the databases whose zones exclude a pool, or have constraints that tsinfra did not set.
pub(super) fn read_constraints(zones: &[Zone<'_>]) -> BTreeMap<String, DatabaseConstraints> {
    let by_target = BTreeMap::from_iter(zones.iter().map(|zone| (zone.target, zone.constraints())));
    let default = by_target.get(DEFAULT_ZONE);
    let mut found: BTreeMap<String, DatabaseConstraints> = BTreeMap::new();
    let mut of_databases = BTreeMap::new();

    for (target, constraints) in &by_target {
        let Some(database) = zone_database(target) else { continue };
        of_databases.insert(database, constraints);

        for constraint in constraints {
            if let Some(pool) = excluded_pool(constraint) {
                found.entry(database.to_owned()).or_default().excluded.insert(pool.to_owned());
            } else if constraint.strip_prefix('-') != Some(LOCALITY) {
                let entry = found.entry(database.to_owned()).or_default();
                entry.foreign_zone = Some((*target).to_owned());
            }
        }
    }

    // The query shows inherited values too, so only a difference reveals a table's own constraints.
    for (target, constraints) in &by_target {
        let Some(database) = database_of_table(target) else { continue };
        if of_databases.get(database).copied().or(default) != Some(constraints) {
            found.entry(database.to_owned()).or_default().foreign_zone = Some((*target).to_owned());
        }
    }
    found
}

/// Returns the database in a target such as `TABLE a.public.t` or `PARTITION p OF INDEX a.public.t@i`.
fn database_of_table(target: &str) -> Option<&str> {
    let (_, name) = target.split_once("TABLE ").or_else(|| target.split_once("INDEX "))?;
    Some(name.split_once('.')?.0.trim_matches('"'))
}

/// Records where the replicas of each constrained database are.
pub(super) fn add_holders(topology: &mut Topology, map: &ReplicaMap) {
    for group in map.layout.groups() {
        let database = &map.databases[map.layout.group(group).database as usize];
        let Some(constraints) = topology.database_constraints.get_mut(database) else { continue };

        for holder in map.layout.holders(group) {
            *constraints.holders.entry(map.members[*holder as usize].clone()).or_default() += 1;
        }
    }
}

/// Returns the changes that put each database on its `pools`, or release it from them.
///
/// # Errors
/// [`Unsupported`] for each database whose `pools` would have no effect.
pub(super) fn pending_changes(
    dialect: &KaiwudbDialect,
    cluster: &ClusterSpec,
    topology: &Topology,
) -> Result<Vec<DatabaseChange>, Vec<Unsupported>> {
    let mut changes = Vec::new();
    let mut refused = Vec::new();
    let unconstrained = DatabaseConstraints::default();

    for (name, database) in &cluster.databases {
        if database.pools.is_empty() {
            continue;
        }

        let current = topology.database_constraints.get(name).unwrap_or(&unconstrained);
        match check_support(dialect, name, current) {
            Ok(()) => changes.extend(place(cluster, name, &database.pools, current)),
            Err(unsupported) => refused.push(unsupported),
        }
    }

    for (name, current) in &topology.database_constraints {
        let has_pools = cluster.databases.get(name).is_some_and(|spec| !spec.pools.is_empty());
        if !has_pools && !current.excluded.is_empty() {
            changes.push(release(name));
        }
    }

    if refused.is_empty() { Ok(changes) } else { Err(refused) }
}

fn check_support(
    dialect: &KaiwudbDialect,
    name: &str,
    current: &DatabaseConstraints,
) -> Result<(), Unsupported> {
    if !dialect.variant.is_default() {
        return Err(Unsupported::new(
            format!(
                "database `{name}` sets `pools`, which tsinfra does not support for {}",
                dialect.variant.title()
            ),
            "remove `pools`",
        ));
    }

    match &current.foreign_zone {
        None => Ok(()),
        Some(zone) => Err(Unsupported::new(
            format!(
                "the zone of `{zone}` has its own `constraints`, which conflict with the `pools` \
                 of database `{name}`"
            ),
            format!("remove `pools`, or first run `ALTER {zone} CONFIGURE ZONE DISCARD`"),
        )),
    }
}

fn place(
    cluster: &ClusterSpec,
    name: &str,
    pools: &BTreeSet<String>,
    current: &DatabaseConstraints,
) -> Option<DatabaseChange> {
    // A pool that the stack no longer declares stays excluded, because it may still have members.
    let known = cluster.storage_pools.keys().chain(&current.excluded);
    let excluded = BTreeSet::from_iter(known.filter(|pool| !pools.contains(*pool)).cloned());
    let addresses = excluded.iter().filter_map(|pool| cluster.storage_pools.get(pool)).flatten();
    let addresses = BTreeSet::from_iter(addresses.cloned());

    let reason = match (current.replicas_on(&addresses), excluded == current.excluded) {
        (0, true) => return None,
        (0, false) => "the stack sets `pools` for the database".to_owned(),
        (1, _) => "1 of its replicas is outside its `pools`".to_owned(),
        (more, _) => format!("{more} of its replicas are outside its `pools`"),
    };

    // The holders are unknown before the first constraint.
    let is_placed = !current.excluded.is_empty() && current.replicas_on(&addresses) == 0;
    let title = if is_placed {
        format!("keep database `{name}` on its pools")
    } else {
        format!("move database `{name}` to its pools")
    };
    Some(constrain(name, &title, reason, excluded, addresses))
}

fn release(name: &str) -> DatabaseChange {
    let title = format!("let database `{name}` use every storage pool");
    let reason = "the stack no longer sets `pools` for the database".to_owned();
    constrain(name, &title, reason, BTreeSet::new(), BTreeSet::new())
}

fn constrain(
    name: &str,
    title: &str,
    reason: String,
    excluded: BTreeSet<String>,
    addresses: BTreeSet<String>,
) -> DatabaseChange {
    let identifier = name.replace('"', "\"\"");
    let text = format!("ALTER DATABASE \"{identifier}\"{CLAUSE}{}'", constraint_list(&excluded));

    DatabaseChange {
        name: format!("database/{name}/pools"),
        title: format!("{title}: `{text}`"),
        reason,
        member: None,
        statement: Some(Statement::change(text)),
        condition: DatabaseCondition::PoolsExcluded {
            database: name.to_owned(),
            pools: excluded,
            addresses,
        },
    }
}

/// Checks that the pools of each database can take the replicas of a departing member. The
/// decommission would otherwise stall.
///
/// # Errors
/// [`Unsupported`] if a database would have fewer members than replicas.
pub(super) fn check_enough_remain(
    cluster: &ClusterSpec,
    topology: &Topology,
    address: &str,
) -> Result<(), Unsupported> {
    let remains = |other: &&String| {
        *other != address && topology.members.get(*other).is_some_and(|member| member.is_active())
    };

    for (name, database) in &cluster.databases {
        let Some(current) = topology.database_constraints.get(name) else { continue };
        if database.pools.is_empty() || !current.holders.contains_key(address) {
            continue;
        }

        let allowed = database.pools.iter().filter_map(|pool| cluster.storage_pools.get(pool));
        let remaining = allowed.flatten().filter(remains).count();
        if remaining < database.replicas as usize {
            return Err(Unsupported::new(
                format!(
                    "database `{name}` has {} replicas, but the number of members in its `pools` \
                     would drop to {remaining}",
                    database.replicas
                ),
                "add a member to those pools",
            ));
        }
    }
    Ok(())
}
