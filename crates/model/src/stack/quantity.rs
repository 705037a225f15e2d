//! Kubernetes quantities (`10Gi`, `4`, `500m`), stored exactly and formatted in the API server's
//! canonical form.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The number of nano units in one unit. Kubernetes supports no finer precision.
const UNIT: i128 = 1_000_000_000;

/// The largest quantity, in nano units. Kubernetes stores whole units in an `i64`.
const NANOS_MAX: i128 = i64::MAX as i128 * UNIT;

/// The most digits accepted on each side of a decimal point. No quantity up to [`NANOS_MAX`] needs
/// this many.
const DIGITS_MAX: usize = 40;

/// The decimal suffixes, each with its exponent of ten.
const DECIMAL: [(&str, i32); 10] = [
    ("n", -9),
    ("u", -6),
    ("m", -3),
    ("", 0),
    ("k", 3),
    ("M", 6),
    ("G", 9),
    ("T", 12),
    ("P", 15),
    ("E", 18),
];

/// The binary suffixes, in order from 1024.
const BINARY: [&str; 6] = ["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"];

/// A non-negative quantity of memory, storage or CPU, exact to the nano unit.
///
/// Quantities compare by value: `1024Mi` equals `1Gi`.
#[derive(Clone, Copy, Debug)]
pub struct Quantity {
    nanos: i128,
    suffix_kind: SuffixKind,
}

/// The kind of suffix that a quantity was written with, such as `G`, `e9` or `Gi`. Formatting keeps
/// the same kind.
#[derive(Clone, Copy, Debug)]
enum SuffixKind {
    Decimal,
    Exponent,
    Binary,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QuantityError {
    #[error("must not be empty")]
    Empty,
    /// The string does not start with a number.
    #[error("must start with a number")]
    NoNumber,
    #[error("must not be negative")]
    Negative,
    /// The suffix is unknown.
    #[error("`{0}` is not a Kubernetes quantity suffix")]
    Suffix(String),
    /// The number is more precise than a nano unit.
    #[error("Kubernetes supports at most 9 decimal places")]
    TooPrecise,
    /// The number does not fit in 64 bits.
    #[error("exceeds the largest quantity that Kubernetes supports")]
    TooLarge,
}

impl Quantity {
    /// Creates a quantity of whole bytes (or other units), formatted with binary suffixes.
    /// Saturates at the Kubernetes maximum.
    pub fn from_bytes(bytes: u64) -> Self {
        Self { nanos: (i128::from(bytes) * UNIT).min(NANOS_MAX), suffix_kind: SuffixKind::Binary }
    }

    /// Returns the number of whole units, rounded up as in Kubernetes.
    pub fn bytes(self) -> u64 {
        u64::try_from(div_ceil(self.nanos, UNIT)).unwrap_or(u64::MAX)
    }

    /// Returns the number of thousandths of a unit, rounded up.
    pub fn milli(self) -> u64 {
        u64::try_from(div_ceil(self.nanos, UNIT / 1000)).unwrap_or(u64::MAX)
    }

    pub fn is_integer(self) -> bool {
        self.nanos % UNIT == 0
    }

    pub fn is_zero(self) -> bool {
        self.nanos == 0
    }
}

/// Parses a quantity into thousandths of a unit, rounded up. Unlike [`Quantity::milli`], the result
/// never saturates.
pub fn parse_milli(text: &str) -> Option<i128> {
    Some(div_ceil(text.parse::<Quantity>().ok()?.nanos, UNIT / 1000))
}

/// Returns the form in which the API server stores a quantity. Invalid input is returned unchanged.
pub fn canonicalize(text: &str) -> String {
    text.parse::<Quantity>().map_or_else(|_| text.to_owned(), |quantity| quantity.to_string())
}

fn div_ceil(nanos: i128, step: i128) -> i128 {
    nanos / step + i128::from(nanos % step != 0)
}

impl FromStr for Quantity {
    type Err = QuantityError;

    fn from_str(text: &str) -> Result<Self, QuantityError> {
        let number = text.strip_prefix('+').unwrap_or(text);
        if text.is_empty() {
            return Err(QuantityError::Empty);
        }
        if number.starts_with('-') {
            return Err(QuantityError::Negative);
        }
        let end = number.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(number.len());
        if end == 0 {
            return Err(QuantityError::NoNumber);
        }
        let (digits, suffix) = number.split_at(end);
        let (factor, suffix_kind) = Factor::parse(suffix)?;
        let nanos = factor.multiply(digits)?;
        if nanos > NANOS_MAX {
            return Err(QuantityError::TooLarge);
        }
        Ok(Self { nanos, suffix_kind })
    }
}

/// The multiplier of a suffix, as a power of ten or two.
enum Factor {
    Ten(i32),
    Two(u32),
}

impl Factor {
    fn parse(suffix: &str) -> Result<(Self, SuffixKind), QuantityError> {
        if let Some((_, exponent)) = DECIMAL.iter().find(|(word, _)| *word == suffix) {
            return Ok((Self::Ten(*exponent), SuffixKind::Decimal));
        }
        if let Some(power) = BINARY.iter().position(|word| *word == suffix) {
            return Ok((Self::Two(10 * (power as u32 + 1)), SuffixKind::Binary));
        }
        let unknown = || QuantityError::Suffix(suffix.to_owned());
        let exponent = suffix.strip_prefix(['e', 'E']).ok_or_else(unknown)?;
        let digits = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
        if digits.is_empty() || !digits.bytes().all(|b| b.is_ascii_digit()) {
            return Err(unknown());
        }
        // Saturate: `i32::MAX` is already out of range.
        let size: i32 = digits.parse().unwrap_or(i32::MAX);
        let signed = if exponent.starts_with('-') { -size } else { size };
        Ok((Self::Ten(signed), SuffixKind::Exponent))
    }

