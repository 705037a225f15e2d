//! The keys of `[cluster.NAME]` and its nested tables.

use db_engine::cluster::{ClientProtocol, Durability, EngineKind};
use tsinfra_model::stack::network::Discovery;
use tsinfra_model::stack::{ExposeKind, Spread};

use super::key::{Key, ValueType, words};
use super::{engine, pod, pool};

pub(super) const CLUSTER: Key = Key::new(
    "cluster",
    ValueType::Named("NAME", cluster),
    "Declares a database cluster, which consists of one or more pools of members. A member is one \
     database pod and its volumes.",
);

fn cluster() -> Vec<Key> {
    let engine_tables = EngineKind::ALL.map(engine::table);
    COMMON_KEYS
        .into_iter()
        .chain([TLS, pod::TIMEZONE])
        .chain(engine_tables)
        .chain([engine::DATABASES, super::user::USERS])
        .chain(NESTED_TABLES)
        .chain(NETWORK_TABLES)
        .chain([super::backup::RESTORE, super::inherited::CLUSTER_TABLE])
        .collect()
}

const COMMON_KEYS: [Key; 10] = [
    Key::new(
        "engine",
        ValueType::Keyword(engine::engine_names),
        "The database engine that the cluster runs: Apache IoTDB, TDengine or KaiwuDB.",
    )
    .required()
    .example("\"iotdb\""),
    Key::new(
        "version",
        ValueType::Text,
        "The database version, which selects the image. Omit the suffix of the image tag: use \
         `2.0.5`, not `2.0.5-standalone`. To upgrade, increase the version and apply.",
    )
    .required()
    .example("\"2.0.5\""),
    Key::new(
        "protect",
        ValueType::Bool,
        "Enables deletion protection. If `true`, destroying the cluster requires `--consent \
         cluster.NAME`. To remove the protection, set `protect = false` and apply. Omitting the \
         key or relying on an input's default does not remove it.",
    )
    .default("`false` for a new cluster; an existing cluster keeps its protection")
    .example("true"),
    Key::new(
        "durability",
        ValueType::Keyword(|| Durability::ALL.map(Durability::as_str).into()),
        "Controls when IoTDB or TDengine acknowledges a write. `sync` waits until the write-ahead \
         log is on disk. `async` is faster but risks data loss: a power failure or a killed \
         process can lose acknowledged rows. KWDB accepts only `async`.",
    )
    .default("`sync` for a new IoTDB or TDengine cluster; an existing cluster keeps its mode")
    .example("\"sync\""),
    Key::new(
        "spread",
        ValueType::Keyword(|| Spread::ALL.map(Spread::as_str).into()),
        "Requires the members of each pool to run in separate failure domains. `zone` places them \
         evenly across the zones of the Kubernetes nodes. `node` allows one member of a pool per \
         Kubernetes node, unless the pool sets `share_nodes`. Changing the key restarts all \
         members.",
    )
    .default("members are spread across nodes, and preferably across zones")
    .example("\"zone\""),
    Key::new(
        "image",
        ValueType::Table(|| IMAGE.into()),
        "Overrides the container image, for example to pull it from a private registry.",
    )
    .default("the vendor's image for `version`")
    .example("{ repository = \"registry.plant.local/iotdb\" }"),
    Key::new(
        "pod",
        ValueType::Table(|| pod::POD.into()),
        "Sets scheduling options, metadata and the user for all pods of the cluster.",
    )
    .example("{ priority_class = \"databases\" }"),
    Key::new(
        "credentials",
        ValueType::Table(|| CREDENTIALS.into()),
        "Names the Secret with the credentials that tsinfra uses to log in to the database. \
         tsinfra sets the password of `root` from this Secret. For KaiwuDB, tsinfra itself \
         logs in with a client certificate, and the password is for other clients.",
    )
    .default("the vendor's default user")
    .example("{ secret = \"history-root\" }"),
    Key::new(
        "connect",
        ValueType::Table(|| CONNECT.into()),
        "Makes tsinfra connect to the database at a URL instead of through port forwarding. Use \
         `connect` if the database is directly reachable, or if you lack the permission to \
         forward ports.",
    )
    .default("port forwarding to a pod")
    .example("{ url = \"https://gate.plant.local/history\" }"),
    Key::new(
        "migration_speed",
        ValueType::Bytes,
        "Limits the rate at which each DataNode sends data during region migration, in bytes per \
         second.",
    )
    .only_for(EngineKind::Iotdb)
    .default("IoTDB's `region_migration_speed_limit_bytes_per_second` setting")
    .example("\"16Mi\""),
];

