//! Parses the `pod` table of a cluster or pool: scheduling, identity, labels and annotations.

mod patch;

use std::collections::BTreeMap;

use tsinfra_model::stack::{PodOptions, Toleration};

use crate::diagnostics::{StackError, quoted};
use crate::findings::ErrorLog;
use crate::keys::pod as keys;
use crate::names;
use crate::reader::{TomlTable, Value};
use crate::syntax::identity;

/// The pod labels that tsinfra and Kubernetes set and depend on.
const RESERVED: [&str; 7] = [
    "app.kubernetes.io/name",
    "app.kubernetes.io/instance",
    "app.kubernetes.io/component",
    "app.kubernetes.io/managed-by",
    "controller-revision-hash",
    "statefulset.kubernetes.io/pod-name",
    "apps.kubernetes.io/pod-index",
];

/// The label and annotation key prefixes that users may not set: tsinfra's own and the Kubernetes ApplySet prefix.
const RESERVED_PREFIXES: [&str; 2] = ["tsinfra.dev/", "applyset.kubernetes.io/"];

pub(super) fn read(value: &Value<'_>, findings: &mut ErrorLog) -> PodOptions {
    let mut pod = PodOptions::default();
    let Some(table) = TomlTable::from_value(value, &keys::POD, findings) else {
        return pod;
    };
    if let Some(selector) = table.get("node_selector", findings) {
        pod.node_selector = read_labels(&selector, findings);
    }
    if let Some(tolerations) = table.get("tolerations", findings) {
        let list = tolerations.list(findings);
        pod.tolerations = list.iter().map(|value| read_toleration(value, findings)).collect();
    }
    if let Some(class) = table.get("priority_class", findings) {
        // In Kubernetes, an empty name means no PriorityClass.
        let rule = |name: &str| {
            if name.is_empty() { Ok(()) } else { names::subdomain(name) }
        };
        let class =
            class.validated_text("PriorityClass name", rule, names::SUBDOMAIN_HELP, findings);
        pod.priority_class = class.filter(|class| !class.is_empty());
    }
    if let Some(labels) = table.get("labels", findings) {
        pod.labels = read_pod_labels(&labels, findings);
    }
    if let Some(annotations) = table.get("annotations", findings) {
        pod.annotations = read_annotations(&annotations, findings);
    }
    pod.identity = identity::read(&table, findings);
    pod.seccomp = table.get("seccomp", findings).and_then(|value| value.boolean(findings));
    if let Some(value) = table.get("patch", findings) {
        patch::read(&value, &mut pod, findings);
    }
    pod
}

pub(super) fn merge(cluster: &PodOptions, pool: PodOptions) -> PodOptions {
    let PodOptions {
        node_selector,
        tolerations,
        priority_class,
        labels,
        annotations,
        identity,
        seccomp,
        patch,
    } = pool;
    let mut pod = cluster.clone();
    pod.node_selector.extend(node_selector);
    pod.tolerations.extend(tolerations);
    pod.priority_class = priority_class.or(pod.priority_class);
    pod.labels.extend(labels);
    pod.annotations.extend(annotations);
    pod.identity = identity::merge(pod.identity, identity);
    pod.seccomp = seccomp.or(pod.seccomp);
    patch.layers.into_iter().for_each(|(path, spec)| pod.patch.push(path, spec));
    pod
}

pub(super) fn read_labels(value: &Value<'_>, findings: &mut ErrorLog) -> BTreeMap<String, String> {
    let mut labels = BTreeMap::new();
    for (key, value) in value.named_entries(findings) {
        if check_key(&key, "label", &value, findings)
            && let Some(text) = value.validated_scalar(
                "label value",
                names::label_value,
                names::LABEL_HELP,
                findings,
            )
        {
            labels.insert(key, text);
        }
    }
    labels
}

