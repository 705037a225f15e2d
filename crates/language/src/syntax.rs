//! Builds a [`Stack`] from TOML, and validates each value individually.
//!
//! An invalid value is replaced by a placeholder and marked as invalid, so that the rest of the
//! file can still be checked. A stack with placeholders is never returned to the caller of
//! `stack::read`.

mod backup;
mod cluster;
mod image;
mod inherited;
mod jobs;
mod labels;
mod moved;
mod network;
mod engine_tables;
mod recovery;
mod object_patch;
mod patch;
mod pod;
mod pod_patch;
mod pool;
mod settings;
pub mod requires;
mod hints;
mod storage;
mod tls;
pub(crate) mod timezone;
mod unattended;
mod user;
mod collector;
pub(super) mod parse_errors;

use std::borrow::Cow;

use toml::de::DeTable;
use tsinfra_model::stack::{HELPER_IMAGE, Stack, Target};

use crate::diagnostics::StackError;
use crate::findings::ErrorLog;
use crate::keys;
use crate::names::{self, DNS_LABEL, SUBDOMAIN, TextFormat};
use crate::reader::{TomlTable, Value};

/// Reports syntax errors, and returns the text with the broken parts blanked out if the rest can
/// then be parsed.
pub(super) fn recover_syntax<'t>(text: &'t str, findings: &ErrorLog) -> Cow<'t, str> {
    let (_, errors) = DeTable::parse_recoverable(text);
    let Some(patched) = recovery::recover(text, &errors) else {
        parse_errors::describe_errors(text, &errors)
            .into_iter()
            .for_each(|(error, affected)| findings.report_unrecovered_syntax(error, affected));
        return text.into();
    };
    patched.mark_holes(findings);
    for (error, _) in parse_errors::describe_errors(text, &patched.errors) {
        findings.report_recovered_syntax(error);
    }
    patched.text.into()
}

/// Builds the stack, and reports every invalid value.
pub(super) fn read<'t>(entries: &'t DeTable<'t>, findings: &ErrorLog) -> Stack {
    let root = TomlTable::root(entries, keys::stack(), findings);
    let mut stack = read_header(&root.table("stack"));
    stack.jobs = jobs::read(&root.table("jobs"));
    stack.target = read_target(&root.table("target"));
    for (name, tier) in root.read("storage", Value::named_entries) {
        stack.storage.insert(name.clone(), storage::read(name, &tier));
    }
    for (name, backup) in root.read("backup", Value::named_entries) {
        stack.backups.insert(name.clone(), backup::read(name, &backup.table_or_empty()));
    }
    for (name, cluster) in root.read("cluster", Value::named_entries) {
        let cluster = cluster::read(name.clone(), &cluster.table_or_empty(), &stack);
        stack.clusters.insert(name, cluster);
    }
    stack.unattended =
        root.get("unattended").map(|value| unattended::read(&value.table_or_empty()));
    (stack.moved, stack.moved_modules) = root.read("moved", moved::read);
    stack
}

/// Reads `[stack]`, and returns a stack that declares nothing yet.
fn read_header(table: &TomlTable<'_>) -> Stack {
    table.read("requires", requires::check);
    let name = table.text("name", "stack name", DNS_LABEL).unwrap_or_default();
    Stack {
        namespace: table.read("namespace", read_namespace).unwrap_or_else(|| name.clone()),
        name,
        cluster_domain: table
            .text("cluster_domain", "DNS domain", SUBDOMAIN)
            .unwrap_or_else(|| "cluster.local".to_owned()),
        paths: table.read("paths", storage::read_paths),
        registry: table.text("registry", "registry", image::REGISTRY),
        helper_image: table
            .text("helper_image", "helper image", image::REFERENCE)
            .unwrap_or_else(|| HELPER_IMAGE.to_owned()),
        helper_pod: pod::read_identity(&table.table("helper_pod")),
        jobs: Default::default(),
        output_hosts: Default::default(),
        target: Target::default(),
        storage: Default::default(),
        clusters: Default::default(),
        backups: Default::default(),
        unattended: None,
        moved: Vec::new(),
        moved_modules: Vec::new(),
        inputs: Default::default(),
        renames: Default::default(),
        names: Default::default(),

        modules: Default::default(),
    }
}

fn read_namespace(value: &Value<'_>) -> Option<String> {
    let namespace = value.validated_text("namespace", DNS_LABEL)?;
    if namespace.starts_with("kube-") {
        let message = format!("namespace `{namespace}` is reserved for Kubernetes");
        let help = "choose a namespace that does not start with `kube-`";
        value.report_invalid(message, "reserved", help);
    }
    Some(namespace)
}

fn read_target(table: &TomlTable<'_>) -> Target {
    let Some(sandbox) = table.get("sandbox").filter(|value| value.boolean() == Some(true)) else {
        let help = "use the same value that you would pass to kubectl";
        let text = |key| table.text(key, key, TextFormat { check: names::printable, help });
        return Target::Kubernetes { kubeconfig: text("kubeconfig"), context: text("context") };
    };
    for key in ["context", "kubeconfig"] {
        let Some(other) = table.get(key) else { continue };
        let help = "remove either `sandbox` or the key that selects a real cluster. To run any \
                    stack in the sandbox, pass `--sandbox`";
        let error = StackError::new(format!("`{key}` cannot be used with `sandbox = true`"))
            .label(other.key_span(), "selects a real cluster")
            .label(sandbox.span(), "selects the sandbox");
        other.report(error.help(help));
    }
    Target::Sandbox
}
