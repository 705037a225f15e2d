//! Inputs that are given on the command line, in files and by variables, as values with places of their own.

use std::collections::BTreeMap;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::tree::{self, Node};
use crate::stack::diagnostics::Sources;
use crate::stack::signs;

/// An input that does not stand in the stack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GivenInput {
    /// Its name.
    pub name: String,
    /// Its value, in TOML or as a plain text.
    pub value: String,
    /// Where it comes from, for messages: `--set`, a file.
    pub from: String,
    /// Whether it is there for all stacks, as a variable is: one that does not declare it passes it over.
    pub is_for_all: bool,
}

/// The values that are given to a stack with these tables.
pub(super) fn values<'t>(
    all: &'t [GivenInput],
    entries: &DeTable<'t>,
    sources: &mut Sources,
) -> BTreeMap<String, Node<'t>> {
    let mut inputs = BTreeMap::new();
    for given in all {
        let declared = entries.get("inputs").and_then(|it| it.get_ref().get(given.name.as_str()));
        if declared.is_none() && given.is_for_all {
            continue;
        }
        let kind = declared.and_then(|it| it.get_ref().get("type")?.get_ref().as_str());
        let is_text = kind.is_some_and(|kind| signs::letters(kind) == "string");
        // Behind its name, a value that may be a secret is covered as it is in a stack.
        let key = format!("{} = ", given.name);
        let start = sources.add(&given.from, &format!("{key}{}", given.value), None) + key.len();
        let node = Spanned::new(0..given.value.len(), value(&given.value, is_text));
        inputs.insert(given.name.clone(), tree::value_moved_by(node, start));
    }
    inputs
}

/// A text need not be in quotes, not even one that looks like a number, as `1.10` does.
fn value(written: &str, is_text: bool) -> DeValue<'_> {
    match DeValue::parse(written).map(Spanned::into_inner) {
        Ok(value @ (DeValue::String(_) | DeValue::Array(_) | DeValue::Table(_))) => value,
        Ok(value) if !is_text => value,
        _ => DeValue::String(written.into()),
    }
}
