//! Typed access to parsed TOML, driven by the definitions in `keys`. Each accessor returns a value
//! of the declared type or reports an error.

mod amount;
mod value;

use std::ops::Range;

use toml::Spanned;
use toml::de::{DeString, DeTable};
use tsinfra_model::stack::duration;
use tsinfra_model::stack::nearest::nearest;
pub(super) use value::Value;

use crate::diagnostics::{ErrorCode, StackError, quoted};
use crate::findings::{ErrorLog, KeyPath};
use crate::keys::{Key, aliases, helm};
use crate::names::TextFormat;

/// The key of `[[moved]]`, a stack's only top-level array of tables. Its entries are identified by
/// index, not by name.
const MOVED: &str = "moved";

impl<'a> Value<'a> {
    /// Opens the value as a table with the keys that its definition lists, or reports a type error.
    pub(super) fn table(&self) -> Option<TomlTable<'a>> {
        self.table_or_empty().present()
    }

    /// Like [`Self::table`], but after a type error returns an empty table that requires no key.
    pub(super) fn table_or_empty(&self) -> TomlTable<'a> {
        self.table_with(self.key().value_type.keys().unwrap_or_default())
    }

    /// Like [`Self::table_or_empty`], for a table whose keys depend on more than its definition.
    pub(super) fn table_with(&self, keys: Vec<Key>) -> TomlTable<'a> {
        TomlTable::open(self.path().clone(), self.span(), self.entries(), keys, self.findings())
    }
}

/// A table with a fixed set of valid keys.
pub(super) struct TomlTable<'a> {
    path: KeyPath,
    span: Range<usize>,
    /// The entries, or `None` if the table is absent or the value has a different type.
    entries: Option<&'a DeTable<'a>>,
    keys: Vec<Key>,
    findings: &'a ErrorLog,
}

impl<'a> TomlTable<'a> {
    pub(super) fn root(entries: &'a DeTable<'a>, keys: Vec<Key>, findings: &'a ErrorLog) -> Self {
        Self::open(Vec::new(), 0..0, Some(entries), keys, findings)
    }

    /// Wraps a table and reports its unknown keys.
    fn open(
        path: KeyPath,
        span: Range<usize>,
        entries: Option<&'a DeTable<'a>>,
        keys: Vec<Key>,
        findings: &'a ErrorLog,
    ) -> Self {
        let table = Self { path, span, entries, keys, findings };
        for (name, value) in entries.into_iter().flatten() {
            if !table.keys.iter().any(|key| key.name == name.get_ref()) {
                table.report_unknown_key(name, value.get_ref().is_table());
            }
        }
        table
    }

    fn report_unknown_key(&self, key: &Spanned<DeString<'_>>, is_table: bool) {
        // A parent table appears in several headers, so one header can misspell a key that is also
        // present.
        let candidates = self.keys.iter().map(|key| key.name);
        let candidates = candidates.filter(|key| is_table || !self.has(key));
        let is_in_cluster = self.path.first().is_some_and(|root| root == "cluster");
        let advice = helm::advice(key.get_ref()).filter(|_| is_in_cluster);
        let suggestion = nearest(key.get_ref(), candidates.clone()).or_else(|| {
            aliases::key_for_alias(key.get_ref(), candidates).filter(|_| advice.is_none())
        });
        let list: Vec<String> = self.keys.iter().map(|key| format!("`{}`", key.name)).collect();
        let are = if list.len() == 1 { "only valid key is" } else { "valid keys are" };
        let list = list.join(", ");
        let help = match suggestion {
            Some(suggestion) => format!("did you mean `{suggestion}`? The {are} {list}"),
            None => advice.map_or_else(|| format!("the {are} {list}"), str::to_owned),
        };
        let message = format!("unknown key {} in {}", quoted(key.get_ref()), self.title());
        let error = StackError::new(message).label(key.span(), "unknown key").help(help);
        self.findings.report(error.code(ErrorCode::UnknownKey));
        if let Some(suggestion) = suggestion {
            // Avoid also reporting the key as missing.
            self.findings.mark_invalid(&self.path_of(suggestion));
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

    /// Returns `None` if the table is absent, or if the value has a different type.
    pub(super) fn present(self) -> Option<Self> {
        self.entries.is_some().then_some(self)
    }

    pub(super) fn findings(&self) -> &'a ErrorLog {
        self.findings
    }

    /// Returns whether the table and its ancestors have no errors of their own.
    pub(super) fn is_reachable(&self) -> bool {
        self.findings.is_path_reachable(&self.path)
    }

    pub(super) fn path_of(&self, key: &str) -> KeyPath {
        let mut path = self.path.clone();
        path.push(key.to_owned());
        path
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.entries.is_some_and(|entries| entries.contains_key(name))
    }

    fn key(&self, name: &str) -> Key {
        let key = self.keys.iter().find(|key| key.name == name);
        *key.unwrap_or_else(|| unreachable!("{name} is not among the keys of {}", self.title()))
    }

    /// Returns the value of a key. Reports the key as missing if its definition requires it.
    pub(super) fn get(&self, name: &str) -> Option<Value<'a>> {
        self.value_of(self.entries?, self.key(name))
    }

