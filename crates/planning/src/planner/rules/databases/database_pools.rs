//! Refuses `pools` that cannot hold a database, and says what the key does not cover.

use std::collections::BTreeSet;

use db_engine::cluster::ScaleOut;
use db_engine::engine::Rebalancing;
use db_engine::placement::replica_map::ReplicaMap;
use db_engine::placement::separation_loss::FailureDomain;
use tsinfra_model::plan::operation::Operation;
use tsinfra_model::plan::refusal_code::RefusalCode;
use tsinfra_model::stack::Repair;
use tsinfra_model::stack::nearest::nearest;
use tsinfra_model::wording::{count, quoted_names, summarize_names};

use super::colocation::{Colocation, ColocationCause, domain_name};
use crate::cluster_model::cluster::ClusterModel;
use crate::cluster_model::database_pools::known_replicas;
use crate::cluster_model::pool::PoolModel;
use crate::planner::facts::databases::locations::Locations;
use crate::planner::facts::databases::regions::separation::required_domain;
use crate::planner::findings::Findings;
use crate::planner::input::PlanInput;

/// Judges only a new value of `pools`. A pool that has since lost a node must not block the applies
/// that repair it.
pub fn check(input: &PlanInput<'_>, cluster: &ClusterModel<'_>) -> Findings {
    let mut found = Findings::default();
    if *input.operation != Operation::Apply {
        return found;
    }

    let databases = cluster.database_pools().map(|(name, _)| name.as_str());
    let changed = Vec::from_iter(databases.filter(|name| cluster.has_new_pools(name)));
    let adds_pool = cluster.storage_pools().any(|pool| !pool.exists());
    if adds_pool || !changed.is_empty() {
        note_other_databases(input, cluster, &mut found);
    }
    if adds_pool {
        warn_of_shared_nodes(input, cluster, &mut found);
    }
    if changed.is_empty() {
        return found;
    }

    let settings = &cluster.declared.settings;
    if let Err(why) = cluster.engine.check_scale_out(ScaleOut::Migrate, settings, cluster.topology)
    {
        let reason = format!("tsinfra cannot move a database to its `pools`: {}", why.reason);
        let help = "remove `pools`, or first make region migration possible";
        found.block(&cluster.address, RefusalCode::Placement, reason, help);
        return found;
    }

    check_domains(input, cluster, &changed, &mut found);
    warn_of_misspelling(input, cluster, &changed, &mut found);
    match cluster.engine.info().rebalancing {
        Rebalancing::Planned => note_new_groups(input, cluster, &changed, &mut found),
        Rebalancing::Automatic => warn_of_unknown_size(cluster, &changed, &mut found),
    }
    found
}

/// A database that places its own replicas knows its members' zones at most, and not their nodes.
fn warn_of_shared_nodes(input: &PlanInput<'_>, cluster: &ClusterModel<'_>, found: &mut Findings) {
    let pools = Vec::from_iter(cluster.storage_pools());
    let is_automatic = cluster.engine.info().rebalancing == Rebalancing::Automatic;
    let knows_zones = required_domain(input.stack, cluster.name) == Some(FailureDomain::Zone);
    if !is_automatic || knows_zones || select_different_nodes(&pools) {
        return;
    }

    let Ok(empty) = ReplicaMap::new(Vec::new(), Vec::new()) else { return };
    let addresses = pools.iter().flat_map(|pool| pool.addresses());
    let nodes =
        Locations::new(input, cluster, &empty).count_domains(addresses, FailureDomain::Host);
    if nodes.known < cluster.storage_member_count() as usize {
        let text = format!(
            "possible downtime if one node fails. Members of different pools of {} can share a \
             Kubernetes node, and {} can then put two replicas of a range on that node. Give each \
             pool its own nodes with `pod.node_selector`.",
            cluster.address,
            cluster.declared.engine.title()
        );
        found.warn_for(cluster.sets(), text);
    }
}

