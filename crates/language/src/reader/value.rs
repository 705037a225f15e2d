//! Typed accessors for a single TOML value.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use toml::Spanned;
use toml::de::{DeInteger, DeTable, DeValue};
use tsinfra_model::stack::nearest::nearest;

use crate::diagnostics::{ErrorCode, StackError, quoted};
use crate::findings::{ErrorLog, KeyPath, KeySpans};
use crate::lookalikes;

/// A TOML value with its key path and span. An accessor that fails reports the error to [`ErrorLog`].
pub(crate) struct Value<'a> {
    path: KeyPath,
    key: Range<usize>,
    value: &'a Spanned<DeValue<'a>>,
}

impl<'a> Value<'a> {
    pub(super) fn new(
        path: KeyPath,
        key: Range<usize>,
        value: &'a Spanned<DeValue<'a>>,
        findings: &mut ErrorLog,
    ) -> Self {
        findings.record_spans(&path, KeySpans { key: key.clone(), value: value.span() });
        Self { path, key, value }
    }

    /// Returns the value of `key` if this is a table that contains it. Does not validate the other keys.
    pub(crate) fn get(&self, key: &str, findings: &mut ErrorLog) -> Option<Self> {
        let DeValue::Table(entries) = self.value.get_ref() else { return None };
        let (name, value) = entries.get_key_value(key)?;
        let path = self.path.iter().cloned().chain([key.to_owned()]).collect();
        Some(Self::new(path, name.span(), value, findings))
    }

    pub(crate) fn span(&self) -> Range<usize> {
        self.value.span()
    }

    pub(crate) fn key_span(&self) -> Range<usize> {
        self.key.clone()
    }

    pub(crate) fn path(&self) -> &KeyPath {
        &self.path
    }

    /// Returns the last key of the path, quoted for error messages.
    pub(crate) fn name(&self) -> String {
        quoted(self.path.last().map_or("", String::as_str))
    }

    /// Reports an error at this value, and marks the value as invalid.
    pub(crate) fn report_invalid(
        &self,
        message: impl Into<String>,
        label: impl Into<String>,
        help: impl Into<String>,
        findings: &mut ErrorLog,
    ) {
        let error = StackError::new(message).label(self.span(), label).help(help);
        findings.report_invalid(&self.path, error);
    }

