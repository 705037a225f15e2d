//! Checks `expose`: its protocols and node ports.

use std::collections::BTreeMap;

use db_engine::drivers::driver;
use tsinfra_model::stack::{Cluster, ExposeKind, Pool, Stack};

use crate::diagnostics::StackError;
use crate::findings::ErrorLog;

pub(super) fn check(stack: &Stack, findings: &ErrorLog) {
    for cluster in stack.clusters.values() {
        if findings.is_valid(&["cluster", &cluster.name, "engine"]) {
            check_protocols(cluster, findings);
        }
    }
    check_node_ports(stack, findings);
}

/// Rejects a protocol that the engine lacks, and settings that would keep members from serving an
/// exposed protocol.
fn check_protocols(cluster: &Cluster, findings: &ErrorLog) {
    let engine = driver(cluster.engine);
    let span = findings.value_span(&["cluster", &cluster.name, "expose", "ports"]);
    let offered = || engine.client_protocols().iter().map(|(protocol, _)| *protocol);
    for &protocol in &cluster.expose.ports {
        let word = protocol.as_str();
        if !offered().any(|candidate| candidate == protocol) {
            let words: Vec<String> =
                offered().map(|offer| format!("`{}`", offer.as_str())).collect();
            let error = StackError::new(format!("{} has no `{word}` port", cluster.engine.title()))
                .label(span.clone(), "unsupported protocol")
                .help(format!("choose from {}", words.join(", ")));
            findings.report_conflict(error);
        }
        for (name, needed) in engine.protocol_settings(protocol) {
            let contradicts = |pool: &Pool| {
                let value = pool.settings.get(*name).or_else(|| cluster.settings.get(*name));
                pool.role.serves_clients()
                    && value.is_some_and(|value| !value.eq_ignore_ascii_case(needed))
            };
            if cluster.pools.values().any(contradicts) {
                let error = StackError::new(format!(
                    "the setting `{name}` conflicts with exposing `{word}`"
                ))
                .label(span.clone(), format!("requires `{name}` to be {needed}"))
                .help(format!("remove `{name}` from `settings`; tsinfra sets it"));
                findings.report_conflict(error);
            }
        }
    }
}

/// Checks that no two clusters request the same node port.
fn check_node_ports(stack: &Stack, findings: &ErrorLog) {
    let mut used_ports: BTreeMap<u16, &str> = BTreeMap::new();
    for cluster in stack.clusters.values() {
        let ExposeKind::NodePort(Some(port)) = cluster.expose.kind else {
            continue;
        };
        let Some(first) = used_ports.insert(port, &cluster.name) else {
            continue;
        };
        let port_span = |name: &str| findings.value_span(&["cluster", name, "expose", "port"]);
        let (name, first_span) = (&cluster.name, port_span(first));
        let error =
            StackError::new(format!("clusters `{first}` and `{name}` both use node port {port}"))
                .label(port_span(name), "used again here")
                .label(first_span, "first used here")
                .help(
                    "give one cluster a different port, or remove `port` to let Kubernetes assign \
                     one",
                );
        findings.report_conflict(error);
    }
}
