//! Checks roles, memory, quorum sizes and replication factors against the engine and the number of
//! members.

use std::ops::Range;

use db_engine::cluster::{EngineKind, Role};
use db_engine::drivers::driver;
use db_engine::engine::Rebalancing;
use db_engine::engine::{CountKey, CountKind};
use tsinfra_model::stack::quantity::Quantity;
use tsinfra_model::stack::{Cluster, Pool, Stack};
use tsinfra_model::wording::count;

use crate::diagnostics::StackError;
use crate::findings::ErrorLog;

pub(super) fn check(stack: &Stack, findings: &ErrorLog) {
    for cluster in stack.clusters.values() {
        for pool in cluster.pools.values() {
            check_role(cluster, pool, findings);
            check_memory(cluster, pool, findings);
        }
        check_client_endpoint(cluster, findings);
        if !findings.is_valid(&["cluster", &cluster.name, "engine"]) {
            continue;
        }
        match driver(cluster.engine).info().voters_count() {
            None if has_control(cluster.engine) => check_control(cluster, findings),
            None => {
                bootstrap_pool(cluster, findings);
            }
            Some(voters) => check_voter_count(cluster, voters.key.name, findings),
        }
        check_replication(cluster, findings);
        check_size(cluster, findings);
    }
}

/// Checks that a compute pool without members leaves the client Service an endpoint.
fn check_client_endpoint(cluster: &Cluster, findings: &ErrorLog) {
    if !all_roles_valid(cluster, findings) {
        return;
    }

    // A cluster may have no such pool at all. It then has no client Service.
    let serving = Vec::from_iter(cluster.pools.values().filter(|pool| pool.role.serves_clients()));
    if serving.is_empty() || serving.iter().any(|pool| pool.nodes > 0) {
        return;
    }

    let mut error =
        StackError::new(format!("cluster `{}` has no member that serves clients", cluster.name));
    for pool in serving {
        let span = findings.value_span(&["cluster", &cluster.name, "pool", &pool.name, "nodes"]);
        error = error.label(span, "no other pool serves clients");
    }
    findings.report_conflict(error.help(
        "a `compute` pool can have `nodes = 0` only if a `mixed` pool or another `compute` pool \
         has members. Set `nodes` to 1 or more, or give a storage pool the role `mixed`. To shut the whole cluster down, run `tsinfra stop`",
    ));
}

/// Checks that the cluster has no more members than the database can list.
fn check_size(cluster: &Cluster, findings: &ErrorLog) {
    let members: u64 = cluster.pools.values().map(|pool| u64::from(pool.nodes)).sum();
    if let Some(limit) = driver(cluster.engine).info().max_members.filter(|limit| members > *limit)
    {
        let message = format!(
            "the cluster has {members} members, but {} can list at most {limit}",
            cluster.engine.title()
        );
        let error = StackError::new(message)
            .label(findings.key_span(&["cluster", &cluster.name]), "too many members");
        findings.report_conflict(error.help("reduce `nodes`, or split the cluster"));
    }
}

/// Returns whether a pool's `key` and the cluster's engine were read without errors.
fn is_key_valid(cluster: &Cluster, pool: &Pool, key: &str, findings: &ErrorLog) -> bool {
    findings.is_valid(&["cluster", &cluster.name, "pool", &pool.name, key])
        && findings.is_valid(&["cluster", &cluster.name, "engine"])
}

/// Returns a cluster's pools that have `role`, skipping pools whose `role` key has an error.
fn pools_with_role<'a>(cluster: &'a Cluster, role: Role, findings: &ErrorLog) -> Vec<&'a Pool> {
    let pools = cluster.pools.values().filter(|pool| pool.role == role);
    pools.filter(|pool| is_key_valid(cluster, pool, "role", findings)).collect()
}

/// True if all of a cluster's pools and roles were read without errors. Otherwise a role may only
/// appear to be missing.
fn all_roles_valid(cluster: &Cluster, findings: &ErrorLog) -> bool {
    findings.is_reachable(&["cluster", &cluster.name, "pool"])
        && cluster.pools.values().all(|pool| is_key_valid(cluster, pool, "role", findings))
}

fn check_role(cluster: &Cluster, pool: &Pool, findings: &ErrorLog) {
    let path = ["cluster", &cluster.name, "pool", &pool.name, "role"];
    if !is_key_valid(cluster, pool, "role", findings) {
        return;
    }
    let engine = driver(cluster.engine);
    let supported: Vec<Role> = engine.info().roles.iter().map(|known| known.role).collect();
    let error = unsupported_role(cluster.engine, pool.role, &supported, findings.value_span(&path));
    if let Some(error) = error {
        findings.report_conflict(error);
        findings.mark_invalid(&path.map(str::to_owned));
    }
}

