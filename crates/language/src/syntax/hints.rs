//! Specific messages for common TOML errors: unquoted strings, syntax from other languages and
//! Markdown fences.

use crate::diagnostics::{StackError, quoted, redact_line};
use crate::lookalikes;

/// Diagnoses a common error in a line, and suggests the correct TOML. `start` and `at` are the file
/// offsets of the line and of the error. Returns `None` for an unrecognized error.
pub(super) fn diagnose(line: &str, start: usize, at: usize) -> Option<StackError> {
    let (text, at) = (line.trim(), at.min(start + line.len()));
    if text.starts_with("```") {
        let error = StackError::new("unexpected Markdown code fence");
        return Some(error.label(start..start + line.len(), "here").help("remove it"));
    }
    if let Some(help) = yaml_hint(line) {
        return Some(
            StackError::new("found YAML syntax, but a stack must be TOML")
                .label(at..at + 1, "here")
                .help(help),
        );
    }
    if let Some((place, message, help)) = detect_foreign_syntax(line, at - start) {
        return Some(
            StackError::new(message).label(start + place..start + place + 1, "here").help(help),
        );
    }
    let from = line[..at - start].rfind(['=', ',', '[', '{']).map_or(0, |ch| ch + 1);
    let (before, value) = (&line[..from], leading_value(&line[from..]));
    let place = start + from + (line.len() - from - line[from..].trim_start().len());
    let place = place..place + value.len();
    if let Some(ch) = value.chars().find(|ch| !ch.is_ascii())
        && let Some((description, replacement)) = lookalikes::describe_lookalike(ch)
    {
        let error = StackError::new(format!("`{ch}` is {description}"));
        return Some(error.label(place, "here").help(format!("use `{replacement}` instead")));
    }
    let is_bare = value.starts_with(|ch: char| ch.is_alphanumeric() || ch == '/');
    if !is_bare || text.starts_with('[') || !before.ends_with(['=', ',', '[']) || is_scalar(value) {
        return None;
    }
    let key = before.strip_suffix('=').map(last_word);
    let flag = match value.to_lowercase().as_str() {
        "yes" | "on" => "true".to_owned(),
        "no" | "off" => "false".to_owned(),
        other => other.to_owned(),
    };
    let is_secret = redact_line(line, None) != line;
    let is_shown = !is_secret && value.len() <= SHOWN_MAX;
    let help = match key.filter(|key| !key.is_empty() && is_shown) {
        Some(key) if matches!(flag.as_str(), "true" | "false") => format!("use `{key} = {flag}`"),
        Some(key) => format!("use `{key} = \"{value}\"`"),
        None => "put it in quotes".to_owned(),
    };
    let subject = if is_secret { "here".to_owned() } else { quoted(value) };
    let error = StackError::new(format!("the string {subject} must be quoted"));
    Some(error.label(place, "here").help(help))
}

