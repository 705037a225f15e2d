//! The settings that `SET CONFIGURATION` changes in a running DataNode.
//!
//! IoTDB also reports success for a setting that it reads only at startup, so a setting is listed
//! only if all of this holds:
//! - `iotdb-system.properties.template` marks it `hot_reload`, both in 2.0.1-beta and at aa4b551b
//!   (2.0.7).
//! - In 2.0.1-beta, `IoTDBDescriptor.loadHotModifiedProps` changed the running configuration when
//!   given a new value.
//! - Only DataNodes use it, and tsinfra itself never sets it with a statement.

use std::collections::BTreeMap;

use crate::iotdb::releases;
use crate::statement::{Recipient, Statement};

/// One line for each setting: its name, and the type of its value.
const TABLE: &str = include_str!("online.txt");

/// True if a DataNode of this release can take the value online. The value must be plain, because a
/// statement contains it.
pub(super) fn is_online(version: &str, setting: &str, value: &str) -> bool {
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let kind = TABLE.lines().find_map(|line| line.strip_prefix(setting)?.strip_prefix(' '));
    let is_valid = match kind {
        Some("bool") => value == "true" || value == "false",
        Some("integer") => is_digits(value.strip_prefix('-').unwrap_or(value)),
        Some("decimal") => value.splitn(2, '.').all(is_digits),
        _ => false,
    };
    is_valid && releases::for_version(version).reloads_settings
}

/// Returns the statement for one DataNode. With `ON id`, the DataNode runs it locally, so pools can
/// have different values.
pub(super) fn statement(values: &BTreeMap<String, String>, member_id: i64) -> Statement {
    let entries: Vec<String> =
        values.iter().map(|(name, value)| format!("\"{name}\"=\"{value}\"")).collect();
    let text = format!("SET CONFIGURATION {} ON {member_id}", entries.join(" "));
    Statement { recipient: Recipient::Subject, ..Statement::change(text) }
}
