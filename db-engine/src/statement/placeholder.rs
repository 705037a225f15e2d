//! Placeholders: the parts of a statement that are replaced before it is sent or shown. Only engine
//! code creates placeholders, so user text from a stack file is never mistaken for one.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::{HIDDEN, Statement};
use crate::secret::SecretKey;

/// A byte range of [`Statement::text`] that is replaced before the statement is sent or shown.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Placeholder {
    start: usize,
    end: usize,
    value: Parameter,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Parameter {
    /// The id of the member with this address. A member gets its id when it joins, which can be
    /// after the plan was made.
    MemberId(String),
    /// A string literal with the value from a Secret.
    Secret(SecretKey),
    /// A string literal with a user's password, from the Secret with this name.
    Password(String),
    /// Text that is sent unchanged, but never shown.
    Sensitive,
}

impl Statement {
    #[must_use]
    pub fn then(mut self, text: &str) -> Self {
        self.text.push_str(text);
        self
    }

    #[must_use]
    pub fn member_id(self, address: &str) -> Self {
        self.placeholder(&format!("<{address}>"), Parameter::MemberId(address.to_owned()))
    }

    /// Appends a string literal with the value from a Secret.
    #[must_use]
    pub fn secret(self, secret: &SecretKey) -> Self {
        self.placeholder(&format!("'{secret}'"), Parameter::Secret(secret.clone()))
    }

    /// Appends a string literal with the password in a user's Secret.
    #[must_use]
    pub fn password(self, secret: &str) -> Self {
        self.placeholder(&format!("'{HIDDEN}'"), Parameter::Password(secret.to_owned()))
    }

    #[must_use]
    pub fn sensitive(self, text: &str) -> Self {
        self.placeholder(text, Parameter::Sensitive)
    }

    fn placeholder(mut self, text: &str, value: Parameter) -> Self {
        let (start, end) = (self.text.len(), self.text.len() + text.len());
        self.placeholders.push(Placeholder { start, end, value });
        self.then(text)
    }

    pub fn parameters(&self) -> impl Iterator<Item = &Parameter> {
        self.placeholders.iter().map(|placeholder| &placeholder.value)
    }

    /// The statement with each placeholder replaced by the text that `fill` returns. For `None`,
    /// the placeholder stays.
    #[must_use]
    pub fn filled(&self, fill: impl Fn(&Parameter) -> Option<String>) -> Self {
        self.replaced(fill, Self::then)
    }

    /// Replaces each placeholder with the text that `fill` returns, and marks that text to be
    /// redacted in all output.
    #[must_use]
    pub fn with_sensitive(&self, fill: impl Fn(&Parameter) -> Option<String>) -> Self {
        self.replaced(fill, Self::sensitive)
    }

    fn replaced(
        &self,
        fill: impl Fn(&Parameter) -> Option<String>,
        append: fn(Self, &str) -> Self,
    ) -> Self {
        let mut filled = Self { text: String::new(), placeholders: Vec::new(), ..self.clone() };
        // A saved plan can contain invalid offsets.
        let slice = |range: Range<usize>| self.text.get(range).unwrap_or_default();
        let mut from = 0;
        for Placeholder { start, end, value } in &self.placeholders {
            filled = filled.then(slice(from..*start));
            filled = match fill(value) {
                Some(text) => append(filled, &text),
                None => filled.placeholder(slice(*start..*end), value.clone()),
            };
            from = *end;
        }
        filled.then(slice(from..self.text.len()))
    }

    /// The statement's text with sensitive values redacted, for plans, logs and errors.
    pub fn redacted(&self) -> String {
        self.filled(|parameter| (*parameter == Parameter::Sensitive).then(|| HIDDEN.to_owned()))
            .text
    }

    /// Adds member id placeholders to a statement from a plan older than format 1.15. Such plans
    /// mark a member only by `<ADDRESS>` in the text. `is_member` returns true for a member's
    /// address.
    #[must_use]
    pub fn with_legacy_placeholders(&self, is_member: impl Fn(&str) -> bool) -> Self {
        let mut parts = self.text.split('<');
        let start = Self { text: parts.next().unwrap_or_default().to_owned(), ..self.clone() };
        parts.fold(start, |statement, part| {
            match part.split_once('>').filter(|parts| is_member(parts.0)) {
                Some((address, rest)) => statement.member_id(address).then(rest),
                None => statement.then("<").then(part),
            }
        })
    }
}
