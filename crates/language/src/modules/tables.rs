//! Extracts and merges the top-level tables of stacks and modules. No table is dropped without an
//! error, because a plan would then delete what the table declares.

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::tree::TomlNode;
use crate::diagnostics::{StackError, quoted};
use crate::findings::ErrorLog;
use crate::keys::Key;
use crate::reader::Value;

const MODULE_TABLES: [&str; 6] = ["inputs", "outputs", "storage", "cluster", "module", "moved"];

/// Rejects a module's top-level tables if they are unknown or are allowed only in a stack, such as
/// `[target]`.
pub(super) fn check_module_tables(entries: &DeTable<'_>, findings: &ErrorLog) {
    for key in entries.keys().filter(|key| !MODULE_TABLES.contains(&key.get_ref().as_ref())) {
        let name = key.get_ref();
        let help = match name.as_ref() {
            "stack" | "target" => "set `stack` and `target` in the stack file that uses the module",
            _ => {
                "a module can contain only `inputs`, `outputs`, `storage`, `cluster`, `module` and \
                 `moved`"
            }
        };
        let error = StackError::new(format!("{} is not allowed in a module", quoted(name)));
        findings.report_module_error(error.label(key.span(), "not allowed").help(help));
    }
}

/// Removes and returns the table at `key`. Reports an error for any other type.
pub(super) fn take_table<'t>(
    entries: &mut DeTable<'t>,
    key: &'static str,
    findings: &ErrorLog,
) -> DeTable<'t> {
    let check_type = |value: &Value<'_>| {
        value.named_entries();
    };
    match take(entries, key, findings, check_type) {
        Some(DeValue::Table(table)) => table,
        _ => DeTable::new(),
    }
}

/// Removes and returns the array at `key`. Reports an error for any other type.
pub(super) fn take_array<'t>(
    entries: &mut DeTable<'t>,
    key: &'static str,
    findings: &ErrorLog,
) -> Vec<TomlNode<'t>> {
    let check_type = |value: &Value<'_>| {
        value.list();
    };
    match take(entries, key, findings, check_type) {
        Some(DeValue::Array(items)) => items.into_iter().collect(),
        _ => Vec::new(),
    }
}

/// Removes and returns the TOML value at `key`. `check_type` uses the normal stack reader, so a
/// type error has the same wording with or without modules.
fn take<'t>(
    entries: &mut DeTable<'t>,
    key: &'static str,
    findings: &ErrorLog,
    check_type: fn(&Value<'_>),
) -> Option<DeValue<'t>> {
    let (name, node) = entries.remove_entry(key)?;
    check_type(&Value::top_level(Key::UNDECLARED, &name, &node, findings));
    Some(node.into_inner())
}

/// Adds the entries of `table` to `all`, with `prefix` before each name. Reports duplicates.
pub(super) fn merge_prefixed<'t>(
    all: &mut DeTable<'t>,
    table: DeTable<'t>,
    prefix: &str,
    findings: &ErrorLog,
) {
    for (key, value) in table {
        let name = format!("{prefix}{}", key.get_ref());
        if all.contains_key(name.as_str()) {
            let error =
                StackError::new(format!("{} is already declared by a module", quoted(&name)));
            let help = "use the module's `inputs` to change what it declares";
            findings.report_module_error(error.label(key.span(), "declared again here").help(help));
        } else {
            all.insert(Spanned::new(key.span(), name.into()), value);
        }
    }
}
