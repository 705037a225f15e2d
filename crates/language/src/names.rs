//! Validators for Kubernetes names, labels and annotations. Each returns the reason for a rejection.

/// The longest DNS label, and the longest label value.
pub(super) const LABEL_MAX: usize = 63;

const SUBDOMAIN_MAX: usize = 253;

pub(super) const DNS_LABEL_HELP: &str =
    "use only `a-z`, `0-9` and `-`, and start and end with a letter or a digit";

pub(super) const SERVICE_LABEL_HELP: &str =
    "use only `a-z`, `0-9` and `-`, and start with a letter";

pub(super) const SUBDOMAIN_HELP: &str = "use only `a-z`, `0-9`, `-` and `.`";

pub(super) const LABEL_HELP: &str =
    "use only letters, digits, `-`, `_` and `.`, and start and end with a letter or a digit";

/// Validates a DNS-1123 label: at most 63 of `a-z`, `0-9` and `-`, with a letter or digit at both ends.
pub(super) fn dns_label(name: &str) -> Result<(), String> {
    if name.is_empty() {
        return Err("must not be empty".to_owned());
    }
    if let Some(c) = name.chars().find(|c| !matches!(c, 'a'..='z' | '0'..='9' | '-')) {
        return Err(format!("{} is not allowed", describe_char(c)));
    }
    if name.starts_with('-') || name.ends_with('-') {
        return Err("must not start or end with `-`".to_owned());
    }
    check_length(name, LABEL_MAX)
}

/// Validates a Service name: a DNS label that starts with a letter (DNS-1035).
pub(super) fn service_label(name: &str) -> Result<(), String> {
    dns_label(name)?;
    if name.starts_with(|c: char| c.is_ascii_digit()) {
        return Err("a Service name must not start with a digit".to_owned());
    }
    Ok(())
}

/// Validates a DNS-1123 subdomain: DNS labels joined by dots.
pub(super) fn subdomain(name: &str) -> Result<(), String> {
    check_length(name, SUBDOMAIN_MAX)?;
    if !name.is_empty() && name.split('.').any(str::is_empty) {
        return Err("must not start or end with `.`, or contain `..`".to_owned());
    }
    name.split('.').try_for_each(dns_label)
}

/// Validates a provisioner name: a domain with an optional `/name`, such as `rancher.io/local-path`.
pub(super) fn provisioner(name: &str) -> Result<(), String> {
    match name.split_once('/') {
        Some((domain, name)) => subdomain(domain).and_then(|()| label_value(name)),
        None => subdomain(name),
    }
}

/// Validates a node's `kubernetes.io/hostname`, which must also be a valid label value.
pub(super) fn node(name: &str) -> Result<(), String> {
    subdomain(name)?;
    check_length(name, LABEL_MAX)
}

/// Validates a label or annotation key: `name` or `prefix/name`.
pub(super) fn label_key(key: &str) -> Result<(), String> {
    let name = match key.split_once('/') {
        Some((prefix, name)) => {
            subdomain(prefix).map_err(|reason| format!("{reason} (in the prefix before `/`)"))?;
            name
        }
        None => key,
    };
    if name.is_empty() {
        return Err("must not be empty".to_owned());
    }
    label_value(name)
}

/// Validates a label value: empty, or letters, digits, `-`, `_` and `.` with a letter or digit at both ends.
pub(super) fn label_value(value: &str) -> Result<(), String> {
    let inner = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    if let Some(c) = value.chars().find(|c| !inner(*c)) {
        return Err(format!("{} is not allowed", describe_char(c)));
    }
    let edge = |c: char| !c.is_ascii_alphanumeric();
    if value.starts_with(edge) || value.ends_with(edge) {
        return Err("must start and end with a letter or a digit".to_owned());
    }
    check_length(value, LABEL_MAX)
}

/// Checks that `text` is at most `max` bytes long.
pub(super) fn check_length(text: &str, max: usize) -> Result<(), String> {
    if text.len() > max {
        return Err(format!("too long ({} characters, the limit is {max})", text.chars().count()));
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

/// Returns "Greek" or "Cyrillic" for a letter of those alphabets, which are easy to mistake for Latin letters.
fn script(letter: char) -> Option<&'static str> {
    match letter {
        '\u{370}'..='\u{3ff}' => Some("Greek"),
        '\u{400}'..='\u{4ff}' => Some("Cyrillic"),
        _ => None,
    }
}

/// Checks that `text` is not empty and has no control characters.
pub(super) fn printable(text: &str) -> Result<(), String> {
    if text.is_empty() {
        return Err("must not be empty".to_owned());
    }
    if text.chars().any(char::is_control) {
        return Err("must not contain control characters".to_owned());
    }
    Ok(())
}
