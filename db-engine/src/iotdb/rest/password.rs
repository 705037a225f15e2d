//! The password of IoTDB's `root` user: its statement, its rules and the REST service's login
//! cache. Observed with 2.0.1-beta.

use crate::engine::{LoginCacheSetting, Unsupported};
use crate::statement::Statement;

/// The REST service accepts a cached login without checking the password again. Other protocols
/// check every login.
pub(in crate::iotdb) const LOGIN_CACHE: LoginCacheSetting = LoginCacheSetting {
    name: "cache_expire_in_seconds",
    default_seconds: 28_800,
    short_seconds: 5,
};

const LENGTH: std::ops::RangeInclusive<usize> = 4..=32;
const SYMBOLS: &str = "-_!@#$%^&*()+=";

pub(in crate::iotdb) fn statement(user: &str, password: &str) -> Statement {
    Statement::change(format!("ALTER USER {user} SET PASSWORD '{}'", password.replace('\'', "''")))
}

/// Rejects a password that IoTDB would reject with an error that quotes it. Stricter rules that
/// depend on a setting, such as `enforce_strong_password` of newer releases, are left to IoTDB.
pub(in crate::iotdb) fn check(password: &str) -> Result<(), Unsupported> {
    let reason = if !password
        .chars()
        .all(|character| character.is_ascii_alphanumeric() || SYMBOLS.contains(character))
    {
        "contains a character that IoTDB does not accept"
    } else if !LENGTH.contains(&password.len()) {
        "is too short or too long for IoTDB"
    } else {
        return Ok(());
    };
    let (min, max) = LENGTH.into_inner();
    Err(Unsupported::new(
        reason,
        format!("use {min} to {max} letters, digits and characters from `{SYMBOLS}`"),
    ))
}
