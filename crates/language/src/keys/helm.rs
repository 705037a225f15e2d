//! Advice for keys that Helm charts have, and that a stack sets in a different place.

use super::lookup::normalize_name;

/// Each piece of advice, with the keys that it applies to. The keys are lowercase, without
/// separators and without a leading `extra`.
const ADVICE: [(&[&str], &str); 9] = [
    (
        &["antiaffinity", "podantiaffinity", "podantiaffinitypreset", "topologyspreadconstraints"],
        "to run at most one member of a pool on each node, set `spread = \"node\"` in the \
         cluster. For other rules, set `spec.affinity` in `pod.patch`",
    ),
    (
        &["affinity", "nodeaffinity", "podaffinity"],
        "set `pod.node_selector`, or `spec.affinity` in `pod.patch`",
    ),
    (
        &["env", "envs", "envvars", "envfrom", "environment"],
        "set `env` of the database container in `pod.patch`. For `TZ`, set `timezone` in the \
         cluster. For database settings, use `settings`",
    ),
    (
        &["sidecars", "containers", "initcontainers"],
        "set `spec.containers` or `spec.initContainers` in `pod.patch`",
    ),
    (
        &["volumes", "volumemounts", "configmaps", "configmapmounts", "secretmounts"],
        "set `spec.volumes` and the container's `volumeMounts` in `pod.patch`",
    ),
    (
        &["probes", "startupprobe", "readinessprobe", "livenessprobe"],
        "set the probe of the database container in `pod.patch`. To wait longer for a member, set \
         the pool's `ready_within`",
    ),
    (
        &["securitycontext", "podsecuritycontext", "containersecuritycontext"],
        "set `pod.user` and `pod.group`. For other fields, set `securityContext` in `pod.patch`",
    ),
    (
        &["hostaliases", "dnsconfig", "schedulername", "runtimeclassname"],
        "set the field in `spec` of `pod.patch`",
    ),
    (&["tz", "timezone"], "set `timezone` in `[cluster.NAME]`"),
];

/// Returns advice for an unknown key in a cluster's tables, if Helm charts commonly have that key.
pub(crate) fn advice(key: &str) -> Option<&'static str> {
    let key = normalize_name(key);
    let key = key.strip_prefix("extra").unwrap_or(&key);
    ADVICE.iter().find(|(keys, _)| keys.contains(&key)).map(|(_, advice)| *advice)
}