/// The `pool` and `expose` tables of a cluster, kept separate so that they are listed after the
/// engine-specific tables.
const NESTED_TABLES: [Key; 2] = [
    Key::new(
        "pool",
        ValueType::Named("POOL", || pool::POOL.into()),
        "Declares a pool: a group of identically configured members (database pods) that runs as \
         one StatefulSet.",
    ),
    Key::new(
        "expose",
        ValueType::Table(|| EXPOSE.into()),
        "Exposes the cluster to clients outside Kubernetes through a NodePort or LoadBalancer \
         Service.",
    )
    .default("not exposed outside Kubernetes")
    .example("{ kind = \"node-port\" }"),
];

const IMAGE: [Key; 4] = [
    Key::new(
        "repository",
        ValueType::Text,
        "The image repository, including the registry and without the tag.",
    )
    .example("\"registry.plant.local/iotdb\""),
    Key::new(
        "tag",
        ValueType::Text,
        "The image tag, optionally followed by an `@sha256:` digest. If the tag names a different \
         release than `version`, the plan warns and runs its version checks against the tag.",
    )
    .example("\"2.0.5-standalone\""),
    Key::new(
        "pull_policy",
        ValueType::Keyword(|| vec!["Always", "IfNotPresent", "Never"]),
        "The `imagePullPolicy` of the database containers.",
    )
    .default("the Kubernetes default")
    .example("\"IfNotPresent\""),
    Key::new(
        "pull_secrets",
        ValueType::List(&ValueType::Text),
        "The names of the Secrets that hold the registry credentials (`imagePullSecrets`).",
    )
    .example("[\"registry-login\"]"),
];

const CREDENTIALS: [Key; 3] = [
    Key::new(
        "secret",
        ValueType::Text,
        "The name of a Secret with the keys `user` and `password`. The credentials themselves \
         never appear in the stack.",
    )
    .required()
    .example("\"history-root\"")
    .if_missing(
        "`secret = \"NAME\"`, the name of a Secret with the keys `user` and `password`. Never put \
         the credentials in the stack itself",
    ),
    Key::new(
        "generate",
        ValueType::Bool,
        "If `true`, tsinfra creates the Secret with a random password, unless the Secret exists. \
         tsinfra never changes the password, and deletes the Secret only together with the \
         cluster's data.",
    )
    .default("`false`")
    .example("true"),
    super::patch::SECRET,
];

const CONNECT: [Key; 1] = [Key::new(
    "url",
    ValueType::Text,
    "The URL at which tsinfra connects to the database. For IoTDB and TDengine, this is the REST \
     endpoint.",
)
.required()
.example("\"http://power.plant.local:6041\"")];

pub(crate) const SERVICE_KINDS: [(&str, ExposeKind); 3] = [
    ("cluster-ip", ExposeKind::ClusterIp),
    ("node-port", ExposeKind::NodePort(None)),
    ("load-balancer", ExposeKind::LoadBalancer),
];

const EXPOSE: [Key; 6] = [
    Key::new(
        "kind",
        ValueType::Keyword(|| words(&SERVICE_KINDS)),
        "The type of the client Service. `cluster-ip` is reachable only inside Kubernetes, \
         `node-port` opens a port on every Kubernetes node, and `load-balancer` requests a load \
         balancer from the platform.",
    )
    .required()
    .example("\"node-port\""),
    Key::new(
        "ports",
        ValueType::List(&ValueType::Keyword(|| {
            ClientProtocol::ALL.map(ClientProtocol::as_str).into()
        })),
        "The protocols that the client Service offers. IoTDB has `native`, `rest` and `mqtt`, \
         TDengine has `rest` and `native`, and KaiwuDB has `native` and `ui`. Adding or removing \
         `mqtt` restarts the DataNodes.",
    )
    .default("`native` for IoTDB; all protocols for TDengine and KaiwuDB")
    .example("[\"native\"]"),
    Key::new(
        "port",
        ValueType::Number(1, 65_535),
        "The port to open on every Kubernetes node for the first protocol. Requires `kind = \
         \"node-port\"`. The API server accepts 30000 to 32767 by default.",
    )
    .default("assigned by Kubernetes")
    .example("32668"),
    Key::new(
        "annotations",
        ValueType::Pairs,
        "Annotations to set on the Service, for example to configure a cloud load balancer.",
    )
    .example("{ \"service.beta.kubernetes.io/aws-load-balancer-scheme\" = \"internal\" }"),
    Key::new(
        "load_balancer_class",
        ValueType::Text,
        "The `loadBalancerClass` of the Service, which selects the controller that provides the \
         load balancer. Requires `kind = \"load-balancer\"`. Kubernetes cannot add, change or \
         remove the class of an existing load balancer.",
    )
    .default("the platform's default load balancer")
    .example("\"alibabacloud.com/nlb\""),
    super::patch::CLIENT_SERVICE,
];