/// Detects syntax from other languages. Returns the offset, the message and the fix.
fn detect_foreign_syntax(line: &str, at: usize) -> Option<(usize, String, String)> {
    let hint =
        |place, message: &str, help: &str| Some((place, message.to_owned(), help.to_owned()));
    let is_in_string = |place: usize| line[..place].matches('"').count() % 2 == 1;
    let is_url = |place: usize| line[..place].ends_with(':');
    let slashes = line.split('#').next().and_then(|code| code.find("//"));
    let slashes = slashes.filter(|place| !is_in_string(*place) && !is_url(*place));
    if let Some(place) = slashes {
        return hint(place, "TOML does not support `//` comments", "start the comment with `#`");
    }
    let code = line.trim_end();
    let is_entry = code.split_once('=').is_some_and(|(key, _)| !key.contains(['{', '"', '[']));
    let brackets = |chars: [char; 2]| code.matches(chars).count();
    let is_well_formed = brackets(['[', '{']) == brackets([']', '}']);
    if code.ends_with([';', ',']) && is_entry && is_well_formed {
        let place = code.len() - 1;
        return hint(
            place,
            &format!("unexpected `{}` at the end of the line", &code[place..]),
            "remove it",
        );
    }
    if code.trim_start() == "}" || code.ends_with('{') && !code.contains('=') {
        let help = "start each table with its full name in brackets, such as `[cluster.plant]`. A \
                    table ends at the next header";
        return hint(code.len() - 1, "found HCL syntax, but a stack must be TOML", help);
    }
    let near = line.floor_char_boundary(at.saturating_sub(ESCAPE_MAX));
    if is_in_string(at)
        && let Some(place) =
            line[near..at].rfind('\\').or(line[at..].find('\\').filter(|offset| *offset == 0))
    {
        let help = "use single quotes to keep `\\` as a literal character";
        return hint(
            near + place,
            "`\\` starts an escape sequence in a double-quoted string",
            help,
        );
    }
    let (before, rest) = (&line[..at], &line[at..]);
    if rest.trim_start().starts_with(':') && before.contains('{') {
        let place = at + rest.len() - rest.trim_start().len();
        return hint(place, "expected `=`, found `:`", "use `=` instead");
    }
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|ch| ch.is_ascii_digit());
    if let Some((thousands, rest)) =
        line.split_once('=').and_then(|(_, value)| value.split_once(','))
        && is_digits(thousands.trim())
        && is_digits(leading_value(rest))
    {
        let help = format!("use `{}{}` instead", thousands.trim(), leading_value(rest));
        return Some((line.find(',')?, "a number must not contain a comma".to_owned(), help));
    }
    let number = line.split_once('=').map(|(_, value)| leading_value(value));
    let number = number.filter(|number| number.len() > 1 && is_digits(number));
    if let Some(number) = number.filter(|number| number.starts_with('0')) {
        let plain = number.trim_start_matches('0');
        let help = format!("use `{}` instead", if plain.is_empty() { "0" } else { plain });
        return Some((
            line.find('=')? + 1,
            "a number must not have leading zeros".to_owned(),
            help,
        ));
    }
    None
}

/// The length of the longest escape sequence, `\UXXXXXXXX`.
const ESCAPE_MAX: usize = 10;

/// The maximum length in bytes of a user's value that a help text quotes in its suggested fix.
const SHOWN_MAX: usize = 40;

/// Returns a help text with the TOML equivalent, if the line looks like YAML.
fn yaml_hint(line: &str) -> Option<String> {
    let is_indented = line.starts_with([' ', '\t']);
    let line = line.trim();
    let line = line.strip_prefix("- ").unwrap_or(line);
    let (key, value) = line.split_once(':')?;
    let is_name = |ch: char| ch.is_ascii_alphanumeric() || matches!(ch, '_' | '-' | '.');
    if key.is_empty() || !key.trim_end().chars().all(is_name) {
        return None;
    }
    let (key, value) = (key.trim_end(), value.split(" #").next().unwrap_or_default().trim());
    if value.is_empty() {
        let example = if is_indented { "cluster.plant.pool.data" } else { key };
        return Some(format!(
            "start each table with its full name in brackets, such as `[{example}]`"
        ));
    }
    if value.len() > SHOWN_MAX || value.starts_with(['{', '[']) && value.contains(':') {
        return Some(format!("use `{key} = ...`, and put strings in quotes"));
    }
    let is_well_formed = is_scalar(value) || value.starts_with(['"', '\'', '[', '{']);
    let value = if is_well_formed { value.to_owned() } else { format!("\"{value}\"") };
    Some(format!("the TOML equivalent is `{}`", redact_line(&format!("{key} = {value}"), None)))
}

/// Returns the value at the start of `rest`, the text after `=`.
fn leading_value(rest: &str) -> &str {
    let rest = rest.trim_start();
    rest[..rest.find([',', '}', ']', '#', ' ', '\t']).unwrap_or(rest.len())].trim_end()
}

fn last_word(text: &str) -> &str {
    text.trim_end().rsplit([' ', '\t', '{', ',']).next().unwrap_or_default()
}

/// Returns whether a value is valid TOML without quotes.
fn is_scalar(value: &str) -> bool {
    matches!(value, "true" | "false")
        || value.parse::<i64>().is_ok()
        || value.parse::<f64>().is_ok()
}
