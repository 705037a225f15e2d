//! Parses the API server's `Warning` response headers.

/// The `Warning` header's code for "miscellaneous persistent warning", the only code that an API
/// server uses.
const WARN_CODE: &str = "299 ";

/// Returns the messages in a header, which is a comma-separated list of `299 - "text"`. The
/// optional quoted date after a message is ignored.
pub(crate) fn parse_messages(header: &[u8]) -> Vec<String> {
    let header = String::from_utf8_lossy(header);
    let mut rest = header.as_ref();
    let mut found = Vec::new();
    while let Some((before, inside)) = rest.split_once('"') {
        let Some((text, after)) = unquote(inside) else { break };
        if before.trim_start_matches([',', ' ']).starts_with(WARN_CODE) && !text.is_empty() {
            found.push(text);
        }
        rest = after;
    }
    found
}

/// Unescapes a string up to its closing quote, and also returns the remaining input.
fn unquote(inside: &str) -> Option<(String, &str)> {
    let mut text = String::new();
    let mut chars = inside.char_indices();
    while let Some((index, character)) = chars.next() {
        match character {
            '"' => return Some((text, inside.get(index + 1..)?)),
            '\\' => text.push(chars.next()?.1),
            _ => text.push(character),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::parse_messages;

    #[test]
    fn warning_headers_are_parsed() {
        let parse = |header: &str| parse_messages(header.as_bytes());
        let quoted = r#"299 - "would violate \"restricted:latest\": a, b""#;
        assert_eq!(parse(quoted), [r#"would violate "restricted:latest": a, b"#]);
        let two = r#"299 - "one" "Tue, 22 Dec 2026 08:12:31 GMT", 299 agent "two""#;
        assert_eq!(parse(two), ["one", "two"]);
        for invalid in ["", "299 - \"\"", "299 - \"cut", "299 - \"cut\\", "110 - \"stale\""] {
            assert_eq!(parse(invalid), Vec::<String>::new(), "{invalid}");
        }
    }
}
