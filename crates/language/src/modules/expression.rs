//! Splits strings into literal text and expressions such as `${inputs.nodes}`. `$${` is a literal
//! `${`.

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StringSegment<'a> {
    Text(&'a str),
    /// An expression, without its braces.
    Expression(&'a str),
}

/// Splits a string into segments. Returns `None` if an expression is not closed.
pub fn split_segments(text: &str) -> Option<Vec<StringSegment<'_>>> {
    let (mut rest, mut segments) = (text, Vec::new());
    while let Some(at) = rest.find("${") {
        // `$${` is an escape, not an expression.
        if let Some(before) = rest[..at].strip_suffix('$') {
            segments.extend([StringSegment::Text(before), StringSegment::Text("${")]);
            rest = &rest[at + 2..];
            continue;
        }
        let (inner, after) = rest[at + 2..].split_once('}')?;
        segments
            .extend([StringSegment::Text(&rest[..at]), StringSegment::Expression(inner.trim())]);
        rest = after;
    }
    segments.push(StringSegment::Text(rest));
    segments.retain(|segment| *segment != StringSegment::Text(""));
    Some(segments)
}

/// Splits an expression into its dot-separated names.
pub(super) fn split_names(expression: &str) -> Vec<&str> {
    expression.split('.').map(str::trim).collect()
}
