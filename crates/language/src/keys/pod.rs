//! The keys of the `pod` table: scheduling, identity, labels and annotations.

use super::key::{Key, ValueType};

/// The largest user or group ID that Kubernetes accepts.
const ID_MAX: i64 = i32::MAX as i64;

/// The keyword for a user ID that the platform assigns.
pub(crate) const PLATFORM: &str = "platform";

const USER: Key = Key::new(
    "user",
    ValueType::NumberOr(ID_MAX, PLATFORM),
    "The user ID that the pods run as (`runAsUser`). Use `\"platform\"` if the platform assigns \
     the ID, as OpenShift does from the namespace's range.",
)
.default("1000 for IoTDB; root for TDengine and KaiwuDB, whose images require it")
.example("2000");

const GROUP: Key = Key::new(
    "group",
    ValueType::Number(0, ID_MAX),
    "The group ID that the pods run as (`runAsGroup` and `fsGroup`). Kubernetes makes this group \
     the owner of the volumes.",
)
.default("the same ID as `user`")
.example("2000");

const SERVICE_ACCOUNT: Key = Key::new(
    "service_account",
    ValueType::Text,
    "The name of an existing ServiceAccount for the pods. The ServiceAccount's token is not \
     mounted.",
)
.default("the namespace's `default` ServiceAccount")
.example("\"history\"");

/// A key of the cluster, because all members need the same value.
pub(super) const TIMEZONE: Key = Key::new(
    "timezone",
    ValueType::Text,
    "The time zone of the database containers (`TZ`), as an IANA name. A change causes a rolling \
     restart. TDengine's time zone cannot change after the cluster's first start.",
)
.default("UTC for TDengine; otherwise the image's time zone")
.example("\"Asia/Shanghai\"");

/// The identity keys, shared by `pod` and `helper_pod`.
pub(crate) const IDENTITY: [Key; 3] = [USER, GROUP, SERVICE_ACCOUNT];

pub(crate) const POD: [Key; 10] = [
    Key::new(
        "node_selector",
        ValueType::Pairs,
        "The labels that a Kubernetes node must have to run the pods (`nodeSelector`). Use \
         `node_selector` for node affinity, for example to pin pods to a zone.",
    )
    .example("{ disktype = \"ssd\" }"),
    Key::new(
        "tolerations",
        ValueType::List(&ValueType::Table(|| TOLERATION.into())),
        "The tolerations of the pods, which allow them to run on Kubernetes nodes with matching \
         taints.",
    )
    .example("[{ key = \"dedicated\", operator = \"Exists\" }]"),
    Key::new(
        "priority_class",
        ValueType::Text,
        "The name of an existing PriorityClass for the pods.",
    )
    .example("\"databases\""),
    Key::new("labels", ValueType::Pairs, "Additional labels to set on the pods.")
        .example("{ team = \"plant\" }"),
    Key::new("annotations", ValueType::Pairs, "Annotations to set on the pods.")
        .example("{ contact = \"plant-oncall\" }"),
    USER,
    GROUP,
    SERVICE_ACCOUNT,
    Key::new(
        "seccomp",
        ValueType::Bool,
        "If `false`, the pods request no seccomp profile instead of `RuntimeDefault`. OpenShift's \
         `anyuid` SCC requires `false`, and the `restricted` Pod Security level requires `true`.",
    )
    .default("`true`")
    .example("false"),
    Key::new(
        "patch",
        ValueType::Pairs,
        "A strategic merge patch of the pod template, with the Kubernetes field names under \
         `metadata` and `spec`. Use `patch` for environment variables, volumes, sidecars, init \
         containers, affinity and probes. A change causes a rolling restart.",
    )
    .example(
        "{ spec.containers = [{ name = \"datanode\", env = [{ name = \"EXTRA\", value = \"1\" }] \
         }] }",
    ),
];

pub(super) const TOLERATION: [Key; 5] = [
    Key::new("key", ValueType::Text, "The taint key that the toleration matches.")
        .default("all keys, if `operator = \"Exists\"`")
        .example("\"dedicated\""),
    Key::new(
        "operator",
        ValueType::Keyword(|| vec!["Exists", "Equal"]),
        "Controls how the toleration matches a taint. `Equal` compares the taint's value with \
         `value`, and `Exists` matches any value.",
    )
    .default("`Equal`")
    .example("\"Exists\""),
    Key::new("value", ValueType::Text, "The taint value that the toleration matches.")
        .example("\"databases\""),
    Key::new(
        "effect",
        ValueType::Keyword(|| vec!["NoSchedule", "PreferNoSchedule", "NoExecute"]),
        "The taint effect that the toleration matches.",
    )
    .default("all effects")
    .example("\"NoSchedule\""),
    Key::new(
        "toleration_seconds",
        ValueType::Number(0, u32::MAX as i64),
        "The number of seconds that a pod tolerates a `NoExecute` taint before it is evicted.",
    )
    .default("never evicted")
    .example("300"),
];
