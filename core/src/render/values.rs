//! One field's change as lines: short values side by side, long ones word by word.

use serde_json::Value;
use similar::algorithms::{Capture, Compact, Replace, myers};
use similar::{ChangeTag, DiffableStr as _};

use super::paint::Paint;
use super::text::{NAME_MAX, SHOWN_MAX, WIDTH, brief, fold, harmless};
use crate::plan::FieldChange;

/// Stands for what is left out.
const CUT: &str = " ... ";

/// A field's change, indented by `indent`, each line within [`WIDTH`].
pub fn lines(field: &FieldChange, indent: &str, paint: Paint) -> Vec<String> {
    let by = field.drifted_by.as_ref();
    let by = by.map_or(String::new(), |manager| {
        format!("  # set by `{}`", harmless(&brief(manager, NAME_MAX)))
    });
    let path = harmless(&brief(&field.path, NAME_MAX));
    let (sign, before, after) = match (&field.before, &field.after) {
        (None, Some(after)) => (paint.added("+"), None, Some(shown(after))),
        (Some(before), None) => (paint.removed("-"), Some(shown(before)), None),
        (before, after) => {
            (paint.changed("~"), before.as_ref().map(shown), after.as_ref().map(shown))
        }
    };
    let value = match (&before, &after) {
        (Some(before), Some(after)) => format!("{before} -> {after}"),
        (before, after) => before.as_ref().or(after.as_ref()).cloned().unwrap_or_default(),
    };
    // The sign is one column wide whatever colour it has.
    let width = indent.len() + 2 + path.chars().count() + 2 + value.chars().count() + by.len();
    if width <= WIDTH {
        return vec![format!("{indent}{sign} {path}: {value}{by}")];
    }
    let deeper = format!("{indent}    ");
    let room = WIDTH.saturating_sub(indent.len() + 2 + 1 + by.len());
    let (path, further) = broken(&path, room);
    let mut lines = match further {
        None => vec![format!("{indent}{sign} {path}:{by}")],
        Some(further) => {
            vec![format!("{indent}{sign} {path}"), format!("{indent}  {further}:{by}")]
        }
    };
    match (before, after) {
        (Some(before), Some(after)) => lines.extend(word_by_word(&before, &after, &deeper)),
        _ => lines.extend(fold(&value, &deeper, &deeper).lines().map(str::to_owned)),
    }
    lines
}

/// A path in two where it has no room in one line: before the last name that has none.
fn broken(path: &str, room: usize) -> (&str, Option<&str>) {
    let has_room = |(index, _): &(usize, char)| path[..*index].chars().count() <= room;
    let mut ends = path.char_indices().filter(|(_, letter)| matches!(letter, '.' | '['));
    match ends.rfind(has_room).filter(|(index, _)| *index > 0) {
        Some((index, _)) if path.chars().count() > room => (&path[..index], Some(&path[index..])),
        _ => (path, None),
    }
}

/// A value as JSON has it.
pub(super) fn shown(value: &Value) -> String {
    harmless(&brief(&value.to_string(), SHOWN_MAX))
}

/// A piece that stays is shown whole up to this many characters. `--json` has all.
const STAYS_MAX: usize = 200;

/// Of a longer one so many next to each change: enough to find the place.
const AROUND: usize = 60;

/// Two long texts as one, with what goes in `[-…-]` and what comes in `{+…+}`.
fn word_by_word(before: &str, after: &str, indent: &str) -> Vec<String> {
    let merged = runs(before, after).into_iter().map(|(tag, run)| match tag {
        ChangeTag::Equal => run,
        ChangeTag::Delete => format!("[-{run}-]"),
        ChangeTag::Insert => format!("{{+{run}+}}"),
    });
    fold(&merged.collect::<String>(), indent, indent).lines().map(str::to_owned).collect()
}

/// Two long texts as one, by what stays, goes and comes.
pub(super) fn runs(before: &str, after: &str) -> Vec<(ChangeTag, String)> {
    // `TextDiff` would compile all algorithms of the crate into this one, which is a fifteenth of its code.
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
            *run = around(run, at > 0, at < last);
        }
    }
    runs
}

/// What stays, cut where it is long to what is next to a change before it and after it.
fn around(run: &str, after_one: bool, before_one: bool) -> String {
    let letters = run.chars().count();
    if letters <= STAYS_MAX {
        return run.to_owned();
    }
    let head: String = run.chars().take(if after_one { AROUND } else { 0 }).collect();
    let tail = letters - if before_one { AROUND } else { 0 };
    let tail: String = run.chars().skip(tail).collect();
    format!("{head}{CUT}{tail}")
}