/// Checks the pool's memory against the minimum for its role, or against the lowest minimum if the
/// role is invalid.
fn check_memory(cluster: &Cluster, pool: &Pool, findings: &ErrorLog) {
    let path = ["cluster", &cluster.name, "pool", &pool.name, "resources", "memory"];
    let is_engine_valid = findings.is_valid(&["cluster", &cluster.name, "engine"]);
    let is_role_valid = is_key_valid(cluster, pool, "role", findings);
    let engines = EngineKind::known_or_all(is_engine_valid.then_some(cluster.engine)).into_iter();
    let engine_minimums = |engine: EngineKind| {
        let roles = Role::ALL.into_iter().filter(|role| !is_role_valid || *role == pool.role);
        roles.map(move |role| driver(engine).min_memory_bytes(role))
    };
    let minimum = Quantity::from_bytes(engines.flat_map(engine_minimums).min().unwrap_or(0));
    if !findings.is_valid(&path) || pool.memory >= minimum {
        return;
    }
    let subject =
        if is_role_valid { format!("a {} member", pool.role) } else { "any member".to_owned() };
    let error = StackError::new(format!("{} of memory is not enough for {subject}", pool.memory))
        .label(findings.value_span(&path), format!("must be at least {minimum}"))
        .help(driver(cluster.engine).info().memory_use);
    findings.report_conflict(error);
}

pub fn unsupported_role(
    engine: EngineKind,
    role: Role,
    supported: &[Role],
    span: Range<usize>,
) -> Option<StackError> {
    if supported.contains(&role) {
        return None;
    }
    let list: Vec<String> = supported.iter().map(|role| format!("`{role}`")).collect();
    let error =
        StackError::new(format!("engine {} does not support role `{role}`", engine.describe()))
            .label(span, "unsupported role")
            .help(format!("the supported roles are {}", list.join(", ")));
    Some(error)
}

/// True if the database engine supports the `control` role: nodes that hold only metadata.
fn has_control(engine: EngineKind) -> bool {
    driver(engine).info().roles.iter().any(|known| known.role == Role::Control)
}

/// Checks that there is exactly one control pool, with an odd number of members.
fn check_control(cluster: &Cluster, findings: &ErrorLog) {
    let pools = pools_with_role(cluster, Role::Control, findings);
    let Some(first) = pools.first() else {
        report_missing_pool(cluster, "control", "config", "stores its metadata", findings);
        return;
    };
    if let Some(second) = pools.get(1) {
        let role = |pool: &Pool| {
            findings.value_span(&["cluster", &cluster.name, "pool", &pool.name, "role"])
        };
        let error = StackError::new(format!("cluster `{}` has two `control` pools", cluster.name))
            .label(role(second), "second pool")
            .label(role(first), "first pool")
            .help(
                "all control members form one quorum. Put all control members in a single pool. \
                 To place them in separate zones, set `spread = \"zone\"` on the cluster",
            );
        findings.report_conflict(error);
        return;
    }
    if first.nodes.is_multiple_of(2) && is_key_valid(cluster, first, "nodes", findings) {
        let span = findings.value_span(&["cluster", &cluster.name, "pool", &first.name, "nodes"]);
        let (nodes, lower, tolerated) = (first.nodes, first.nodes - 1, (first.nodes - 1) / 2);
        let tolerated = if tolerated == 0 {
            "no failures".to_owned()
        } else {
            count(tolerated as usize, "failure")
        };
        let error = StackError::new("a `control` pool must have an odd number of members")
            .label(span, "even number")
            .help(format!(
                "a quorum needs a majority, so {nodes} members tolerate {tolerated}, the same as \
                 {lower}. Set `nodes` to {lower} or {}",
                nodes + 1
            ));
        findings.report_conflict(error);
    }
}

