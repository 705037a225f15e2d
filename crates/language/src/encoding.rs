//! Decodes files as editors, Windows and PowerShell save them, including UTF-16 and comments in a
//! legacy code page.

use std::borrow::Cow;

/// Decodes a file in any supported encoding.
///
/// # Errors
/// Returns the length of the valid UTF-8 prefix if the file cannot be decoded.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, usize> {
    if let Some(text) = decode_utf16(bytes) {
        return Ok(text.into());
    }
    match std::str::from_utf8(bytes) {
        // Old editors end lines with only a carriage return.
        Ok(text) if !text.contains('\n') => Ok(text.replace('\r', "\n").into()),
        Ok(text) => Ok(text.into()),
        Err(error) => decode_legacy_comments(bytes).map(Cow::Owned).ok_or(error.valid_up_to()),
    }
}

/// Decodes UTF-16 that starts with a byte order mark.
pub fn decode_utf16(bytes: &[u8]) -> Option<String> {
    let (bom, rest) = bytes.split_at_checked(2)?;
    let read: fn([u8; 2]) -> u16 = match bom {
        [0xff, 0xfe] => u16::from_le_bytes,
        [0xfe, 0xff] => u16::from_be_bytes,
        _ => return None,
    };
    let units = rest.as_chunks().0.iter().copied().map(read);
    String::from_utf16(&units.collect::<Vec<u16>>()).ok()
}

/// Returns whether a spreadsheet saved the text as one-column CSV, which quotes lines and doubles
/// the quotes in them.
pub(super) fn is_csv(text: &str) -> bool {
    let quoted = |line: &&str| line.starts_with('"') && line.contains("= \"\"");
    text.lines().filter(quoted).nth(1).is_some()
}

/// Decodes a file with comments in a legacy code page, by replacing their non-ASCII bytes with `?`.
/// Returns `None` if there is invalid UTF-8 outside comments, because the code page cannot be
/// determined.
pub(super) fn decode_legacy_comments(bytes: &[u8]) -> Option<String> {
    // In a multi-line string, `#` does not start a comment.
    let has = |mark: &[u8; 3]| bytes.windows(3).any(|window| window == mark);
    if has(b"\"\"\"") || has(b"'''") {
        return None;
    }
    let mut text = Vec::with_capacity(bytes.len());
    for line in bytes.split_inclusive(|byte| *byte == b'\n') {
        let is_utf8 = std::str::from_utf8(line).is_ok();
        let code_len = if is_utf8 { line.len() } else { comment_start(line) };
        text.extend_from_slice(&line[..code_len]);
        text.extend(line[code_len..].iter().map(|byte| if byte.is_ascii() { *byte } else { b'?' }));
    }
    String::from_utf8(text).ok()
}

/// Returns the offset of a line's comment, or the line's length.
fn comment_start(line: &[u8]) -> usize {
    let (mut quote, mut is_escaped) = (None, false);
    let start = line.iter().position(|byte| {
        match (quote, byte) {
            (None, b'#') => return true,
            (None, b'"' | b'\'') => quote = Some(*byte),
            (Some(mark), byte) if mark == *byte && !is_escaped => quote = None,
            _ => {}
        }
        is_escaped = *byte == b'\\' && !is_escaped && quote == Some(b'"');
        false
    });
    start.unwrap_or(line.len())
}
