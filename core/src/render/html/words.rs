//! Texts of a page: sentences with commands and names in them, names, and pieces that are the same everywhere.

use maud::{Markup, html};

use crate::render::text::{NAME_MAX, SHOWN_MAX, brief};
use crate::wording::grouped;

/// A sentence, with what stands between backticks as code.
pub(super) fn prose(text: &str) -> Markup {
    let text = brief(text, SHOWN_MAX);
    let parts: Vec<&str> = text.split('`').collect();
    html! {
        @for (at, part) in parts.iter().enumerate() {
            @if at % 2 == 0 {
                (part)
            } @else if at + 1 == parts.len() {
                "`" (part)
            } @else {
                code { (part) }
            }
        }
    }
}

/// A text that was folded for a terminal, as one line.
pub(super) fn unfolded(text: &str) -> String {
    text.split_whitespace().collect::<Vec<&str>>().join(" ")
}

/// A name, a path or an address.
pub(super) fn name(text: &str) -> String {
    brief(text, NAME_MAX).into_owned()
}

/// `1 step`, `2,702 steps`.
pub(super) fn plural(number: usize, noun: &str) -> String {
    let s = if number == 1 { "" } else { "s" };
    format!("{} {noun}{s}", grouped(u64::try_from(number).unwrap_or(u64::MAX)))
}
