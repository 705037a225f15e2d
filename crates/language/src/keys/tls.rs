//! The keys of `[cluster.NAME.tls]`.

use db_engine::cluster::EngineKind;

use super::{Key, ValueType};

pub(super) const TLS: Key = Key::new(
    "tls",
    ValueType::Table(|| KEYS.into()),
    "Enables TLS on IoTDB's client port and REST port. Clients without TLS can then no longer \
     connect. KaiwuDB uses TLS without this key, and accepts `names`. TDengine does not accept \
     this key, because the open-source taosAdapter has no TLS.",
)
.default("no TLS for IoTDB; generated certificates for KaiwuDB")
.example("{ generate = true, names = [\"tsdb.plant.example\"] }");

pub(crate) const KEYS: [Key; 3] = [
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
         cert-manager writes it. After the certificate changes, `apply` performs a rolling restart.",
    )
    .only_for(EngineKind::Iotdb)
    .example("\"history-tls\""),
];
