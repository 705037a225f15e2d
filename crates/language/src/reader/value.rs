//! Typed accessors for a single TOML value.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::{Range, RangeInclusive};

use toml::Spanned;
use toml::de::{DeInteger, DeString, DeTable, DeValue};
use tsinfra_model::stack::nearest::nearest;

use crate::diagnostics::{ErrorCode, StackError, quoted};
use crate::findings::{ErrorLog, KeyPath, KeySpans};
use crate::keys::{Key, ValueType};
use crate::lookalikes;
use crate::names::{self, TextFormat};

/// A TOML value with its key's definition, path and span. An accessor that fails reports the error
/// to the [`ErrorLog`].
pub(crate) struct Value<'a> {
    key: Key,
    path: KeyPath,
    key_span: Range<usize>,
    value: &'a Spanned<DeValue<'a>>,
    findings: &'a ErrorLog,
}

impl<'a> Value<'a> {
    pub(crate) fn new(
        key: Key,
        path: KeyPath,
        key_span: Range<usize>,
        value: &'a Spanned<DeValue<'a>>,
        findings: &'a ErrorLog,
    ) -> Self {
        findings.record_spans(&path, KeySpans { key: key_span.clone(), value: value.span() });
        Self { key, path, key_span, value, findings }
    }

    /// Returns a top-level value of a file, without validating the file's other keys.
    pub(crate) fn top_level(
        key: Key,
        name: &Spanned<DeString<'_>>,
        value: &'a Spanned<DeValue<'a>>,
        findings: &'a ErrorLog,
    ) -> Self {
        Self::new(key, vec![name.get_ref().to_string()], name.span(), value, findings)
    }

    fn child(&self, name: &str, span: Range<usize>, value: &'a Spanned<DeValue<'a>>) -> Self {
        let path = self.path.iter().cloned().chain([name.to_owned()]).collect();
        Self::new(self.key.item(), path, span, value, self.findings)
    }

    /// Returns the value of `name` if this is a table that contains it. Does not validate the other
    /// keys, and does not look up the key's definition.
    pub(crate) fn get(&self, name: &str) -> Option<Self> {
        let (key, value) = self.raw().as_table()?.get_key_value(name)?;
        Some(self.child(name, key.span(), value))
    }

    pub(super) fn key(&self) -> &Key {
        &self.key
    }