    /// Multiplies a decimal number by this factor, and returns nano units.
    fn multiply(&self, digits: &str) -> Result<i128, QuantityError> {
        let (integer, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        if fraction.contains('.') || (integer.is_empty() && fraction.is_empty()) {
            return Err(QuantityError::NoNumber);
        }
        let integer = integer.trim_start_matches('0');
        let fraction = fraction.trim_end_matches('0');
        if integer.is_empty() && fraction.is_empty() {
            return Ok(0);
        }
        if integer.len() > DIGITS_MAX {
            return Err(QuantityError::TooLarge);
        }
        if fraction.len() > DIGITS_MAX {
            return Err(QuantityError::TooPrecise);
        }
        match self {
            Self::Ten(exponent) => {
                scaled_decimal(&format!("{integer}{fraction}"), fraction.len(), *exponent)
            }
            Self::Two(power) => scaled_binary(integer, fraction, *power),
        }
    }
}

/// Returns `digits / 10^places × 10^exponent`, in nano units.
fn scaled_decimal(digits: &str, places: usize, exponent: i32) -> Result<i128, QuantityError> {
    let digits = digits.trim_start_matches('0');
    let zeros = digits.len() - digits.trim_end_matches('0').len();
    let shift = i64::from(exponent) + 9 - places as i64;
    if shift < 0 {
        let cut = usize::try_from(-shift).unwrap_or(usize::MAX);
        if cut > zeros {
            return Err(QuantityError::TooPrecise);
        }
        return digits[..digits.len() - cut].parse().map_err(|_| QuantityError::TooLarge);
    }
    let value: i128 = digits.parse().map_err(|_| QuantityError::TooLarge)?;
    let power = u32::try_from(shift).ok().and_then(|shift| 10_i128.checked_pow(shift));
    power.and_then(|power| value.checked_mul(power)).ok_or(QuantityError::TooLarge)
}

/// Returns `integer.fraction × 2^power`, in nano units.
fn scaled_binary(integer: &str, fraction: &str, power: u32) -> Result<i128, QuantityError> {
    let factor = (1_i128 << power) * UNIT;
    let units: i128 = if integer.is_empty() {
        0
    } else {
        integer.parse().map_err(|_| QuantityError::TooLarge)?
    };
    let nanos = units.checked_mul(factor).ok_or(QuantityError::TooLarge)?;
    // `fraction / 10^places × factor` is an integer only if `10^places / common` divides
    // `fraction`. Dividing first keeps every step within 128 bits.
    let fraction_value: i128 = if fraction.is_empty() {
        0
    } else {
        fraction.parse().map_err(|_| QuantityError::TooPrecise)?
    };
    let places = u32::try_from(fraction.len()).ok().and_then(|n| 10_i128.checked_pow(n));
    let places = places.ok_or(QuantityError::TooPrecise)?;
    let common = gcd(factor, places);
    if fraction_value % (places / common) != 0 {
        return Err(QuantityError::TooPrecise);
    }
    let rest = fraction_value / (places / common) * (factor / common);
    nanos.checked_add(rest).ok_or(QuantityError::TooLarge)
}

fn gcd(a: i128, b: i128) -> i128 {
    if b == 0 { a } else { gcd(b, a % b) }
}

impl fmt::Display for Quantity {
    /// Writes the canonical form: no fraction, and the largest suffix that is exact.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_integer = self.nanos % UNIT == 0;
        let small = self.nanos < 1024 * UNIT;
        match self.suffix_kind {
            // Like Kubernetes, fall back to decimal suffixes for values that binary suffixes cannot
            // express.
            SuffixKind::Binary if is_integer && !small => write_binary(f, self.nanos / UNIT),
            SuffixKind::Binary | SuffixKind::Decimal => {
                let (value, exponent) = split_exponent(self.nanos);
                let suffix = DECIMAL.iter().find(|(_, e)| *e == exponent).map_or("", |(s, _)| s);
                write!(f, "{value}{suffix}")
            }
            SuffixKind::Exponent => match split_exponent(self.nanos) {
                (value, 0) => write!(f, "{value}"),
                (value, exponent) => write!(f, "{value}e{exponent}"),
            },
        }
    }
}

/// Divides out all factors of 1000, and returns the remaining value with its exponent of ten.
fn split_exponent(nanos: i128) -> (i128, i32) {
    if nanos == 0 {
        return (0, 0);
    }
    let (mut value, mut exponent) = (nanos, -9);
    while value % 1000 == 0 && exponent < 18 {
        value /= 1000;
        exponent += 3;
    }
    (value, exponent)
}

fn write_binary(f: &mut fmt::Formatter<'_>, units: i128) -> fmt::Result {
    let (mut value, mut suffix) = (units, "");
    for word in BINARY {
        if value % 1024 != 0 {
            break;
        }
        value /= 1024;
        suffix = word;
    }
    write!(f, "{value}{suffix}")
}

impl PartialEq for Quantity {
    fn eq(&self, other: &Self) -> bool {
        self.nanos == other.nanos
    }
}

impl Eq for Quantity {}

impl PartialOrd for Quantity {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Quantity {
    fn cmp(&self, other: &Self) -> Ordering {
        self.nanos.cmp(&other.nanos)
    }
}

impl Serialize for Quantity {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Quantity {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}
