//! The formats of Kubernetes names, labels and annotations, and the reasons why a string can be
//! invalid.

/// The longest DNS label, and the longest label value.
pub(super) const LABEL_MAX: usize = 63;

const SUBDOMAIN_MAX: usize = 253;

/// The reason why a string does not have the format that its key requires.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum TextError {
    #[error("must not be empty")]
    Empty,
    #[error("{} is not allowed", describe_char(*.0))]
    ForbiddenChar(char),
    #[error("too long ({length} characters, the limit is {max})")]
    TooLong { length: usize, max: usize },
    /// The string breaks a rule of one format. Holds a clause that states the rule.
    #[error("{0}")]
    Malformed(&'static str),
    #[error("{reason} (in {part})")]
    InPart { reason: Box<Self>, part: &'static str },
}

impl TextError {
    /// Attributes the error to a part of the string.
    pub(super) fn within(self, part: &'static str) -> Self {
        Self::InPart { reason: Box::new(self), part }
    }
}

/// A format of strings: its validator, and the help text for a string that the validator rejects.
#[derive(Clone, Copy)]
pub(super) struct TextFormat<'a> {
    pub(super) check: fn(&str) -> Result<(), TextError>,
    pub(super) help: &'a str,
}

pub(super) const DNS_LABEL: TextFormat<'_> = TextFormat {
    check: dns_label,
    help: "use only `a-z`, `0-9` and `-`, and start and end with a letter or a digit",
};

pub(super) const SERVICE_LABEL: TextFormat<'_> = TextFormat {
    check: service_label,
    help: "use only `a-z`, `0-9` and `-`, and start with a letter",
};

pub(super) const SUBDOMAIN: TextFormat<'_> =
    TextFormat { check: subdomain, help: "use only `a-z`, `0-9`, `-` and `.`" };

/// The name of a PriorityClass or a StorageClass. In Kubernetes, an empty name means no class.
pub(super) const CLASS_NAME: TextFormat<'_> = TextFormat {
    check: |name| if name.is_empty() { Ok(()) } else { subdomain(name) },
    ..SUBDOMAIN
};

pub(super) const LABEL_VALUE: TextFormat<'_> = TextFormat {
    check: label_value,
    help: "use only letters, digits, `-`, `_` and `.`, and start and end with a letter or a digit",
};

/// Validates a DNS-1123 label: at most 63 of `a-z`, `0-9` and `-`, with a letter or digit at both
/// ends.
pub(super) fn dns_label(name: &str) -> Result<(), TextError> {
    if name.is_empty() {
        return Err(TextError::Empty);
    }
    if let Some(c) = name.chars().find(|c| !matches!(c, 'a'..='z' | '0'..='9' | '-')) {
        return Err(TextError::ForbiddenChar(c));
    }
    if name.starts_with('-') || name.ends_with('-') {
        return Err(TextError::Malformed("must not start or end with `-`"));
    }
    check_length(name, LABEL_MAX)
}

/// Validates a Service name: a DNS label that starts with a letter (DNS-1035).
pub(super) fn service_label(name: &str) -> Result<(), TextError> {
    dns_label(name)?;
    if name.starts_with(|c: char| c.is_ascii_digit()) {
        return Err(TextError::Malformed("a Service name must not start with a digit"));
    }
    Ok(())
}

/// Validates a DNS-1123 subdomain: DNS labels joined by dots.
pub(super) fn subdomain(name: &str) -> Result<(), TextError> {
    check_length(name, SUBDOMAIN_MAX)?;
    if !name.is_empty() && name.split('.').any(str::is_empty) {
        return Err(TextError::Malformed("must not start or end with `.`, or contain `..`"));
    }
    name.split('.').try_for_each(dns_label)
}

/// Validates a provisioner name: a domain with an optional `/name`, such as
/// `rancher.io/local-path`.
pub(super) fn provisioner(name: &str) -> Result<(), TextError> {
    match name.split_once('/') {
        Some((domain, name)) => subdomain(domain).and_then(|()| label_value(name)),
        None => subdomain(name),
    }
}

/// Validates a node's `kubernetes.io/hostname`, which must also be a valid label value.
pub(super) fn node(name: &str) -> Result<(), TextError> {
    subdomain(name)?;
    check_length(name, LABEL_MAX)
}

/// Validates a label or annotation key: `name` or `prefix/name`.
pub(super) fn label_key(key: &str) -> Result<(), TextError> {
    let name = match key.split_once('/') {
        Some((prefix, name)) => {
            subdomain(prefix).map_err(|reason| reason.within("the prefix before `/`"))?;
            name
        }
        None => key,
    };
    if name.is_empty() {
        return Err(TextError::Empty);
    }
    label_value(name)
}

/// Validates a label value: empty, or letters, digits, `-`, `_` and `.` with a letter or digit at
/// both ends.
pub(super) fn label_value(value: &str) -> Result<(), TextError> {
    let inner = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    if let Some(c) = value.chars().find(|c| !inner(*c)) {
        return Err(TextError::ForbiddenChar(c));
    }
    let edge = |c: char| !c.is_ascii_alphanumeric();
    if value.starts_with(edge) || value.ends_with(edge) {
        return Err(TextError::Malformed("must start and end with a letter or a digit"));
    }
    check_length(value, LABEL_MAX)
}

/// Checks that `text` is at most `max` bytes long.
pub(super) fn check_length(text: &str, max: usize) -> Result<(), TextError> {
    if text.len() > max {
        return Err(TextError::TooLong { length: text.chars().count(), max });
    }
    Ok(())
}

fn describe_char(c: char) -> String {
    match c {
        ' ' => "a space".to_owned(),
        'A'..='Z' => format!("uppercase `{c}`"),
        c if let Some(script) = script(c) => format!("the {script} letter `{c}`"),
        c => format!("`{}`", c.escape_debug()),
    }
}

/// Returns "Greek" or "Cyrillic" for a letter of those alphabets, which are easy to mistake for
/// Latin letters.
fn script(letter: char) -> Option<&'static str> {
    match letter {
        '\u{370}'..='\u{3ff}' => Some("Greek"),
        '\u{400}'..='\u{4ff}' => Some("Cyrillic"),
        _ => None,
    }
}

/// Checks that `text` is not empty and has no control characters.
pub(super) fn printable(text: &str) -> Result<(), TextError> {
    if text.is_empty() {
        return Err(TextError::Empty);
    }
    if text.chars().any(char::is_control) {
        return Err(TextError::Malformed("must not contain control characters"));
    }
    Ok(())
}
