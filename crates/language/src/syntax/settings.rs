//! Parses `settings`: the engine's own configuration, as literals or references to Secrets.

use std::collections::BTreeMap;

use db_engine::secret::SecretKey;

use crate::findings::ErrorLog;
use crate::keys::engine::SECRET_KEY;
use crate::names;
use crate::reader::{TomlTable, Value};
use crate::syntax::cluster::read_secret;

/// Returns the literal settings as strings for the engine's configuration, and the settings that come from Secrets.
pub(super) fn read(
    value: &Value<'_>,
    findings: &mut ErrorLog,
) -> (BTreeMap<String, String>, BTreeMap<String, SecretKey>) {
    let (mut literals, mut secrets) = (BTreeMap::new(), BTreeMap::new());
    for (name, value) in value.named_entries(findings) {
        if value.is_inline_table()
            && SECRET_KEY.iter().any(|key| value.get(key.name, findings).is_some())
        {
            secrets.extend(read_secret_key(&value, findings).map(|secret| (name, secret)));
        } else if let Some(dotted) = value.dotted_name(&name) {
            let message = format!("TOML parses the setting name `{dotted}` as nested tables");
            let help = format!("put the whole name in quotes: `\"{dotted}\" = ...`");
            value.report_invalid(message, "unquoted dot in the name", help, findings);
        } else if let Some(text) = value.setting(findings) {
            literals.insert(name, text);
        }
    }
    (literals, secrets)
}

fn read_secret_key(value: &Value<'_>, findings: &mut ErrorLog) -> Option<SecretKey> {
    let table = TomlTable::from_value(value, &SECRET_KEY, findings)?;
    let secret =
        table.require("secret", "`secret = \"NAME\"`, the name of a Kubernetes Secret", findings);
    let secret = secret.and_then(|value| read_secret(&value, findings));
    let key = table.require("key", "`key = \"KEY\"`, a key in that Secret", findings)?;
    let key = key.validated_text(
        "Secret key",
        check_key,
        "use only letters, digits, `-`, `_` and `.`",
        findings,
    );
    Some(SecretKey { secret: secret?, key: key? })
}

/// Validates a Secret key, like `IsConfigMapKey` in k8s.io/apimachinery.
fn check_key(key: &str) -> Result<(), String> {
    let is_valid = |it: char| it.is_ascii_alphanumeric() || matches!(it, '-' | '_' | '.');
    if key.is_empty() || key == "." || key.starts_with("..") || !key.chars().all(is_valid) {
        return Err("not allowed by Kubernetes".to_owned());
    }
    names::check_length(key, 253)
}
