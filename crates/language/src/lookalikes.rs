//! Normalizes typed or pasted Unicode characters, such as full-width forms, curly quotes and
//! invisible spaces, if they unambiguously stand for TOML syntax.
//!
//! Strings and comments are left unchanged. Replacements are padded to the same byte length, so
//! offsets still match the file.

use std::borrow::Cow;
use std::iter::Peekable;
use std::str::CharIndices;

/// The non-ASCII quotation marks that can open a string.
const OPENING_QUOTES: [char; 7] = ['“', '”', '„', '‘', '’', '＂', '＇'];
const CLOSING_QUOTES: [char; 6] = ['”', '“', '’', '‘', '＂', '＇'];

/// Removes a Markdown fence and replaces typographic characters in a stack, module or inputs file.
/// Preserves all byte offsets.
pub fn normalize_toml(text: &str) -> String {
    normalize(&strip_fence(text)).into_owned()
}

/// Replaces look-alike characters with their TOML equivalents.
pub(super) fn normalize(text: &str) -> Cow<'_, str> {
    if text.is_ascii() {
        return Cow::Borrowed(text);
    }
    let (remaining, output) = (text.char_indices().peekable(), String::with_capacity(text.len()));
    let mut normalizer = Normalizer { text, remaining, output, cached_line_end: 0 };
    while normalizer.next() {}
    Cow::Owned(normalizer.output)
}

/// Blanks out a Markdown code fence around the whole text, as copied from a chat or a README.
fn strip_fence(text: &str) -> Cow<'_, str> {
    const FENCE: &str = "```";
    let begin = text.len() - text.trim_start_matches(is_blank).len();
    let first = begin + text[begin..].find('\n').unwrap_or(0);
    let last = text.trim_end_matches(is_blank);
    let ends = last.rfind('\n').filter(|at| *at >= first && last[*at..].trim() == FENCE);
    let is_fenced = text[begin..].starts_with(FENCE) && ends.is_some();
    if !is_fenced {
        return Cow::Borrowed(text);
    }
    let inner = &text[first..last.len() - FENCE.len()];
    let blank = |length: usize| " ".repeat(length);
    Cow::Owned(format!("{}{inner}{}", blank(first), &text[last.len()..]))
}

fn is_blank(ch: char) -> bool {
    ch.is_whitespace() || is_invisible(ch)
}

/// Returns a description of a look-alike character for an error message, and the ASCII character to
/// use instead.
pub(super) fn describe_lookalike(ch: char) -> Option<(&'static str, char)> {
    if OPENING_QUOTES.contains(&ch) || CLOSING_QUOTES.contains(&ch) {
        return Some(("a curly quote", '"'));
    }
    if is_space(ch) {
        return Some(("not an ASCII space", ' '));
    }
    Some((
        if ascii_equivalent(ch)? == '-' { "not an ASCII hyphen" } else { "a full-width character" },
        ascii_equivalent(ch)?,
    ))
}

struct Normalizer<'a> {
    text: &'a str,
    remaining: Peekable<CharIndices<'a>>,
    output: String,
    cached_line_end: usize,
}

