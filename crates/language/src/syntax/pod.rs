//! Parses the `pod` table of a cluster or pool: scheduling, identity, labels and annotations.

use tsinfra_model::stack::{PodIdentity, PodOptions, RunAsUser, Toleration};

use super::labels::{read_annotations, read_label_value, read_labels, read_pod_labels};
use super::pod_patch;
use crate::diagnostics::quoted;
use crate::keys::pod::PLATFORM;
use crate::names::{self, CLASS_NAME, LABEL_VALUE, SUBDOMAIN, TextFormat};
use crate::reader::{TomlTable, Value};

pub(super) fn read(table: &TomlTable<'_>) -> PodOptions {
    let mut pod = PodOptions {
        node_selector: table.read("node_selector", read_labels),
        tolerations: table.read("tolerations", Value::list).iter().map(read_toleration).collect(),
        priority_class: table
            .text("priority_class", "PriorityClass name", CLASS_NAME)
            .filter(|class| !class.is_empty()),
        labels: table.read("labels", read_pod_labels),
        annotations: table.read("annotations", read_annotations),
        identity: read_identity(table),
        seccomp: table.read("seccomp", Value::boolean),
        patch: Default::default(),
    };
    table.read("patch", |value| pod_patch::read(value, &mut pod));
    pod
}

/// Reads `user`, `group` and `service_account`: the identity that pods run as.
pub(super) fn read_identity(table: &TomlTable<'_>) -> PodIdentity {
    PodIdentity {
        user: table.read("user", read_user),
        group: table.read("group", |group| group.number("use a numeric group ID, such as 1000")),
        service_account: table.text("service_account", "ServiceAccount name", SUBDOMAIN),
    }
}

fn read_user(value: &Value<'_>) -> Option<RunAsUser> {
    if !value.is_text() {
        let help = "use a numeric user ID, such as 1000";
        return value.number(help).map(RunAsUser::Id);
    }
    let text = value.text()?;
    if text == PLATFORM {
        return Some(RunAsUser::Platform);
    }
    let help = format!(
        "use a numeric user ID without quotes, such as 1000. If the platform assigns the ID, as \
         OpenShift does, use `{PLATFORM}`"
    );
    value.report_invalid(format!("invalid user {}", quoted(&text)), "expected an integer", help);
    None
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
    pod.identity.user = identity.user.or(pod.identity.user);
    pod.identity.group = identity.group.or(pod.identity.group);
    pod.identity.service_account = identity.service_account.or(pod.identity.service_account);
    pod.seccomp = seccomp.or(pod.seccomp);
    patch.layers.into_iter().for_each(|(path, spec)| pod.patch.push(path, spec));
    pod
}

pub(super) fn read_toleration(value: &Value<'_>) -> Toleration {
    let Some(table) = value.table() else { return Toleration::default() };
    let key = table.text("key", "taint key", TextFormat { check: names::label_key, ..LABEL_VALUE });
    let operator = table.read("operator", |operator| operator.word("operator"));
    let taint_value = table.read("value", |text| read_label_value(text, "taint value"));
    if let Some(text) = table.get("value").filter(|_| operator == Some("Exists")) {
        let message = "`value` cannot be used with operator `Exists`";
        let help = "remove `value`, or set `operator = \"Equal\"`";
        text.report_invalid(message, "not allowed with `Exists`", help);
    }
    let effect = table.read("effect", |effect| effect.word("effect"));
    let help = "use the number of seconds that the pod tolerates the taint before it is evicted";
    let toleration_seconds = table.read("toleration_seconds", |seconds| seconds.number(help));
    if let Some(seconds) = table.get("toleration_seconds").filter(|_| effect != Some("NoExecute")) {
        let message = "`toleration_seconds` requires effect `NoExecute`";
        let help = "remove `toleration_seconds`, or set `effect = \"NoExecute\"`";
        seconds.report_invalid(message, "only `NoExecute` evicts pods", help);
    }
    if !table.has("key") && operator != Some("Exists") {
        let message = "a toleration without `key` requires operator `Exists`";
        let help = "add `key`, or set `operator = \"Exists\"` to tolerate every taint";
        value.report_invalid(message, "missing `key`", help);
    }
    let (operator, effect) = (operator.map(str::to_owned), effect.map(str::to_owned));
    Toleration { key, operator, value: taint_value, effect, toleration_seconds }
}
