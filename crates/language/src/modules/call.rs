//! Parses `[module.NAME]` calls: the source, the inputs and `for_each`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::expression::{StringSegment, split_names, split_segments};
use super::tree::TomlNode;
use crate::diagnostics::{StackError, quoted};
use crate::findings::ErrorLog;
use crate::keys::module::MODULE;
use crate::names::{self, DNS_LABEL};
use crate::reader::Value;

/// A module call. With `for_each`, it creates several instances.
#[derive(Clone, Debug)]
pub(super) struct ModuleCall<'t> {
    pub(super) name: String,
    pub(super) span: Range<usize>,
    pub(super) source: Option<Spanned<String>>,
    pub(super) inputs: BTreeMap<String, TomlNode<'t>>,
    pub(super) for_each: Option<TomlNode<'t>>,
}

/// Sorts module calls so that each comes after the calls whose outputs it uses. Also returns the
/// calls stuck on a cycle.
pub(super) fn sort_by_dependency(
    calls: Vec<ModuleCall<'_>>,
) -> (Vec<ModuleCall<'_>>, Vec<ModuleCall<'_>>) {
    let by_name: BTreeMap<&str, usize> =
        calls.iter().map(|call| call.name.as_str()).zip(0..).collect();
    // A `for_each` creates instances named `NAME-KEY`.
    let sources = |module: &str| {
        let producers =
            module.match_indices('-').filter_map(|(end, _)| by_name.get(&module[..end]));
        let producers = producers.filter(|index| calls[**index].for_each.is_some());
        producers.chain(by_name.get(module)).copied().collect::<Vec<usize>>()
    };
    let (mut pending_counts, mut dependents) = (Vec::new(), vec![Vec::new(); calls.len()]);
    for (index, call) in calls.iter().enumerate() {
        let mut modules = BTreeSet::new();
        call.inputs
            .values()
            .chain(&call.for_each)
            .for_each(|value| add_modules(value, &mut modules));
        let needed: BTreeSet<usize> = modules.into_iter().flat_map(sources).collect();
        needed.iter().for_each(|source| dependents[*source].push(index));
        pending_counts.push(needed.len());
    }
    let mut ready: BTreeSet<usize> =
        (0..calls.len()).filter(|index| pending_counts[*index] == 0).collect();
    let (mut calls, mut ordered): (Vec<_>, _) = (calls.into_iter().map(Some).collect(), Vec::new());
    while let Some(index) = ready.pop_first() {
        ordered.extend(calls[index].take());
        for dependent in &dependents[index] {
            pending_counts[*dependent] -= 1;
            ready.extend((pending_counts[*dependent] == 0).then_some(*dependent));
        }
    }
    (ordered, calls.into_iter().flatten().collect())
}

/// Collects the modules that the expressions in a value refer to.
fn add_modules<'a>(node: &'a TomlNode<'_>, modules: &mut BTreeSet<&'a str>) {
    match node.get_ref() {
        DeValue::String(text) => {
            for segment in split_segments(text).into_iter().flatten() {
                if let StringSegment::Expression(expression) = segment
                    && let ["module", named, ..] = split_names(expression)[..]
                {
                    modules.insert(named);
                }
            }
        }
        DeValue::Array(items) => items.iter().for_each(|item| add_modules(item, modules)),
        DeValue::Table(table) => table.values().for_each(|value| add_modules(value, modules)),
        _ => {}
    }
}

/// Removes the `module` table from `entries`, and parses its calls.
pub(super) fn parse_calls<'t>(
    entries: &mut DeTable<'t>,
    findings: &ErrorLog,
) -> Vec<ModuleCall<'t>> {
    let Some((key, node)) = entries.remove_entry("module") else { return Vec::new() };
    let mut calls = Vec::new();
    for (name, value) in Value::top_level(MODULE, &key, &node, findings).named_entries() {
        let span = value.key_span();
        if let Err(reason) = names::dns_label(&name) {
            let message = format!("invalid module name {}: {reason}", quoted(&name));
            let error = StackError::new(message).label(span, "invalid name").help(DNS_LABEL.help);
            findings.report_module_error(error);
            continue;
        }
        let Some(table) = value.table() else { continue };
        let source = table.read("source", read_source);
        let get = |key: &str| node.get_ref().get(name.as_str())?.get_ref().get(key);
        let inputs =
            table.read("inputs", Value::named_entries).into_iter().filter_map(|(name, _)| {
                let value = get("inputs")?.get_ref().get(name.as_str())?;
                Some((name, value.clone()))
            });
        let (inputs, for_each) = (inputs.collect(), get("for_each").cloned());
        calls.push(ModuleCall { name, span, source, inputs, for_each });
    }
    calls
}

fn read_source(value: &Value<'_>) -> Option<Spanned<String>> {
    let text = value.text()?;
    if text.contains("${") {
        let help = "use a literal source. Module files are loaded before inputs are evaluated";
        value.report_invalid(
            "`source` must not contain expressions",
            "expression not allowed",
            help,
        );
        return None;
    }
    Some(Spanned::new(value.span(), text))
}

/// Returns the key and value of each `for_each` entry.
pub(super) fn for_each_entries<'t>(
    each: &TomlNode<'t>,
    findings: &ErrorLog,
) -> Vec<(TomlNode<'t>, TomlNode<'t>)> {
    let report = |message: String, span: Range<usize>, help: &str| {
        findings
            .report_module_error(StackError::new(message).label(span, "invalid value").help(help));
    };
    let pairs: Vec<(TomlNode<'t>, TomlNode<'t>)> = match each.get_ref() {
        DeValue::Array(items) => items.iter().map(|item| (item.clone(), item.clone())).collect(),
        DeValue::Table(table) => table
            .iter()
            .map(|(key, value)| {
                let text = DeValue::String(key.get_ref().clone().into_owned().into());
                (Spanned::new(key.span(), text), value.clone())
            })
            .collect(),
        _ => {
            let help = "use a list such as `[\"north\", \"south\"]`, or a table whose keys are \
                        the instance names";
            report("`for_each` must be a list or a table".to_owned(), each.span(), help);
            return Vec::new();
        }
    };
    let (mut names, mut entries) = (BTreeSet::new(), Vec::new());
    for (key, value) in pairs {
        let name = match key.get_ref() {
            DeValue::String(text) => text.clone().into_owned(),
            DeValue::Integer(number) => number.as_str().to_owned(),
            _ => {
                let help = "use `[\"north\", \"south\"]`. To set values per instance, use a table \
                            such as `{ north = { nodes = 5 } }`";
                report(
                    "a `for_each` list must contain only instance names".to_owned(),
                    key.span(),
                    help,
                );
                continue;
            }
        };
        if let Err(reason) = names::dns_label(&name) {
            let message = format!("invalid module name {}: {reason}", quoted(&name));
            report(message, key.span(), DNS_LABEL.help);
        } else if !names.insert(name.clone()) {
            let message = format!("duplicate entry {} in `for_each`", quoted(&name));
            report(
                message,
                key.span(),
                "each entry creates one module instance. Remove the duplicate",
            );
        } else {
            entries.push((Spanned::new(key.span(), DeValue::String(name.into())), value));
        }
    }
    entries
}
