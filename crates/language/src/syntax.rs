//! Builds a [`Stack`] from TOML, and validates each value individually.
//!
//! An invalid value is replaced by a placeholder and marked as invalid, so that the rest of the file can still be
//! checked. A stack with placeholders is never returned to the caller of `stack::read`.

mod backup;
mod cluster;
mod identity;
mod inherited;
mod moved;
mod engine_tables;
mod recovery;
mod pod;
mod pool;
mod settings;
pub mod requires;
mod hints;
mod storage;
mod tls;
mod timezone;
mod unattended;
pub(super) mod parse_errors;

use std::borrow::Cow;

use toml::de::DeTable;
use tsinfra_model::stack::{HELPER_IMAGE, Stack, Target};

use crate::diagnostics::StackError;
use crate::findings::ErrorLog;
use crate::reader::TomlTable;
use crate::{keys, names};

/// Reports syntax errors, and returns the text with the broken parts blanked out if the rest can then be parsed.
pub(super) fn recover_syntax<'t>(text: &'t str, findings: &mut ErrorLog) -> Cow<'t, str> {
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
pub(super) fn read<'t>(entries: &'t DeTable<'t>, findings: &mut ErrorLog) -> Stack {
    let tables: Vec<&str> = keys::stack().iter().map(|key| key.name).collect();
    let root = TomlTable::root(entries, &tables, findings);
    let mut stack = read_header(&root, findings);
    stack.target = read_target(&root, findings);
    if let Some(tiers) = root.get("storage", findings) {
        for (name, tier) in tiers.named_entries(findings) {
            stack.storage.insert(name.clone(), storage::read(name, &tier, findings));
        }
    }
    if let Some(backups) = root.get("backup", findings) {
        for (name, backup) in backups.named_entries(findings) {
            stack.backups.insert(name.clone(), backup::read(name, &backup, findings));
        }
    }
    if let Some(clusters) = root.get("cluster", findings) {
        for (name, cluster) in clusters.named_entries(findings) {
            let mut read = cluster::read(name.clone(), &cluster, findings);
            let restore = cluster.get("restore", findings);
            read.restore = restore.and_then(|value| backup::read_restore(&value, &stack, findings));
            stack.clusters.insert(name, read);
        }
    }
    stack.unattended = root.get("unattended", findings).map(|it| unattended::read(&it, findings));
    if let Some(entries) = root.get("moved", findings) {
        (stack.moved, stack.moved_modules) = moved::read(&entries, findings);
    }
    stack
}

fn read_header(root: &TomlTable<'_>, findings: &mut ErrorLog) -> Stack {
    let mut stack = Stack {
        name: String::new(),
        namespace: String::new(),
        cluster_domain: "cluster.local".to_owned(),
        output_hosts: Default::default(),
        paths: Vec::new(),
        helper_image: HELPER_IMAGE.to_owned(),
        helper_pod: Default::default(),
        registry: None,
        target: Target::Sandbox,
        storage: Default::default(),
        clusters: Default::default(),
        backups: Default::default(),
        unattended: None,
        moved: Vec::new(),
        moved_modules: Vec::new(),
        inputs: Default::default(),
        renames: Default::default(),
        names: Default::default(),
        requested: Default::default(),
        modules: Default::default(),
    };
    let table = root.require("stack", "a `[stack]` table with `name = \"plant\"`", findings);
    let Some(table) = table.and_then(|table| TomlTable::from_value(&table, &keys::STACK, findings))
    else {
        return stack;
    };
    if let Some(releases) = table.get("requires", findings) {
        requires::check(&releases, env!("CARGO_PKG_VERSION"), findings);
    }
    if let Some(name) = table.require("name", "`name = \"plant\"`", findings) {
        let name =
            name.validated_text("stack name", names::dns_label, names::DNS_LABEL_HELP, findings);
        stack.name = name.unwrap_or_default();
    }
    stack.namespace = stack.name.clone();
    if let Some(value) = table.get("namespace", findings)
        && let Some(namespace) =
            value.validated_text("namespace", names::dns_label, names::DNS_LABEL_HELP, findings)
    {
        if namespace.starts_with("kube-") {
            let message = format!("namespace `{namespace}` is reserved for Kubernetes");
            value.report_invalid(
                message,
                "reserved",
                "choose a namespace that does not start with `kube-`",
                findings,
            );
        }
        stack.namespace = namespace;
    }
    if let Some(domain) = table.get("cluster_domain", findings)
        && let Some(domain) =
            domain.validated_text("DNS domain", names::subdomain, names::SUBDOMAIN_HELP, findings)
    {
        stack.cluster_domain = domain;
    }
    if let Some(paths) = table.get("paths", findings) {
        stack.paths = storage::read_paths(&paths, findings);
    }
    if let Some(value) = table.get("registry", findings) {
        stack.registry =
            value.validated_text("registry", cluster::registry, cluster::REGISTRY_HELP, findings);
    }
    if let Some(image) = table.get("helper_image", findings)
        && let Some(image) =
            image.validated_text("helper image", cluster::image, cluster::IMAGE_HELP, findings)
    {
        stack.helper_image = image;
    }
    if let Some(table) = table
        .get("helper_pod", findings)
        .and_then(|value| TomlTable::from_value(&value, &keys::pod::IDENTITY, findings))
    {
        stack.helper_pod = identity::read(&table, findings);
    }
    stack
}

fn read_target(root: &TomlTable<'_>, findings: &mut ErrorLog) -> Target {
    let table = root.get("target", findings);
    let Some(table) =
        table.and_then(|table| TomlTable::from_value(&table, &keys::TARGET, findings))
    else {
        return Target::default();
    };
    let sandbox = table.get("sandbox", findings);
    let place = sandbox.as_ref().map(|sandbox| sandbox.span());
    if sandbox.and_then(|sandbox| sandbox.boolean(findings)) == Some(true) {
        for key in ["context", "kubeconfig"] {
            if let Some(other) = table.get(key, findings) {
                let message = format!("`{key}` cannot be used with `sandbox = true`");
                let error = StackError::new(message)
                    .label(other.key_span(), "selects a real cluster")
                    .label(place.clone().unwrap_or_default(), "selects the sandbox")
                    .help("remove either `sandbox` or the key that selects a real cluster. To run any stack in \
                         the sandbox, pass `--sandbox`");
                findings.report_invalid(other.path(), error);
            }
        }
        return Target::Sandbox;
    }
    let mut text = |key| {
        let value = table.get(key, findings)?;
        value.validated_text(
            key,
            names::printable,
            "use the same value that you would pass to kubectl",
            findings,
        )
    };
    Target::Kubernetes { kubeconfig: text("kubeconfig"), context: text("context") }
}