    /// Returns the value of a key that other keys make required, or reports it as missing.
    pub(super) fn require(&self, name: &str) -> Option<Value<'a>> {
        self.value_of(self.entries?, self.key(name).required())
    }

    /// Reports a required key as missing, with `addition` in place of the key's own help.
    pub(super) fn report_if_missing(&self, name: &str, addition: &'static str) {
        if self.entries.is_some() && !self.has(name) {
            self.report_missing(&self.key(name).if_missing(addition));
        }
    }

    fn value_of(&self, entries: &'a DeTable<'a>, key: Key) -> Option<Value<'a>> {
        let entry = entries.get_key_value(key.name);
        if entry.is_none() && key.is_required {
            self.report_missing(&key);
        }
        let (name, value) = entry?;
        Some(Value::new(key, self.path_of(key.name), name.span(), value, self.findings))
    }

    fn report_missing(&self, key: &Key) {
        let (name, path) = (key.name, self.path_of(key.name));
        // The key may be misspelled, or on a line with a syntax error.
        let is_missing = self.findings.is_path_reachable(&path);
        self.findings.mark_invalid(&path);
        if !is_missing {
            return;
        }
        let message = match self.path.as_slice() {
            [] => format!("missing required table `[{name}]`"),
            _ => format!("missing required key `{name}` in {}", self.title()),
        };
        let help = match key.if_missing {
            "" => format!("add `{name} = {}`", key.error_example),
            addition => format!("add {addition}"),
        };
        let error = StackError::new(message).label(self.span.clone(), format!("missing `{name}`"));
        self.findings.report_conflict(error.help(help).code(ErrorCode::MissingKey));
    }

    /// Reads the value of a key with `read`. An absent key gives `None` or an empty collection.
    pub(super) fn read<T: Default>(&self, name: &str, read: impl FnOnce(&Value<'a>) -> T) -> T {
        self.get(name).map(|value| read(&value)).unwrap_or_default()
    }

    /// Opens a nested table. An absent or invalid table is empty, and requires no key.
    pub(super) fn table(&self, name: &str) -> Self {
        match self.get(name) {
            Some(value) => value.table_or_empty(),
            None => {
                let keys = self.key(name).value_type.keys().unwrap_or_default();
                Self::open(self.path_of(name), self.span.clone(), None, keys, self.findings)
            }
        }
    }

    pub(super) fn text(&self, name: &str, what: &str, format: TextFormat<'_>) -> Option<String> {
        self.get(name)?.validated_text(what, format)
    }

    pub(super) fn keyword<T: Copy>(
        &self,
        name: &str,
        what: &str,
        words: &[(&str, T)],
    ) -> Option<T> {
        self.get(name)?.keyword(what, words)
    }

    /// Returns whether a key is set to `true`.
    pub(super) fn flag(&self, name: &str) -> bool {
        self.read(name, Value::boolean) == Some(true)
    }

    /// Reads a duration in seconds, or returns the default that the key declares.
    pub(super) fn seconds_or_default(&self, name: &str) -> u64 {
        let default = || duration::parse_seconds(self.key(name).default.trim_matches('`')).ok();
        let seconds = self.read(name, Value::seconds).or_else(default);
        seconds.unwrap_or_else(|| unreachable!("{name} declares no default duration"))
    }
}
