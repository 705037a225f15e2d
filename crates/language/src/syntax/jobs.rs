//! Parses `[jobs]`.

use std::collections::BTreeMap;

use tsinfra_model::stack::JobOptions;
use tsinfra_model::stack::quantity::Quantity;

use super::labels::{read_annotations, read_labels, read_pod_labels};
use super::pod::read_toleration;
use crate::names::{CLASS_NAME, SUBDOMAIN};
use crate::reader::{TomlTable, Value};

pub(super) fn read(table: &TomlTable<'_>) -> JobOptions {
    let resources = table.table("resources");
    let [requests, limits] = ["requests", "limits"].map(|bound| resources.table(bound));
    let options = JobOptions {
        labels: table.read("labels", read_pod_labels),
        annotations: table.read("annotations", read_annotations),
        node_selector: table.read("node_selector", read_labels),
        tolerations: table.read("tolerations", Value::list).iter().map(read_toleration).collect(),
        priority_class: table
            .text("priority_class", "PriorityClass name", CLASS_NAME)
            .filter(|class| !class.is_empty()),
        service_account: table.text("service_account", "ServiceAccount name", SUBDOMAIN),
        requests: read_amounts(&requests),
        limits: read_amounts(&limits),
    };
    for (name, request) in &options.requests {
        if let Some((limit, value)) =
            options.limits.get(name).filter(|limit| *limit < request).zip(requests.get(name))
        {
            let message = format!("the `{name}` request of {request} exceeds the limit of {limit}");
            value.report_invalid(message, "request", "lower the request, or raise the limit");
        }
    }
    options
}

fn read_amounts(table: &TomlTable<'_>) -> BTreeMap<String, Quantity> {
    let amount = |name: &str| Some((name.to_owned(), table.get(name)?.quantity()?));
    ["cpu", "memory"].into_iter().filter_map(amount).collect()
}
