//! Line wrapping, number formatting, and escaping of untrusted text.

use std::sync::atomic::{AtomicUsize, Ordering};

use textwrap::core::display_width;
pub use tsinfra_model::wording::{bytes, count, escape_untrusted, seconds, truncate};

/// The line width in columns, unless a terminal is narrower.
pub const WIDTH_MAX: usize = 100;

/// Narrower lines would break tables and commands.
const WIDTH_MIN: usize = 80;

/// A process has one terminal, and passing its width would reach every function that formats text.
static LINE_WIDTH: AtomicUsize = AtomicUsize::new(WIDTH_MAX);

/// Makes all later text fit a terminal with this many columns.
pub fn fit_terminal(columns: usize) {
    LINE_WIDTH.store(columns.clamp(WIDTH_MIN, WIDTH_MAX), Ordering::Relaxed);
}

pub fn line_width() -> usize {
    LINE_WIDTH.load(Ordering::Relaxed)
}

/// The most characters of one untrusted string that are displayed. Longer text is unreadable, and
/// wrapping or diffing a megabyte takes minutes.
pub const MAX_DISPLAYED_CHARS: usize = 10_000;

/// The maximum displayed length of a name, path or address. Valid values are never longer.
pub const NAME_MAX: usize = 1000;

/// Wraps text at the [`line_width`], with the prefix `first` on the first line and `rest` on the others.
pub fn wrap(text: &str, first: &str, rest: &str) -> String {
    wrapped(
        text,
        textwrap::Options::new(line_width()).initial_indent(first).subsequent_indent(rest),
    )
}

/// Like [`wrap`], with a final newline.
pub fn paragraph(text: &str, first: &str, rest: &str) -> String {
    wrap(text, first, rest) + "\n"
}

/// Wraps a progress line at `width`. Long words are not broken, so that they can be searched for in
/// logs.
pub fn wrap_progress(text: &str, width: usize) -> String {
    wrapped(text, textwrap::Options::new(width).subsequent_indent("    ").break_words(false))
}

/// Joins text that was wrapped for a terminal into one line.
pub fn unwrap_lines(text: &str) -> String {
    text.split_whitespace().collect::<Vec<&str>>().join(" ")
}

fn wrapped(text: &str, options: textwrap::Options<'_>) -> String {
    // Do not break at hyphens, because a broken name cannot be copied.
    let options = options
        .word_separator(textwrap::WordSeparator::AsciiSpace)
        .word_splitter(textwrap::WordSplitter::NoHyphenation);
    let text = truncate(text, MAX_DISPLAYED_CHARS).replace(['\n', '\t'], " ");
    let max_width = options.width.saturating_sub(display_width(options.subsequent_indent));
    textwrap::fill(&glue_commands(&escape_untrusted(&text), max_width), options).replace(GLUE, " ")
}

/// A stand-in for a non-breaking space. It is a private-use character, so it does not occur in real
/// text.
const GLUE: char = '\u{f8ff}';

/// Keeps each backticked command from being wrapped if it fits on a line. Half a command can be a
/// different valid command.
fn glue_commands(text: &str, max_width: usize) -> String {
    let parts = text.split('`').enumerate().map(|(at, part)| {
        let is_command =
            at % 2 == 1 && ["tsinfra ", "kubectl "].iter().any(|program| part.starts_with(program));
        // Allow for two backticks and a punctuation mark.
        let fits = display_width(part) + 3 <= max_width;
        if is_command && fits {
            part.replace(' ', GLUE.encode_utf8(&mut [0; 4]))
        } else {
            part.to_owned()
        }
    });
    parts.collect::<Vec<String>>().join("`")
}