    pub(super) fn raw(&self) -> &DeValue<'a> {
        self.value.get_ref()
    }

    pub(super) fn report_wrong_type(&self, expected: &str, help: &str, findings: &mut ErrorLog) {
        let actual = describe_type(self.value.get_ref());
        let message = format!("{} must be {expected}, not {actual}", self.name());
        let error = StackError::new(message).label(self.span(), actual).help(help);
        findings.report_invalid(&self.path, error.code(ErrorCode::WrongType));
    }

    /// Returns whether the value is a string, for keys that accept several types.
    pub(crate) fn is_text(&self) -> bool {
        matches!(self.value.get_ref(), DeValue::String(_))
    }

    /// Reads a string, without leading or trailing whitespace.
    pub(crate) fn text(&self, findings: &mut ErrorLog) -> Option<String> {
        match self.value.get_ref() {
            DeValue::String(text) => Some(lookalikes::trim_invisible(text)),
            DeValue::Integer(_)
            | DeValue::Float(_)
            | DeValue::Boolean(_)
            | DeValue::Datetime(_) => {
                self.report_wrong_type("a string", "put it in quotes", findings);
                None
            }
            DeValue::Array(_) | DeValue::Table(_) => {
                self.report_wrong_type("a string", "use one string, in quotes", findings);
                None
            }
        }
    }

    /// Reads a string that satisfies `rule`. `what` names the expected value, and `help` describes its format.
    pub(crate) fn validated_text(
        &self,
        what: &str,
        rule: impl Fn(&str) -> Result<(), String>,
        help: &str,
        findings: &mut ErrorLog,
    ) -> Option<String> {
        let text = self.text(findings)?;
        self.validate(text, what, rule, help, findings)
    }

    /// Like [`Self::validated_text`], but accepts any scalar, because users write numbers and `true` without quotes.
    pub(crate) fn validated_scalar(
        &self,
        what: &str,
        rule: impl Fn(&str) -> Result<(), String>,
        help: &str,
        findings: &mut ErrorLog,
    ) -> Option<String> {
        let text = self.setting(findings)?;
        self.validate(text, what, rule, help, findings)
    }

    fn validate(
        &self,
        text: String,
        what: &str,
        rule: impl Fn(&str) -> Result<(), String>,
        help: &str,
        findings: &mut ErrorLog,
    ) -> Option<String> {
        let Err(reason) = rule(&text) else { return Some(text) };
        // If only the ASCII form is valid, assume that the user meant it.
        let ascii = lookalikes::to_ascii(&text);
        if rule(&ascii).is_ok() {
            return Some(ascii);
        }
        let message = format!("invalid {what} {}: {reason}", quoted(&text));
        self.report_invalid(message, "invalid value", help, findings);
        None
    }

    pub(crate) fn boolean(&self, findings: &mut ErrorLog) -> Option<bool> {
        let word = match self.value.get_ref() {
            DeValue::Boolean(flag) => return Some(*flag),
            DeValue::String(text) => lookalikes::fold_keyword(text),
            _ => String::new(),
        };
        if let Ok(flag) = word.parse() {
            return Some(flag);
        }
        self.report_wrong_type(
            "`true` or `false`",
            "use `true` or `false`, without quotes",
            findings,
        );
        None
    }

    /// Reads an integer within `bounds`. `help` is the help text for a value out of range.
    pub(crate) fn number(
        &self,
        bounds: RangeInclusive<i64>,
        help: &str,
        findings: &mut ErrorLog,
    ) -> Option<i64> {
        let Some(number) = as_integer(self.value.get_ref()) else {
            self.report_wrong_type("an integer", "use an integer, without quotes", findings);
            return None;
        };
        let number = i64::try_from(number).ok();
        if let Some(number) = number.filter(|number| bounds.contains(number)) {
            return Some(number);
        }
        let (min, max) = bounds.into_inner();
        let message = format!("{} must be between {min} and {max}", self.name());
        self.report_invalid(message, "out of range", help, findings);
        None
    }

    /// Returns whether the value is the string `word`, ignoring case and punctuation.
    pub(crate) fn is_keyword(&self, word: &str) -> bool {
        match self.value.get_ref() {
            DeValue::String(text) => {
                lookalikes::fold_keyword(text).trim().eq_ignore_ascii_case(word)
            }
            _ => false,
        }
    }

    /// Reads one of a fixed set of keywords. `what` names the choice in error messages.
    pub(crate) fn keyword<T: Copy>(
        &self,
        what: &str,
        words: &[(&str, T)],
        findings: &mut ErrorLog,
    ) -> Option<T> {
        self.keyword_described(what, words, |_| Some(String::new()), findings)
    }

    /// Returns the keyword that a misspelled value most likely refers to.
    pub(crate) fn nearest_keyword<T: Copy>(&self, words: &[(&str, T)]) -> Option<T> {
        let DeValue::String(text) = self.value.get_ref() else { return None };
        let suggestion = nearest(text, words.iter().map(|(word, _)| *word))?;
        words.iter().find(|(word, _)| *word == suggestion).map(|(_, choice)| *choice)
    }

    /// Like [`Self::keyword`], but describes each keyword in the help text. Keywords for which `meaning` returns `None` are
    /// accepted but not suggested.
    pub(crate) fn keyword_described<T: Copy>(
        &self,
        what: &str,
        words: &[(&str, T)],
        meaning: impl Fn(T) -> Option<String>,
        findings: &mut ErrorLog,
    ) -> Option<T> {
        let offered = words.iter().filter_map(|(word, choice)| Some((*word, meaning(*choice)?)));
        let offered: Vec<(&str, String)> = offered.collect();
        let list = one_of(offered.iter().map(|(word, meaning)| match meaning.as_str() {
            "" => format!("`{word}`"),
            meaning => format!("`{word}` ({meaning})"),
        }));
        let DeValue::String(text) = self.value.get_ref() else {
            self.report_wrong_type("a string", &format!("use {list}"), findings);
            return None;
        };
        let typed = lookalikes::fold_keyword(text);
        if let Some((_, choice)) =
            words.iter().find(|(word, _)| lookalikes::fold_keyword(word) == typed)
        {
            return Some(*choice);
        }
        let by_meaning =
            offered.iter().find(|(_, meaning)| lookalikes::fold_keyword(meaning) == typed);
        let by_meaning = by_meaning.filter(|_| !typed.is_empty()).map(|(word, _)| *word);
        let suggestion =
            by_meaning.or_else(|| nearest(text, offered.iter().map(|(word, _)| *word)));
        let help = match suggestion {
            Some(suggestion) if words.len() > 1 => {
                format!("did you mean `{suggestion}`? Use {list}")
            }
            _ => format!("use {list}"),
        };
        let message = format!("unknown {what} {}", quoted(text));
        self.report_invalid(message, format!("unknown {what}"), help, findings);
        None
    }

    /// Reads a table whose keys are user-defined names.
    pub(crate) fn named_entries(&self, findings: &mut ErrorLog) -> Vec<(String, Value<'a>)> {
        let mut values = Vec::new();
        for (key, value) in self.entries(findings).into_iter().flatten() {
            let name = key.get_ref().clone().into_owned();
            let mut path = self.path.clone();
            path.push(name.clone());
            values.push((name, Value::new(path, key.span(), value, findings)));
        }
        values
    }

    pub(super) fn entries(&self, findings: &mut ErrorLog) -> Option<&'a DeTable<'a>> {
        match self.value.get_ref() {
            DeValue::Table(entries) => return Some(entries),
            DeValue::Array(array) if array.iter().any(|item| item.get_ref().is_table()) => {
                let help = "use single brackets and give each table a name, as in `[TABLE.NAME]`";
                self.report_wrong_type("a table", help, findings);
            }
            _ => {
                let name = self.path.last().map_or("", String::as_str);
                let help = format!("use `{name} = {{ ... }}` or a `[...]` table header");
                self.report_wrong_type("a table", &help, findings);
            }
        }
        None
    }

    pub(crate) fn list(&self, findings: &mut ErrorLog) -> Vec<Value<'a>> {
        let DeValue::Array(items) = self.value.get_ref() else {
            let help = match self.value.get_ref() {
                DeValue::Table(_) => {
                    "start each entry with a header in double brackets, as in `[[NAME]]`"
                }
                _ => "enclose it in `[` and `]`",
            };
            self.report_wrong_type("an array", help, findings);
            return Vec::new();
        };
        let mut values = Vec::new();
        for (index, item) in items.iter().enumerate() {
            let mut path = self.path.clone();
            path.push(index.to_string());
            values.push(Value::new(path, item.span(), item, findings));
        }
        values
    }

    /// Converts a value to JSON without checking it. Kubernetes has no floats or dates in the fields that a stack passes on.
    pub(crate) fn json(&self) -> serde_json::Value {
        to_json(self.raw())
    }

    pub(crate) fn string_map(&self, findings: &mut ErrorLog) -> BTreeMap<String, String> {
        let mut texts = BTreeMap::new();
        for (name, value) in self.named_entries(findings) {
            if let Some(text) = value.setting(findings) {
                texts.insert(name, text);
            }
        }
        texts
    }

    /// Reads any scalar as a string for an engine's configuration.
    pub(crate) fn setting(&self, findings: &mut ErrorLog) -> Option<String> {
        let text = lookalikes::trim_invisible(&self.scalar(findings)?);
        // Other programs do not parse full-width digits as a number.
        let ascii = lookalikes::to_ascii(&text);
        Some(if ascii.parse::<f64>().is_ok() { ascii } else { text })
    }

    /// True if the value is a table written in braces or under a `[header]`. False for a table implied by dotted keys, which is
    /// recognized by having the same span as its key.
    pub(crate) fn is_inline_table(&self) -> bool {
        self.value.get_ref().is_table() && self.span() != self.key_span()
    }

    /// Reconstructs an unquoted dotted name that TOML parsed as nested tables.
    pub(crate) fn dotted_name(&self, name: &str) -> Option<String> {
        let (mut dotted, mut value) = (name.to_owned(), self.value.get_ref());
        while let DeValue::Table(table) = value {
            let (name, inner) = table.iter().next()?;
            dotted = format!("{dotted}.{}", name.get_ref());
            value = inner.get_ref();
        }
        matches!(self.value.get_ref(), DeValue::Table(_)).then_some(dotted)
    }

    /// Reads any scalar as a string. Strings are returned verbatim.
    pub(crate) fn scalar(&self, findings: &mut ErrorLog) -> Option<String> {
        match self.value.get_ref() {
            DeValue::String(text) => return Some(text.clone().into_owned()),
            DeValue::Boolean(flag) => return Some(flag.to_string()),
            DeValue::Integer(integer) => match parse_integer(integer) {
                Some(number) => return Some(number.to_string()),
                None => {
                    let message = format!("the integer in {} is too large", self.name());
                    self.report_invalid(
                        message,
                        "too large",
                        "if the value is correct, put it in quotes",
                        findings,
                    );
                }
            },
            DeValue::Float(float) if float.as_str().ends_with(|c: char| c.is_ascii_digit()) => {
                return Some(float.as_str().to_owned());
            }
            DeValue::Float(_) | DeValue::Datetime(_) | DeValue::Array(_) | DeValue::Table(_) => {
                let help = "use a quoted string, a number, `true` or `false`";
                self.report_wrong_type("a scalar value", help, findings);
            }
        }
        None
    }
}

