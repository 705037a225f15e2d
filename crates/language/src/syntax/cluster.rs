//! Parses `[cluster.NAME]`: the engine, image, engine-specific table and client access.

mod network;

use std::collections::BTreeMap;

use db_engine::cluster::{ClientProtocol, Durability, EngineKind, KaiwudbVariant, version_numbers};
use db_engine::drivers::driver;
use hyper::Uri;
use tsinfra_model::stack::quantity::Quantity;
use tsinfra_model::stack::{Cluster, Expose, ExposeKind, Image, Spread};

use crate::diagnostics::{StackError, quoted};
use crate::findings::ErrorLog;
use crate::keys::cluster as keys;
use crate::names;
use crate::reader::{TomlTable, Value};
use crate::syntax::{engine_tables, pod, pool};

/// The name of KaiwuDB's community edition.
const KWDB: &str = "kwdb";

const SECRET_EXAMPLE: &str = "`secret = \"NAME\"`, the name of a Secret with the keys `user` and `password`. Never put the credentials in \
     the stack itself";
const URL_EXAMPLE: &str = "`url = \"http://power.plant.local:6041\"`";
const URL_HELP: &str = "use the database's REST endpoint, as `http://HOST:PORT` or `https://HOST:PORT`. Put the user name and \
     password in the `credentials` Secret";
const VERSION_HELP: &str = "use the engine's version number, such as `2.0.5`. To use a different image tag, set `image.tag`";
const REPOSITORY_HELP: &str =
    "use a repository without a tag, such as `registry.plant.local/iotdb`";
const TAG_HELP: &str =
    "use a tag such as `2.0.5-standalone`, optionally followed by an `@sha256:` digest";

pub(super) fn read(name: String, value: &Value<'_>, findings: &mut ErrorLog) -> Cluster {
    let mut cluster = placeholder(name);
    let Some(table) = TomlTable::from_value(value, &keys::cluster(), findings) else {
        return cluster;
    };
    let engines: Vec<_> = EngineKind::ALL.iter().map(|kind| (kind.as_str(), *kind)).collect();
    let engine = table.require("engine", "`engine = \"iotdb\"`", findings);
    if engine.as_ref().is_some_and(|value| value.is_keyword(KWDB)) {
        cluster.engine = EngineKind::Kaiwudb(KaiwudbVariant::Kwdb);
    } else if let Some(value) = engine {
        // For an unknown value, continue with the closest match, so that later errors use its terms.
        let closest = || value.nearest_keyword(&engines).unwrap_or(cluster.engine);
        cluster.engine = value.keyword("engine", &engines, findings).unwrap_or_else(closest);
    }
    engine_tables::read_dialect(&table, &mut cluster, findings);
    if let Some(value) = table.require("version", "`version = \"2.0.5\"`", findings) {
        let text = value.validated_text("version", version, VERSION_HELP, findings);
        let text = text.unwrap_or_default();
        let text = strip_v_prefix(&text);
        driver(cluster.engine).normalize_version(text).clone_into(&mut cluster.version);
        let is_known = findings.is_valid(&["cluster", &cluster.name, "engine"]);
        let engines = EngineKind::known_or_all(is_known.then_some(cluster.engine));
        let oldest = engines.into_iter().map(|it| (driver(it).info().oldest_release, it));
        let oldest = oldest.min_by_key(|(oldest, _)| version_numbers(oldest));
        let oldest = oldest.filter(|(oldest, _)| version_numbers(text) < version_numbers(oldest));
        if let Some((oldest, engine)) = oldest.filter(|_| !text.is_empty()) {
            let engine = engine.dialect().map_or(engine.as_str(), KaiwudbVariant::title);
            let message = format!(
                "{engine} versions before {oldest} are not supported: their images use different environment \
                 variables"
            );
            value.report_invalid(
                message,
                "too old",
                format!("use version {oldest} or later"),
                findings,
            );
        }
    }
    if let Some(value) = table.get("protect", findings) {
        let protect = value.boolean(findings).unwrap_or(true);
        cluster.protect = Some(protect).filter(|_| protect || !findings.is_default(&value.span()));
    }
    if let Some(value) = table.get("durability", findings) {
        let modes = Durability::ALL.map(|mode| (mode.as_str(), mode));
        cluster.durability = value.keyword("durability", &modes, findings);
    }
    if let Some(value) = table.get("spread", findings) {
        cluster.spread =
            value.keyword("spread", &Spread::ALL.map(|it| (it.as_str(), it)), findings);
    }
    cluster.migration_speed = read_migration_speed(&table, findings);
    cluster.image = read_image(&table, findings);
    let credentials = table.get("credentials", findings);
    let credentials =
        credentials.and_then(|value| TomlTable::from_value(&value, &keys::CREDENTIALS, findings));
    if let Some(credentials) = credentials {
        let secret = credentials.require("secret", SECRET_EXAMPLE, findings);
        cluster.credentials = secret.and_then(|value| read_secret(&value, findings));
        let generate = credentials.get("generate", findings).and_then(|it| it.boolean(findings));
        cluster.generates_password = generate == Some(true);
    }
    cluster.url = read_url(&table, findings);
    cluster.tls = super::tls::read(&table, &cluster, findings);
    let pod_options = table.get("pod", findings).map(|value| pod::read(&value, findings));
    let pod_options = pod_options.unwrap_or_default();
    if let Some(pools) = table.get("pool", findings) {
        for (name, pool) in pools.named_entries(findings) {
            let pool = pool::read(name.clone(), &pool, cluster.engine, &pod_options, findings);
            cluster.pools.insert(name, pool);
        }
    }
    // Read this after the pools, because defaults may depend on the number of members.
    engine_tables::read(&table, &mut cluster, findings);
    super::timezone::read(&table, &mut cluster, findings);
    if let Some(expose) = table.get("expose", findings) {
        cluster.expose = read_expose(&expose, findings);
    }
    let (metrics, policy) = (table.get("metrics", findings), table.get("network_policy", findings));
    cluster.metrics = metrics.and_then(|value| network::read_metrics(&value, findings));
    cluster.network_policy = policy.and_then(|value| network::read_policy(&value, findings));
    if let Some(value) = table.get("inherited", findings) {
        cluster.inherited = super::inherited::read_cluster(&value, cluster.engine, findings);
    }
    cluster
}