pub(super) fn read_pod_labels(
    value: &Value<'_>,
    findings: &mut ErrorLog,
) -> BTreeMap<String, String> {
    for (key, value) in value.named_entries(findings) {
        reject_reserved(&key, "label", &value, findings);
    }
    read_labels(value, findings)
}

/// Reads a table of annotations. Their values may be any string.
pub(super) fn read_annotations(
    value: &Value<'_>,
    findings: &mut ErrorLog,
) -> BTreeMap<String, String> {
    let mut annotations = BTreeMap::new();
    for (key, value) in value.named_entries(findings) {
        reject_reserved(&key, "annotation", &value, findings);
        if check_key(&key.to_lowercase(), "annotation", &value, findings)
            && let Some(text) = value.scalar(findings)
        {
            annotations.insert(key, text);
        }
    }
    annotations
}

fn check_key(key: &str, kind: &str, value: &Value<'_>, findings: &mut ErrorLog) -> bool {
    let Err(reason) = names::label_key(key) else {
        return true;
    };
    let message = format!("invalid {kind} key {}: {reason}", quoted(key));
    let error = StackError::new(message).label(value.key_span(), "invalid key").help(
        "use `name` or `prefix.example/name`. Put the key in quotes if it contains `.` or `/`",
    );
    findings.report_invalid(value.path(), error);
    false
}

fn reject_reserved(key: &str, kind: &str, value: &Value<'_>, findings: &mut ErrorLog) {
    if RESERVED.contains(&key) || RESERVED_PREFIXES.iter().any(|prefix| key.starts_with(prefix)) {
        let message = format!("{kind} {} is reserved", quoted(key));
        let error = StackError::new(message).label(value.key_span(), "reserved").help(
            "tsinfra and Kubernetes use reserved keys to identify their pods. Choose a different key",
        );
        findings.report_invalid(value.path(), error);
    }
}

fn read_toleration(value: &Value<'_>, findings: &mut ErrorLog) -> Toleration {
    let mut toleration = Toleration::default();
    let Some(table) = TomlTable::from_value(value, &keys::TOLERATION, findings) else {
        return toleration;
    };
    if let Some(key) = table.get("key", findings) {
        toleration.key =
            key.validated_text("taint key", names::label_key, names::LABEL_HELP, findings);
    }
    let operators = [("Exists", "Exists"), ("Equal", "Equal")];
    let operator = table.get("operator", findings);
    let operator = operator.and_then(|value| value.keyword("operator", &operators, findings));
    if let Some(text) = table.get("value", findings) {
        toleration.value =
            text.validated_scalar("taint value", names::label_value, names::LABEL_HELP, findings);
        if operator == Some("Exists") {
            let help = "remove `value`, or set `operator = \"Equal\"`";
            text.report_invalid(
                "`value` cannot be used with operator `Exists`",
                "not allowed with `Exists`",
                help,
                findings,
            );
        }
    }
    let effects = ["NoSchedule", "PreferNoSchedule", "NoExecute"].map(|effect| (effect, effect));
    let effect = table.get("effect", findings);
    let effect = effect.and_then(|value| value.keyword("effect", &effects, findings));
    if let Some(seconds) = table.get("toleration_seconds", findings) {
        let why = "use the number of seconds that the pod tolerates the taint before it is evicted";
        toleration.toleration_seconds = seconds.number(0..=i64::from(u32::MAX), why, findings);
        if effect != Some("NoExecute") {
            let message = "`toleration_seconds` requires effect `NoExecute`";
            let help = "remove `toleration_seconds`, or set `effect = \"NoExecute\"`";
            seconds.report_invalid(message, "only `NoExecute` evicts pods", help, findings);
        }
    }
    if !table.has("key") && operator != Some("Exists") {
        let help = "add `key`, or set `operator = \"Exists\"` to tolerate every taint";
        value.report_invalid(
            "a toleration without `key` requires operator `Exists`",
            "missing `key`",
            help,
            findings,
        );
    }
    toleration.operator = operator.map(str::to_owned);
    toleration.effect = effect.map(str::to_owned);
    toleration
}
