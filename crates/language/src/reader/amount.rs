//! Lenient parsing of quantities and durations, such as `5 GiB`, `15 minutes` or a number without a
//! unit.

use toml::de::DeValue;
use tsinfra_model::stack::duration;
use tsinfra_model::stack::quantity::Quantity;

use super::value::Value;
use crate::diagnostics::quoted;
use crate::keys::ValueType;
use crate::lookalikes;

/// The smallest size accepted without a unit (1Mi). Larger sizes with fractional bytes are rounded
/// up to a multiple of 1Mi.
const PLAUSIBLE_BYTES_MIN: u64 = 1024 * 1024;

/// The CPU count from which a request is rejected as a mistake, because no node has that many CPUs.
const CPUS_MAX: u64 = 1000;

const BYTES_HELP: &str =
    "`Ki`, `Mi`, `Gi` and `Ti` are powers of 1024; `k`, `M`, `G` and `T` are powers of 1000";

const CPUS_HELP: &str =
    "use a number of CPUs such as `4`, or millicores such as `500m` (half a CPU)";

const DURATION_HELP: &str = "use days, hours, minutes and seconds, such as `90s`, `1h30m` or `2d`";

impl Value<'_> {
    /// Reads a positive quantity of bytes or CPUs. `help` describes the expected format.
    fn positive_quantity(&self, is_bytes: bool, help: &str) -> Option<Quantity> {
        let text = match self.raw() {
            DeValue::String(text) => text.clone().into_owned(),
            // As in Kubernetes manifests, a bare number is a valid quantity.
            DeValue::Integer(integer) if integer.radix() == 10 => integer.as_str().to_owned(),
            DeValue::Float(float) => float.as_str().to_owned(),
            _ => {
                self.report_wrong_type("a quantity", help);
                return None;
            }
        };
        let reason = match normalize_unit(&text).parse::<Quantity>() {
            Ok(quantity) if quantity.is_zero() => "must be greater than zero".to_owned(),
            Ok(quantity) => return Some(quantity),
            Err(error) => error.to_string(),
        };
        let message = format!("invalid quantity {} for {}: {reason}", quoted(&text), self.name());
        let help = match suggestion(&text, is_bytes) {
            Some(suggestion) => format!("did you mean `{suggestion}`? {}", capitalize(help)),
            None => help.to_owned(),
        };
        self.report_invalid(message, "invalid quantity", help);
        None
    }

    /// Reads a quantity of any unit. Accepts zero.
    pub(crate) fn any_quantity(&self) -> Option<Quantity> {
        let amount = normalize_unit(&self.scalar()?).parse().ok();
        amount.or_else(|| self.positive_quantity(true, "use a quantity such as `200Gi` or `500m`"))
    }

    /// Reads a number of CPUs or of bytes, as the key declares.
    pub(crate) fn quantity(&self) -> Option<Quantity> {
        match self.key().value_type {
            ValueType::Cpus => self.cpus(),
            ValueType::Bytes => self.bytes(),
            _ => unreachable!("{} is not declared as a quantity", self.name()),
        }
    }

    /// Reads a positive, whole number of bytes.
    fn bytes(&self) -> Option<Quantity> {
        let example = self.key().error_example.trim_matches('"');
        let help = format!("use a number with a unit, such as `{example}`. {BYTES_HELP}");
        let readings = match self.raw() {
            DeValue::String(text) => ambiguous_readings(text),
            _ => None,
        };
        if let Some((as_fraction, as_thousands)) = readings {
            let message = format!(
                "{} is ambiguous: it could mean {as_fraction} or {as_thousands}",
                self.name()
            );
            let help = format!("use `{as_fraction}` or `{as_thousands}`");
            self.report_invalid(message, "`.` may be a thousands separator", help);
            return None;
        }
        let quantity = self.positive_quantity(true, &help)?;
        if self.is_unitless() && quantity.bytes() < PLAUSIBLE_BYTES_MIN {
            let number = quantity.bytes();
            let message = format!("{} has no unit, so it means {number} bytes", self.name());
            let help = format!("did you mean `{number}Gi` or `{number}Mi`?");
            self.report_invalid(message, "missing unit", help);
            return None;
        }
        if quantity.is_integer() {
            return Some(quantity);
        }
        let text = quantity.to_string();
        if !text.ends_with('m') || quantity.bytes() >= PLAUSIBLE_BYTES_MIN {
            return Some(Quantity::from_bytes(
                quantity.bytes().next_multiple_of(PLAUSIBLE_BYTES_MIN),
            ));
        }
        let message = format!(
            "invalid quantity {} for {}: must be a whole number of bytes",
            quoted(&text),
            self.name()
        );
        let help = match text.strip_suffix('m') {
            Some(number) => {
                format!("did you mean `{number}Mi`? The suffix `m` means one thousandth")
            }
            None => help,
        };
        self.report_invalid(message, "fractional bytes", help);
        None
    }

    fn cpus(&self) -> Option<Quantity> {
        let quantity = self.positive_quantity(false, CPUS_HELP)?;
        if quantity.milli() < 1000 * CPUS_MAX {
            return Some(quantity);
        }
        let number = quantity.milli() / 1000;
        let message = format!("{} is too large: {number} CPUs", self.name());
        let help = if self.is_unitless() {
            format!("did you mean `{number}m`? The suffix `m` means millicores")
        } else {
            CPUS_HELP.to_owned()
        };
        self.report_invalid(message, "more than any node has", help);
        None
    }

    fn is_unitless(&self) -> bool {
        match self.raw() {
            DeValue::String(text) => !normalize_unit(text).ends_with(|ch: char| ch.is_alphabetic()),
            _ => true,
        }
    }

    /// Reads a duration such as `15m`, in seconds.
    pub(crate) fn seconds(&self) -> Option<u64> {
        let text = match self.raw() {
            DeValue::String(text) => text.clone().into_owned(),
            DeValue::Integer(integer) => integer.as_str().to_owned(),
            _ => {
                self.report_wrong_type("a duration", DURATION_HELP);
                return None;
            }
        };
        let plain = lookalikes::to_ascii(&text);
        match duration::parse_seconds(&plain) {
            Ok(seconds) => Some(seconds),
            Err(reason) => {
                let message = format!("invalid duration {}: {reason}", quoted(&text));
                let help = match plain.parse::<u32>() {
                    Ok(number) => format!("did you mean `{number}s` or `{number}m`?"),
                    Err(_) => DURATION_HELP.to_owned(),
                };
                self.report_invalid(message, "invalid duration", help);
                None
            }
        }
    }
}

