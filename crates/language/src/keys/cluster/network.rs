//! The keys of a cluster's `metrics` and `network_policy` tables.

use tsinfra_model::stack::network::Discovery;

use crate::keys::{Key, ValueType};

pub(super) const TABLES: [Key; 2] = [
    Key::new(
        "metrics",
        ValueType::Table(|| METRICS.into()),
        "Enables the database's Prometheus exporter, and lets Prometheus discover the members. `tsinfra alerts` and \
         `tsinfra dashboard` print alerting rules and a Grafana dashboard for these metrics.",
    )
    .default("no discovery")
    .example("{ discovery = \"pod-monitor\", labels = { release = \"prometheus\" } }"),
    Key::new(
        "network_policy",
        ValueType::Table(|| NETWORK_POLICY.into()),
        "Creates a NetworkPolicy that admits only the cluster's members, tsinfra's Jobs, and the listed clients and \
         scrapers. The policy has an effect only if the network plugin enforces NetworkPolicies.",
    )
    .default("no NetworkPolicy")
    .example("{ clients = [{ namespace = \"ingest\" }] }"),
];

pub(crate) const METRICS: [Key; 2] = [
    Key::new(
        "discovery",
        ValueType::Keyword(|| Discovery::ALL.map(Discovery::as_str).into()),
        "How Prometheus finds the members. `pod-monitor` creates a PodMonitor for Prometheus Operator. `annotations` \
         sets the `prometheus.io` annotations on the pods, which Prometheus Operator ignores.",
    )
    .required()
    .example("\"pod-monitor\""),
    Key::new(
        "labels",
        ValueType::Pairs,
        "Labels to set on the PodMonitor. kube-prometheus-stack selects only PodMonitors whose `release` label is the \
         name of its Helm release.",
    )
    .example("{ release = \"prometheus\" }"),
];

const SOURCES: ValueType = ValueType::List(&ValueType::Table(|| SOURCE.into()));

pub(crate) const NETWORK_POLICY: [Key; 2] = [
    Key::new("clients", SOURCES, "The sources that may connect to the client ports.")
        .default("none")
        .example("[{ namespace = \"ingest\" }, { cidr = \"10.20.0.0/16\" }]"),
    Key::new("scrapers", SOURCES, "The sources that may connect to the metrics ports.")
        .default("none")
        .example("[{ namespace = \"monitoring\" }]"),
];

pub(crate) const SOURCE: [Key; 4] = [
    Key::new("namespace", ValueType::Text, "The namespace whose pods may connect.")
        .default("the stack's namespace")
        .example("\"ingest\""),
    Key::new(
        "namespace_labels",
        ValueType::Pairs,
        "The labels of the namespaces whose pods may connect. An empty table selects all namespaces.",
    )
    .example("{ team = \"plant\" }"),
    Key::new(
        "labels",
        ValueType::Pairs,
        "The labels of the pods that may connect. An empty table selects all pods.",
    )
    .default("all pods")
    .example("{ app = \"collector\" }"),
    Key::new(
        "cidr",
        ValueType::Text,
        "The IP addresses that may connect, for clients outside Kubernetes. Cannot be combined with the other keys.",
    )
    .example("\"10.20.0.0/16\""),
];