/// Returns the pool that bootstraps the cluster. Reports an error if no pool or more than one pool
/// qualifies.
fn bootstrap_pool<'a>(cluster: &'a Cluster, findings: &ErrorLog) -> Option<&'a Pool> {
    if !all_roles_valid(cluster, findings) {
        return None;
    }
    let control = pools_with_role(cluster, Role::Control, findings);
    let candidates =
        if control.is_empty() { pools_with_role(cluster, Role::Mixed, findings) } else { control };
    let Some(first) = candidates.first() else {
        report_missing_pool(cluster, "mixed", "data", "can bootstrap it", findings);
        return None;
    };
    let role =
        |pool: &Pool| findings.value_span(&["cluster", &cluster.name, "pool", &pool.name, "role"]);
    let voter = driver(cluster.engine).info().terms.voter;
    if let Some(second) = candidates.get(1) {
        let (message, help) = match first.role {
            Role::Control => {
                ("has two `control` pools", format!("put all dedicated {voter}s in a single pool"))
            }
            _ => (
                "has two `mixed` pools, but only one pool can bootstrap the cluster",
                two_mixed_pools_help(cluster.engine),
            ),
        };
        let error = StackError::new(format!("cluster `{}` {message}", cluster.name))
            .label(role(second), "second pool")
            .label(role(first), "first pool")
            .help(help);
        findings.report_conflict(error);
        return None;
    }
    Some(first)
}

/// Returns the help text for a cluster with two `mixed` pools, suggesting only roles that the
/// engine supports.
fn two_mixed_pools_help(engine: EngineKind) -> String {
    let roles = driver(engine).info().roles;
    let others = [Role::Storage, Role::Compute].into_iter();
    let others = others.filter(|role| roles.iter().any(|known| known.role == *role));
    let others: Vec<String> = others.map(|role| format!("`{role}`")).collect();
    let mut fixes = Vec::new();
    if !others.is_empty() {
        fixes.push(format!("change the role of one pool to {}", others.join(" or ")));
    }
    if has_control(engine) {
        let voter = driver(engine).info().terms.voter;
        fixes.push(format!("add a `control` pool for the {voter}s"));
    }
    if fixes.is_empty() { "merge the two pools".to_owned() } else { fixes.join(", or ") }
}

/// Checks that the pool that bootstraps the cluster has a pod for each metadata quorum member.
/// `key` sets the quorum size.
fn check_voter_count(cluster: &Cluster, key: &str, findings: &ErrorLog) {
    let Some(first) = bootstrap_pool(cluster, findings) else { return };
    let (voter, member) = (driver(cluster.engine).info().terms.voter, member_term(cluster));
    if cluster.voters > first.nodes && is_key_valid(cluster, first, "nodes", findings) {
        let (voters, nodes) = (cluster.voters, count(first.nodes as usize, "member"));
        let span = findings.value_span(&["cluster", &cluster.name, cluster.engine.as_str(), key]);
        let message = format!("`{key}` is {voters}, but pool `{}` has only {nodes}", first.name);
        let error = StackError::new(message)
            .label(span, format!("more {voter}s than {member}s"))
            .help(format!(
                "each {voter} needs its own {member}. Set `{key} = 1`, or scale the pool out to 3 \
                 members"
            ));
        findings.report_conflict(error);
    }
}