fn placeholder(name: String) -> Cluster {
    Cluster {
        name,
        engine: EngineKind::default(),
        version: String::new(),
        protect: None,
        image: Image::default(),
        credentials: None,
        generates_password: false,
        url: None,
        migration_speed: None,
        is_insecure: false,
        tls: None,
        durability: None,
        spread: None,
        schema_replication: 1,
        data_replication: 1,
        voters: 0,
        metrics: None,
        network_policy: None,
        restore: None,
        inherited: Default::default(),
        databases: BTreeMap::new(),
        settings: BTreeMap::new(),
        secret_settings: BTreeMap::new(),
        timezone: None,
        pools: BTreeMap::new(),
        expose: Expose::default(),
    }
}

/// The lowest allowed `migration_speed`, in bytes per second. Anything slower would not move a typical node's data within days.
const MIGRATION_SPEED_MIN: u64 = 1 << 20;

/// Reads each member's send rate limit for region migrations, in bytes per second.
fn read_migration_speed(table: &TomlTable<'_>, findings: &mut ErrorLog) -> Option<Quantity> {
    let value = table.get("migration_speed", findings)?;
    let speed = value.bytes("16Mi", findings)?;
    if speed.bytes() < MIGRATION_SPEED_MIN {
        let help = "set the speed in bytes per second, such as `16Mi` for 16 MiB/s";
        value.report_invalid(
            "`migration_speed` must be at least `1Mi`",
            "too slow",
            help,
            findings,
        );
    }
    Some(speed)
}

pub(super) fn read_secret(value: &Value<'_>, findings: &mut ErrorLog) -> Option<String> {
    let name = value.text(findings)?;
    let Err(reason) = names::subdomain(&name) else { return Some(name) };
    // A value that does not resemble a name may be the password itself, so do not print it.
    let is_name = |ch: char| ch.is_ascii_alphanumeric() || matches!(ch, '-' | '_' | '.');
    let has = |predicate: fn(&char) -> bool| name.chars().any(|ch| predicate(&ch));
    let is_mixed = has(char::is_ascii_uppercase) && has(char::is_ascii_digit);
    let is_shown = name.chars().all(is_name) && !is_mixed;
    let subject = if is_shown { quoted(&name) } else { format!("in {}", value.name()) };
    let message = format!("invalid Secret name {subject}: {reason}");
    let error = StackError::new(message).help(names::SUBDOMAIN_HELP);
    let error = if is_shown {
        error.label_unredacted(value.span(), "invalid value")
    } else {
        error.label(value.span(), "invalid value")
    };
    findings.report_invalid(value.path(), error);
    None
}

