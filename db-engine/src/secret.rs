//! Settings whose values are secret.

use std::fmt;

use serde::{Deserialize, Serialize};

/// One key of a Kubernetes Secret in the stack's namespace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SecretKey {
    pub secret: String,
    pub key: String,
}

/// Formats the reference as `secret:NAME/KEY`, which plans show instead of the secret value.
impl fmt::Display for SecretKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "secret:{}/{}", self.secret, self.key)
    }
}

/// A setting whose name ends in one of these suffixes is treated as secret. Matching ignores case
/// and separators.
const SECRET_SUFFIXES: [&str; 10] = [
    "password",
    "passwd",
    "passphrase",
    "pwd",
    "token",
    "secret",
    "key",
    "credential",
    "credentials",
    "license",
];

/// Whether a setting or an environment variable with this name and value probably holds a secret. A
/// switch such as `enableStrongPassword = 1` does not.
pub fn looks_secret(name: &str, value: &str) -> bool {
    let name = name.to_ascii_lowercase().replace(['-', '_', '.'], "");
    let is_switch =
        ["", "0", "1", "true", "false"].iter().any(|switch| value.eq_ignore_ascii_case(switch));
    !is_switch && SECRET_SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
}
