//! Broken TOML with its broken places taken out: so the rest of the file is judged all the same, and all that is wrong in it
//! is told at once.
//!
//! Nothing moves: a hole is as long as what was there, and nothing is concluded from what it held.

use std::collections::BTreeMap;
use std::ops::Range;

use toml::Spanned;
use toml::de::{DeTable, DeValue, Error};

use super::tear::{section_end, within};
use crate::stack::findings::{Findings, Path};
use crate::stack::language;

/// Files with more broken places are no stacks.
const HOLES_MAX: usize = 50;

/// Nor are those with more errors in one reading: each is looked for in its line.
const ERRORS_MAX: usize = 500;

/// Bytes that are read again, at most: a large file is read whole once more, a small one as often as it takes.
const BYTES_MAX: usize = 4 * 1024 * 1024;

/// A text without what was broken in it.
pub(super) struct Patched {
    pub(super) text: String,
    /// All that was broken: the parser stops at some of it, and finds the rest once that is taken out.
    pub(super) errors: Vec<Error>,
    /// By where each begins.
    holes: BTreeMap<usize, Hole>,
}

struct Hole {
    place: Range<usize>,
    of: Broken,
    /// In which reading it was made.
    round: usize,
}

enum Broken {
    /// A value: `0` stands in its place.
    Value,
    /// A line, which may have been about this key.
    Line(Option<String>),
    /// All below a header, with the part of the stack it may have been about.
    Section(Path),
}

/// Takes out what is broken; `None` if nothing is, or if what is left is broken by that.
pub(super) fn patched(text: &str, errors: &[Error]) -> Option<Patched> {
    // Without any entry of TOML it is a file of another language: the first line tells that as well as all.
    if errors.is_empty() || errors.len() > ERRORS_MAX || !text.contains('=') {
        return None;
    }
    let mut patched =
        Patched { text: text.to_owned(), errors: errors.to_vec(), holes: BTreeMap::new() };
    let (mut errors, mut read_to) = (errors.to_vec(), 0);
    for round in 0..=BYTES_MAX / text.len().max(BYTES_MAX / HOLES_MAX) {
        for error in &errors {
            let is_new = place(error) >= read_to;
            if patched.take_out(text, place(error), round, is_new)? && round > 0 {
                patched.errors.push(error.clone());
            }
        }
        read_to = errors.iter().filter(|it| stops(it)).map(place).min().unwrap_or(text.len());
        errors = DeTable::parse_recoverable(&patched.text).1;
        if errors.is_empty() {
            return Some(patched);
        }
        if errors.len() > ERRORS_MAX {
            return None;
        }
    }
    None
}

fn place(error: &Error) -> usize {
    error.span().map_or(0, |span| span.start)
}

/// Whether the parser reads nothing of what comes next.
fn stops(error: &Error) -> bool {
    let message = error.message();
    message.starts_with("key with no value") || message.starts_with("unclosed table")
}

impl Patched {
    /// Takes out what is broken at a place: at first the value, then the line. Answers whether the line was whole so far.
    fn take_out(&mut self, text: &str, at: usize, round: usize, is_new: bool) -> Option<bool> {
        let at = within(text, at..at).start;
        let start = text[..at].rfind('\n').map_or(0, |at| at + 1);
        let end = text[start..].find('\n').map_or(text.len(), |at| start + at);
        let line = &text[start..end];
        let around = self.holes.values().find(|it| !it.is_value() && it.place.contains(&start));
        if let Some(hole) = around {
            // What follows from the same break; else what is left is broken by a hole.
            return (hole.round == round).then_some(false);
        }
        let known = self.holes.range(start..=end).next().map(|(_, hole)| hole.round);
        if known.is_none() && !is_new {
            return None;
        }
        let is_first = known.is_none_or(|made| made == round);
        let value = value(line, at - start).map(|it| start + it.start..start + it.end);
        let of = |place, of| Hole { place, of, round };
        let hole = match value.filter(|_| is_first) {
            _ if is_header(line) => {
                let end = section_end(text, start).min(text.len());
                of(start..end, Broken::Section(about(line)?))
            }
            Some(value) if self.holes.contains_key(&value.start) => return Some(false),
            Some(value) => of(value, Broken::Value),
            None => of(start..end, Broken::Line(key(line))),
        };
        let filling = if hole.is_value() { "0" } else { "" };
        let rest = text[hole.place.clone()].bytes().skip(filling.len());
        let rest = rest.map(|byte| if byte == b'\n' { '\n' } else { ' ' });
        let filling: String = filling.chars().chain(rest).collect();
        self.text.replace_range(hole.place.clone(), &filling);
        self.holes.retain(|at, _| hole.is_value() || !hole.place.contains(at));
        self.holes.insert(hole.place.start, hole);
        (self.holes.len() <= HOLES_MAX).then_some(known.is_none())
    }

