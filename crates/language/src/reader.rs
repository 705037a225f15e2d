//! Typed access to parsed TOML. Each accessor returns a value of the expected type or reports an error.

mod amount;
mod value;

use std::ops::Range;

use toml::Spanned;
use toml::de::{DeString, DeTable};
use tsinfra_model::stack::nearest::nearest;
pub(super) use value::Value;

use crate::diagnostics::{ErrorCode, StackError, quoted};
use crate::findings::{ErrorLog, KeyPath};
use crate::keys::{Key, aliases, helm};

/// The key of `[[moved]]`, a stack's only top-level array of tables. Its entries are identified by index, not by name.
pub(super) const MOVED: &str = "moved";

/// A table with a fixed set of valid keys.
pub(super) struct TomlTable<'a> {
    path: KeyPath,
    span: Range<usize>,
    entries: &'a DeTable<'a>,
    keys: Vec<&'static str>,
}

impl<'a> TomlTable<'a> {
    pub(super) fn root(
        entries: &'a DeTable<'a>,
        keys: &[&'static str],
        findings: &mut ErrorLog,
    ) -> Self {
        Self::open(Vec::new(), 0..0, entries, keys.to_vec(), findings)
    }

    /// Opens `value` as a table, or reports a type error.
    pub(super) fn from_value(
        value: &Value<'a>,
        keys: &[Key],
        findings: &mut ErrorLog,
    ) -> Option<Self> {
        let entries = value.entries(findings)?;
        let keys = keys.iter().map(|key| key.name).collect();
        Some(Self::open(value.path().clone(), value.span(), entries, keys, findings))
    }

    /// Wraps a table and reports its unknown keys.
    fn open(
        path: KeyPath,
        span: Range<usize>,
        entries: &'a DeTable<'a>,
        keys: Vec<&'static str>,
        findings: &mut ErrorLog,
    ) -> Self {
        let table = Self { path, span, entries, keys };
        for (key, value) in entries {
            if !table.keys.contains(&key.get_ref().as_ref()) {
                table.report_unknown_key(key, value.get_ref().is_table(), findings);
            }
        }
        table
    }

    fn report_unknown_key(
        &self,
        key: &Spanned<DeString<'_>>,
        is_table: bool,
        findings: &mut ErrorLog,
    ) {
        // A parent table appears in several headers, so one header can misspell a key that is also present.
        let candidates = self.keys.iter().copied();
        let candidates = candidates.filter(|key| is_table || !self.entries.contains_key(*key));
        let is_in_cluster = self.path.first().is_some_and(|root| root == "cluster");
        let advice = helm::advice(key.get_ref()).filter(|_| is_in_cluster);
        let suggestion = nearest(key.get_ref(), candidates.clone()).or_else(|| {
            aliases::key_for_alias(key.get_ref(), candidates).filter(|_| advice.is_none())
        });
        let list: Vec<String> = self.keys.iter().map(|key| format!("`{key}`")).collect();
        let are = if list.len() == 1 { "only valid key is" } else { "valid keys are" };
        let list = list.join(", ");
        let help = match suggestion {
            Some(suggestion) => format!("did you mean `{suggestion}`? The {are} {list}"),
            None => advice.map_or_else(|| format!("the {are} {list}"), str::to_owned),
        };
        let message = format!("unknown key {} in {}", quoted(key.get_ref()), self.title());
        let error = StackError::new(message).label(key.span(), "unknown key").help(help);
        findings.report(error.code(ErrorCode::UnknownKey));
        if let Some(suggestion) = suggestion {
            // Avoid also reporting the key as missing.
            findings.mark_invalid(&self.path_of(suggestion));
        }
    }

    /// Returns the table's name for error messages.
    fn title(&self) -> String {
        if self.path.is_empty() {
            return "the stack".to_owned();
        }
        if let [list, _index] = self.path.as_slice()
            && list == MOVED
        {
            return quoted(&format!("[[{list}]]"));
        }
        quoted(&format!("[{}]", self.path.join(".")))
    }

    /// Returns the span of the table's header, or of the inline table.
    pub(super) fn span(&self) -> Range<usize> {
        self.span.clone()
    }

    pub(super) fn path(&self) -> &KeyPath {
        &self.path
    }

    pub(super) fn path_of(&self, key: &str) -> KeyPath {
        let mut path = self.path.clone();
        path.push(key.to_owned());
        path
    }

    pub(super) fn has(&self, key: &str) -> bool {
        self.entries.contains_key(key)
    }

    pub(super) fn get(&self, key: &'static str, findings: &mut ErrorLog) -> Option<Value<'a>> {
        assert!(self.keys.contains(&key), "{key} is not among the keys of {}", self.title());
        let (name, value) = self.entries.get_key_value(key)?;
        Some(Value::new(self.path_of(key), name.span(), value, findings))
    }

    /// Returns the value of a required key, or reports it as missing. `example` shows what to add.
    pub(super) fn require(
        &self,
        key: &'static str,
        example: &str,
        findings: &mut ErrorLog,
    ) -> Option<Value<'a>> {
        let value = self.get(key, findings);
        if value.is_none() {
            // The key may be misspelled, or on a line with a syntax error.
            let is_missing = findings.is_path_reachable(&self.path_of(key));
            findings.mark_invalid(&self.path_of(key));
            if is_missing {
                let message = match self.path.as_slice() {
                    [] => format!("missing required table `[{key}]`"),
                    _ => format!("missing required key `{key}` in {}", self.title()),
                };
                let error = StackError::new(message).label(self.span(), format!("missing `{key}`"));
                findings.report_conflict(
                    error.help(format!("add {example}")).code(ErrorCode::MissingKey),
                );
            }
        }
        value
    }
}