const NETWORK_TABLES: [Key; 2] = [
    Key::new(
        "metrics",
        ValueType::Table(|| METRICS.into()),
        "Enables the database's Prometheus exporter, and lets Prometheus discover the members. \
         `tsinfra alerts` and `tsinfra dashboard` print alerting rules and a Grafana dashboard \
         for these metrics.",
    )
    .default("no discovery")
    .example("{ discovery = \"pod-monitor\", labels = { release = \"prometheus\" } }"),
    Key::new(
        "network_policy",
        ValueType::Table(|| NETWORK_POLICY.into()),
        "Creates a NetworkPolicy that admits only the cluster's members, tsinfra's Jobs, and the \
         listed clients and scrapers. The policy has an effect only if the network plugin \
         enforces NetworkPolicies.",
    )
    .default("no NetworkPolicy")
    .example("{ clients = [{ namespace = \"ingest\" }] }"),
];

const METRICS: [Key; 3] = [
    Key::new(
        "discovery",
        ValueType::Keyword(|| Discovery::ALL.map(Discovery::as_str).into()),
        "How Prometheus finds the members. `pod-monitor` creates a PodMonitor for Prometheus \
         Operator. `annotations` sets the `prometheus.io` annotations on the pods, which \
         Prometheus Operator ignores.",
    )
    .required()
    .example("\"pod-monitor\""),
    Key::new(
        "labels",
        ValueType::Pairs,
        "Labels to set on the PodMonitor. kube-prometheus-stack selects only PodMonitors whose \
         `release` label is the name of its Helm release.",
    )
    .example("{ release = \"prometheus\" }"),
    Key::new(
        "keeper",
        ValueType::Bool,
        "If `true`, each dnode runs taosKeeper, and Prometheus scrapes it instead of taosAdapter. \
         It exports the state of dnodes, mnodes, vgroups and disks. tsinfra also creates its \
         database `log`. Changing the key restarts all members.",
    )
    .only_for(EngineKind::Tdengine)
    .default("`false`")
    .example("true"),
];

const SOURCES: ValueType = ValueType::List(&ValueType::Table(|| SOURCE.into()));

const NETWORK_POLICY: [Key; 2] = [
    Key::new("clients", SOURCES, "The sources that may connect to the client ports.")
        .default("none")
        .example("[{ namespace = \"ingest\" }, { cidr = \"10.20.0.0/16\" }]"),
    Key::new("scrapers", SOURCES, "The sources that may connect to the metrics ports.")
        .default("none")
        .example("[{ namespace = \"monitoring\" }]"),
];

const SOURCE: [Key; 4] = [
    Key::new("namespace", ValueType::Text, "The namespace whose pods may connect.")
        .default("the stack's namespace")
        .example("\"ingest\""),
    Key::new(
        "namespace_labels",
        ValueType::Pairs,
        "The labels of the namespaces whose pods may connect. An empty table selects all \
         namespaces.",
    )
    .example("{ team = \"plant\" }"),
    Key::new(
        "labels",
        ValueType::Pairs,
        "The labels of the pods that may connect. An empty table selects all pods.",
    )
    .default("all pods")
    .example("{ app = \"collector\" }"),
    Key::new(
        "cidr",
        ValueType::Text,
        "The IP addresses that may connect, for clients outside Kubernetes. Cannot be combined \
         with the other keys.",
    )
    .example("\"10.20.0.0/16\""),
];

const TLS: Key = Key::new(
    "tls",
    ValueType::Table(|| TLS_KEYS.into()),
    "Enables TLS on IoTDB's client port and REST port. Clients without TLS can then no longer \
     connect. KaiwuDB uses TLS without this key, and accepts `names`. TDengine does not accept \
     this key, because the open-source taosAdapter has no TLS.",
)
.default("no TLS for IoTDB; generated certificates for KaiwuDB")
.example("{ generate = true, names = [\"tsdb.plant.example\"] }");

const TLS_KEYS: [Key; 4] = [
    Key::new(
        "generate",
        ValueType::Bool,
        "If `true`, tsinfra creates a certificate authority and issues a certificate that is \
         valid for five years. `false` without `secret` disables TLS for IoTDB.",
    )
    .default("`true`, unless `secret` is set")
    .example("true"),
    Key::new(
        "names",
        ValueType::List(&ValueType::Text),
        "Additional DNS names or IP addresses for the generated certificate, such as the name of \
         a load balancer. A change causes a rolling restart.",
    )
    .example("[\"tsdb.plant.example\", \"192.0.2.7\"]"),
    Key::new(
        "secret",
        ValueType::Text,
        "The name of an existing Secret with the PEM files `tls.crt`, `tls.key` and `ca.crt`, as \
         cert-manager writes it. After the certificate changes, `apply` performs a rolling \
         restart.",
    )
    .only_for(EngineKind::Iotdb)
    .example("\"history-tls\""),
    super::patch::SECRET,
];
