//! Text helpers for the HTML page.

use maud::{Markup, html};
use tsinfra_model::wording::format_thousands;

use crate::render::text::{MAX_DISPLAYED_CHARS, NAME_MAX, truncate};

/// Renders a sentence, with text between backticks as code.
pub(super) fn prose(text: &str) -> Markup {
    let text = truncate(text, MAX_DISPLAYED_CHARS);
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

/// Truncates a name, a path or an address.
pub(super) fn name(text: &str) -> String {
    truncate(text, NAME_MAX).into_owned()
}

/// Formats a count with its noun: `1 step`, `2,702 steps`.
pub(super) fn plural(number: usize, noun: &str) -> String {
    let s = if number == 1 { "" } else { "s" };
    format!("{} {noun}{s}", format_thousands(u64::try_from(number).unwrap_or(u64::MAX)))
}