fn read_url(table: &TomlTable<'_>, findings: &mut ErrorLog) -> Option<String> {
    let connect = table.get("connect", findings);
    let connect =
        connect.and_then(|value| TomlTable::from_value(&value, &keys::CONNECT, findings))?;
    let value = connect.require("url", URL_EXAMPLE, findings)?;
    let url = value.text(findings)?;
    let reason = validate_url(&url).err();
    if let Some(reason) = &reason {
        // Do not quote the URL, because it may contain a password.
        let message = format!("invalid database address in {}: {reason}", value.name());
        value.report_invalid(message, "invalid value", URL_HELP, findings);
    }
    reason.is_none().then_some(url)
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
    number.filter(|it| it.starts_with(|ch: char| ch.is_ascii_digit())).unwrap_or(version)
}

/// Validates a version: dot-separated numbers with an optional `-suffix`.
fn version(text: &str) -> Result<(), String> {
    let text = strip_v_prefix(text);
    let (numbers, suffix) = match text.split_once('-') {
        Some((numbers, suffix)) => (numbers, Some(suffix)),
        None => (text, None),
    };
    let parts: Vec<&str> = numbers.split('.').collect();
    let is_number = |part: &&str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit());
    if parts.len() < 2 || !parts.iter().all(is_number) {
        return Err("expected numbers separated by dots".to_owned());
    }
    if let Some(suffix) = suffix {
        if suffix.is_empty() {
            return Err("expected a suffix after `-`".to_owned());
        }
        names::label_value(suffix)
            .map_err(|reason| format!("{reason} (in the suffix after `-`)"))?;
    }
    names::check_length(text, names::LABEL_MAX)
}

fn read_image(table: &TomlTable<'_>, findings: &mut ErrorLog) -> Image {
    let mut image = Image::default();
    let table = table
        .get("image", findings)
        .and_then(|value| TomlTable::from_value(&value, &keys::IMAGE, findings));
    let Some(table) = table else {
        return image;
    };
    if let Some(value) = table.get("repository", findings) {
        image.repository =
            value.validated_text("image repository", repository, REPOSITORY_HELP, findings);
    }
    if let Some(value) = table.get("tag", findings) {
        image.tag = value.validated_text("image tag", tag, TAG_HELP, findings);
    }
    let policies = ["Always", "IfNotPresent", "Never"].map(|policy| (policy, policy));
    if let Some(value) = table.get("pull_policy", findings) {
        image.pull_policy = value.keyword("pull policy", &policies, findings).map(str::to_owned);
    }
    if let Some(secrets) = table.get("pull_secrets", findings) {
        let list = secrets.list(findings);
        let name = |value: &Value<'_>| {
            value.validated_text("Secret name", names::subdomain, names::SUBDOMAIN_HELP, findings)
        };
        image.pull_secrets = list.iter().filter_map(name).collect();
    }
    image
}

/// Validates a full image reference such as `busybox:1.37.0`, with an optional registry, port and digest.
pub(super) fn image(text: &str) -> Result<(), String> {
    let (reference, digest) = match text.split_once('@') {
        Some((reference, digest)) => (reference, format!("@{digest}")),
        None => (text, String::new()),
    };
    match reference.rsplit_once(':') {
        Some((name, version)) if !version.contains('/') => {
            repository(name)?;
            tag(&format!("{version}{digest}"))
        }
        _ => Err("a tag is required, to pin the image that runs on the nodes".to_owned()),
    }
}

pub(super) const IMAGE_HELP: &str = "use an image with a tag, such as `registry.plant.local/busybox:1.37.0`. The image must contain a shell";

pub(super) const REGISTRY_HELP: &str = "use a host with an optional port and path, such as `registry.plant.local` or `harbor.plant.local:8443/mirror`";

/// Validates the prefix of image names in a registry mirror.
pub(super) fn registry(text: &str) -> Result<(), String> {
    if text.contains("://") {
        return Err("must not have a scheme such as `https://`".to_owned());
    }
    let host = text.split('/').next().unwrap_or_default();
    if !host.contains(['.', ':']) && host != "localhost" {
        return Err(
            "the host needs a dot or a port, or container runtimes would pull from Docker Hub"
                .to_owned(),
        );
    }
    repository(&format!("{text}/image"))
}

