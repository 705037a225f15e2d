//! Formats Prometheus alerting rules and Grafana dashboards for the metrics that `metrics` enables.

pub mod dashboard;

use std::fmt::Write as _;

use db_engine::drivers::driver;
use db_engine::engine::{Alert, MEMBERS, MEMORY_LIMIT};
use serde_json::json;
use tsinfra_model::k8s::object::Labels;
use tsinfra_model::stack::{Cluster, Stack};

const MEMBER_DOWN: Alert = Alert {
    name: "DatabaseMemberDown",
    query: "min by (pod) (up{MEMBERS}) == 0",
    minutes: 5,
    is_critical: true,
    description: "Prometheus cannot scrape {{ $labels.pod }}. Run `tsinfra status`.",
};

/// A pod that is Pending or deleted is not a target, so it has no `up` series. The query ends with
/// the number of members.
const MEMBERS_MISSING: Alert = Alert {
    name: "DatabaseMembersMissing",
    query: "(count(count by (pod) (up{MEMBERS})) or vector(0)) <",
    minutes: 10,
    is_critical: true,
    description: "Prometheus finds only {{ $value }} of the members that the stack declares. Run \
                  `tsinfra status`. After a scale-in, run `tsinfra alerts` again.",
};

/// Returns a Prometheus rule file, with one group for each cluster that enables `metrics`.
pub fn rule_file(stack: &Stack) -> String {
    let mut text = "groups:\n".to_owned();
    for cluster in stack.clusters.values().filter(|cluster| cluster.metrics.is_some()) {
        let group = json!(format!("tsinfra.{}.{}", stack.name, cluster.name));
        let _ = writeln!(text, "  - name: {group}\n    rules:");
        let members: u32 = cluster.pools.values().map(|pool| pool.nodes).sum();
        text += &rule(stack, cluster, &MEMBER_DOWN, "");
        text += &rule(stack, cluster, &MEMBERS_MISSING, &format!(" {members}"));
        let exported = driver(cluster.engine).info().monitoring.alerts;
        for alert in cluster.collector().map_or(exported, |collector| collector.alerts) {
            text += &rule(stack, cluster, alert, "");
        }
    }
    text
}

/// Returns the rules as a PrometheusRule object. It has the PodMonitors' labels, so that the same
/// Prometheus selects it.
pub fn prometheus_rule(stack: &Stack) -> String {
    let metrics = stack.clusters.values().filter_map(|cluster| cluster.metrics.as_ref());
    let labels: Labels = metrics.flat_map(|metrics| metrics.labels.clone()).collect();
    let rules: String = rule_file(stack).lines().flat_map(|line| ["  ", line, "\n"]).collect();
    format!(
        "apiVersion: monitoring.coreos.com/v1\nkind: PrometheusRule\nmetadata:\n  name: {}\n  \
         namespace: {}\n  labels: {}\nspec:\n{rules}",
        json!(stack.name),
        json!(stack.namespace),
        json!(labels)
    )
}

/// Formats one rule. Strings are JSON, which is valid YAML.
fn rule(stack: &Stack, cluster: &Cluster, alert: &Alert, query_end: &str) -> String {
    let query = fill_query(stack, cluster, alert.query) + query_end;
    let severity = if alert.is_critical { "critical" } else { "warning" };
    let address = stack.cluster_address(&cluster.name);
    format!(
        "      - alert: {}\n        expr: {}\n        for: {}m\n        labels: {}\n        \
         annotations:\n          description: {}\n",
        alert.name,
        json!(query),
        alert.minutes,
        json!({ "severity": severity, "stack": stack.name, "database": address.name() }),
        json!(alert.description)
    )
}

/// Replaces the placeholders of an alert's query.
fn fill_query(stack: &Stack, cluster: &Cluster, query: &str) -> String {
    let members = matchers(stack, cluster);
    if !query.contains(MEMORY_LIMIT) {
        return query.replace(MEMBERS, &members);
    }
    let pools = cluster.pools.iter().map(|(name, pool)| {
        let set = stack.stateful_set(&cluster.name, name).name;
        let limited = query.replace(MEMORY_LIMIT, &pool.memory.bytes().to_string());
        limited.replace(MEMBERS, &format!("{members},pod=~\"{set}-[0-9]+\""))
    });
    pools.collect::<Vec<_>>().join(" or ")
}

/// Returns the label matchers for a cluster's members. The pods of a renamed cluster may have any
/// of its earlier names.
fn matchers(stack: &Stack, cluster: &Cluster) -> String {
    let names = Vec::from_iter(stack.possible_names(cluster)).join("|");
    format!("tsinfra_dev_stack=\"{}\",tsinfra_dev_cluster=~\"{names}\"", stack.name)
}
