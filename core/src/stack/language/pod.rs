//! `pod = { ... }`: where pods may run and as whom, and what is written on them.

use super::{Key, Shape};

/// The largest id Kubernetes takes.
pub(in crate::stack) const ID_MAX: i64 = i32::MAX as i64;

/// The word for a user that the platform sets.
pub(in crate::stack) const PLATFORM: &str = "platform";

const USER: Key = Key::new(
    "user",
    Shape::NumberOr(ID_MAX, PLATFORM),
    "The number of the user (`runAsUser`), or `\"platform\"`: it is left open, for platforms that set one, as OpenShift does from the \
     range of the namespace.",
)
.default("1000 for IoTDB; the images of TDengine and KaiwuDB run as root only")
.example("2000");

const GROUP: Key = Key::new(
    "group",
    Shape::Number(0, ID_MAX),
    "The number of the group (`runAsGroup`, `fsGroup`). Volumes are given to it.",
)
.default("the number of `user`")
.example("2000");

const SERVICE_ACCOUNT: Key = Key::new(
    "service_account",
    Shape::Text,
    "A ServiceAccount that exists. No token of it is mounted.",
)
.default("the namespace's `default`")
.example("\"history\"");

/// As whom pods run, in whatever table that stands.
pub(in crate::stack) const IDENTITY: [Key; 3] = [USER, GROUP, SERVICE_ACCOUNT];

/// What holds for pods.
pub(in crate::stack) const POD: [Key; 8] = [
    Key::new(
        "node_selector",
        Shape::Pairs,
        "Labels that a node needs for these pods, such as that of a zone.",
    )
    .example("{ disktype = \"ssd\" }"),
    Key::new(
        "tolerations",
        Shape::List(&Shape::Table(|| TOLERATION.into())),
        "Taints of nodes that do not keep these pods away.",
    )
    .example("[{ key = \"dedicated\", operator = \"Exists\" }]"),
    Key::new("priority_class", Shape::Text, "A PriorityClass that exists.")
        .example("\"databases\""),
    Key::new("labels", Shape::Pairs, "More labels on the pods.").example("{ team = \"plant\" }"),
    Key::new("annotations", Shape::Pairs, "Annotations on the pods.")
        .example("{ contact = \"plant-oncall\" }"),
    USER,
    GROUP,
    SERVICE_ACCOUNT,
];

/// A toleration, in Kubernetes' own words.
pub(in crate::stack) const TOLERATION: [Key; 5] = [
    Key::new("key", Shape::Text, "The key of the taint.")
        .default("every taint, with `operator = \"Exists\"`")
        .example("\"dedicated\""),
    Key::new(
        "operator",
        Shape::Word(|| vec!["Exists", "Equal"]),
        "`Equal` looks at the taint's value, `Exists` does not.",
    )
    .default("`Equal`")
    .example("\"Exists\""),
    Key::new("value", Shape::Text, "The value of the taint.").example("\"databases\""),
    Key::new(
        "effect",
        Shape::Word(|| vec!["NoSchedule", "PreferNoSchedule", "NoExecute"]),
        "The effect of the taint.",
    )
    .default("every effect")
    .example("\"NoSchedule\""),
    Key::new(
        "toleration_seconds",
        Shape::Number(0, u32::MAX as i64),
        "For `NoExecute`: after how many seconds a pod is evicted all the same.",
    )
    .default("never")
    .example("300"),
];