/// True if one label has a different value in the node selector of every pool.
fn select_different_nodes(pools: &[&PoolModel<'_>]) -> bool {
    let [first, _, ..] = pools else { return true };

    first.declared.pod.node_selector.keys().any(|label| {
        let values = pools.iter().filter_map(|pool| pool.declared.pod.node_selector.get(label));
        BTreeSet::from_iter(values).len() == pools.len()
    })
}

/// KaiwuDB reports no size on disk for a database.
fn warn_of_unknown_size(cluster: &ClusterModel<'_>, databases: &[&str], found: &mut Findings) {
    let Some(topology) = cluster.topology else { return };

    for database in databases.iter().filter(|name| topology.databases.contains_key(**name)) {
        let text = format!(
            "tsinfra cannot check that database `{database}` fits into {}, because {} does not \
             report its size on disk. Compare the volumes in `tsinfra status STACK` first.",
            cluster.describe_pools(database),
            cluster.declared.engine.title()
        );
        found.warn_for(cluster.sets(), text);
    }
}

fn existing_databases<'a>(input: &PlanInput<'a>, cluster: &ClusterModel<'a>) -> BTreeSet<&'a str> {
    let with_replicas = known_replicas(input.observed, cluster.name).into_iter();
    let listed = cluster.topology.into_iter().flat_map(|topology| topology.databases.keys());
    with_replicas.flat_map(|map| &map.databases).chain(listed).map(String::as_str).collect()
}

/// The table of a misspelled database creates that database, and leaves the intended one in place.
fn warn_of_misspelling(
    input: &PlanInput<'_>,
    cluster: &ClusterModel<'_>,
    databases: &[&str],
    found: &mut Findings,
) {
    let existing = existing_databases(input, cluster);
    let undeclared = existing.iter().copied();
    let undeclared = undeclared.filter(|name| !cluster.declared.databases.contains_key(*name));

    for name in databases.iter().filter(|name| !existing.contains(**name)) {
        if let Some(similar) = nearest(name, undeclared.clone()) {
            let text = format!(
                "database `{name}` does not exist, so this plan creates it. To move the existing \
                 database `{similar}` instead, correct the name."
            );
            found.warn_for(cluster.sets(), text);
        }
    }
}

/// Refuses pools that keep a database's replicas closer together than the whole cluster could.
fn check_domains(
    input: &PlanInput<'_>,
    cluster: &ClusterModel<'_>,
    databases: &[&str],
    found: &mut Findings,
) {
    let Ok(empty) = ReplicaMap::new(Vec::new(), Vec::new()) else { return };
    let map = known_replicas(input.observed, cluster.name).unwrap_or(&empty);
    let locations = Locations::new(input, cluster, map);
    let required = required_domain(input.stack, cluster.name);

    for database in databases {
        let replicas =
            cluster.declared.replicas_of(&cluster.declared.databases[*database]) as usize;

        for domain in FailureDomain::ALL {
            let everywhere = cluster.storage_pools().flat_map(|pool| pool.addresses());
            let allowed = cluster.pools_for(database).flat_map(|pool| pool.addresses());
            let possible = locations.count_domains(everywhere, domain).known.min(replicas);
            let available = locations.count_domains(allowed, domain).at_most();
            if available >= possible {
                continue;
            }

            let shortage = format!(
                "database `{database}` has {replicas} replicas, but the members of {} are in only {}",
                cluster.describe_pools(database),
                count(available, domain_name(domain)),
            );
            if required.is_some_and(|required| required >= domain) {
                let reason = format!("{shortage}, which `spread` forbids");
                let help = format!(
                    "run the members in at least {}, or add a pool to `pools`",
                    count(possible, domain_name(domain))
                );
                found.block(&cluster.address, RefusalCode::Placement, reason, help);
            } else {
                let cause = ColocationCause::Pools(shortage);
                let risk = Colocation::with_unknown_count(cluster, [domain].into_iter(), cause);
                found.merge(risk.require_consent(input));
            }
        }
    }
}

/// Says how long the new groups of a database can be misplaced, if the engine creates groups as
/// data arrives.
fn note_new_groups(
    input: &PlanInput<'_>,
    cluster: &ClusterModel<'_>,
    databases: &[&str],
    found: &mut Findings,
) {
    let info = cluster.engine.info();
    if info.database_keys.groups.is_some() {
        return;
    }

    let repair = Repair::PlaceDatabases;
    let unattended = input.stack.unattended.as_ref().filter(|runs| runs.allow.contains(&repair));
    let until = match unattended {
        Some(runs) if runs.window.is_some() => "the next maintenance window.".to_owned(),
        Some(_) => "the next unattended run.".to_owned(),
        None => format!(
            "the next apply. To move it automatically, add `{repair}` to `unattended.allow`."
        ),
    };
    found.note_for(
        cluster.sets(),
        format!(
            "{} creates new {}s on any storage member. A new group of {} can therefore be outside \
             its `pools` until {until} Schema regions ignore `pools`.",
            cluster.declared.engine.title(),
            info.terms.group,
            quoted_names(databases.iter().copied()),
        ),
    );
}

/// A pool's name or tier suggests what it holds, but only `pools` decides that.
fn note_other_databases(input: &PlanInput<'_>, cluster: &ClusterModel<'_>, found: &mut Findings) {
    let tiers = BTreeSet::from_iter(cluster.storage_pools().map(|pool| &pool.declared.data.tier));
    if tiers.len() < 2 && !cluster.has_database_pools() {
        return;
    }

    let mut others = existing_databases(input, cluster);
    others.extend(cluster.declared.databases.keys().map(String::as_str));
    for (name, _) in cluster.database_pools() {
        others.remove(name.as_str());
    }
    if others.is_empty() && cluster.has_database_pools() {
        return;
    }

    let pools = Vec::from_iter(cluster.storage_pools().map(|pool| {
        let tier = input.stack.tier_address(&pool.declared.data.tier);
        format!("`{}` (tier `{}`)", pool.address.name(), tier.name())
    }));
    let pools = summarize_names(&Vec::from_iter(pools.iter().map(String::as_str)));

    let examples = match others.len() {
        0 => String::new(),
        _ => format!(" That applies to {}.", quoted_names(others)),
    };
    let address = &cluster.address;
    let text = match cluster.declared.engine.dialect() {
        // tsinfra refuses `pools` for these dialects.
        Some(dialect) if !dialect.is_default() => {
            format!("Every database can use every storage pool of {address}: {pools}.")
        }
        Some(_) | None => format!(
            "A database without `pools` can use every storage pool of {address}: \
             {pools}.{examples} To choose its pools, set `pools` in [{address}.database.NAME]."
        ),
    };
    found.note_for(cluster.sets(), text);
}