fn repository(text: &str) -> Result<(), String> {
    let is_allowed =
        |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-' | '/' | ':');
    let (host, path) = text.split_once('/').unwrap_or(("", text));
    if path.contains(':') || text.contains('@') {
        return Err("a tag or digest belongs in `tag`".to_owned());
    }
    if text.is_empty() || text.split('/').any(str::is_empty) {
        return Err("contains an empty path component".to_owned());
    }
    if !text.chars().all(is_allowed) || path.chars().any(|c| c.is_ascii_uppercase()) {
        return Err("contains characters that registries do not allow".to_owned());
    }
    names::check_length(host, 253)?;
    names::check_length(text, 512)
}

/// Validates a tag with an optional digest: `2.0.5-standalone` or `2.0.5@sha256:...`.
fn tag(text: &str) -> Result<(), String> {
    let (tag, digest) = match text.split_once('@') {
        Some((tag, digest)) => (tag, Some(digest)),
        None => (text, None),
    };
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    if tag.is_empty() || tag.starts_with(['.', '-']) || !tag.chars().all(is_allowed) {
        return Err(
            "must consist of letters, digits, `.`, `_` and `-`, and not start with `.` or `-`"
                .to_owned(),
        );
    }
    let is_hex_digest =
        |text: &str| text.len() == 64 && text.bytes().all(|b| b.is_ascii_hexdigit());
    if digest.is_some_and(|digest| !digest.strip_prefix("sha256:").is_some_and(is_hex_digest)) {
        return Err("expected `sha256:` and 64 hex digits after `@`".to_owned());
    }
    names::check_length(tag, 128)
}

#[derive(Clone, Copy, PartialEq)]
enum ServiceType {
    ClusterIp,
    NodePort,
    LoadBalancer,
}

fn read_expose(value: &Value<'_>, findings: &mut ErrorLog) -> Expose {
    let mut expose = Expose::default();
    let Some(table) = TomlTable::from_value(value, &keys::EXPOSE, findings) else {
        return expose;
    };
    let kinds = [
        ("cluster-ip", ServiceType::ClusterIp),
        ("node-port", ServiceType::NodePort),
        ("load-balancer", ServiceType::LoadBalancer),
    ];
    let kind = table.require("kind", "`kind = \"node-port\"`", findings);
    let kind = kind.and_then(|value| value.keyword("Service kind", &kinds, findings));
    let mut port = None;
    if let Some(value) = table.get("port", findings) {
        if kind.is_none_or(|kind| kind == ServiceType::NodePort) {
            let why =
                "use a port in the API server's NodePort range, which is 30000 to 32767 by default";
            port = value.number(1..=65_535, why, findings);
        } else {
            let message = "`port` requires `kind = \"node-port\"`";
            let help = "remove `port`. With kind `cluster-ip` or `load-balancer`, clients connect to the database's \
                standard port";
            value.report_invalid(message, "only for kind `node-port`", help, findings);
        }
    }
    expose.kind = match kind {
        Some(ServiceType::NodePort) => {
            ExposeKind::NodePort(port.and_then(|port| u16::try_from(port).ok()))
        }
        Some(ServiceType::LoadBalancer) => ExposeKind::LoadBalancer,
        Some(ServiceType::ClusterIp) | None => ExposeKind::ClusterIp,
    };
    if let Some(ports) = table.get("ports", findings) {
        expose.ports = read_protocols(&ports, findings);
    }
    if let Some(annotations) = table.get("annotations", findings) {
        expose.annotations = pod::read_annotations(&annotations, findings);
    }
    expose
}

fn read_protocols(value: &Value<'_>, findings: &mut ErrorLog) -> Vec<ClientProtocol> {
    let words = ClientProtocol::ALL.map(|protocol| (protocol.as_str(), protocol));
    let (items, mut protocols) = (value.list(findings), Vec::new());
    if items.is_empty() && !findings.is_invalid_at(value.path()) {
        let help =
            "list at least one protocol, or remove `ports` to use the engine's default ports";
        value.report_invalid("`ports` is empty", "no protocol", help, findings);
    }
    for item in items {
        match item.keyword("protocol", &words, findings) {
            Some(protocol) if protocols.contains(&protocol) => {
                let message = format!("protocol `{}` is listed twice", protocol.as_str());
                item.report_invalid(message, "listed again here", "remove one entry", findings);
            }
            protocol => protocols.extend(protocol),
        }
    }
    protocols
}