/// Joins choices as `a, b or c`.
fn one_of(choices: impl Iterator<Item = String>) -> String {
    let choices: Vec<String> = choices.collect();
    match choices.split_last() {
        Some((last, [])) => last.clone(),
        Some((last, before)) => format!("{} or {last}", before.join(", ")),
        None => String::new(),
    }
}

/// Returns the value as an integer, also if it is quoted or has a zero fraction. An integer literal that overflows
/// becomes `i128::MAX`.
fn as_integer(value: &DeValue<'_>) -> Option<i128> {
    match value {
        DeValue::Integer(integer) => Some(parse_integer(integer).unwrap_or(i128::MAX)),
        DeValue::Float(float) => {
            let (number, fraction) = float.as_str().split_once('.')?;
            number.parse().ok().filter(|_| fraction.bytes().all(|digit| digit == b'0'))
        }
        DeValue::String(text) => lookalikes::to_ascii(text).parse().ok(),
        _ => None,
    }
}

fn parse_integer(integer: &DeInteger<'_>) -> Option<i128> {
    i128::from_str_radix(integer.as_str(), integer.radix()).ok()
}

fn describe_type(value: &DeValue<'_>) -> &'static str {
    match value {
        DeValue::String(_) => "a string",
        DeValue::Integer(_) => "an integer",
        DeValue::Float(_) => "a float",
        DeValue::Boolean(_) => "a boolean",
        DeValue::Datetime(_) => "a date",
        DeValue::Array(_) => "an array",
        DeValue::Table(_) => "a table",
    }
}

fn to_json(value: &DeValue<'_>) -> serde_json::Value {
    match value {
        DeValue::String(text) => text.as_ref().into(),
        DeValue::Integer(integer) => {
            i64::from_str_radix(integer.as_str(), integer.radix()).ok().into()
        }
        DeValue::Boolean(flag) => (*flag).into(),
        DeValue::Float(float) => float.as_str().into(),
        DeValue::Datetime(date) => date.to_string().into(),
        DeValue::Array(items) => items.iter().map(|item| to_json(item.get_ref())).collect(),
        DeValue::Table(table) => table
            .iter()
            .map(|(key, value)| (key.get_ref().to_string(), to_json(value.get_ref())))
            .collect(),
    }
}
