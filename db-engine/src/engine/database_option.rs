//! The options of a declared database. One table per engine drives validation, the manual, the
//! statements and the simulator.
//!
//! Values are compared as text, so the stack's value and the database's value are both brought into
//! one canonical form.

use std::collections::BTreeMap;

/// Canonical option values, by option name.
pub type OptionValues = BTreeMap<String, String>;

/// The canonical value of a period that never ends.
pub const UNLIMITED: &str = "INF";

/// The option that holds a retention period, in engines that have no other retention key (IoTDB).
pub const TTL: &str = "ttl";

pub const MINUTE_MS: u64 = 60_000;
pub const HOUR_MS: u64 = 60 * MINUTE_MS;
pub const DAY_MS: u64 = 24 * HOUR_MS;

/// The units of a period, longest first.
const UNITS: [(&str, u64); 3] = [("d", DAY_MS), ("h", HOUR_MS), ("m", MINUTE_MS)];

#[derive(Clone, Copy, Debug)]
pub struct DatabaseOption {
    /// The key in the stack, which is also the engine's name for the option.
    pub name: &'static str,
    pub kind: OptionKind,
    /// Whether the option can change after the database is created.
    pub is_alterable: bool,
    /// An example value, in TOML.
    pub example: &'static str,
    /// The engine's default, as a canonical value in backticks.
    pub default: &'static str,
    pub description: &'static str,
}

#[derive(Clone, Copy, Debug)]
pub enum OptionKind {
    /// An integer in this inclusive range.
    Integer(i64, i64),
    Bool,
    Keyword(fn() -> Vec<&'static str>),
    /// A period such as `10d`, in this inclusive range of milliseconds. [`UNLIMITED`] counts as
    /// `u64::MAX`.
    Period(u64, u64),
}

impl DatabaseOption {
    pub fn default_value(&self) -> &'static str {
        self.default.trim_matches('`')
    }
}

impl OptionKind {
    /// Returns the canonical form of a value.
    ///
    /// # Errors
    /// The value has the wrong type, or is out of range.
    pub fn parse(self, text: &str) -> Result<String, InvalidOptionValue> {
        let word = text.to_ascii_lowercase();
        match self {
            Self::Integer(min, max) => match word.parse::<i64>() {
                Ok(number) if (min..=max).contains(&number) => Ok(number.to_string()),
                _ => Err(InvalidOptionValue::Integer { min, max }),
            },
            Self::Bool => match word.as_str() {
                "true" | "1" => Ok("true".to_owned()),
                "false" | "0" => Ok("false".to_owned()),
                _ => Err(InvalidOptionValue::Bool),
            },
            Self::Keyword(words) if words().contains(&word.as_str()) => Ok(word),
            Self::Keyword(words) => Err(InvalidOptionValue::Keyword(words())),
            Self::Period(min, max) => match period_ms(&word) {
                Some(ms) if (min..=max).contains(&ms) => Ok(format_period(ms)),
                Some(_) if max == u64::MAX => Err(InvalidOptionValue::PeriodTooShort { min }),
                Some(_) => Err(InvalidOptionValue::PeriodOutOfRange { min, max }),
                None => Err(InvalidOptionValue::NotAPeriod),
            },
        }
    }
}

/// The rule that an option's value breaks. Periods are in milliseconds.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidOptionValue {
    #[error("must be an integer between {min} and {max}")]
    Integer { min: i64, max: i64 },
    #[error("must be `true` or `false`")]
    Bool,
    #[error("must be one of `{}`", .0.join("`, `"))]
    Keyword(Vec<&'static str>),
    #[error("must be at least {}", format_period(*min))]
    PeriodTooShort { min: u64 },
    #[error("must be between {} and {}", format_period(*min), format_period(*max))]
    PeriodOutOfRange { min: u64, max: u64 },
    #[error("expected a whole number with the unit `d`, `h` or `m`")]
    NotAPeriod,
}

/// Parses a period such as `90d`, `12h` or [`UNLIMITED`] into milliseconds. Databases store periods
/// as signed 64-bit integers.
pub fn period_ms(text: &str) -> Option<u64> {
    if text.eq_ignore_ascii_case(UNLIMITED) {
        return Some(u64::MAX);
    }
    let (number, unit_ms) =
        UNITS.iter().find_map(|(unit, ms)| Some((text.strip_suffix(unit)?, *ms)))?;
    let ms = number.trim_end().parse::<u64>().ok()?.checked_mul(unit_ms)?;
    i64::try_from(ms).is_ok().then_some(ms)
}

/// Formats a period in the longest unit that represents it exactly.
pub fn format_period(ms: u64) -> String {
    match UNITS.iter().find(|(_, unit_ms)| ms.is_multiple_of(*unit_ms)) {
        _ if ms == u64::MAX => UNLIMITED.to_owned(),
        Some((unit, unit_ms)) => format!("{}{unit}", ms / unit_ms),
        None => format!("{ms}ms"),
    }
}

/// Returns the [`TTL`] in milliseconds. A TTL that was set by SQL need not be a whole number of
/// minutes.
pub fn ttl_ms(options: &OptionValues) -> Option<u64> {
    let ttl = options.get(TTL)?;
    period_ms(ttl).or_else(|| ttl.strip_suffix("ms")?.parse().ok())
}
