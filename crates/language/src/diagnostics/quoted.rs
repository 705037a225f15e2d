//! Makes user text safe to print: escapes control characters and redacts secrets.

use tsinfra_model::wording::escape_untrusted;

use crate::lookalikes;

const QUOTE_CHARS_MAX: usize = 60;

/// Escapes and truncates user text, and puts it in backticks.
pub(crate) fn quoted(text: &str) -> String {
    match text.char_indices().nth(QUOTE_CHARS_MAX) {
        Some((end, _)) => format!("`{}...`", escape_untrusted(&text[..end])),
        None => format!("`{}`", escape_untrusted(text)),
    }
}

/// Masks secrets in a line of source text, preserving byte offsets. Masks the value after a key
/// such as `password`, with or without `=` or `:`, and any part of that value that continues from
/// an earlier line.
///
/// A line with a secret is always an error, because no stack key accepts one, but the error must
/// not print the secret.
pub(crate) fn redact_line(line: &str, open: OpenValue) -> String {
    if let Some(delimiter) = still_open(line, open) {
        let end = line.find(delimiter).unwrap_or(line.len());
        let stars = line[..end].bytes().map(|_| '*');
        return stars.chain(line[end..].chars()).collect();
    }
    // Treat typographic quotes as TOML quotes, so that their content is also redacted.
    let normalized = lookalikes::normalize(line);
    let Some(from) = first_secret_offset(&normalized) else { return line.to_owned() };
    let bare_value_start = value_without_separator(&normalized).unwrap_or(normalized.len());
    let line = normalized;
    let (mut inside, mut escaped, mut after_separator, mut bare) = (None, false, false, false);
    let mut redacted = String::with_capacity(line.len());
    for (at, c) in line.char_indices() {
        // Redact an unquoted value up to the end of the line.
        bare |= after_separator && !c.is_whitespace() && !matches!(c, '"' | '\'' | '{' | '[');
        bare |= at >= bare_value_start;
        if bare {
            redacted.push_str(&"*".repeat(c.len_utf8()));
            continue;
        }
        if !c.is_whitespace() {
            after_separator = inside.is_none() && at >= from && matches!(c, '=' | ':');
        }
        match inside {
            None if matches!(c, '"' | '\'') => inside = Some(c),
            Some(delimiter) if delimiter == c && !escaped => inside = None,
            Some(delimiter) => {
                escaped = delimiter == '"' && c == '\\' && !escaped;
                if at >= from {
                    redacted.push_str(&"*".repeat(c.len_utf8()));
                    continue;
                }
            }
            None => {}
        }
        redacted.push(c);
    }
    redacted
}

/// Returns the offset of a secret that follows its key without `=` or `:`, as in
/// `password hunter2`. Inside a comment, the secret must be the last word, because anything longer
/// is prose.
fn value_without_separator(line: &str) -> Option<usize> {
    let comment = line.find('#').unwrap_or(line.len());
    let lower = line.to_ascii_lowercase();
    let after_key = |at: usize| {
        let is_key_char =
            |c: char| c.is_alphanumeric() || matches!(c, '_' | '-' | '.' | '"' | '\'');
        let end = at + line[at..].find(|c| !is_key_char(c))?;
        let value = end + line[end..].find(|c: char| !c.is_whitespace())?;
        let is_value = value > end && !line[value..].starts_with(PUNCTUATION);
        let is_prose = at > comment && line[value..].trim_end().contains(char::is_whitespace);
        (is_value && !is_prose).then_some(value)
    };
    let found = |word: &&str| secret_offsets(&lower, word).find_map(after_key);
    SECRET_WORDS.iter().filter_map(found).min()
}

/// Characters that cannot start an unquoted secret after a key. Quoted and bracketed values are
/// redacted by other rules.
const PUNCTUATION: [char; 13] = ['=', ':', ',', ';', '#', '|', ')', ']', '}', '{', '[', '"', '\''];

/// The terminator of an unfinished multi-line value that may be a secret.
pub(crate) type OpenValue = Option<&'static str>;

/// A marker used in place of a closing delimiter when a secret value takes up the whole next line.
const NEXT_LINE: &str = "\n";

/// A marker used in place of a closing delimiter when a secret is a YAML block, which spans all
/// following indented lines.
const BLOCK: &str = "\n\n";

/// Returns the terminator of the multi-line secret `open` if the secret continues into `line`, or
/// else `None`.
pub(super) fn still_open(line: &str, open: OpenValue) -> OpenValue {
    let continues = line.trim().is_empty() || line.starts_with([' ', '\t']);
    open.filter(|delimiter| *delimiter != BLOCK || continues)
}

/// Returns the terminator of a possibly secret value that is still unfinished at the end of `line`,
/// if any.
pub(super) fn open_after(line: &str, open: OpenValue) -> OpenValue {
    match still_open(line, open) {
        Some(BLOCK) => Some(BLOCK),
        Some(NEXT_LINE) => open.filter(|_| line.trim().is_empty()),
        Some(delimiter) => open.filter(|_| !line.contains(delimiter)),
        None => {
            let from = first_secret_offset(line)?;
            let odd = |delimiter: &&str| line[from..].matches(*delimiter).count() % 2 == 1;
            let text = ["\"\"\"", "'''"].into_iter().find(odd);
            // Ignore comments, because prose may end with a colon.
            let code = line.split('#').next().and_then(|code| code.get(from..));
            text.or_else(|| match code?.trim_end().chars().next_back()? {
                '|' | '>' => Some(BLOCK),
                '=' | ':' => Some(NEXT_LINE),
                '[' => Some("]"),
                _ => None,
            })
        }
    }
}

const SECRET_WORDS: [&str; 8] =
    ["pass", "pwd", "token", "secret", "credential", "accesskey", ".key", "license"];

/// Returns the offsets of `word` in a lowercase line, skipping matches that are not secrets, such
/// as `pass` in `passed`.
fn secret_offsets<'a>(lower: &'a str, word: &'a str) -> impl Iterator<Item = usize> + use<'a> {
    const HARMLESS: [&str; 4] = ["passed", "passes", "passing", "passive"];
    let offsets = lower.match_indices(word).map(|(at, _)| at);
    offsets.filter(move |at| match word {
        // Image pull Secrets are only referenced by name.
        "secret" => !lower[..*at].ends_with("pull_"),
        "pass" => !HARMLESS.iter().any(|word| lower[*at..].starts_with(word)),
        _ => true,
    })
}

/// Returns the offset of the first hint that a line holds a secret: a word such as `token`, or a
/// URL with credentials.
fn first_secret_offset(line: &str) -> Option<usize> {
    const SHORTEST: usize = 3;
    // Fast path for files with a million short lines.
    let mut runs = line.split(|c: char| !c.is_ascii_alphabetic());
    if !runs.any(|letters| letters.len() >= SHORTEST) {
        return None;
    }
    let lower = line.to_ascii_lowercase();
    let first = |word: &&str| secret_offsets(&lower, word).next();
    // A URL may contain a password before its host.
    let address = line.rfind('@').and_then(|at| line[..at].find("://"));
    SECRET_WORDS.iter().filter_map(first).chain(address).min()
}