impl Normalizer<'_> {
    /// Consumes one word, string, comment or character. Returns `false` at the end of the input.
    fn next(&mut self) -> bool {
        let Some(&(at, ch)) = self.remaining.peek() else { return false };
        let replacement = ascii_equivalent(ch).unwrap_or(ch);
        if replacement == '#' {
            self.comment();
        } else if matches!(ch, '"' | '\'') {
            self.text();
        } else if OPENING_QUOTES.contains(&ch) {
            self.curly_string(at, ch);
        } else if is_word_char(ch) {
            self.word();
        } else {
            self.remaining.next();
            if is_space(ch) { self.pad(ch.len_utf8()) } else { self.put(ch, replacement) }
        }
        true
    }

    fn line_end(&mut self, at: usize) -> usize {
        if self.cached_line_end <= at {
            self.cached_line_end =
                self.text[at..].find('\n').map_or(self.text.len(), |end| at + end);
        }
        self.cached_line_end
    }

    /// Writes `replacement` instead of `ch`, padded with spaces to the same byte length.
    fn put(&mut self, ch: char, replacement: char) {
        self.output.push(replacement);
        self.pad(ch.len_utf8() - replacement.len_utf8());
    }

    fn pad(&mut self, bytes: usize) {
        self.output.extend(std::iter::repeat_n(' ', bytes));
    }

    fn comment(&mut self) {
        if let Some((_, ch)) = self.remaining.next() {
            self.put(ch, '#');
        }
        while let Some((_, ch)) = self.remaining.next_if(|(_, ch)| *ch != '\n') {
            self.output.push(ch);
        }
    }

    /// Copies a string in ASCII quotes unchanged.
    fn text(&mut self) {
        let Some(&(at, quote)) = self.remaining.peek() else { return };
        let triple = quote.to_string().repeat(3);
        let (line, rest) = (self.line_end(at), &self.text[at..]);
        let end = match rest.strip_prefix(&triple) {
            Some(inner) => {
                closing_quote_offset(inner, &triple, quote == '"').map_or(rest.len(), |end| end + 6)
            }
            None => {
                let inner = &self.text[at + 1..line];
                closing_quote_offset(inner, &quote.to_string(), quote == '"')
                    .map_or(line - at, |end| end + 2)
            }
        };
        let end = at + end;
        while let Some((_, ch)) = self.remaining.next_if(|(at, _)| *at < end) {
            self.output.push(ch);
        }
    }

    /// Converts a string in non-ASCII quotes, if it ends on the same line and contains no ASCII
    /// quote.
    fn curly_string(&mut self, at: usize, opening: char) {
        self.remaining.next();
        let begin = at + opening.len_utf8();
        let line_end = self.line_end(at);
        let line = &self.text[begin..line_end];
        let end = line.find(|ch| CLOSING_QUOTES.contains(&ch) || ch == '"');
        let Some(end) = end.filter(|end| !line[..*end].contains('\'')) else {
            // The line is ambiguous, so leave it unchanged.
            self.output.push(opening);
            while let Some((_, ch)) = self.remaining.next_if(|(_, ch)| *ch != '\n') {
                self.output.push(ch);
            }
            return;
        };
        let inner = &line[..end];
        self.pad(opening.len_utf8() - 1);
        self.output.push('\'');
        self.output.push_str(inner);
        while self.remaining.next_if(|(at, _)| *at < begin + end).is_some() {}
        if let Some((_, closing)) = self.remaining.next() {
            self.put(closing, '\'');
        }
    }

    /// Converts an unquoted word or number to ASCII. Spaces that preserve the byte length go after
    /// the word, not inside it.
    fn word(&mut self) {
        let mut padding = 0;
        // `[[` is one token, so the padding goes after both brackets and before the name.
        let is_bracket = |ch: char| matches!(ascii_equivalent(ch).unwrap_or(ch), '[' | ']');
        let starts_with_bracket = self.remaining.peek().is_some_and(|(_, ch)| is_bracket(*ch));
        let is_next = |ch: char| is_word_char(ch) && is_bracket(ch) == starts_with_bracket;
        while let Some((_, ch)) = self.remaining.next_if(|(_, ch)| is_next(*ch)) {
            match (is_invisible(ch), ascii_equivalent(ch)) {
                (true, _) => padding += ch.len_utf8(),
                (false, replacement) => {
                    let replacement = replacement.unwrap_or(ch);
                    self.output.push(replacement);
                    padding += ch.len_utf8() - replacement.len_utf8();
                }
            }
        }
        self.pad(padding);
    }
}

fn closing_quote_offset(inner: &str, quote: &str, escapes: bool) -> Option<usize> {
    let mut from = 0;
    loop {
        let end = from + inner[from..].find(quote)?;
        let slashes = inner[..end].bytes().rev().take_while(|byte| *byte == b'\\').count();
        if !escapes || slashes % 2 == 0 {
            return Some(end);
        }
        from = end + 1;
    }
}

/// Removes leading and trailing whitespace, and the zero-width characters that pasted text often
/// contains.
pub(super) fn trim_invisible(text: &str) -> String {
    let text = text.trim_matches(|ch: char| ch.is_whitespace() || is_invisible(ch));
    // Keep the zero-width joiner and non-joiner, which are meaningful in some scripts.
    let is_kept = |ch: &char| !is_invisible(*ch) || matches!(ch, '\u{200c}' | '\u{200d}');
    text.chars().filter(is_kept).collect()
}

/// Replaces all Unicode look-alike characters with their ASCII equivalents. Meant for values that
/// must be ASCII.
pub(super) fn to_ascii(text: &str) -> String {
    let text = trim_invisible(text);
    let chars = text.chars().filter(|ch| !is_invisible(*ch));
    chars.map(|ch| if is_space(ch) { ' ' } else { ascii_equivalent(ch).unwrap_or(ch) }).collect()
}

/// Returns the lowercase letters and digits of a word, so that `NodePort` matches `node-port`.
pub(super) fn fold_keyword(word: &str) -> String {
    to_ascii(word).chars().filter(|ch| ch.is_alphanumeric()).collect::<String>().to_lowercase()
}

/// Returns the ASCII equivalent of a full-width character, or of a dash that an editor substituted
/// for `-`.
fn ascii_equivalent(ch: char) -> Option<char> {
    match ch {
        '\u{ff01}'..='\u{ff5e}' => char::from_u32(u32::from(ch) - 0xfee0),
        '\u{2010}'..='\u{2015}' | '\u{2212}' => Some('-'),
        '、' => Some(','),
        '。' => Some('.'),
        // The brackets that a Chinese keyboard produces.
        '【' | '〔' => Some('['),
        '】' | '〕' => Some(']'),
        _ => None,
    }
}

fn is_word_char(ch: char) -> bool {
    let replacement = ascii_equivalent(ch).unwrap_or(ch);
    replacement.is_ascii_alphanumeric()
        || matches!(replacement, '_' | '-' | '+' | '.' | '[' | ']')
        || is_invisible(ch)
}

fn is_invisible(ch: char) -> bool {
    matches!(ch, '\u{200b}'..='\u{200d}' | '\u{2060}' | '\u{feff}' | '\u{ad}')
}

fn is_space(ch: char) -> bool {
    !ch.is_ascii() && (ch.is_whitespace() || is_invisible(ch))
}
