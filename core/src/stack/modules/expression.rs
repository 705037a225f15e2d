//! Expressions in texts: `${inputs.nodes}`, and `$${` for the signs themselves.

/// A part of a text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Piece<'a> {
    /// As it is.
    Text(&'a str),
    /// What stands for a value, without its braces.
    Expression(&'a str),
}

/// The parts of a text; `None` where an expression does not end.
pub(super) fn pieces(text: &str) -> Option<Vec<Piece<'_>>> {
    let (mut rest, mut pieces) = (text, Vec::new());
    while let Some(at) = rest.find("${") {
        // Two signs mean one, and no expression.
        if let Some(before) = rest[..at].strip_suffix('$') {
            pieces.extend([Piece::Text(before), Piece::Text("${")]);
            rest = &rest[at + 2..];
            continue;
        }
        let (inner, behind) = rest[at + 2..].split_once('}')?;
        pieces.extend([Piece::Text(&rest[..at]), Piece::Expression(inner.trim())]);
        rest = behind;
    }
    pieces.push(Piece::Text(rest));
    pieces.retain(|piece| *piece != Piece::Text(""));
    Some(pieces)
}

/// The names that an expression is made of, without the rest.
pub(super) fn names(expression: &str) -> Vec<&str> {
    expression.split('.').map(str::trim).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_cut_where_its_expressions_are() {
        let text = |text| Piece::Text(text);
        let value = |text| Piece::Expression(text);
        for (all, want) in [
            ("plain", vec![text("plain")]),
            ("${inputs.nodes}", vec![value("inputs.nodes")]),
            ("/data/${ each.key }/0", vec![text("/data/"), value("each.key"), text("/0")]),
            ("$${HOME}", vec![text("${"), text("HOME}")]),
            ("a$b ${x}", vec![text("a$b "), value("x")]),
            ("", vec![]),
        ] {
            assert_eq!(pieces(all), Some(want), "{all}");
        }
        assert_eq!(pieces("${inputs.nodes"), None);
    }
}