    pub(crate) fn findings(&self) -> &'a ErrorLog {
        self.findings
    }

    /// Returns whether the value, its ancestors and its descendants have no errors so far.
    pub(crate) fn is_valid(&self) -> bool {
        self.findings.is_path_valid(&self.path)
    }

    /// Returns whether the value comes from an input's default.
    pub(crate) fn is_input_default(&self) -> bool {
        self.findings.is_default(&self.span())
    }

    /// Reports an error, and marks the value as invalid.
    pub(crate) fn report(&self, error: StackError) {
        self.findings.report_invalid(&self.path, error);
    }

    pub(crate) fn span(&self) -> Range<usize> {
        self.value.span()
    }

    pub(crate) fn key_span(&self) -> Range<usize> {
        self.key_span.clone()
    }

    pub(crate) fn path(&self) -> &KeyPath {
        &self.path
    }

    /// Returns the last key of the path, quoted for error messages.
    pub(crate) fn name(&self) -> String {
        match self.path.as_slice() {
            [.., list, index] if index.parse::<usize>().is_ok() => {
                quoted(&format!("{list}[{index}]"))
            }
            path => quoted(path.last().map_or("", String::as_str)),
        }
    }

    /// Reports an error at this value, and marks the value as invalid.
    pub(crate) fn report_invalid(
        &self,
        message: impl Into<String>,
        label: impl Into<String>,
        help: impl Into<String>,
    ) {
        self.report(StackError::new(message).label(self.span(), label).help(help));
    }

    pub(super) fn raw(&self) -> &'a DeValue<'a> {
        self.value.get_ref()
    }

    pub(super) fn report_wrong_type(&self, expected: &str, help: &str) {
        let actual = describe_type(self.value.get_ref());
        let message = format!("{} must be {expected}, not {actual}", self.name());
        let error = StackError::new(message).label(self.span(), actual).help(help);
        self.report(error.code(ErrorCode::WrongType));
    }

    /// Returns whether the value is a string, for keys that accept several types.
    pub(crate) fn is_text(&self) -> bool {
        matches!(self.value.get_ref(), DeValue::String(_))
    }

    /// Reads a string, without leading or trailing whitespace.
    pub(crate) fn text(&self) -> Option<String> {
        match self.value.get_ref() {
            DeValue::String(text) => Some(lookalikes::trim_invisible(text)),
            DeValue::Integer(_)
            | DeValue::Float(_)
            | DeValue::Boolean(_)
            | DeValue::Datetime(_) => {
                self.report_wrong_type("a string", "put it in quotes");
                None
            }
            DeValue::Array(_) | DeValue::Table(_) => {
                self.report_wrong_type("a string", "use one string, in quotes");
                None
            }
        }
    }

    /// Reads a string in the given format. `what` names the expected value.
    pub(crate) fn validated_text(&self, what: &str, format: TextFormat<'_>) -> Option<String> {
        self.parse_text(what, |text| (format.check)(text).map(|()| text.to_owned()), format.help)
    }

    /// Reads a string with `parse`. `what` names the expected value, and `help` its format.
    pub(crate) fn parse_text<T, E: Display>(
        &self,
        what: &str,
        parse: impl Fn(&str) -> Result<T, E>,
        help: &str,
    ) -> Option<T> {
        self.parse(&self.text()?, what, &parse, help)
    }

    /// Like [`Self::parse_text`], but accepts any scalar, because users write numbers and `true`
    /// without quotes.
    pub(crate) fn parse_scalar<T, E: Display>(
        &self,
        what: &str,
        parse: impl Fn(&str) -> Result<T, E>,
        help: &str,
    ) -> Option<T> {
        self.parse(&self.setting()?, what, &parse, help)
    }

    fn parse<T, E: Display>(
        &self,
        text: &str,
        what: &str,
        parse: &dyn Fn(&str) -> Result<T, E>,
        help: &str,
    ) -> Option<T> {
        // If only the ASCII form is valid, assume that the user meant it.
        let parsed =
            parse(text).or_else(|reason| parse(&lookalikes::to_ascii(text)).or(Err(reason)));
        if let Err(reason) = &parsed {
            let message = format!("invalid {what} {}: {reason}", quoted(text));
            self.report_invalid(message, "invalid value", help);
        }
        parsed.ok()
    }

    /// Reads the name of a Secret.
    pub(crate) fn secret_name(&self) -> Option<String> {
        let name = self.text()?;
        let Err(reason) = names::subdomain(&name) else { return Some(name) };
        // A value that does not resemble a name may be the password itself, so do not print it.
        let is_name = |ch: char| ch.is_ascii_alphanumeric() || matches!(ch, '-' | '_' | '.');
        let has = |predicate: fn(&char) -> bool| name.chars().any(|ch| predicate(&ch));
        let is_mixed = has(char::is_ascii_uppercase) && has(char::is_ascii_digit);
        let is_shown = name.chars().all(is_name) && !is_mixed;
        let subject = if is_shown { quoted(&name) } else { format!("in {}", self.name()) };
        let message = format!("invalid Secret name {subject}: {reason}");
        let error = StackError::new(message).help(names::SUBDOMAIN.help);
        let error = if is_shown {
            error.label_unredacted(self.span(), "invalid value")
        } else {
            error.label(self.span(), "invalid value")
        };
        self.report(error);
        None
    }

    pub(crate) fn boolean(&self) -> Option<bool> {
        let word = match self.value.get_ref() {
            DeValue::Boolean(flag) => return Some(*flag),
            DeValue::String(text) => lookalikes::fold_keyword(text),
            _ => String::new(),
        };
        if let Ok(flag) = word.parse() {
            return Some(flag);
        }
        self.report_wrong_type("`true` or `false`", "use `true` or `false`, without quotes");
        None
    }

    /// Reads an integer in the range that the key declares. `help` is for a value out of range.
    pub(crate) fn number<T: TryFrom<i64>>(&self, help: &str) -> Option<T> {
        let bounds = match self.key.value_type {
            ValueType::Number(min, max) | ValueType::OddNumber(min, max) => min..=max,
            ValueType::NumberOr(max, _) => 0..=max,
            _ => unreachable!("{} is not declared as an integer", self.name()),
        };
        self.number_in(bounds, help)?.try_into().ok()
    }

    /// Like [`Self::number`], for a value whose key declares no range.
    pub(crate) fn number_in(&self, bounds: RangeInclusive<i64>, help: &str) -> Option<i64> {
        let Some(number) = as_integer(self.value.get_ref()) else {
            self.report_wrong_type("an integer", "use an integer, without quotes");
            return None;
        };
        let number = i64::try_from(number).ok();
        if let Some(number) = number.filter(|number| bounds.contains(number)) {
            return Some(number);
        }
        let (min, max) = bounds.into_inner();
        let message = format!("{} must be between {min} and {max}", self.name());
        self.report_invalid(message, "out of range", help);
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

    /// Reads one of the keywords that the key declares. `what` names the choice in error messages.
    pub(crate) fn word(&self, what: &str) -> Option<&'static str> {
        let ValueType::Keyword(words) = self.key.value_type else {
            unreachable!("{} is not declared as a keyword", self.name());
        };
        self.keyword(what, &Vec::from_iter(words().into_iter().map(|word| (word, word))))
    }

    /// Reads a keyword, and returns its meaning. `what` names the choice in error messages.
    pub(crate) fn keyword<T: Copy>(&self, what: &str, words: &[(&str, T)]) -> Option<T> {
        self.keyword_described(what, words, |_| Some(String::new()))
    }

    /// Returns the keyword that a misspelled value most likely refers to.
    pub(crate) fn nearest_keyword<T: Copy>(&self, words: &[(&str, T)]) -> Option<T> {
        let DeValue::String(text) = self.value.get_ref() else { return None };
        let suggestion = nearest(text, words.iter().map(|(word, _)| *word))?;
        words.iter().find(|(word, _)| *word == suggestion).map(|(_, choice)| *choice)
    }

    /// Like [`Self::keyword`], but describes each keyword in the help text. Keywords for which
    /// `meaning` returns `None` are accepted but not suggested.
    pub(crate) fn keyword_described<T: Copy>(
        &self,
        what: &str,
        words: &[(&str, T)],
        meaning: impl Fn(T) -> Option<String>,
    ) -> Option<T> {
        let offered = words.iter().filter_map(|(word, choice)| Some((*word, meaning(*choice)?)));
        let offered: Vec<(&str, String)> = offered.collect();
        let list = one_of(offered.iter().map(|(word, meaning)| match meaning.as_str() {
            "" => format!("`{word}`"),
            meaning => format!("`{word}` ({meaning})"),
        }));
        let DeValue::String(text) = self.value.get_ref() else {
            self.report_wrong_type("a string", &format!("use {list}"));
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
        self.report_invalid(message, format!("unknown {what}"), help);
        None
    }

    /// Reads a table whose keys are user-defined names.
    pub(crate) fn named_entries(&self) -> Vec<(String, Value<'a>)> {
        let entries = self.entries().into_iter().flatten();
        entries
            .map(|(key, value)| {
                (key.get_ref().to_string(), self.child(key.get_ref(), key.span(), value))
            })
            .collect()
    }

    pub(super) fn entries(&self) -> Option<&'a DeTable<'a>> {
        match self.value.get_ref() {
            DeValue::Table(entries) => return Some(entries),
            DeValue::Array(array) if array.iter().any(|item| item.get_ref().is_table()) => {
                let help = "use single brackets and give each table a name, as in `[TABLE.NAME]`";
                self.report_wrong_type("a table", help);
            }
            _ => {
                let name = self.path.last().map_or("", String::as_str);
                let help = format!("use `{name} = {{ ... }}` or a `[...]` table header");
                self.report_wrong_type("a table", &help);
            }
        }
        None
    }

    pub(crate) fn list(&self) -> Vec<Value<'a>> {
        let DeValue::Array(items) = self.value.get_ref() else {
            let help = match self.value.get_ref() {
                DeValue::Table(_) => {
                    "start each entry with a header in double brackets, as in `[[NAME]]`"
                }
                _ => "enclose it in `[` and `]`",
            };
            self.report_wrong_type("an array", help);
            return Vec::new();
        };
        let items = items.iter().enumerate();
        items.map(|(index, item)| self.child(&index.to_string(), item.span(), item)).collect()
    }

    /// Converts a value to JSON without checking it. Kubernetes has no floats or dates in the
    /// fields that a stack passes on.
    pub(crate) fn json(&self) -> serde_json::Value {
        to_json(self.raw())
    }

    pub(crate) fn string_map(&self) -> BTreeMap<String, String> {
        let entries = self.named_entries().into_iter();
        entries.filter_map(|(name, value)| Some((name, value.setting()?))).collect()
    }

    /// Reads any scalar as a string for an engine's configuration.
    pub(crate) fn setting(&self) -> Option<String> {
        let text = lookalikes::trim_invisible(&self.scalar()?);
        // Other programs do not parse full-width digits as a number.
        let ascii = lookalikes::to_ascii(&text);
        Some(if ascii.parse::<f64>().is_ok() { ascii } else { text })
    }

    /// True if the value is a table written in braces or under a `[header]`. False for a table
    /// implied by dotted keys, which is recognized by having the same span as its key.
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
    pub(crate) fn scalar(&self) -> Option<String> {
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
                    );
                }
            },
            DeValue::Float(float) if float.as_str().ends_with(|c: char| c.is_ascii_digit()) => {
                return Some(float.as_str().to_owned());
            }
            DeValue::Float(_) | DeValue::Datetime(_) | DeValue::Array(_) | DeValue::Table(_) => {
                let help = "use a quoted string, a number, `true` or `false`";
                self.report_wrong_type("a scalar value", help);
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

/// Returns the value as an integer, also if it is quoted or has a zero fraction. An integer literal
/// that overflows becomes `i128::MAX`.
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
