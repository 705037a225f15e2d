//! The keys of the `inherited` tables, which `tsinfra import` writes.

use db_engine::cluster::EngineKind;

use super::key::{Key, ValueType};

pub(super) const CLUSTER_TABLE: Key = Key::new(
    "inherited",
    ValueType::Table(|| CLUSTER.into()),
    "The identity and the Services of a cluster that another tool created. `tsinfra import` \
     writes this table.",
)
.example("{ cluster_id = \"5763412\" }");

const CLUSTER: [Key; 4] = [
    Key::new(
        "cluster_id",
        ValueType::Text,
        "The ID that the database must report when `apply` takes the cluster over.",
    )
    .default("any ID")
    .example("\"5763412\""),
    Key::new(
        "cluster_name",
        ValueType::Text,
        "The `cluster_name` with which the cluster first started. It cannot change.",
    )
    .only_for(EngineKind::Iotdb)
    .default("the cluster's name in the stack")
    .example("\"defaultCluster\""),
    Key::new(
        "ports",
        ValueType::Pairs,
        "The ports between members that differ from IoTDB's defaults, by default number. They \
         cannot change.",
    )
    .only_for(EngineKind::Iotdb)
    .example("{ 10710 = 22277 }"),
    Key::new(
        "service",
        ValueType::Named("SERVICE", || SERVICE.into()),
        "The Services that the cluster keeps, by name. If you remove one, `apply` deletes it.",
    )
    .example(
        "{ legacy = { spec = { selector = { app = \"datanode\" }, ports = [{ port = 6667, \
         protocol = \"TCP\" }] } } }",
    ),
];

const SERVICE: [Key; 2] = [
    Key::new(
        "spec",
        ValueType::Pairs,
        "The Service's `spec`, with the Kubernetes field names. Use numbers for `targetPort`.",
    )
    .required()
    .example("{ selector = { app = \"datanode\" }, ports = [{ port = 6667, protocol = \"TCP\" }] }")
    .error_example("{ selector = { ... }, ports = [...] }"),
    Key::new("annotations", ValueType::Pairs, "The Service's annotations.")
        .example("{ contact = \"plant-oncall\" }"),
];

pub(super) const POOL_TABLE: Key = Key::new(
    "inherited",
    ValueType::Table(|| POOL.into()),
    "The names and the volume layout of a pool that another tool created. `tsinfra import` writes \
     this table. It cannot change after the first apply.",
)
.example(
    "{ stateful_set = \"datanode\", domain = \"datanode-svc.tsdb\", selector = { app = \
     \"datanode\" } }",
);

const POOL: [Key; 5] = [
    Key::new("stateful_set", ValueType::Text, "The name of the pool's StatefulSet.")
        .required()
        .example("\"datanode\""),
    Key::new(
        "domain",
        ValueType::Text,
        "The rest of a member's registered address after the pod name, letter for letter. It \
         starts with the name of the governing Service.",
    )
    .required()
    .example("\"datanode-svc.tsdb\""),
    Key::new(
        "selector",
        ValueType::Pairs,
        "The labels by which the StatefulSet and the inherited Services select the pods.",
    )
    .required()
    .example("{ app = \"datanode\" }"),
    Key::new(
        "claim_templates",
        ValueType::Pairs,
        "The names of the volume claim templates for `data` and `logs`.",
    )
    .default("`data` and `logs`")
    .example("{ data = \"map-datanode\" }"),
    Key::new(
        "paths",
        ValueType::Pairs,
        "The place of a directory in its volume (`subPath`), by mount path. An empty string is \
         the volume's root.",
    )
    .default("a directory such as `data` in the volume")
    .example("{ \"/iotdb/data\" = \"\" }"),
];
