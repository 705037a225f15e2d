//! The settings that TDengine accepts, but ignores or misreads.

use super::KNOWN;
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
