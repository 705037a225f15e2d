//! Checks `[stack] requires`, the constraint on tsinfra's own version.

use db_engine::cluster::version_numbers;

use crate::findings::ErrorLog;
use crate::reader::Value;

const HELP: &str =
    "use a constraint such as `>=0.1`, or several separated by commas, such as `>=0.1, <0.3`";

/// Reports an error if the stack's version constraint excludes `current`, the running tsinfra version.
pub(super) fn check(constraint: &Value<'_>, current: &str, findings: &mut ErrorLog) {
    let rule =
        |text: &str| text.split(',').try_for_each(|bound| satisfies(bound, current).map(drop));
    let Some(text) = constraint.validated_text("version constraint", rule, HELP, findings) else {
        return;
    };
    if text.split(',').any(|bound| satisfies(bound, current) == Ok(false)) {
        let message =
            format!("the stack requires tsinfra {}, but this is version {current}", text.trim());
        let help = "use a matching version of tsinfra. If the stack works with this version, update `requires`";
        constraint.report_invalid(message, "excludes this version", help, findings);
    }
}

/// Returns whether `release` satisfies a bound such as `>=0.1`.
pub fn satisfies(bound: &str, release: &str) -> Result<bool, String> {
    let bound = bound.trim();
    let operator_len = bound.find(|sign: char| sign.is_ascii_digit()).unwrap_or(bound.len());
    let (sign, version) = bound.split_at(operator_len);
    let is_version =
        !version.is_empty() && version.split('.').all(|part| part.parse::<u64>().is_ok());
    if !is_version {
        return Err(format!("`{bound}` does not contain a valid version number"));
    }
    let (current, required) = (version_numbers(release), version_numbers(version));
    // `0.1` matches every 0.1.x.
    let is_prefix = current.starts_with(&required);
    match sign.trim() {
        ">=" => Ok(current >= required),
        ">" => Ok(current > required && !is_prefix),
        "<" => Ok(current < required),
        "<=" => Ok(current < required || is_prefix),
        "=" | "==" | "" => Ok(is_prefix),
        sign => Err(format!("unknown operator `{sign}` (expected `>=`, `>`, `<`, `<=` or `=`)")),
    }
}
