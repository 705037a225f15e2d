//! Parses `settings`: the engine's own configuration, as literals or references to Secrets.

use std::collections::BTreeMap;

use db_engine::secret::SecretKey;

use crate::keys::engine::SECRET_KEY;
use crate::names::{self, TextError, TextFormat};
use crate::reader::Value;

/// Returns the literal settings as strings for the engine's configuration, and the settings that
/// come from Secrets.
pub(super) fn read(value: &Value<'_>) -> (BTreeMap<String, String>, BTreeMap<String, SecretKey>) {
    let (mut literals, mut secrets) = (BTreeMap::new(), BTreeMap::new());
    for (name, value) in value.named_entries() {
        if value.is_inline_table() && SECRET_KEY.iter().any(|key| value.get(key.name).is_some()) {
            secrets.extend(read_secret_key(&value).map(|secret| (name, secret)));
        } else if let Some(dotted) = value.dotted_name(&name) {
            let message = format!("TOML parses the setting name `{dotted}` as nested tables");
            let help = format!("put the whole name in quotes: `\"{dotted}\" = ...`");
            value.report_invalid(message, "unquoted dot in the name", help);
        } else if let Some(text) = value.setting() {
            literals.insert(name, text);
        }
    }
    (literals, secrets)
}

fn read_secret_key(value: &Value<'_>) -> Option<SecretKey> {
    let table = value.table_with(SECRET_KEY.into());
    let secret = table.read("secret", Value::secret_name);
    let help = "use only letters, digits, `-`, `_` and `.`";
    let key = table.text("key", "Secret key", TextFormat { check: check_key, help });
    Some(SecretKey { secret: secret?, key: key? })
}

/// Validates a Secret key, like `IsConfigMapKey` in k8s.io/apimachinery.
fn check_key(key: &str) -> Result<(), TextError> {
    let is_valid = |ch: char| ch.is_ascii_alphanumeric() || matches!(ch, '-' | '_' | '.');
    if key.is_empty() || key == "." || key.starts_with("..") || !key.chars().all(is_valid) {
        return Err(TextError::Malformed("not allowed by Kubernetes"));
    }
    names::check_length(key, 253)
}
