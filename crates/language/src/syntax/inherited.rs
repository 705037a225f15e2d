//! Parses the `inherited` tables of a cluster and its pools.

use std::collections::BTreeMap;

use db_engine::cluster::{EngineKind, VolumeContent};
use db_engine::drivers::driver;
use tsinfra_model::stack::inherited::{InheritedCluster, InheritedPool, InheritedService};

use crate::findings::ErrorLog;
use crate::keys::inherited as keys;
use crate::names;
use crate::reader::{TomlTable, Value};
use crate::syntax::pod;

const AS_IMPORTED: &str = "use the value that `tsinfra import` writes";

pub(super) fn read_cluster(
    value: &Value<'_>,
    engine: EngineKind,
    findings: &mut ErrorLog,
) -> InheritedCluster {
    let mut inherited = InheritedCluster::default();
    let Some(table) = TomlTable::from_value(value, &keys::CLUSTER, findings) else {
        return inherited;
    };
    let text = |value: Value<'_>, findings: &mut ErrorLog| {
        value.validated_text("name", names::printable, AS_IMPORTED, findings)
    };
    inherited.cluster_id = table.get("cluster_id", findings).and_then(|it| text(it, findings));
    if let Some(value) = table.get("cluster_name", findings) {
        if driver(engine).cluster_name_setting().is_none() {
            value.report_invalid(
                format!("{} has no cluster name", engine.title()),
                "not supported",
                "remove the key",
                findings,
            );
        }
        inherited.cluster_name = text(value, findings);
    }
    for (usual, value) in entries(&table, "ports", findings) {
        let number = value
            .number(1..=i64::from(u16::MAX), "use a port number", findings)
            .and_then(|it| u16::try_from(it).ok());
        match usual.parse().ok().filter(|it| driver(engine).movable_ports().contains(it)) {
            Some(usual) => inherited.ports.extend(number.map(|it| (usual, it))),
            None => {
                let message = format!(
                    "{} is not a port between {} members that can have a different number",
                    value.name(),
                    engine.title()
                );
                value.report_invalid(message, "not supported", "remove the entry", findings);
            }
        }
    }
    for (name, value) in entries(&table, "service", findings) {
        if let Err(why) = names::service_label(&name) {
            value.report_invalid(
                format!("invalid Service name {}: {why}", value.name()),
                "invalid name",
                AS_IMPORTED,
                findings,
            );
        }
        inherited.services.extend(read_service(&value, findings).map(|it| (name, it)));
    }
    inherited
}

fn read_service(value: &Value<'_>, findings: &mut ErrorLog) -> Option<InheritedService> {
    let table = TomlTable::from_value(value, &keys::SERVICE, findings)?;
    let annotations =
        table.get("annotations", findings).map(|it| pod::read_annotations(&it, findings));
    let value =
        table.require("spec", "`spec = { selector = { ... }, ports = [...] }`", findings)?;
    let fields = value.named_entries(findings).into_iter().map(|(name, it)| (name, it.json()));
    Some(InheritedService { annotations: annotations.unwrap_or_default(), spec: fields.collect() })
}

pub(super) fn read_pool(value: &Value<'_>, findings: &mut ErrorLog) -> Option<InheritedPool> {
    let table = TomlTable::from_value(value, &keys::POOL, findings)?;
    let name = |value: Value<'_>, findings: &mut ErrorLog| {
        value.validated_text("name", names::subdomain, AS_IMPORTED, findings)
    };
    let stateful_set = table
        .require("stateful_set", "`stateful_set = \"datanode\"`", findings)
        .and_then(|it| name(it, findings));
    let domain = table
        .require("domain", "`domain = \"datanode-svc.tsdb\"`", findings)
        .and_then(|it| name(it, findings));
    let selector =
        table.require("selector", "`selector = { app = \"datanode\" }`", findings).map(|value| {
            if value.named_entries(findings).is_empty() {
                value.report_invalid(
                    "an empty selector matches every pod",
                    "empty",
                    AS_IMPORTED,
                    findings,
                );
            }
            pod::read_labels(&value, findings)
        });
    let mut claim_templates = BTreeMap::new();
    for (content, value) in entries(&table, "claim_templates", findings) {
        match VolumeContent::from_name(&content) {
            Some(content) => claim_templates.extend(name(value, findings).map(|it| (content, it))),
            None => value.report_invalid(
                format!("unknown volume {}", value.name()),
                "unknown",
                "use `data` or `logs`",
                findings,
            ),
        }
    }
    let mut paths = BTreeMap::new();
    for (mount_path, value) in entries(&table, "paths", findings) {
        paths.extend(
            value
                .validated_text("path", sub_path, AS_IMPORTED, findings)
                .map(|it| (mount_path, it)),
        );
    }
    Some(InheritedPool {
        stateful_set: stateful_set?,
        domain: domain?,
        selector: selector?,
        claim_templates,
        paths,
    })
}

fn entries<'a>(
    table: &TomlTable<'a>,
    key: &'static str,
    findings: &mut ErrorLog,
) -> Vec<(String, Value<'a>)> {
    table.get(key, findings).map(|it| it.named_entries(findings)).unwrap_or_default()
}

fn sub_path(path: &str) -> Result<(), String> {
    if path.starts_with('/') || path.split('/').any(|part| part == "..") {
        Err("it is not inside the volume".to_owned())
    } else {
        Ok(())
    }
}
