//! Formats the change of one field: short values side by side, and long values as a word diff.

use serde_json::Value;
use similar::algorithms::{Capture, Compact, Replace, myers};
use similar::{ChangeTag, DiffableStr as _};
use tsinfra_model::plan::FieldChange;

use crate::render::paint::Paint;
use crate::render::text::{
    MAX_DISPLAYED_CHARS, NAME_MAX, escape_untrusted, line_width, truncate, wrap,
};

const ELLIPSIS: &str = " ... ";

/// Formats a field's change as lines that start with `indent` and fit in the line width.
pub fn lines(field: &FieldChange, indent: &str, paint: Paint) -> Vec<String> {
    let by = field.drifted_by.as_ref();
    let by = by.map_or(String::new(), |manager| {
        format!("  # set by `{}`", escape_untrusted(&truncate(manager, NAME_MAX)))
    });
    let path = escape_untrusted(&truncate(&field.path, NAME_MAX));
    let (sign, before, after) = match (&field.before, &field.after) {
        (None, Some(after)) => (paint.added("+"), None, Some(format_value(after))),
        (Some(before), None) => (paint.removed("-"), Some(format_value(before)), None),
        (before, after) => (
            paint.changed("~"),
            before.as_ref().map(format_value),
            after.as_ref().map(format_value),
        ),
    };
    let value = match (&before, &after) {
        (Some(before), Some(after)) => format!("{before} -> {after}"),
        (before, after) => before.as_ref().or(after.as_ref()).cloned().unwrap_or_default(),
    };
    // The symbol is one column wide, regardless of its colour codes.
    let width = indent.len() + 2 + path.chars().count() + 2 + value.chars().count() + by.len();
    if width <= line_width() {
        return vec![format!("{indent}{sign} {path}: {value}{by}")];
    }
    let deeper = format!("{indent}    ");
    let max_width = line_width().saturating_sub(indent.len() + 2 + 1 + by.len());
    let (path, further) = split_path(&path, max_width);
    let mut lines = match further {
        None => vec![format!("{indent}{sign} {path}:{by}")],
        Some(further) => {
            vec![format!("{indent}{sign} {path}"), format!("{indent}  {further}:{by}")]
        }
    };
    if let Some(change) = list_change(field) {
        lines.extend(wrap(&change, &deeper, &deeper).lines().map(str::to_owned));
        return lines;
    }
    let fits = |text: &str| deeper.len() + text.chars().count() + " ->".len() <= line_width();
    match (before, after) {
        (Some(before), Some(after)) if [&before, &after].iter().all(|text| fits(text)) => {
            lines.extend(wrap(&value, &deeper, &deeper).lines().map(str::to_owned));
        }
        (Some(before), Some(after)) => lines.extend(word_diff_lines(&before, &after, &deeper)),
        _ => lines.extend(wrap(&value, &deeper, &deeper).lines().map(str::to_owned)),
    }
    lines
}

/// Describes a list that gains items at its end, or loses items anywhere.
fn list_change(field: &FieldChange) -> Option<String> {
    let (before, after) = (field.before.as_ref()?.as_array()?, field.after.as_ref()?.as_array()?);
    if let Some(added) = after.strip_prefix(before.as_slice()) {
        return Some(format!("append {}", format_value(&Value::from(added))));
    }
    let mut kept = after.iter().peekable();
    let removed = before.iter().filter(|item| kept.next_if_eq(item).is_none());
    let removed: Value = removed.cloned().collect();
    kept.next().is_none().then(|| format!("remove {}", format_value(&removed)))
}

/// Splits a path that is longer than `max_width` at the last separator that fits.
fn split_path(path: &str, max_width: usize) -> (&str, Option<&str>) {
    let fits = |(index, _): &(usize, char)| path[..*index].chars().count() <= max_width;
    let mut ends = path.char_indices().filter(|(_, letter)| matches!(letter, '.' | '['));
    match ends.rfind(fits).filter(|(index, _)| *index > 0) {
        Some((index, _)) if path.chars().count() > max_width => {
            (&path[..index], Some(&path[index..]))
        }
        _ => (path, None),
    }
}

/// Formats a value as escaped, truncated JSON.
pub(crate) fn format_value(value: &Value) -> String {
    escape_untrusted(&truncate(&value.to_string(), MAX_DISPLAYED_CHARS))
}

/// The longest unchanged text, in characters, that a word diff shows in full. `--json` always has
/// the complete values.
const UNCHANGED_MAX: usize = 200;

/// The number of unchanged characters that a shortened word diff keeps next to each change.
const CONTEXT_CHARS: usize = 60;

/// Formats a word diff, with deletions in `[-…-]` and insertions in `{+…+}`.
fn word_diff_lines(before: &str, after: &str, indent: &str) -> Vec<String> {
    let merged = word_diff(before, after).into_iter().map(|(tag, run)| match tag {
        ChangeTag::Equal => run,
        ChangeTag::Delete => format!("[-{run}-]"),
        ChangeTag::Insert => format!("{{+{run}+}}"),
    });
    wrap(&merged.collect::<String>(), indent, indent).lines().map(str::to_owned).collect()
}

/// Returns a word diff as runs of equal, deleted and inserted text.
pub(crate) fn word_diff(before: &str, after: &str) -> Vec<(ChangeTag, String)> {
    // `TextDiff` would instantiate all of its algorithms here, which amounts to about 7% of this
    // crate's code.
    let (old, new) = (before.tokenize_words(), after.tokenize_words());
    let mut found = Compact::new(Replace::new(Capture::new()), &old, &new);
    let Ok(()) = myers::diff(&mut found, &old, 0..old.len(), &new, 0..new.len());
    let operations = found.into_inner().into_inner().into_ops();
    let mut runs: Vec<(ChangeTag, String)> = Vec::new();
    for change in operations.iter().flat_map(|operation| operation.iter_changes(&old, &new)) {
        match runs.last_mut() {
            Some((tag, run)) if *tag == change.tag() => run.push_str(change.value()),
            _ => runs.push((change.tag(), change.value().to_owned())),
        }
    }
    let last = runs.len().saturating_sub(1);
    for (at, (tag, run)) in runs.iter_mut().enumerate() {
        if *tag == ChangeTag::Equal {
            *run = trim_to_context(run, at > 0, at < last);
        }
    }
    runs
}

/// Shortens long unchanged text in a word diff, keeping only the characters next to a change.
fn trim_to_context(run: &str, follows_change: bool, precedes_change: bool) -> String {
    let char_count = run.chars().count();
    if char_count <= UNCHANGED_MAX {
        return run.to_owned();
    }
    let head: String = run.chars().take(if follows_change { CONTEXT_CHARS } else { 0 }).collect();
    let tail = char_count - if precedes_change { CONTEXT_CHARS } else { 0 };
    let tail: String = run.chars().skip(tail).collect();
    format!("{head}{ELLIPSIS}{tail}")
}
