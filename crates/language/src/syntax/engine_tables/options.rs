//! Parses the options in `[cluster.NAME.database.NAME]` that an engine's option table defines.

use db_engine::cluster::DatabaseSpec;
use db_engine::engine::DatabaseKeys;

use crate::findings::ErrorLog;
use crate::keys::{Key, ValueType};
use crate::reader::{TomlTable, Value};

/// Rejects the options that the engine has but a stack cannot set. Returns their keys, so that they are not reported as unknown.
pub(super) fn reject_unsupported(
    database: &Value<'_>,
    keys: &DatabaseKeys,
    findings: &mut ErrorLog,
) -> Vec<Key> {
    let mut rejected = Vec::new();
    for (name, help) in keys.unsupported_options {
        let Some(value) = database.get(name, findings) else { continue };
        let message = format!("tsinfra does not manage the database option `{name}`");
        value.report_invalid(message, "not supported", *help, findings);
        rejected.push(Key::new(name, ValueType::Any, ""));
    }
    rejected
}

/// Reads the options into `database`, and checks the ones that restrict each other.
pub(super) fn read(
    table: &TomlTable<'_>,
    keys: &DatabaseKeys,
    database: &mut DatabaseSpec,
    findings: &mut ErrorLog,
) {
    for option in keys.options {
        let Some(value) = table.get(option.name, findings) else { continue };
        let (what, help) = (
            format!("`{}` value", option.name),
            format!("for example, use `{} = {}`", option.name, option.example),
        );
        let text =
            value.validated_scalar(&what, |it| option.kind.parse(it).map(drop), &help, findings);
        let canonical = text.and_then(|text| option.kind.parse(&text).ok());
        database.options.extend(canonical.map(|it| (option.name.to_owned(), it)));
    }
    let Err((conflicting, problem)) = (keys.check)(database) else { return };
    let values: Vec<Value<'_>> =
        conflicting.iter().filter_map(|it| table.get(it, findings)).collect();
    // An invalid value counted with its default, and has its own error.
    let is_valid = values.iter().all(|value| !findings.is_invalid_at(value.path()));
    if let Some(value) = values.first().filter(|_| is_valid) {
        value.report_invalid(problem.reason, "conflicting options", problem.help, findings);
    }
}
