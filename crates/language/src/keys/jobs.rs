//! The keys of `[jobs]`.

use super::key::{Key, ValueType};
use super::pod::TOLERATION;

pub(super) const JOBS: Key = Key::new(
    "jobs",
    ValueType::Table(|| KEYS.into()),
    "Sets the pod options of all Jobs: those of backups, restores, drills, unattended runs and \
     local volumes.",
);

const KEYS: [Key; 7] = [
    Key::new(
        "labels",
        ValueType::Pairs,
        "Additional labels to set on the pods of the Jobs, and on the pods of a drill's copy.",
    )
    .example("{ team = \"plant\" }"),
    Key::new("annotations", ValueType::Pairs, "Annotations to set on the pods of the Jobs.")
        .example("{ contact = \"plant-oncall\" }"),
    Key::new(
        "node_selector",
        ValueType::Pairs,
        "The labels that a Kubernetes node must have to run a Job. A Job that needs a member's \
         volume or a node's directory ignores the key.",
    )
    .example("{ workload = \"batch\" }"),
    Key::new(
        "tolerations",
        ValueType::List(&ValueType::Table(|| TOLERATION.into())),
        "The tolerations of the Jobs. A Job that must run on one particular node tolerates every \
         taint.",
    )
    .example("[{ key = \"dedicated\", operator = \"Exists\" }]"),
    Key::new(
        "priority_class",
        ValueType::Text,
        "The name of an existing PriorityClass for the Jobs.",
    )
    .example("\"backups\""),
    Key::new(
        "service_account",
        ValueType::Text,
        "The name of an existing ServiceAccount for the Jobs that run restic. Use it for workload \
         identity, so that the database's pods cannot reach the repository.",
    )
    .default("the members' ServiceAccount")
    .example("\"backups\""),
    Key::new(
        "resources",
        ValueType::Table(|| RESOURCES.into()),
        "The requests and limits of each Job's container.",
    )
    .default("at most 2 CPUs and 2Gi of memory, depending on the Job"),
];

const RESOURCES: [Key; 2] = [
    Key::new(
        "requests",
        ValueType::Table(|| AMOUNTS.into()),
        "The resources that each Job requests.",
    ),
    Key::new(
        "limits",
        ValueType::Table(|| AMOUNTS.into()),
        "The most resources that each Job may use.",
    ),
];

const AMOUNTS: [Key; 2] = [
    Key::new("cpu", ValueType::Cpus, "The number of CPUs.").example("\"1\""),
    Key::new("memory", ValueType::Bytes, "The amount of memory.").example("\"4Gi\""),
];
