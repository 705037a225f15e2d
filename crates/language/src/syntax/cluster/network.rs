//! Parses a cluster's `metrics` and `network_policy` tables.

use core::net::IpAddr;

use tsinfra_model::k8s::object::{LABEL_NAMESPACE_NAME, Labels};
use tsinfra_model::stack::network::{AllowedSources, Discovery, Metrics, TrafficSource};

use crate::findings::ErrorLog;
use crate::keys::cluster as keys;
use crate::names;
use crate::reader::{TomlTable, Value};
use crate::syntax::pod;

pub(super) fn read_metrics(value: &Value<'_>, findings: &mut ErrorLog) -> Option<Metrics> {
    let table = TomlTable::from_value(value, &keys::METRICS, findings)?;
    let choices = Discovery::ALL.map(|choice| (choice.as_str(), choice));
    let discovery = table.require("discovery", "`discovery = \"pod-monitor\"`", findings);
    let discovery = discovery.and_then(|it| it.keyword("discovery method", &choices, findings));
    let labels = table.get("labels", findings);
    if let Some(labels) = labels.as_ref().filter(|_| discovery == Some(Discovery::Annotations)) {
        let message = "`labels` requires `discovery = \"pod-monitor\"`";
        let help = "remove `labels`. To label the pods, use `pod.labels`";
        labels.report_invalid(message, "only for a PodMonitor", help, findings);
    }
    let labels = labels.map(|labels| pod::read_pod_labels(&labels, findings));
    Some(Metrics { discovery: discovery?, labels: labels.unwrap_or_default() })
}

pub(super) fn read_policy(value: &Value<'_>, findings: &mut ErrorLog) -> Option<AllowedSources> {
    let table = TomlTable::from_value(value, &keys::NETWORK_POLICY, findings)?;
    let mut sources = |key| {
        let list = table.get(key, findings).map(|list| list.list(findings)).unwrap_or_default();
        list.iter().filter_map(|source| read_source(source, findings)).collect()
    };
    Some(AllowedSources { clients: sources("clients"), scrapers: sources("scrapers") })
}

fn read_source(value: &Value<'_>, findings: &mut ErrorLog) -> Option<TrafficSource> {
    let table = TomlTable::from_value(value, &keys::SOURCE, findings)?;
    let selects_pods = ["namespace", "namespace_labels", "labels"].iter().any(|key| table.has(key));
    if let Some(cidr) = table.get("cidr", findings) {
        if selects_pods {
            let message = "`cidr` cannot be combined with a namespace or labels";
            let help = "use one entry for the addresses, and a separate entry for the pods";
            cidr.report_invalid(message, "selects addresses", help, findings);
        }
        let help = "use an address and a prefix length, such as `10.20.0.0/16`";
        let range = cidr.validated_text("address range", check_cidr, help, findings);
        return range.map(TrafficSource::Addresses);
    }
    // An entry with only unknown keys has its own error.
    if !selects_pods && value.named_entries(findings).is_empty() {
        let help = "add `namespace`, `labels` or `cidr`. To admit all pods of the stack's namespace, use `{ labels = {} }`";
        value.report_invalid("the entry selects no source", "empty", help, findings);
    }
    let mut labels = |key| table.get(key, findings).map(|it| pod::read_labels(&it, findings));
    let (mut namespaces, labels) = (labels("namespace_labels"), labels("labels"));
    if let Some(name) = table.get("namespace", findings) {
        let name =
            name.validated_text("namespace", names::dns_label, names::DNS_LABEL_HELP, findings)?;
        namespaces.get_or_insert_with(Labels::new).insert(LABEL_NAMESPACE_NAME.to_owned(), name);
    }
    Some(TrafficSource::Pods { namespaces, labels: labels.unwrap_or_default() })
}

/// Validates an address range. Set host bits are an error, because `10.20.0.5/16` may mean one address or 65,536.
fn check_cidr(text: &str) -> Result<(), String> {
    let (address, length) = text.split_once('/').ok_or("the prefix length is missing")?;
    let (bits, width) = match address.parse() {
        Ok(IpAddr::V4(address)) => (u128::from(address.to_bits()), 32),
        Ok(IpAddr::V6(address)) => (address.to_bits(), 128),
        Err(_) => return Err("expected an IP address before `/`".to_owned()),
    };
    let parsed = length.parse::<u32>().ok().filter(|it| *it <= width && it.to_string() == length);
    let length = parsed.ok_or(format!("the prefix length must be from 0 to {width}"))?;
    if bits.trailing_zeros() >= width - length {
        Ok(())
    } else {
        Err(format!("the address has bits beyond the prefix. For one address, use `/{width}`"))
    }
}