/// Normalizes an unambiguous quantity to Kubernetes syntax: `5 gib` becomes `5Gi`.
fn normalize_unit(text: &str) -> String {
    let (number, unit) = split_unit(text);
    let short = unit.to_ascii_lowercase();
    let short = short.strip_suffix('b').unwrap_or(&short);
    match short.as_bytes() {
        [power @ (b'k' | b'm' | b'g' | b't' | b'p' | b'e'), b'i'] => {
            format!("{number}{}i", char::from(power.to_ascii_uppercase()))
        }
        _ => format!("{number}{unit}"),
    }
}

/// Returns both interpretations of a quantity such as `1.500Gi`, because `.` is a thousands
/// separator in many countries. A real fraction is unlikely to end in 0, or to spell a round number
/// such as 1024 or 1536.
fn ambiguous_readings(text: &str) -> Option<(String, String)> {
    let (number, unit) = split_unit(&normalize_unit(text));
    let (integer_part, fraction) = number.split_once('.')?;
    let in_thousands: u32 = format!("{integer_part}{fraction}").parse().ok()?;
    let is_thousand = (1..=3).contains(&integer_part.len())
        && !integer_part.starts_with('0')
        && fraction.len() == 3
        && (in_thousands.is_multiple_of(10) || in_thousands.is_multiple_of(256))
        && !unit.is_empty();
    let short = number.trim_end_matches('0').trim_end_matches('.');
    is_thousand.then(|| (format!("{short}{unit}"), format!("{integer_part}{fraction}{unit}")))
}

fn suggestion(text: &str, is_bytes: bool) -> Option<String> {
    let (number, unit) = split_unit(text);
    // `1,500` is 1500 in some locales and 1.5 in others.
    let is_unambiguous = number.split_once(',').is_none_or(|(_, fraction)| fraction.len() != 3);
    let number = number.replace(',', ".");
    let power = unit.chars().next().map(|power| power.to_ascii_uppercase());
    let unit = match power {
        Some('M') if !is_bytes && unit == "m" => unit,
        Some(power @ ('K' | 'M' | 'G' | 'T')) if is_bytes => format!("{power}i"),
        Some(_) if is_bytes => return None,
        _ => String::new(),
    };
    let suggestion = format!("{number}{unit}");
    let is_valid = suggestion.parse::<Quantity>().is_ok_and(|quantity| !quantity.is_zero());
    (is_unambiguous && is_valid).then_some(suggestion)
}

/// Splits a quantity into its number and unit, without spaces.
fn split_unit(text: &str) -> (String, String) {
    let text: String = lookalikes::to_ascii(text).split_whitespace().collect();
    let end = text.find(|ch: char| ch.is_alphabetic()).unwrap_or(text.len());
    (text[..end].to_owned(), text[end..].to_owned())
}

fn capitalize(text: &str) -> String {
    let mut chars = text.chars();
    chars.next().map_or_else(String::new, |first| first.to_uppercase().chain(chars).collect())
}
