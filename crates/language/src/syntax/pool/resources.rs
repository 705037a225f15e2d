//! Parses `requests` and `limits` in a pool's `resources`.

use tsinfra_model::stack::Pool;
use tsinfra_model::stack::quantity::Quantity;

use crate::diagnostics::StackError;
use crate::findings::{ErrorLog, KeySpans};
use crate::keys::pool::{LIMITS, REQUESTS};
use crate::reader::{TomlTable, Value};

/// A request or a limit, with its place in the file.
type Bound<'a> = Option<(Quantity, Value<'a>)>;

/// Reads the bounds into a pool that already has the values of the short form, such as `resources.cpu`.
pub(super) fn read(resources: &TomlTable<'_>, pool: &mut Pool, findings: &mut ErrorLog) {
    let tables = [("requests", REQUESTS), ("limits", LIMITS)].map(|(name, keys)| {
        TomlTable::from_value(&resources.get(name, findings)?, &keys, findings)
    });
    for key in ["cpu", "memory", "ephemeral_storage"] {
        let [request, limit] =
            tables.each_ref().map(|table| read_bound(table.as_ref()?, key, findings));
        // A request without a limit also sizes the database.
        let Some((size, value)) = limit.as_ref().or(request.as_ref()) else { continue };
        if let Some(short) = resources.get(key, findings) {
            let error = StackError::new(format!("`{key}` is set twice in `resources`"))
                .label(short.key_span(), "set here")
                .label(value.key_span(), "and here")
                .help(format!(
                    "set `{key}` either directly in `resources`, or in `requests` and `limits`"
                ));
            findings.report_invalid(short.path(), error);
            continue;
        }
        if let Some((request, place)) = request.as_ref().filter(|(request, _)| request > size) {
            let error = StackError::new(format!(
                "the `{key}` request of {request} exceeds the limit of {size}"
            ))
            .label(place.span(), "request")
            .label(value.span(), "limit")
            .help("lower the request, or raise the limit");
            findings.report_invalid(place.path(), error);
        }
        if !findings.is_default(&value.span()) {
            pool.defaulted.remove(key);
        }
        // Later checks point at the short form's path.
        findings.record_spans(
            &resources.path_of(key),
            KeySpans { key: value.key_span(), value: value.span() },
        );
        let request = request.as_ref().map(|(request, _)| *request);
        let bounds = &mut pool.bounds;
        match key {
            "cpu" => {
                (pool.cpu, bounds.cpu_request, bounds.is_cpu_unlimited) =
                    (*size, request, limit.is_none())
            }
            "memory" => (pool.memory, bounds.memory_request) = (*size, request),
            _ => {
                pool.ephemeral_storage = request.or(Some(*size));
                bounds.ephemeral_limit = limit.is_some().then_some(*size);
            }
        }
    }
}

fn read_bound<'a>(table: &TomlTable<'a>, key: &'static str, findings: &mut ErrorLog) -> Bound<'a> {
    let value = table.get(key, findings)?;
    let amount = if key == "cpu" { value.cpus(findings) } else { value.bytes("4Gi", findings) };
    Some((amount?, value))
}
