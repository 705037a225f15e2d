//! What `explain` says: of a key, a kind of mistake, a refusal, and a part of a stack.

use std::fmt::Write as _;

use super::keys::shape;
use super::text::{count, fold, harmless};
use crate::object::ObjectKey;
use crate::plan::rule::Rule;
use crate::stack::diagnostics::Code;
use crate::stack::language::Entry;

/// The page whose tables say what is refused, and the way on: `docs/refusals.md`, by a link beside this file.
const REFUSALS: &str = include_str!("refusals.md");

/// A key with its type, default and example, or a table with its keys. The same one may stand in several places.
pub fn key(entries: &[&Entry]) -> String {
    let Some((Entry { path, key }, others)) = entries.split_first() else { return String::new() };
    let (name, about) = (path.join("."), key.about);
    let only =
        key.engine.map_or_else(String::new, |engine| format!(" Only for {}.", engine.title()));
    let mut text = format!("{name}\n{}\n\n", fold(&format!("{about}{only}"), "  ", "  "));
    let required = if key.is_required { ", required" } else { "" };
    line(&mut text, "type", &format!("{}{required}", shape(key.shape)));
    line(&mut text, "default", key.default);
    if !key.example.is_empty() {
        line(&mut text, "example", &format!("{} = {}", key.name, key.example));
    }
    let keys = key.shape.keys().unwrap_or_default();
    let names: Vec<String> = keys.iter().map(|key| format!("`{}`", key.name)).collect();
    line(&mut text, "keys", &names.join(", "));
    let others: Vec<String> = others.iter().map(|entry| entry.path.join(".")).collect();
    line(&mut text, "also", &others.join(", "));
    text
}

fn line(text: &mut String, what: &str, value: &str) {
    if !value.is_empty() {
        // Writing to a String cannot fail.
        let _ = writeln!(text, "{}", fold(value, &format!("  {what:<9}"), &" ".repeat(11)));
    }
}

/// Something that no key is for.
pub fn topic(word: &str, about: &str) -> String {
    format!("{}: no key of a stack\n{}\n", harmless(word), fold(about, "  ", "  "))
}

/// A kind of mistake in a stack.
pub fn code(code: Code) -> String {
    format!("{code}: a mistake in a stack\n{}\n", fold(code.about(), "  ", "  "))
}

/// A refusal of plans, with what is refused by that word.
pub fn rule(rule: Rule) -> String {
    let mut text = format!("{rule}: a refusal of plans\n{}\n", fold(rule.about(), "  ", "  "));
    for [refused, way_on] in cases(rule) {
        text.push('\n');
        line(&mut text, "refused", &refused);
        line(&mut text, "way on", &way_on);
    }
    text
}

/// The rows of the page that are about a rule.
fn cases(rule: Rule) -> Vec<[String; 2]> {
    let word = format!("`{rule}`");
    let row = |line: &str| {
        let cells: Vec<&str> = line.strip_prefix("| ")?.strip_suffix(" |")?.split(" | ").collect();
        let [words, refused, way_on] = cells[..] else { return None };
        words.contains(&word).then(|| [without_links(refused), without_links(way_on)])
    };
    REFUSALS.lines().filter_map(row).collect()
}

/// Markdown whose links are their words alone.
fn without_links(text: &str) -> String {
    let mut plain = String::new();
    let mut rest = text;
    while let Some((before, link)) = rest.split_once('[') {
        plain.push_str(before);
        match link.split_once("](").and_then(|(words, rest)| Some((words, rest.split_once(')')?.1)))
        {
            Some((words, after)) => {
                plain.push_str(words);
                rest = after;
            }
            None => {
                plain.push('[');
                rest = link;
            }
        }
    }
    plain + rest
}

/// A part of a stack: the objects it becomes, each with what it is.
pub fn part(address: &str, objects: &[(&ObjectKey, &str)]) -> String {
    let mut text = format!("{address}: {} in Kubernetes\n\n", count(objects.len(), "object"));
    for (key, summary) in objects {
        let _ = writeln!(text, "{}", fold(&format!("{key}: {summary}"), "  ", "      "));
    }
    text
}
