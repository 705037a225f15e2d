//! Generates names and strings of every length and script.

use crate::dice::Dice;

const LATIN: &str = "abcxyz_019";
const MIXED_CASE: &str = "AbCXyZ";
const SYMBOLS: &str = "a b-c,'$%&()/;#";
const CHINESE: &str = "南厂温度电流表";

pub(super) const UNQUOTED: &[&str] = &[LATIN, CHINESE];
pub(super) const ASCII: &[&str] = &[LATIN, MIXED_CASE, SYMBOLS];
pub(super) const ASCII_WORDS: &[&str] = &[LATIN, MIXED_CASE];

pub(super) const ANY: &[&str] =
    &[LATIN, CHINESE, MIXED_CASE, "датчик", "مصنع", "ไฟฟ้า", "éüßñ", "🏭🔥", SYMBOLS];

/// All alphabets but the symbols.
pub(super) const LETTERS: &[&str] = ANY.split_last().unwrap().1;

const AWKWARD_STRINGS: &[&str] =
    &["", " ", "NULL", "null", "a,b", "it's", "\"q\"", "a\\b", "\\", "two\nlines", "tab\t", "1e5"];

/// Returns a name of at most `bytes_max` bytes. The number makes it unique.
pub(super) fn name(dice: &mut Dice, alphabets: &[&str], bytes_max: usize, number: usize) -> String {
    let suffix = format!("n{number}");
    let any_length = dice.below(bytes_max);
    let length = dice.pick([0, 12, any_length, bytes_max]);
    let prefix = characters(dice, alphabets, length.saturating_sub(suffix.len()));
    prefix.trim_start_matches(|first: char| first == ' ' || first.is_ascii_digit()).to_owned()
        + &suffix
}

pub(super) fn string(dice: &mut Dice) -> String {
    if dice.one_in(3) {
        return (*dice.pick(AWKWARD_STRINGS)).to_owned();
    }
    let length = dice.below(40);
    characters(dice, ANY, length)
}

fn characters(dice: &mut Dice, alphabets: &[&str], bytes_max: usize) -> String {
    let alphabet = dice.pick(alphabets);
    let mut text = String::new();
    loop {
        let next = dice.pick(alphabet.chars());
        if text.len() + next.len_utf8() > bytes_max {
            return text;
        }
        text.push(next);
    }
}
