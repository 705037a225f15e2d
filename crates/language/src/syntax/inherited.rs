//! Parses the `inherited` tables of a cluster and its pools.

use std::collections::BTreeMap;

use db_engine::cluster::{EngineKind, VolumeContent};
use db_engine::drivers::driver;
use tsinfra_model::stack::inherited::{InheritedCluster, InheritedPool, InheritedService};

use super::labels;
use crate::names::{self, TextError, TextFormat};
use crate::reader::{TomlTable, Value};

const AS_IMPORTED: &str = "use the value that `tsinfra import` writes";

const PRINTABLE: TextFormat<'_> = TextFormat { check: names::printable, help: AS_IMPORTED };
const NAME: TextFormat<'_> = TextFormat { check: names::subdomain, help: AS_IMPORTED };
const SUB_PATH: TextFormat<'_> = TextFormat { check: sub_path, help: AS_IMPORTED };

pub(super) fn read_cluster(table: &TomlTable<'_>, engine: EngineKind) -> InheritedCluster {
    let cluster_id = table.text("cluster_id", "name", PRINTABLE);
    if let Some(value) = table.get("cluster_name")
        && driver(engine).cluster_name_setting().is_none()
    {
        let message = format!("{} has no cluster name", engine.title());
        value.report_invalid(message, "not supported", "remove the key");
    }
    let cluster_name = table.text("cluster_name", "name", PRINTABLE);
    let ports = table.read("ports", |ports| read_ports(ports, engine));
    let services = table.read("service", Value::named_entries).into_iter();
    let services = services.filter_map(|(name, value)| {
        let service = read_service(&name, &value)?;
        Some((name, service))
    });
    InheritedCluster { cluster_id, cluster_name, ports, services: services.collect() }
}

fn read_ports(table: &Value<'_>, engine: EngineKind) -> BTreeMap<u16, u16> {
    let mut ports = BTreeMap::new();
    for (default, value) in table.named_entries() {
        let number = value.number_in(1..=u16::MAX.into(), "use a port number");
        let number = number.and_then(|number| u16::try_from(number).ok());
        let default =
            default.parse().ok().filter(|port| driver(engine).movable_ports().contains(port));
        if default.is_none() {
            let message = format!(
                "{} is not a port between {} members that can have a different number",
                value.name(),
                engine.title()
            );
            value.report_invalid(message, "not supported", "remove the entry");
        }
        ports.extend(default.zip(number));
    }
    ports
}

fn read_service(name: &str, value: &Value<'_>) -> Option<InheritedService> {
    if let Err(reason) = names::service_label(name) {
        let message = format!("invalid Service name {}: {reason}", value.name());
        value.report_invalid(message, "invalid name", AS_IMPORTED);
    }
    let table = value.table()?;
    let annotations = table.read("annotations", labels::read_annotations);
    let fields = table.get("spec")?.named_entries().into_iter();
    let spec = fields.map(|(name, field)| (name, field.json())).collect();
    Some(InheritedService { annotations, spec })
}

pub(super) fn read_pool(value: &Value<'_>) -> Option<InheritedPool> {
    let table = value.table()?;
    let stateful_set = table.text("stateful_set", "name", NAME);
    let domain = table.text("domain", "name", NAME);
    let selector = table.get("selector").map(|value| {
        if value.named_entries().is_empty() {
            value.report_invalid("an empty selector matches every pod", "empty", AS_IMPORTED);
        }
        labels::read_labels(&value)
    });
    let mut claim_templates = BTreeMap::new();
    for (content, value) in table.read("claim_templates", Value::named_entries) {
        let Some(content) =
            VolumeContent::from_name(&content).filter(|content| !content.is_extra_data())
        else {
            let message = format!("unknown volume {}", value.name());
            value.report_invalid(message, "unknown", "use `data` or `logs`");
            continue;
        };
        claim_templates.extend(value.validated_text("name", NAME).map(|name| (content, name)));
    }
    let mut paths = BTreeMap::new();
    for (mount_path, value) in table.read("paths", Value::named_entries) {
        paths.extend(value.validated_text("path", SUB_PATH).map(|path| (mount_path, path)));
    }
    Some(InheritedPool {
        stateful_set: stateful_set?,
        domain: domain?,
        selector: selector?,
        claim_templates,
        paths,
    })
}

fn sub_path(path: &str) -> Result<(), TextError> {
    if path.starts_with('/') || path.split('/').any(|part| part == "..") {
        Err(TextError::Malformed("it is not inside the volume"))
    } else {
        Ok(())
    }
}
