//! The settings that TDengine accepts, but ignores or misreads.

use super::{KNOWN, types};
use crate::engine::{SettingProblem, Unsupported};

/// The names that map to the variables of taosAdapter: the `BindEnv` calls in
/// taosdata/taosadapter at ver-3.3.6.6. taosAdapter reads them when it starts.
pub(super) const ADAPTER: &str = include_str!("adapter.txt");

pub(super) fn check_adapter_name(setting: &str) -> Option<SettingProblem> {
    if KNOWN.lines().any(|name| name.eq_ignore_ascii_case(setting)) {
        return None;
    }
    let prefixed = format!("adapter{}", setting.trim_start_matches("adapter"));
    let name =
        ADAPTER.lines().find(|name| *name != setting && name.eq_ignore_ascii_case(&prefixed))?;
    Some(SettingProblem::Ineffective(Unsupported::new(
        format!("taosAdapter does not receive `{setting}`"),
        format!("rename the setting to `{name}`"),
    )))
}

/// The value becomes the variable `TZ`, so the rules of POSIX apply.
pub(super) fn check_time_zone(value: &str) -> Option<SettingProblem> {
    if let Some((name, _)) = value.trim().split_once(' ')
        && name != "UTC"
    {
        return Some(SettingProblem::Ineffective(Unsupported::new(
            format!("the container reads the time zone `{value}` as UTC"),
            format!("create the cluster with `timezone = \"{name}\"`"),
        )));
    }
    let (_, hours) = value.split_once('+')?;
    if !hours.contains(|digit| ('1'..='9').contains(&digit)) {
        return None;
    }
    Some(SettingProblem::Doubtful(Unsupported::new(
        format!("the time zone `{value}` is behind UTC, not ahead of it, and cannot change later"),
        "create the cluster with a name such as `Asia/Shanghai`",
    )))
}

/// Common names that glibc's iconv accepts, in upper case and without punctuation.
const CHARSETS: [&str; 9] =
    ["UTF8", "ASCII", "ANSIX341968", "GBK", "GB2312", "GB18030", "CP936", "BIG5", "ISO88591"];

/// Only the image's iconv has the full list, so an unknown name is not an error.
pub(super) fn check_charset(value: &str) -> Option<SettingProblem> {
    let name = value.to_ascii_uppercase().replace(['-', '_', '.', ' '], "");
    if CHARSETS.contains(&name.as_str()) {
        return None;
    }
    Some(SettingProblem::Doubtful(Unsupported::new(
        format!("`{value}` is not a common charset, and `charset` cannot change later"),
        "use `UTF-8`, or check that `iconv --list` in the image lists the name",
    )))
}

/// A locale is `C`, `POSIX` or `language_TERRITORY`, with an optional charset and modifier.
pub(super) fn check_locale(value: &str) -> Option<SettingProblem> {
    let name = value.trim().split(['.', '@']).next().unwrap_or_default();
    if ["C", "POSIX"].contains(&name) || name.contains('_') {
        return None;
    }
    Some(SettingProblem::Doubtful(Unsupported::new(
        format!("`{value}` is not the name of a locale, and `locale` cannot change later"),
        "use a name that `locale -a` in the image lists, such as `en_US.UTF-8`",
    )))
}

pub(super) fn check_switch(setting: &str, value: &str) -> Option<SettingProblem> {
    if !types::is_misread_switch(setting, value) {
        return None;
    }
    Some(SettingProblem::Ineffective(Unsupported::new(
        format!("TDengine reads `{value}` as false in `{setting}`"),
        "use true or false",
    )))
}