/// Checks that a cluster has at least one data-bearing node, and that no replication factor exceeds
/// the number of those nodes.
fn check_replication(cluster: &Cluster, findings: &ErrorLog) {
    if !findings.is_reachable(&["cluster", &cluster.name, "pool"]) {
        return;
    }
    let stores =
        |pool: &&Pool| pool.role.stores_data() || !is_key_valid(cluster, pool, "role", findings);
    let pools: Vec<&Pool> = cluster.pools.values().filter(stores).collect();
    if pools.iter().any(|pool| !is_key_valid(cluster, pool, "nodes", findings)) {
        return;
    }
    // This is an upper bound, because it includes pools with an invalid role.
    let data_members: u32 = pools.iter().map(|pool| pool.nodes).sum();
    if data_members == 0 {
        report_missing_pool(cluster, "mixed", "data", "stores its data", findings);
        return;
    }
    for (name, database) in &cluster.databases {
        let keys = driver(cluster.engine).info().database_keys;
        let Some(replicas) = &keys.replicas else { break };
        let key = replicas.name;
        let path = ["cluster", &cluster.name, "database", name, key];
        // An inherited replication factor is reported for the cluster instead.
        let is_own = !keys.inherits_replicas || findings.is_set(&path);
        if database.replicas <= data_members || !is_own || !findings.is_valid(&path) {
            continue;
        }
        let message = format!(
            "database `{name}` has {} replicas, but only {} data",
            database.replicas,
            format_members_store(data_members)
        );
        let fewer = max_replicas(replicas, data_members);
        let fewer = fewer.map_or_else(String::new, |max| format!(", or set `{key} = {max}`"));
        let member = member_term(cluster);
        let error = StackError::new(message)
            .label(findings.value_span(&path), "more replicas than members")
            .help(format!("each replica needs its own {member}. Add members{fewer}"));
        findings.report_conflict(error);
    }
    // Such a database keeps one replica on its only member, and adds the others after a scale-out.
    let members: u32 = cluster.pools.values().map(|pool| pool.nodes).sum();
    if members == 1 && driver(cluster.engine).info().rebalancing == Rebalancing::Automatic {
        return;
    }
    for count in driver(cluster.engine).info().engine_counts {
        let (key, factor) = match count.kind {
            CountKind::SchemaReplicas => (count.key.name, cluster.schema_replication),
            CountKind::DataReplicas => (count.key.name, cluster.data_replication),
            CountKind::Voters => continue,
        };
        let path = ["cluster", &cluster.name, cluster.engine.as_str(), key];
        if factor <= data_members || !findings.is_valid(&path) {
            continue;
        }
        let members = format_members_store(data_members);
        let engine = cluster.engine.as_str();
        let path = findings.value_span(&["cluster", &cluster.name, engine, key]);
        let is_explicit = findings.is_set(&["cluster", &cluster.name, engine, key]);
        let is = if is_explicit { "is" } else { "defaults to" };
        let error = StackError::new(format!("`{key}` {is} {factor}, but only {members} data"))
            .label(path, "more replicas than members")
            .help(match max_replicas(&count.key, data_members) {
                None => format!(
                    "each replica needs its own member, and `{key}` must be at least {}. Add \
                     members",
                    count.key.min
                ),
                Some(max) => format!(
                    "each replica needs its own member. Add members or, if the cluster has not \
                     been created yet, set `{key} = {max}` in `[cluster.{}.{engine}]`",
                    cluster.name
                ),
            });
        findings.report_conflict(error);
    }
}

/// Returns the highest replication factor that `key` allows with `data_members` data nodes, or
/// `None` if there are too few.
fn max_replicas(key: &CountKey, data_members: u32) -> Option<u32> {
    let must_round_down = key.odd.is_some() && data_members.is_multiple_of(2);
    Some(data_members - u32::from(must_round_down)).filter(|max| *max >= key.min)
}

/// Returns the engine's term for a data-bearing member.
fn member_term(cluster: &Cluster) -> &'static str {
    let roles = driver(cluster.engine).info().roles;
    roles.iter().find(|known| known.role.stores_data()).map_or("member", |known| known.title)
}

fn format_members_store(members: u32) -> String {
    if members == 1 { "1 member stores".to_owned() } else { format!("{members} members store") }
}

fn report_missing_pool(
    cluster: &Cluster,
    role: &str,
    example: &str,
    purpose: &str,
    findings: &ErrorLog,
) {
    if !all_roles_valid(cluster, findings) {
        return;
    }
    let name = &cluster.name;
    let error = StackError::new(format!("cluster `{name}` has no pool that {purpose}"))
        .label(findings.value_span(&["cluster", name]), format!("needs a `{role}` pool"))
        .help(format!("add `[cluster.{name}.pool.{example}]` with `role = \"{role}\"`"));
    findings.report_conflict(error);
}

/// The most database pods that all modules together may declare, because a few lines of `for_each`
/// can multiply pods by accident. Pods that the stack file declares directly do not count.
const MODULE_MEMBERS_MAX: u64 = 10_000;

/// Reports an error at the pool that takes the total number of pods in modules over
/// [`MODULE_MEMBERS_MAX`].
pub(super) fn check_module_total(stack: &Stack, findings: &ErrorLog) {
    let is_in_module = |name: &str| {
        name.rsplit_once('.').is_some_and(|(module, _)| stack.modules.contains(module))
    };
    let (mut members, mut exceeded_at) = (0, None);
    for cluster in stack.clusters.values().filter(|cluster| is_in_module(&cluster.name)) {
        for pool in cluster.pools.values() {
            members += u64::from(pool.nodes);
            if members > MODULE_MEMBERS_MAX && exceeded_at.is_none() {
                exceeded_at = Some(findings.value_span(&[
                    "cluster",
                    &cluster.name,
                    "pool",
                    &pool.name,
                    "nodes",
                ]));
            }
        }
    }
    if let Some(span) = exceeded_at {
        let message = format!(
            "the modules declare {members} members in total (the limit is {MODULE_MEMBERS_MAX})"
        );
        let error = StackError::new(message).label(span, "limit exceeded here");
        findings.report_module_error(error.help("split the stack into smaller stacks"));
    }
}
