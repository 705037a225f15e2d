//! Parses `[cluster.NAME.tls]`.

use core::net::IpAddr;
use std::collections::BTreeSet;

use db_engine::cluster::EngineKind;
use db_engine::drivers::driver;
use tsinfra_model::stack::TlsSource;

use crate::names::{self, TextError, TextFormat};
use crate::reader::Value;

const NAME: TextFormat<'_> = TextFormat {
    check: name,
    help: "use a DNS name such as `tsdb.plant.example` or `*.plant.example`, or an IP address. \
           Omit the scheme and the port",
};

/// The maximum length of `tls.names`. Public CAs have the same limit, and some clients reject much
/// larger certificates.
const NAMES_MAX: usize = 100;

/// Reads the table. `engine` is `None` if the cluster's engine is invalid.
pub(super) fn read(value: &Value<'_>, engine: Option<EngineKind>) -> Option<TlsSource> {
    let table = value.table()?;
    let generate = table.get("generate").and_then(|value| Some((value.boolean()?, value)));
    if let Some(secret) = table.get("secret") {
        if let Some((true, value)) = &generate {
            let help = "remove `generate` to use your Secret, or remove `secret` to let tsinfra \
                        issue the certificate";
            let message = "`generate = true` conflicts with `secret`";
            value.report_invalid(message, "conflicts with `secret`", help);
        }
        if let Some(value) = table.get("names") {
            let help = "remove `names`, and add the names to the certificate in your Secret";
            let message = "`names` applies only to a generated certificate";
            value.report_invalid(message, "conflicts with `secret`", help);
        }
        return secret.secret_name().map(TlsSource::Secret);
    }
    let names = table.read("names", read_names);
    let Some((false, value)) = generate else { return Some(TlsSource::Generated(names)) };
    if let Some(engine) = engine
        && let Some(key) = driver(engine).info().insecure_key
    {
        let message = format!("{} supports only generated certificates", engine.title());
        let help =
            format!("remove `generate`. To run a new cluster without TLS, set `{key} = true`");
        value.report_invalid(message, "not supported", help);
    }
    None
}

fn read_names(value: &Value<'_>) -> BTreeSet<String> {
    let list = value.list();
    if list.len() > NAMES_MAX {
        let message = format!("`names` has {} entries, and the limit is {NAMES_MAX}", list.len());
        let help = "use a wildcard such as `*.plant.example`";
        value.report_invalid(message, "too many names", help);
    }
    let name = |entry: &Value<'_>| entry.validated_text("certificate name", NAME);
    list.iter().filter_map(name).map(|name| name.to_ascii_lowercase()).collect()
}

fn name(text: &str) -> Result<(), TextError> {
    if text.parse::<IpAddr>().is_ok() {
        return Ok(());
    }
    if text.contains('.') && text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
        return Err(TextError::Malformed("not a valid IP address"));
    }
    names::subdomain(&text.strip_prefix("*.").unwrap_or(text).to_ascii_lowercase())
}
