//! The additional flags of `kwbase start` that a stack may set.

use crate::engine::Unsupported;
use crate::secret::looks_secret;

const ADDRESS: &str = "remove the flag. tsinfra sets the addresses and ports of each node";

/// The flags that tsinfra sets or depends on, and their older names, with advice.
const RESERVED: [(&[&str], &str); 8] = [
    (&["insecure", "certs-dir"], "remove the flag. The key `insecure` controls the certificates"),
    (&["join", "listen-addr", "advertise-addr", "http-addr", "brpc-addr", "sql-addr"], ADDRESS),
    (
        &[
            "host",
            "port",
            "advertise-host",
            "advertise-port",
            "http-host",
            "http-port",
            "locality-advertise-addr",
            "advertise-sql-addr",
        ],
        ADDRESS,
    ),
    (&["store"], "remove the flag. The store is the volume in the pool's `storage`"),
    (&["log-dir"], "remove the flag. To keep the logs on a volume, set the pool's `storage.logs`"),
    (
        &["locality", "attrs"],
        "remove the flag. tsinfra sets it from `role`, `spread` and the databases' `pools`",
    ),
    (&["background"], "remove the flag. The container would exit at once"),
    (
        &["cluster-name", "max-offset"],
        "remove the flag. All nodes need the same value, so a rolling restart would fail",
    ),
];

/// Returns the name in `--NAME` or `--NAME=VALUE`.
pub fn name_of(flag: &str) -> &str {
    let flag = flag.trim_start_matches('-');
    flag.split_once('=').map_or(flag, |(name, _)| name)
}

/// Checks one entry of `start_flags`.
///
/// # Errors
/// The entry is not one long flag, or tsinfra depends on the flag.
pub fn check(flag: &str) -> Result<(), Unsupported> {
    let name = name_of(flag);
    let is_word = name.starts_with(|first: char| first.is_ascii_lowercase())
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    let rest = flag.strip_prefix("--").and_then(|flag| flag.strip_prefix(name));
    let Some(rest) = rest.filter(|rest| is_word && !rest.contains(char::is_control)) else {
        return Err(Unsupported::new(
            "a start flag must have the form `--NAME` or `--NAME=VALUE`",
            "write each flag and its value as one string, such as `\"--cache=35%\"`",
        ));
    };

    if let Some((_, help)) = RESERVED.iter().find(|(names, _)| names.contains(&name)) {
        return Err(Unsupported::new(format!("`start_flags` cannot set `--{name}`"), *help));
    }
    if looks_secret(name, rest.trim_start_matches('=')) {
        return Err(Unsupported::new(
            format!("the value of `--{name}` looks like a secret"),
            "remove the flag. Plans and pod manifests show the whole command",
        ));
    }
    Ok(())
}
