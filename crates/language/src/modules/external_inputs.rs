//! Converts inputs from the command line, files and environment variables to TOML values with their
//! own spans.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use toml::Spanned;
use toml::de::{DeTable, DeValue};
use tsinfra_model::stack::InputNames;

use super::tree::{self, TomlNode};
use crate::diagnostics::Sources;
use crate::lookalikes;

/// An input value that is set outside the stack file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExternalInput {
    pub name: String,
    /// The value, as TOML or as an unquoted string.
    pub value: String,
    /// The value's origin for error messages, such as `--set` or a file name.
    pub origin: String,
    /// True if the value is offered to all stacks, as an environment variable is. A stack that does
    /// not declare the input then ignores the value instead of reporting an error.
    pub is_global: bool,
}

/// Parses the external inputs, using the types that the stack's `entries` declare.
pub(super) fn parse_inputs<'t>(
    all: &'t [ExternalInput],
    entries: &DeTable<'t>,
    sources: &mut Sources,
) -> BTreeMap<String, TomlNode<'t>> {
    let mut inputs = BTreeMap::new();
    for external in all {
        let (name, declared) = find_declaration(entries, external).unzip();
        let name = name.unwrap_or(&external.name);
        if declared.is_none() && external.is_global {
            continue;
        }
        let kind = declared.and_then(|input| input.get_ref().get("type")?.get_ref().as_str());
        let kind = kind.map(lookalikes::fold_keyword).unwrap_or_default();
        // Prefix the name, so that a value that may be a secret is redacted as it would be in a
        // stack.
        let key = format!("{name} = ");
        let start =
            sources.add(&external.origin, &format!("{key}{}", external.value), None) + key.len();
        let node = Spanned::new(0..external.value.len(), parse_value(&external.value, &kind));
        inputs.insert(name.to_owned(), tree::shift_value(node, start));
    }
    inputs
}

/// Sorts the inputs that the stack's `entries` declare by whether an external value sets them.
pub(crate) fn input_names(all: &[ExternalInput], entries: &DeTable<'_>) -> InputNames {
    let set =
        all.iter().filter_map(|external| Some(find_declaration(entries, external)?.0.to_owned()));
    let set: BTreeSet<String> = set.collect();
    let declared = entries.get("inputs").and_then(|inputs| inputs.get_ref().as_table());
    let declared =
        declared.into_iter().flat_map(DeTable::keys).map(|name| name.get_ref().to_string());
    InputNames { defaulted: declared.filter(|name| !set.contains(name)).collect(), set }
}

/// Finds the declared input that an external value sets, and returns its name and declaration. An
/// environment variable's name may be uppercase and may use `_` for `-`, because shells do not
/// allow `-` in names.
fn find_declaration<'a, 't>(
    entries: &'a DeTable<'t>,
    external: &ExternalInput,
) -> Option<(&'a str, &'a TomlNode<'t>)> {
    let inputs = entries.get("inputs")?.get_ref().as_table()?;
    let all = || inputs.iter().map(|(name, input)| (&**name.get_ref(), input));
    let normalize = |name: &str| name.to_ascii_lowercase().replace('-', "_");
    let loose_match = || {
        external.is_global.then(all)?.find(|(name, _)| normalize(name) == normalize(&external.name))
    };
    let exact = inputs.get_key_value(external.name.as_str());
    exact.map(|(name, input)| (&**name.get_ref(), input)).or_else(loose_match)
}

/// Parses a value of the declared type. A string needs no quotes, even if it looks like a number,
/// such as `1.10`.
fn parse_value<'t>(raw: &'t str, kind: &str) -> DeValue<'t> {
    match DeValue::parse(raw).map(Spanned::into_inner) {
        Ok(value @ (DeValue::String(_) | DeValue::Array(_) | DeValue::Table(_))) => value,
        Ok(value) if kind != "string" => value,
        _ if kind == "list" => parse_bare_list(raw).unwrap_or(DeValue::String(raw.into())),
        _ => DeValue::String(raw.into()),
    }
}

/// Parses an unquoted list such as `[north,south]`, left when a shell strips the quotes. The
/// brackets are optional.
fn parse_bare_list(raw: &str) -> Option<DeValue<'_>> {
    let inner = raw.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(raw);
    let is_plain = |word: &&str| !word.is_empty() && !word.contains(|ch| "[]{}\"'= ".contains(ch));
    let items: Vec<&str> = inner.split([',', '\u{ff0c}']).map(str::trim).collect();
    let node = |word| Spanned::new(0..raw.len(), DeValue::String(Cow::Borrowed(word)));
    items.iter().all(is_plain).then(|| DeValue::Array(items.into_iter().map(node).collect()))
}
