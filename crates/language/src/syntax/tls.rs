//! Parses `[cluster.NAME.tls]`.

use core::net::IpAddr;
use std::collections::BTreeSet;

use db_engine::drivers::driver;
use tsinfra_model::stack::{Cluster, TlsSource};

use super::cluster::read_secret;
use crate::findings::ErrorLog;
use crate::keys::cluster as keys;
use crate::names;
use crate::reader::{TomlTable, Value};

const NAME_HELP: &str = "use a DNS name such as `tsdb.plant.example` or `*.plant.example`, or an IP address. Omit the scheme and the port";

/// The maximum length of `tls.names`. Public CAs have the same limit, and some clients reject much larger certificates.
const NAMES_MAX: usize = 100;

pub(super) fn read(
    table: &TomlTable<'_>,
    cluster: &Cluster,
    findings: &mut ErrorLog,
) -> Option<TlsSource> {
    let table = TomlTable::from_value(&table.get("tls", findings)?, &keys::TLS_KEYS, findings)?;
    let generate = table.get("generate", findings);
    let generate = generate.and_then(|value| Some((value.boolean(findings)?, value)));
    let (names, secret) = (table.get("names", findings), table.get("secret", findings));
    if let Some(secret) = secret {
        if let Some((true, value)) = &generate {
            let help = "remove `generate` to use your Secret, or remove `secret` to let tsinfra issue the certificate";
            let message = "`generate = true` conflicts with `secret`";
            value.report_invalid(message, "conflicts with `secret`", help, findings);
        }
        if let Some(value) = names {
            let help = "remove `names`, and add the names to the certificate in your Secret";
            let message = "`names` applies only to a generated certificate";
            value.report_invalid(message, "conflicts with `secret`", help, findings);
        }
        return read_secret(&secret, findings).map(TlsSource::Secret);
    }
    let names = names.map(|value| read_names(&value, findings)).unwrap_or_default();
    let Some((false, value)) = generate else { return Some(TlsSource::Generated(names)) };
    let is_known = findings.is_valid(&["cluster", &cluster.name, "engine"]);
    if let Some(key) = driver(cluster.engine).info().insecure_key.filter(|_| is_known) {
        let message = format!("{} supports only generated certificates", cluster.engine.title());
        let help =
            format!("remove `generate`. To run a new cluster without TLS, set `{key} = true`");
        value.report_invalid(message, "not supported", help, findings);
    }
    None
}

fn read_names(value: &Value<'_>, findings: &mut ErrorLog) -> BTreeSet<String> {
    let list = value.list(findings);
    if list.len() > NAMES_MAX {
        let message = format!("`names` has {} entries, and the limit is {NAMES_MAX}", list.len());
        let help = "use a wildcard such as `*.plant.example`";
        value.report_invalid(message, "too many names", help, findings);
    }
    let name = |it: &Value<'_>| it.validated_text("certificate name", name, NAME_HELP, findings);
    list.iter().filter_map(name).map(|name| name.to_ascii_lowercase()).collect()
}

fn name(text: &str) -> Result<(), String> {
    if text.parse::<IpAddr>().is_ok() {
        return Ok(());
    }
    if text.contains('.') && text.bytes().all(|it| it.is_ascii_digit() || it == b'.') {
        return Err("not a valid IP address".to_owned());
    }
    names::subdomain(&text.strip_prefix("*.").unwrap_or(text).to_ascii_lowercase())
}
