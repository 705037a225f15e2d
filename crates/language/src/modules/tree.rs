//! Helpers that merge TOML values, estimate their size, and shift their spans into the concatenated
//! text of all stack files.

use std::ops::Range;
use std::path::{Component, Path, PathBuf};

use toml::Spanned;
use toml::de::{DeArray, DeTable, DeValue};
use tsinfra_model::stack::addresses::{ResourceAddress, module_address, parse_module_address};

use crate::diagnostics::StackError;
use crate::findings::ErrorLog;

pub(super) type TomlNode<'t> = Spanned<DeValue<'t>>;

/// The prefix that marks a tier name as fully qualified, so that no module adds its own prefix.
pub(super) const QUALIFIED_MARKER: char = '\u{f8ff}';

/// The estimated size of a value without its text, in bytes.
const NODE_BYTES: usize = 64;

/// Returns a placeholder for a value that could not be evaluated. Reading it fails, but the
/// resulting errors are suppressed.
pub(super) fn placeholder<'t>(span: Range<usize>, findings: &ErrorLog) -> TomlNode<'t> {
    findings.suppress(span.start..span.end.max(span.start + 1));
    Spanned::new(span, DeValue::Array(DeArray::new()))
}

/// Returns the estimated size of a value, in bytes.
pub(super) fn estimated_size(value: &DeValue<'_>) -> usize {
    NODE_BYTES
        + match value {
            DeValue::String(text) => text.len(),
            DeValue::Array(items) => items.iter().map(|item| estimated_size(item.get_ref())).sum(),
            DeValue::Table(table) => table
                .iter()
                .map(|(key, value)| key.get_ref().len() + estimated_size(value.get_ref()))
                .sum(),
            _ => 0,
        }
}

/// Returns the spans of a TOML value and of all nested values. One span is not enough, because the
/// span of a `[header]` table does not cover the table's entries.
pub(super) fn all_spans(node: &TomlNode<'_>) -> Vec<Range<usize>> {
    let inner: Vec<&TomlNode<'_>> = match node.get_ref() {
        DeValue::Array(items) => items.iter().collect(),
        DeValue::Table(table) => table.values().collect(),
        _ => Vec::new(),
    };
    std::iter::once(node.span()).chain(inner.into_iter().flat_map(all_spans)).collect()
}

fn shift_span(span: Range<usize>, start: usize) -> Range<usize> {
    span.start + start..span.end + start
}

pub(super) fn shift_table<'t>(table: DeTable<'t>, start: usize) -> DeTable<'t> {
    let shifted = table.into_iter().map(|(key, value)| {
        let span = shift_span(key.span(), start);
        (Spanned::new(span, key.into_inner()), shift_value(value, start))
    });
    shifted.collect()
}

pub(super) fn shift_value<'t>(node: TomlNode<'t>, start: usize) -> TomlNode<'t> {
    let span = shift_span(node.span(), start);
    let value = match node.into_inner() {
        DeValue::Array(items) => {
            let items = items.into_iter().map(|item| shift_value(item, start));
            DeValue::Array(items.collect::<DeArray<'t>>())
        }
        DeValue::Table(table) => DeValue::Table(shift_table(table, start)),
        other => other,
    };
    Spanned::new(span, value)
}

pub(super) fn shift_error(mut error: StackError, start: usize) -> StackError {
    for label in &mut error.labels {
        label.span = shift_span(label.span.clone(), start);
    }
    error
}

/// Inserts `table` at `key`, unless it is empty.
pub(super) fn insert_table<'t>(entries: &mut DeTable<'t>, key: &'static str, table: DeTable<'t>) {
    if !table.is_empty() {
        let span = table.keys().next().map_or(0..0, Spanned::span);
        let value = Spanned::new(span.clone(), DeValue::Table(table));
        entries.insert(Spanned::new(span, key.into()), value);
    }
}

pub(super) fn insert_array<'t>(
    entries: &mut DeTable<'t>,
    key: &'static str,
    items: Vec<TomlNode<'t>>,
) {
    let span = items.first().map_or(0..0, Spanned::span);
    let items: DeArray<'t> = items.into_iter().collect();
    let value = Spanned::new(span.clone(), DeValue::Array(items));
    entries.insert(Spanned::new(span, key.into()), value);
}

/// Calls `change` on every tier name that the cluster's pools refer to.
pub(super) fn for_each_tier<'t>(cluster: &mut TomlNode<'t>, change: &mut impl FnMut(&mut String)) {
    let DeValue::Table(cluster) = cluster.get_mut() else { return };
    let Some(DeValue::Table(pools)) = cluster.get_mut("pool").map(Spanned::get_mut) else { return };
    for (_, pool) in pools.iter_mut() {
        let DeValue::Table(pool) = pool.get_mut() else { continue };
        if let Some(storage) = pool.get_mut("storage") {
            for_each_storage_tier(storage, change);
        }
    }
}

fn for_each_storage_tier<'t>(storage: &mut TomlNode<'t>, change: &mut impl FnMut(&mut String)) {
    let DeValue::Table(storage) = storage.get_mut() else { return };
    for (key, value) in storage.iter_mut() {
        match value.get_mut() {
            DeValue::String(tier) if key.get_ref() == "tier" => change(tier.to_mut()),
            // A second volume, such as `wal`. A patch can have a label with the key `tier`.
            DeValue::Table(_) if key.get_ref() != "patch" => for_each_storage_tier(value, change),
            _ => {}
        }
    }
}

/// Adds a module's prefix to the valid addresses of a `[[moved]]` entry.
pub(super) fn prefix_addresses<'t>(entry: &mut TomlNode<'t>, prefix: &str) {
    let DeValue::Table(entry) = entry.get_mut() else { return };
    for (_, value) in entry.iter_mut() {
        let DeValue::String(text) = value.get_mut() else { continue };
        if let Ok(address) = text.parse::<ResourceAddress>() {
            *text = address.in_module(prefix).to_string().into();
        } else if let Some(module) = parse_module_address(text) {
            *text = module_address(&format!("{prefix}{module}")).into();
        }
    }
}

/// Joins `path` to `dir`, and resolves `.` and `..` without accessing the file system.
pub(super) fn join_normalized(dir: &Path, path: &str) -> PathBuf {
    let mut joined = PathBuf::new();
    for component in dir.join(path).components() {
        match component {
            Component::CurDir => {}
            Component::ParentDir
                if matches!(joined.components().next_back(), Some(Component::Normal(_))) =>
            {
                joined.pop();
            }
            other => joined.push(other),
        }
    }
    joined
}
