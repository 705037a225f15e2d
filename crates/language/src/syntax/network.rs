//! Parses a cluster's `expose`, `metrics` and `network_policy` tables.

use core::net::IpAddr;

use db_engine::cluster::ClientProtocol;
use tsinfra_model::k8s::object::{LABEL_NAMESPACE_NAME, Labels};
use tsinfra_model::stack::network::{AllowedSources, Discovery, Metrics, TrafficSource};
use tsinfra_model::stack::{Expose, ExposeKind};

use super::labels::{read_annotations, read_labels, read_pod_labels};
use super::object_patch::{self, PatchedObject};
use crate::keys::cluster::SERVICE_KINDS;
use crate::names::{DNS_LABEL, TextFormat, label_key};
use crate::reader::{TomlTable, Value};

pub(super) fn read_expose(table: &TomlTable<'_>) -> Expose {
    let kind = table.keyword("kind", "Service kind", &SERVICE_KINDS);
    let port = table.read("port", |port| read_node_port(port, kind));
    Expose {
        kind: match kind.unwrap_or_default() {
            ExposeKind::NodePort(_) => ExposeKind::NodePort(port),
            kind => kind,
        },
        ports: table.read("ports", read_protocols),
        annotations: table.read("annotations", read_annotations),
        load_balancer_class: table.read("load_balancer_class", |class| read_class(class, kind)),
        patch: object_patch::read(table, PatchedObject::ClientService),
    }
}

/// Reads `load_balancer_class`. `kind` is `None` if the Service's kind is invalid.
fn read_class(value: &Value<'_>, kind: Option<ExposeKind>) -> Option<String> {
    if matches!(kind, None | Some(ExposeKind::LoadBalancer)) {
        let help = "use `name` or `prefix.example/name`";
        return value.validated_text("load balancer class", TextFormat { check: label_key, help });
    }
    let message = "`load_balancer_class` requires `kind = \"load-balancer\"`";
    let help = "remove `load_balancer_class`, or change `kind`";
    value.report_invalid(message, "only for kind `load-balancer`", help);
    None
}

/// Reads `port`. `kind` is `None` if the Service's kind is invalid.
fn read_node_port(value: &Value<'_>, kind: Option<ExposeKind>) -> Option<u16> {
    if matches!(kind, None | Some(ExposeKind::NodePort(_))) {
        return value.number(
            "use a port in the API server's NodePort range, which is 30000 to 32767 by default",
        );
    }
    let message = "`port` requires `kind = \"node-port\"`";
    let help = "remove `port`. With kind `cluster-ip` or `load-balancer`, clients connect to the \
                database's standard port";
    value.report_invalid(message, "only for kind `node-port`", help);
    None
}

fn read_protocols(value: &Value<'_>) -> Vec<ClientProtocol> {
    let words = ClientProtocol::ALL.map(|protocol| (protocol.as_str(), protocol));
    let (items, mut protocols) = (value.list(), Vec::new());
    if items.is_empty() && !value.findings().is_invalid_at(value.path()) {
        let help =
            "list at least one protocol, or remove `ports` to use the engine's default ports";
        value.report_invalid("`ports` is empty", "no protocol", help);
    }
    for item in items {
        match item.keyword("protocol", &words) {
            Some(protocol) if protocols.contains(&protocol) => {
                let message = format!("protocol `{}` is listed twice", protocol.as_str());
                item.report_invalid(message, "listed again here", "remove one entry");
            }
            protocol => protocols.extend(protocol),
        }
    }
    protocols
}

pub(super) fn read_metrics(table: &TomlTable<'_>) -> Option<Metrics> {
    let choices = Discovery::ALL.map(|choice| (choice.as_str(), choice));
    let discovery = table.keyword("discovery", "discovery method", &choices);
    if let Some(labels) = table.get("labels").filter(|_| discovery == Some(Discovery::Annotations))
    {
        let message = "`labels` requires `discovery = \"pod-monitor\"`";
        let help = "remove `labels`. To label the pods, use `pod.labels`";
        labels.report_invalid(message, "only for a PodMonitor", help);
    }
    let labels = table.read("labels", read_pod_labels);
    Some(Metrics { discovery: discovery?, labels, runs_collector: table.flag("keeper") })
}

pub(super) fn read_policy(value: &Value<'_>) -> Option<AllowedSources> {
    let table = value.table()?;
    let sources = |key| table.read(key, Value::list).iter().filter_map(read_source).collect();
    Some(AllowedSources { clients: sources("clients"), scrapers: sources("scrapers") })
}

fn read_source(value: &Value<'_>) -> Option<TrafficSource> {
    let table = value.table()?;
    let selects_pods = ["namespace", "namespace_labels", "labels"].iter().any(|key| table.has(key));
    if let Some(cidr) = table.get("cidr") {
        if selects_pods {
            let message = "`cidr` cannot be combined with a namespace or labels";
            let help = "use one entry for the addresses, and a separate entry for the pods";
            cidr.report_invalid(message, "selects addresses", help);
        }
        let help = "use an address and a prefix length, such as `10.20.0.0/16`";
        return cidr.parse_text("address range", parse_cidr, help);
    }
    // An entry with only unknown keys has its own error.
    if !selects_pods && value.named_entries().is_empty() {
        let help = "add `namespace`, `labels` or `cidr`. To admit all pods of the stack's \
                    namespace, use `{ labels = {} }`";
        value.report_invalid("the entry selects no source", "empty", help);
    }
    let mut namespaces = table.get("namespace_labels").as_ref().map(read_labels);
    let labels = table.read("labels", read_labels);
    if let Some(name) = table.get("namespace") {
        let name = name.validated_text("namespace", DNS_LABEL)?;
        namespaces.get_or_insert_with(Labels::new).insert(LABEL_NAMESPACE_NAME.to_owned(), name);
    }
    Some(TrafficSource::Pods { namespaces, labels })
}

/// The reason why an address range is invalid. `width` is the number of bits of an address.
#[derive(Debug, thiserror::Error)]
enum CidrError {
    #[error("the prefix length is missing")]
    NoPrefixLength,
    #[error("expected an IP address before `/`")]
    NoAddress,
    #[error("the prefix length must be from 0 to {width}")]
    PrefixLength { width: u32 },
    #[error("the address has bits beyond the prefix. For one address, use `/{width}`")]
    HostBits { width: u32 },
}

/// Parses an address range. Set host bits are an error, because `10.20.0.5/16` may mean one address
/// or 65,536.
fn parse_cidr(text: &str) -> Result<TrafficSource, CidrError> {
    let (address, length) = text.split_once('/').ok_or(CidrError::NoPrefixLength)?;
    let (bits, width) = match address.parse().map_err(|_| CidrError::NoAddress)? {
        IpAddr::V4(address) => (u128::from(address.to_bits()), 32),
        IpAddr::V6(address) => (address.to_bits(), 128),
    };
    let is_valid = |number: &u32| *number <= width && number.to_string() == length;
    let length = length.parse().ok().filter(is_valid).ok_or(CidrError::PrefixLength { width })?;
    if bits.trailing_zeros() < width - length {
        return Err(CidrError::HostBits { width });
    }
    Ok(TrafficSource::Addresses(text.to_owned()))
}
