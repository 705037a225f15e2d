//! The types and ranges of taosd's settings.
//!
//! taosd stops reading its environment at the first invalid value, and reports success
//! (`cfgLoadFromEnvVar` in `tconfig.c` at 80e229ce). A new dnode can then lack its own address, and
//! bootstrap a second cluster. `start.sh` checks the values that this table cannot.

use crate::cluster::version_numbers;
use crate::engine::InvalidSetting;

/// One line for each number or switch in 3.3.6.6: its name, its type, and the inclusive range of a
/// number. The lines were printed from the configuration table of a running taosd.
const TABLE: &str = include_str!("types.txt");

/// The release line to which the ranges in [`TABLE`] apply.
const TABLE_RELEASE: [u64; 3] = [3, 3, 6];

/// The suffixes of an integer, in ascending powers of 1024 (`tunit.c` at 80e229ce).
const SUFFIXES: [char; 5] = ['k', 'm', 'g', 't', 'p'];

#[derive(Clone, Copy)]
enum SettingType {
    Bool,
    Integer { min: i64, max: i64 },
    Float { min: f64, max: f64 },
}

impl SettingType {
    fn of(setting: &str) -> Option<Self> {
        let mut lines = TABLE.lines().map(|line| Vec::from_iter(line.split(' ')));
        match lines.find(|words| words[0].eq_ignore_ascii_case(setting))?[1..] {
            ["int", min, max] => {
                Some(Self::Integer { min: min.parse().ok()?, max: max.parse().ok()? })
            }
            ["float", min, max] => {
                Some(Self::Float { min: min.parse().ok()?, max: max.parse().ok()? })
            }
            _ => Some(Self::Bool),
        }
    }
}

/// Checks that taosd accepts a value. The value of an unknown setting or of a string passes.
pub(super) fn check(version: &str, setting: &str, value: &str) -> Result<(), InvalidSetting> {
    // taosd skips an empty value.
    if value.is_empty() {
        return Ok(());
    }

    // Another release can have another range.
    let knows_ranges = version_numbers(version).starts_with(&TABLE_RELEASE);
    let is_within = |number: Option<f64>, min: f64, max: f64| {
        number.is_some_and(|number| !knows_ranges || (min..=max).contains(&number))
    };
    match SettingType::of(setting) {
        Some(SettingType::Integer { min, max })
            if !is_within(parse_integer(value), min as f64, max as f64) =>
        {
            Err(InvalidSetting::new(format!("use a whole number from {min} to {max}")))
        }
        Some(SettingType::Float { min, max }) if !is_within(value.parse().ok(), min, max) => {
            Err(InvalidSetting::new(format!("use a number from {min} to {max}, without a unit")))
        }
        Some(_) | None => Ok(()),
    }
}

/// True if taosd reads the value of a switch as false, although it probably means true.
pub(super) fn is_misread_switch(setting: &str, value: &str) -> bool {
    let means_true =
        ["yes", "on", "y", "enabled"].iter().any(|word| word.eq_ignore_ascii_case(value));
    means_true && matches!(SettingType::of(setting), Some(SettingType::Bool))
}

fn parse_integer(value: &str) -> Option<f64> {
    let value = value.to_ascii_lowercase();
    if let Some(digits) = value.strip_prefix("0x") {
        return u32::from_str_radix(digits, 16).ok().map(f64::from);
    }

    let mut digits = value.as_str();
    let mut factor = 1.0;
    for (power, suffix) in (1..).zip(SUFFIXES) {
        if let Some(rest) = value.strip_suffix(suffix) {
            digits = rest;
            factor = 1024_f64.powi(power);
        }
    }

    // taosd reads a leading zero as octal, and an exponent only after a decimal point.
    let number = if digits.contains('.') {
        digits.parse().ok()?
    } else if let Some(octal) = digits.strip_prefix('0').filter(|rest| !rest.is_empty()) {
        u32::from_str_radix(octal, 8).ok()?.into()
    } else {
        digits.parse::<i64>().ok()? as f64
    };
    Some(number * factor)
}
