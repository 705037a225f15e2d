//! Parses durations such as `90s`, `15m` and `1h30m`.

/// The longest allowed duration. An operation that takes over a month should be planned again
/// rather than awaited.
const SECONDS_MAX: u64 = 30 * DAY_SECONDS;

pub const DAY_SECONDS: u64 = 24 * 3600;

/// The units in their required order, each with its length in seconds and its accepted spellings.
const UNITS: [(u64, &[&str]); 5] = [
    (7 * DAY_SECONDS, &["w", "week", "weeks"]),
    (DAY_SECONDS, &["d", "day", "days"]),
    (3600, &["h", "hr", "hrs", "hour", "hours"]),
    (60, &["m", "min", "mins", "minute", "minutes"]),
    (1, &["s", "sec", "secs", "second", "seconds"]),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DurationError {
    /// The string is not a sequence of numbers with units.
    #[error("expected a value such as `90s`, `15m` or `1h30m`")]
    Syntax,
    /// A unit is repeated, or follows a smaller unit.
    #[error("units must be in the order `w`, `d`, `h`, `m`, `s`, each at most once")]
    UnitOrder,
    #[error("`M` is ambiguous: use `m` for minutes, or `d` for days")]
    MinutesOrMonths,
    #[error("must be greater than zero")]
    Zero,
    #[error("must be at most 30 days")]
    TooLong,
}

/// Parses a positive duration of at most 30 days into seconds.
pub fn parse_seconds(text: &str) -> Result<u64, DurationError> {
    match parse_unbounded(text)? {
        0 => Err(DurationError::Zero),
        total @ 1..=SECONDS_MAX => Ok(total),
        _ => Err(DurationError::TooLong),
    }
}

/// Parses a duration such as `1h30m` or `1 hour 30 min` into seconds.
pub fn parse_unbounded(text: &str) -> Result<u64, DurationError> {
    let text: String = text.split_whitespace().collect();
    if text.strip_suffix('M').is_some_and(|number| number.parse::<u64>().is_ok()) {
        return Err(DurationError::MinutesOrMonths);
    }
    let text = text.to_ascii_lowercase();
    let mut rest = text.as_str();
    let mut units = UNITS.as_slice();
    let mut total: u64 = 0;
    if text.is_empty() {
        return Err(DurationError::Syntax);
    }
    while !rest.is_empty() {
        let (digits, tail) = split(rest, |ch| !ch.is_ascii_digit());
        let (unit, tail) = split(tail, |ch| ch.is_ascii_digit());
        let is_unit = |(_, words): &(u64, &[&str])| words.contains(&unit);
        if digits.is_empty() || !UNITS.iter().any(is_unit) {
            return Err(DurationError::Syntax);
        }
        let index = units.iter().position(is_unit).ok_or(DurationError::UnitOrder)?;
        // A number that overflows 64 bits is too long in any unit.
        let count: u64 = digits.parse().map_err(|_| DurationError::TooLong)?;
        let unit_seconds = count.checked_mul(units[index].0).ok_or(DurationError::TooLong)?;
        total = total.checked_add(unit_seconds).ok_or(DurationError::TooLong)?;
        units = &units[index + 1..];
        rest = tail;
    }
    Ok(total)
}

/// Splits `text` before the first character that matches.
fn split(text: &str, predicate: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(predicate).unwrap_or(text.len()))
}
