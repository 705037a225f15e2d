//! Parses `[cluster.NAME]`: the engine, the version and the connection to the database.

use std::collections::BTreeMap;

use db_engine::cluster::{Durability, EngineKind, KaiwudbVariant, version_numbers};
use db_engine::drivers::driver;
use hyper::Uri;
use tsinfra_model::stack::quantity::Quantity;
use tsinfra_model::stack::{Cluster, Expose, Spread, Stack, TlsSource};

use super::{
    backup, collector, engine_tables, image, inherited, network, object_patch, pod, pool, timezone,
    tls, user,
};
use crate::names::{self, TextError, TextFormat};
use crate::reader::{TomlTable, Value};

/// The name of KaiwuDB's community edition.
const KWDB: &str = "kwdb";

const URL_HELP: &str = "use the database's REST endpoint, as `http://HOST:PORT` or \
     `https://HOST:PORT`. Put the user name and password in the `credentials` Secret";

const VERSION: TextFormat<'_> = TextFormat {
    check: version,
    help: "use the engine's version number, such as `2.0.5`. To use a different image tag, set \
           `image.tag`",
};

/// The lowest allowed `migration_speed`, in bytes per second. Anything slower would not move a
/// typical node's data within days.
const MIGRATION_SPEED_MIN: u64 = 1 << 20;

/// Reads a cluster. The stack must already have its name and its backups.
pub(super) fn read(name: String, table: &TomlTable<'_>, stack: &Stack) -> Cluster {
    let engine = engine_tables::read_dialect(table, table.read("engine", read_engine));
    let is_engine_valid = table.findings().is_valid(&["cluster", &name, "engine"]);
    let version = table.read("version", |value| read_version(value, engine, is_engine_valid));
    let protect = table.read("protect", read_protect);
    let modes = Durability::ALL.map(|mode| (mode.as_str(), mode));
    let durability = table.keyword("durability", "durability", &modes);
    let spread = table.keyword("spread", "spread", &Spread::ALL.map(|kind| (kind.as_str(), kind)));
    let migration_speed = table.read("migration_speed", read_migration_speed);
    let image = image::read(&table.table("image"));
    let credentials = table.table("credentials");
    let mut cluster = Cluster {
        name,
        engine,
        version,
        protect,
        durability,
        spread,
        migration_speed,
        image,
        credentials: credentials.read("secret", Value::secret_name),
        generates_password: credentials.flag("generate"),
        secret_patches: Default::default(),
        start_flags: Vec::new(),
        url: table.table("connect").read("url", read_url),
        tls: table.read("tls", |value| tls::read(value, is_engine_valid.then_some(engine))),
        is_insecure: false,
        schema_replication: 1,
        data_replication: 1,
        voters: 0,
        databases: BTreeMap::new(),
        users: BTreeMap::new(),
        settings: BTreeMap::new(),
        secret_settings: BTreeMap::new(),
        timezone: None,
        pools: BTreeMap::new(),
        expose: Expose::default(),
        metrics: None,
        network_policy: None,
        inherited: Default::default(),
        restore: None,
    };
    cluster.secret_patches.credentials =
        object_patch::read_secret(&credentials, cluster.generates_password);
    let generates_certificates = matches!(cluster.tls, Some(TlsSource::Generated(_)));
    cluster.secret_patches.certificates =
        object_patch::read_secret(&table.table("tls"), generates_certificates);

    let pod_options = pod::read(&table.table("pod"));
    for (name, pool) in table.read("pool", Value::named_entries) {
        let pool = pool::read(name.clone(), &pool.table_or_empty(), engine, &pod_options);
        cluster.pools.insert(name, pool);
    }
    let metrics = table.table("metrics");
    cluster.metrics = network::read_metrics(&metrics);
    // Read this after the pools, because defaults may depend on the number of members.
    engine_tables::read(table, &mut cluster);
    if is_engine_valid {
        user::read(table, &mut cluster);
        collector::complete(&metrics, &mut cluster);
    }
    timezone::read(table, &mut cluster);
    cluster.expose = network::read_expose(&table.table("expose"));
    cluster.network_policy = table.read("network_policy", network::read_policy);
    cluster.inherited = inherited::read_cluster(&table.table("inherited"), engine);
    cluster.restore = table.read("restore", |value| backup::read_restore(value, stack));
    cluster
}

