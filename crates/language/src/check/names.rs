//! Checks that cluster, pool and tier names, and the object names composed from them, are valid and unique.

use std::collections::BTreeMap;
use std::ops::Range;

use db_engine::drivers::driver;
use tsinfra_model::names::class_name;
use tsinfra_model::stack::addresses::object_name_for;
use tsinfra_model::stack::{Cluster, POOL_NAME_MAX, Stack};

use crate::diagnostics::{StackError, quoted};
use crate::findings::ErrorLog;
use crate::names;

pub(super) fn check(stack: &Stack, findings: &mut ErrorLog) {
    for tier in stack.storage.keys() {
        check_tier(stack, tier, findings);
    }
    let mut in_use = NamesInUse::new();
    for name in stack.clusters.keys() {
        let path = ["cluster", name];
        let span = findings.key_span(&path);
        let base_name = object_base_name(stack, name);
        let rule = (names::service_label(&base_name), names::SERVICE_LABEL_HELP);
        if !check_name("cluster", name, rule, span.clone(), findings) {
            continue;
        }
        let resource = format!("cluster `{name}`");
        if let Some((other, other_span)) = in_use.get(&base_name) {
            findings.report_conflict(name_collision(
                (&resource, span),
                (other, other_span.clone()),
                &base_name,
            ));
        } else {
            in_use.insert(base_name, (resource, span));
        }
    }
    for cluster in stack.clusters.values() {
        // If the cluster's name collides, do not report the collision again for each pool.
        let span = findings.key_span(&["cluster", &cluster.name]);
        if in_use
            .get(&object_base_name(stack, &cluster.name))
            .is_some_and(|(_, other_span)| *other_span != span)
        {
            continue;
        }
        check_pools(stack, cluster, &mut in_use, findings);
    }
}

/// Returns the base name of a cluster's or tier's Kubernetes objects. For a resource in a module, dots become hyphens:
/// `site-b.main` gives `site-b-main`.
fn object_base_name(stack: &Stack, name: &str) -> String {
    let module = name.rsplit_once('.').map(|(module, _)| module);
    let is_in_module = module.is_some_and(|module| stack.modules.contains(module));
    if is_in_module { object_name_for(name) } else { name.to_owned() }
}

/// Returns the error for two resources whose objects would have the same name.
fn name_collision(
    (resource, span): (&str, Range<usize>),
    (other, other_span): (&str, Range<usize>),
    name: &str,
) -> StackError {
    StackError::new(format!(
        "{resource} and {other} would both create objects named {}",
        quoted(name)
    ))
    .label(span, "name used again here")
    .label(other_span, "first used here")
    .help("a pool's objects are named `CLUSTER-POOL`. Rename one of the clusters or pools")
}

fn check_tier(stack: &Stack, tier: &str, findings: &mut ErrorLog) {
    let span = findings.key_span(&["storage", tier]);
    let base_name = object_base_name(stack, tier);
    if !check_name(
        "storage tier",
        tier,
        (names::dns_label(&base_name), names::DNS_LABEL_HELP),
        span.clone(),
        findings,
    ) {
        return;
    }
    let composed = class_name(&stack.name, &base_name);
    if composed.len() > names::LABEL_MAX {
        let max = names::LABEL_MAX;
        let error = StackError::new(format!("the name {} is too long", quoted(&composed)))
            .label(span, format!("{} characters with the stack name", composed.len()))
            .help(format!(
                "a tier's StorageClass is named `STACK-TIER`, which is limited to {max} characters. Shorten the stack \
                 name or the tier name"
            ));
        findings.report_conflict(error);
    }
}

/// Maps each Kubernetes object name in use to a description of the cluster or pool that uses it, and that resource's span.
type NamesInUse = BTreeMap<String, (String, Range<usize>)>;

fn check_pools(stack: &Stack, cluster: &Cluster, in_use: &mut NamesInUse, findings: &mut ErrorLog) {
    let base_name = object_base_name(stack, &cluster.name);
    for pool in cluster.pools.keys() {
        let span = findings.key_span(&["cluster", &cluster.name, "pool", pool]);
        if !check_name(
            "pool",
            pool,
            (names::dns_label(pool), names::DNS_LABEL_HELP),
            span.clone(),
            findings,
        ) {
            continue;
        }
        let composed = stack.names.set_name(&base_name, pool);
        if composed.len() > POOL_NAME_MAX {
            let error = StackError::new(format!("the name {} is too long", quoted(&composed)))
                .label(span.clone(), format!("{} characters with the cluster name", composed.len()))
                .help(format!(
                    "pods are named `CLUSTER-POOL-N`, and Kubernetes adds a suffix that limits `CLUSTER-POOL` to \
                     {POOL_NAME_MAX} characters. Shorten the cluster name or the pool name"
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
        if let Some((other, other_span)) = in_use.get(&composed) {
            findings.report_conflict(name_collision(
                (&resource, span),
                (other, other_span.clone()),
                &composed,
            ));
        } else {
            in_use.insert(composed, (resource, span));
        }
    }
}

/// Returns whether a name passed validation, and reports the error if not.
fn check_name(
    kind: &str,
    name: &str,
    (rule, help): (Result<(), String>, &str),
    span: Range<usize>,
    findings: &mut ErrorLog,
) -> bool {
    let Err(reason) = rule else {
        return true;
    };
    let error = StackError::new(format!("invalid {kind} name {}: {reason}", quoted(name)))
        .label(span, "invalid name")
        .help(help);
    findings.report_conflict(error);
    false
}
