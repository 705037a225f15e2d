//! Checks that cluster, pool and tier names, and the object names composed from them, are valid and
//! unique.

use std::collections::BTreeMap;
use std::ops::Range;

use db_engine::drivers::driver;
use tsinfra_model::names::class_name;
use tsinfra_model::stack::addresses::object_name_for;
use tsinfra_model::stack::{Cluster, POOL_NAME_MAX, Stack};

use crate::diagnostics::{StackError, quoted};
use crate::findings::ErrorLog;
use crate::names::{self, DNS_LABEL, SERVICE_LABEL, TextFormat};

pub(super) fn check(stack: &Stack, findings: &ErrorLog) {
    for tier in stack.storage.keys() {
        check_tier(stack, tier, findings);
    }
    let mut in_use = NamesInUse::new();
    for name in stack.clusters.keys() {
        let path = ["cluster", name];
        let base_name = object_base_name(stack, name);
        if check_name("cluster", &path, &base_name, SERVICE_LABEL, findings) {
            let owner =
                NameOwner { resource: format!("cluster `{name}`"), span: findings.key_span(&path) };
            reserve_name(&mut in_use, base_name, owner, findings);
        }
    }
    for cluster in stack.clusters.values() {
        // If the cluster's name collides, do not report the collision again for each pool.
        let span = findings.key_span(&["cluster", &cluster.name]);
        if in_use
            .get(&object_base_name(stack, &cluster.name))
            .is_some_and(|owner| owner.span != span)
        {
            continue;
        }
        check_pools(stack, cluster, &mut in_use, findings);
    }
}

/// Returns the base name of a cluster's or tier's Kubernetes objects. For a resource in a module,
/// dots become hyphens: `site-b.main` gives `site-b-main`.
fn object_base_name(stack: &Stack, name: &str) -> String {
    let module = name.rsplit_once('.').map(|(module, _)| module);
    let is_in_module = module.is_some_and(|module| stack.modules.contains(module));
    if is_in_module { object_name_for(name) } else { name.to_owned() }
}

/// Reserves an object name for `owner`, or reports that a different resource already uses the name.
fn reserve_name(in_use: &mut NamesInUse, name: String, owner: NameOwner, findings: &ErrorLog) {
    let Some(first) = in_use.get(&name) else {
        in_use.insert(name, owner);
        return;
    };
    let (resource, other) = (&owner.resource, &first.resource);
    let message =
        format!("{resource} and {other} would both create objects named {}", quoted(&name));
    let error = StackError::new(message)
        .label(owner.span, "name used again here")
        .label(first.span.clone(), "first used here")
        .help("a pool's objects are named `CLUSTER-POOL`. Rename one of the clusters or pools");
    findings.report_conflict(error);
}

fn check_tier(stack: &Stack, tier: &str, findings: &ErrorLog) {
    let span = findings.key_span(&["storage", tier]);
    let base_name = object_base_name(stack, tier);
    if !check_name("storage tier", &["storage", tier], &base_name, DNS_LABEL, findings) {
        return;
    }
    let composed = class_name(&stack.name, &base_name);
    if composed.len() > names::LABEL_MAX {
        let max = names::LABEL_MAX;
        let error = StackError::new(format!("the name {} is too long", quoted(&composed)))
            .label(span, format!("{} characters with the stack name", composed.len()))
            .help(format!(
                "a tier's StorageClass is named `STACK-TIER`, which is limited to {max} \
                 characters. Shorten the stack name or the tier name"
            ));
        findings.report_conflict(error);
    }
}

/// The owner of each Kubernetes object name that is in use.
type NamesInUse = BTreeMap<String, NameOwner>;

/// The cluster or pool whose objects have a certain name.
struct NameOwner {
    /// A description, such as "cluster `history`".
    resource: String,
    span: Range<usize>,
}

fn check_pools(stack: &Stack, cluster: &Cluster, in_use: &mut NamesInUse, findings: &ErrorLog) {
    let base_name = object_base_name(stack, &cluster.name);
    for pool in cluster.pools.keys() {
        let path = ["cluster", &cluster.name, "pool", pool];
        let span = findings.key_span(&path);
        if !check_name("pool", &path, pool, DNS_LABEL, findings) {
            continue;
        }
        let composed = stack.names.set_name(&base_name, pool);
        if composed.len() > POOL_NAME_MAX {
            let error = StackError::new(format!("the name {} is too long", quoted(&composed)))
                .label(span.clone(), format!("{} characters with the cluster name", composed.len()))
                .help(format!(
                    "pods are named `CLUSTER-POOL-N`, and Kubernetes adds a suffix that limits \
                     `CLUSTER-POOL` to {POOL_NAME_MAX} characters. Shorten the cluster name or \
                     the pool name"
                ));
            findings.report_conflict(error);
        }
        let members = cluster.pools[pool].nodes.saturating_sub(1);
        let address =
            stack.names.address(&composed, members, &stack.namespace, &stack.cluster_domain);
        let max_length = driver(cluster.engine).info().max_address_length;
        if composed.len() <= POOL_NAME_MAX && address.len() > max_length {
            let error = StackError::new(format!("the DNS name {} is too long", quoted(&address)))
                .label(
                    span.clone(),
                    format!("{} characters, the limit is {max_length}", address.len()),
                )
                .help("shorten the name of the cluster, the pool or the namespace");
            findings.report_conflict(error);
        }
        let resource = format!("pool `{pool}` of cluster `{}`", cluster.name);
        reserve_name(in_use, composed, NameOwner { resource, span }, findings);
    }
}

/// Returns whether the resource at `path` has a valid `base_name`, and reports the error if not.
fn check_name(
    kind: &str,
    path: &[&str],
    base_name: &str,
    format: TextFormat<'_>,
    findings: &ErrorLog,
) -> bool {
    let Err(reason) = (format.check)(base_name) else { return true };
    let name = quoted(path.last().unwrap_or(&""));
    let error = StackError::new(format!("invalid {kind} name {name}: {reason}"));
    findings
        .report_conflict(error.label(findings.key_span(path), "invalid name").help(format.help));
    false
}