    /// Notes what is not known because of the holes.
    pub(super) fn note_holes(&self, found: &mut Findings) {
        let (document, _) = DeTable::parse_recoverable(&self.text);
        for hole in self.holes.values() {
            found.pass_over(hole.place.clone());
            let path = match &hole.of {
                Broken::Section(path) => Some(path.clone()),
                Broken::Value => Some(self.around(hole, &document)),
                Broken::Line(None) => None,
                Broken::Line(Some(key)) => {
                    let mut path = self.around(hole, &document);
                    path.extend(Some(key.clone()).filter(|key| !key.is_empty()));
                    Some(path)
                }
            };
            path.iter().for_each(|path| found.flaw(path));
        }
    }

    /// The keys that lead to where a hole is.
    fn around(&self, hole: &Hole, document: &Spanned<DeTable<'_>>) -> Path {
        let mut search = Search {
            at: hole.place.start,
            text: &self.text,
            section: (0, Vec::new()),
            value: None,
        };
        search.table(document.get_ref(), &mut Vec::new());
        search.value.unwrap_or(search.section.1)
    }
}

impl Hole {
    fn is_value(&self) -> bool {
        matches!(self.of, Broken::Value)
    }
}

/// Where in its line the value stands that is broken at a place.
fn value(line: &str, at: usize) -> Option<Range<usize>> {
    let begins = line[..at].rfind(['=', ',', '[', '{'])?;
    let from = begins + 1;
    let to = line[from..].find([',', '}', ']', '#']).map_or(line.len(), |end| from + end);
    let value = line[from..to].trim();
    let from = from + (line[from..].len() - line[from..].trim_start().len());
    let is_value = !line[begins..].starts_with('{') && !value.is_empty() && !value.contains('=');
    is_value.then(|| from..from + value.len())
}

/// The key a line is about; nothing for rulers, and for fences of Markdown.
fn key(line: &str) -> Option<String> {
    let line = line.trim_start();
    let word = line.trim_start_matches(['"', '\'', '-', '{', ' ']);
    let end = word.find(|sign: char| !(sign.is_alphanumeric() || matches!(sign, '_' | '-')));
    let word = &word[..end.unwrap_or(word.len())];
    (!line.starts_with('`') && line.contains(char::is_alphanumeric)).then(|| word.to_owned())
}

/// Whether what follows a line belongs to it: it is the header of a table, here or in HCL.
fn is_header(line: &str) -> bool {
    line.trim_start().starts_with('[') || (line.trim_end().ends_with('{') && !line.contains('='))
}

/// What part of the stack a section may be about: the one its header names or, where that is broken, all beside it.
fn about(header: &str) -> Option<Path> {
    let name = header.split('#').next().unwrap_or_default();
    let name = name.trim_matches(|sign: char| !sign.is_alphanumeric());
    let parts = name.split(['.', ' ', '/']);
    let parts = parts.map(|part| part.trim_matches(|sign: char| !sign.is_alphanumeric()));
    let mut path: Path = parts.map(str::to_owned).collect();
    let is_whole = DeTable::parse(header).is_ok();
    if !is_whole && path.len() > 1 {
        path.pop();
    }
    language::stack()
        .iter()
        .any(|key| Some(key.name) == path.first().map(String::as_str))
        .then_some(path)
}

/// A search for the keys that lead to a place.
struct Search<'a> {
    at: usize,
    text: &'a str,
    /// The last header before it: where, and its keys.
    section: (usize, Path),
    /// The innermost value it is in.
    value: Option<Path>,
}

impl Search<'_> {
    fn table(&mut self, table: &DeTable<'_>, path: &mut Path) {
        for (key, value) in table {
            path.push(key.get_ref().clone().into_owned());
            self.value(value, path);
            path.pop();
        }
    }

    fn value(&mut self, value: &Spanned<DeValue<'_>>, path: &mut Path) {
        let (span, it) = (value.span(), value.get_ref());
        let is_section = it.is_table() && self.text[span.start..].starts_with('[');
        if is_section && (self.section.0..=self.at).contains(&span.start) {
            self.section = (span.start, path.clone());
        } else if span.contains(&self.at) {
            self.value = Some(path.clone());
        }
        match it {
            DeValue::Table(entries) => self.table(entries, path),
            DeValue::Array(items) => {
                for (index, item) in items.iter().enumerate() {
                    path.push(index.to_string());
                    self.value(item, path);
                    path.pop();
                }
            }
            _ => {}
        }
    }
}
