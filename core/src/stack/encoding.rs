//! Files as editors, Windows and PowerShell save text: in UTF-16, or with comments in a code page.

use std::borrow::Cow;

/// The text of a file, however it was saved.
///
/// # Errors
/// Up to where it is text at all.
pub fn text(bytes: &[u8]) -> Result<Cow<'_, str>, usize> {
    if let Some(text) = utf16(bytes) {
        return Ok(text.into());
    }
    match std::str::from_utf8(bytes) {
        // Lines of old editors end in a carriage return alone.
        Ok(text) if !text.contains('\n') => Ok(text.replace('\r', "\n").into()),
        Ok(text) => Ok(text.into()),
        Err(error) => without_code_page(bytes).map(Cow::Owned).ok_or(error.valid_up_to()),
    }
}

/// A text in UTF-16, which begins with its mark.
pub fn utf16(bytes: &[u8]) -> Option<String> {
    let (mark, rest) = bytes.split_at_checked(2)?;
    let read: fn([u8; 2]) -> u16 = match mark {
        [0xff, 0xfe] => u16::from_le_bytes,
        [0xfe, 0xff] => u16::from_be_bytes,
        _ => return None,
    };
    let units = rest.chunks_exact(2).map(|pair| read([pair[0], pair[1]]));
    String::from_utf16(&units.collect::<Vec<u16>>()).ok()
}

/// Whether a spreadsheet has saved a text as a table of one column: lines with quotes are in quotes, and theirs are doubled.
pub(super) fn is_a_table(text: &str) -> bool {
    let quoted = |line: &&str| line.starts_with('"') && line.contains("= \"\"");
    text.lines().filter(quoted).nth(1).is_some()
}

/// A text whose comments are in a code page: each byte of those that is not ASCII becomes `?`. `None` if that is not all that
/// keeps it from being UTF-8, as what a code page means is not certain.
pub(super) fn without_code_page(bytes: &[u8]) -> Option<String> {
    // In a text of several lines `#` begins no comment.
    let has = |mark: &[u8; 3]| bytes.windows(3).any(|signs| signs == mark);
    if has(b"\"\"\"") || has(b"'''") {
        return None;
    }
    let mut text = Vec::with_capacity(bytes.len());
    for line in bytes.split_inclusive(|byte| *byte == b'\n') {
        let is_whole = std::str::from_utf8(line).is_ok();
        let plain = if is_whole { line.len() } else { comment(line) };
        text.extend_from_slice(&line[..plain]);
        text.extend(line[plain..].iter().map(|byte| if byte.is_ascii() { *byte } else { b'?' }));
    }
    String::from_utf8(text).ok()
}

/// Where a line's comment begins, or the line ends.
fn comment(line: &[u8]) -> usize {
    let (mut quote, mut is_escaped) = (None, false);
    let begins = line.iter().position(|byte| {
        match (quote, byte) {
            (None, b'#') => return true,
            (None, b'"' | b'\'') => quote = Some(*byte),
            (Some(mark), byte) if mark == *byte && !is_escaped => quote = None,
            _ => {}
        }
        is_escaped = *byte == b'\\' && !is_escaped && quote == Some(b'"');
        false
    });
    begins.unwrap_or(line.len())
}
