//! Spelling suggestions for "did you mean" hints.

use std::cmp::Reverse;

use strsim::osa_distance;

/// Alternative spellings that users may type, each paired with the word that stack files use.
const ALIASES: [(&str, &str); 1] = [("kwdb", "kaiwudb")];

/// Lowercases a word and resolves aliases.
pub fn canonical_word(typed: &str) -> String {
    let typed = typed.to_lowercase();
    let other = ALIASES.iter().find(|(word, _)| *word == typed);
    other.map_or(typed, |(_, word)| (*word).to_owned())
}

/// Returns the word that is closest to `typed`, if it is close enough to be a likely typo.
pub fn nearest<'w>(typed: &str, words: impl IntoIterator<Item = &'w str>) -> Option<&'w str> {
    let typed = canonical_word(typed);
    let length = bounded_len(&typed)?;
    // Allow a third of the letters to differ. With more, short words would match anything.
    let limit = (length / 3).max(1);
    words
        .into_iter()
        .map(|word| (osa_distance(&typed, word), word))
        .filter(|(distance, word)| *distance <= limit && *distance < word.chars().count())
        .min_by_key(|(distance, word)| (*distance, Reverse(common_affix_len(&typed, word))))
        .map(|(_, word)| word)
}

/// Returns a word that is one edit away from `typed` and has the same first letter. Two edits are
/// not accepted, because distinct valid names often differ by only two.
pub fn one_edit_away<'w>(typed: &str, words: impl IntoIterator<Item = &'w str>) -> Option<&'w str> {
    let length = bounded_len(typed)?;
    let is_near = |word: &&str| {
        length.abs_diff(word.len()) <= 1
            && typed.chars().next() == word.chars().next()
            // One edit changes at most two adjacent characters. This check is much cheaper than the
            // distance.
            && common_affix_len(typed, word) + 2 >= length
            && osa_distance(typed, word) == 1
    };
    words.into_iter().find(is_near)
}

/// Returns the combined length of two words' common prefix and suffix, to break ties between
/// equally close suggestions.
fn common_affix_len(typed: &str, word: &str) -> usize {
    let front = typed.chars().zip(word.chars()).take_while(|(a, b)| a == b).count();
    let back = typed.chars().rev().zip(word.chars().rev()).take_while(|(a, b)| a == b);
    front + back.count()
}

/// The longest word that gets a spelling suggestion. No word in a stack is longer, and comparing
/// takes quadratic time.
const WORD_CHARS_MAX: usize = 64;

/// Returns the number of characters, or `None` if the word is too long to compare.
fn bounded_len(word: &str) -> Option<usize> {
    let length = word.chars().take(WORD_CHARS_MAX + 1).count();
    (length <= WORD_CHARS_MAX).then_some(length)
}