fn read_engine(value: &Value<'_>) -> EngineKind {
    if value.is_keyword(KWDB) {
        return EngineKind::Kaiwudb(KaiwudbVariant::Kwdb);
    }
    let engines = EngineKind::ALL.map(|engine| (engine.as_str(), engine));
    // For an unknown value, continue with the closest match, so that later errors use its terms.
    let engine = value.keyword("engine", &engines).or_else(|| value.nearest_keyword(&engines));
    engine.unwrap_or_default()
}

fn read_version(value: &Value<'_>, engine: EngineKind, is_engine_valid: bool) -> String {
    let text = value.validated_text("version", VERSION).unwrap_or_default();
    let text = strip_v_prefix(&text);
    let engines = EngineKind::known_or_all(is_engine_valid.then_some(engine)).into_iter();
    let oldest = engines.map(|engine| (driver(engine).info().oldest_release, engine));
    let oldest = oldest.min_by_key(|(oldest, _)| version_numbers(oldest));
    let oldest = oldest.filter(|(oldest, _)| version_numbers(text) < version_numbers(oldest));
    if let Some((oldest, engine)) = oldest.filter(|_| !text.is_empty()) {
        let engine = engine.dialect().map_or(engine.as_str(), KaiwudbVariant::title);
        let message = format!(
            "{engine} versions before {oldest} are not supported: their images use different \
             environment variables"
        );
        value.report_invalid(message, "too old", format!("use version {oldest} or later"));
    }
    driver(engine).normalize_version(text).to_owned()
}

fn read_protect(value: &Value<'_>) -> Option<bool> {
    let protect = value.boolean().unwrap_or(true);
    (protect || !value.is_input_default()).then_some(protect)
}

/// Reads each member's send rate limit for region migrations, in bytes per second.
fn read_migration_speed(value: &Value<'_>) -> Option<Quantity> {
    let speed = value.quantity()?;
    if speed.bytes() < MIGRATION_SPEED_MIN {
        let help = "set the speed in bytes per second, such as `16Mi` for 16 MiB/s";
        value.report_invalid("`migration_speed` must be at least `1Mi`", "too slow", help);
    }
    Some(speed)
}

fn read_url(value: &Value<'_>) -> Option<String> {
    let url = value.text()?;
    let Err(reason) = validate_url(&url) else { return Some(url) };
    // Do not quote the URL, because it may contain a password.
    let message = format!("invalid database address in {}: {reason}", value.name());
    value.report_invalid(message, "invalid value", URL_HELP);
    None
}

fn validate_url(url: &str) -> Result<(), &'static str> {
    let uri: Uri = url.parse().map_err(|_| "not a valid URL")?;
    let authority = uri.authority().ok_or("the host is missing")?;
    if authority.as_str().contains('@') {
        return Err("must not contain a user name or password");
    }
    if authority.port().is_some() && authority.port_u16().is_none() {
        return Err("the port is not valid");
    }
    if uri.path().contains("/rest/") {
        return Err("must not include the `/rest/` path, which tsinfra appends");
    }
    match uri.scheme_str() {
        Some("http" | "https") if uri.query().is_none() => Ok(()),
        Some("http" | "https") => Err("must not contain a query string (`?`)"),
        _ => Err("must start with `http://` or `https://`"),
    }
}

fn strip_v_prefix(version: &str) -> &str {
    let number = version.strip_prefix(['v', 'V']);
    number.filter(|number| number.starts_with(|ch: char| ch.is_ascii_digit())).unwrap_or(version)
}

/// Validates a version: dot-separated numbers with an optional `-suffix`.
fn version(text: &str) -> Result<(), TextError> {
    let text = strip_v_prefix(text);
    let (numbers, suffix) = match text.split_once('-') {
        Some((numbers, suffix)) => (numbers, Some(suffix)),
        None => (text, None),
    };
    let parts: Vec<&str> = numbers.split('.').collect();
    let is_number = |part: &&str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit());
    if parts.len() < 2 || !parts.iter().all(is_number) {
        return Err(TextError::Malformed("expected numbers separated by dots"));
    }
    if let Some(suffix) = suffix {
        if suffix.is_empty() {
            return Err(TextError::Malformed("expected a suffix after `-`"));
        }
        names::label_value(suffix).map_err(|reason| reason.within("the suffix after `-`"))?;
    }
    names::check_length(text, names::LABEL_MAX)
}
