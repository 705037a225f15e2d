//! Parses `[inputs.NAME]` declarations, and validates input values against them.

use std::collections::BTreeMap;
use std::ops::Range;

use regex::RegexBuilder;
use toml::de::DeTable;
use tsinfra_model::stack::nearest::nearest;

use super::scope::Inputs;
use super::tree::{self, TomlNode};
use crate::diagnostics::{StackError, quoted};
use crate::findings::ErrorLog;
use crate::keys::Key;
use crate::keys::module::{INPUT_TYPES, INPUTS, InputType};
use crate::reader::{TomlTable, Value};

/// Substrings of an input name that indicate a secret. A stack may reference Secrets but must not
/// contain secrets.
const SECRET_WORDS: [&str; 4] = ["password", "passwd", "pwd", "token"];

/// Suffixes of an input name that indicate the name of a Secret rather than its content.
const SECRET_NAME_SUFFIXES: [&str; 3] = ["secret", "secretname", "secretref"];

/// The most "unknown input" errors that are reported. The limit exists because each error lists all
/// declared inputs.
const UNKNOWN_MAX: usize = 20;

const PATTERN_BYTES_MAX: usize = 1 << 20;

struct InputSpec {
    kind: InputType,
    min: Option<InputBound>,
    max: Option<InputBound>,
    pattern: Option<String>,
    allowed: Vec<String>,
    help: Option<String>,
}

/// The minimum or maximum of an input.
struct InputBound {
    amount: i128,
    /// The bound as written in the file.
    text: String,
}

/// Removes the `inputs` table from `entries`, and resolves each input to its given value or its
/// default. `call_site` is the span of the module call, or `0..0` for the stack itself.
pub(super) fn resolve_values<'t>(
    entries: &mut DeTable<'t>,
    given: BTreeMap<String, TomlNode<'t>>,
    call_site: &Range<usize>,
    findings: &ErrorLog,
) -> Inputs<'t> {
    let entry = entries.remove_entry("inputs");
    let table = entry.as_ref().map(|(key, node)| Value::top_level(INPUTS, key, node, findings));
    let declared = table.map(|table| table.named_entries()).unwrap_or_default();
    let default = |name: &str| entry.as_ref()?.1.get_ref().get(name)?.get_ref().get("default");
    let mut values = BTreeMap::new();
    let mut names = Vec::new();
    for (name, value) in declared {
        names.push(name.clone());
        let Some(spec) = parse_spec(&name, &value) else {
            values.insert(name, None);
            continue;
        };
        let default = default(&name);
        let node = given.get(&name).or(default);
        if let Some(default) = default {
            tree::all_spans(default).into_iter().for_each(|span| findings.record_default(span));
        }
        if node.is_none() {
            report_missing(&name, &value, &spec, call_site, findings);
        }
        // TOML has no null, so `default = {}` makes an input of any type optional.
        let is_unset = default.is_some_and(is_empty_table) && node.is_some_and(is_empty_table);
        let node = node.filter(|node| is_unset || is_valid_input(&name, node, &spec, findings));
        values.insert(name, node.cloned());
    }
    for (name, node) in
        given.iter().filter(|(name, _)| !values.contains_key(*name)).take(UNKNOWN_MAX)
    {
        report_unknown(name, node, &names, findings);
    }
    values
}

fn is_empty_table(node: &TomlNode<'_>) -> bool {
    node.get_ref().as_table().is_some_and(DeTable::is_empty)
}

/// Parses an input's declaration.
fn parse_spec(name: &str, value: &Value<'_>) -> Option<InputSpec> {
    let table = value.table()?;
    let lower = name.to_ascii_lowercase();
    let is_reference =
        SECRET_NAME_SUFFIXES.iter().any(|end| lower.replace(['_', '-'], "").ends_with(end));
    if !is_reference && SECRET_WORDS.iter().any(|word| lower.contains(word)) {
        let message = format!(
            "input {} looks like a secret, and a stack must not contain secrets",
            quoted(name)
        );
        let help = "accept the name of a Kubernetes Secret instead, in an input such as \
                    `password_secret`, and pass it to `credentials = { secret = ... }`";
        value.findings().report_module_error(
            StackError::new(message).label(value.key_span(), "name suggests a secret").help(help),
        );
    }
    let kind = table.keyword("type", "type", &INPUT_TYPES)?;
    check_limits(&table, kind);
    let [min, max] = ["min", "max"].map(|key| {
        let bound = table.get(key)?;
        Some(InputBound { amount: numeric_value(&bound, kind)?, text: bound.scalar()? })
    });
    let allowed = table.read("allowed", Value::list);
    Some(InputSpec {
        kind,
        min,
        max,
        pattern: table.read("pattern", Value::text),
        allowed: allowed.iter().filter_map(Value::scalar).collect(),
        help: table.read("help", Value::text),
    })
}

/// Rejects constraints that do not fit the input's type, such as `min` on a string, because they
/// would be silently ignored.
fn check_limits(table: &TomlTable<'_>, kind: InputType) {
    let has_size = matches!(kind, InputType::Integer | InputType::Quantity | InputType::Duration);
    let sizes = (has_size, "`integer`, `quantity` or `duration`");
    let texts = (kind == InputType::Text, "`string`");
    let limits = [("min", sizes), ("max", sizes), ("pattern", texts), ("allowed", texts)];
    for (key, (applies, types)) in limits {
        if let Some(limit) = table.get(key).filter(|_| !applies) {
            let error = StackError::new(format!("`{key}` applies only to type {types}"));
            let error = error.label(limit.key_span(), "not supported for this type");
            table.findings().report_module_error(
                error.help("remove the unsupported key, or change the input's `type`"),
            );
        }
    }
}

/// Validates a value against its input's declaration. Errors refer to the value by the input's
/// name.
fn is_valid_input(name: &str, node: &TomlNode<'_>, spec: &InputSpec, findings: &ErrorLog) -> bool {
    let path = ["inputs".to_owned(), name.to_owned()];
    // Another instance of the module may have had an invalid value.
    findings.mark_valid(&path);
    check(&Value::new(Key::UNDECLARED, path.to_vec(), node.span(), node, findings), spec);
    !findings.is_invalid_at(&path)
}

/// Reads an integer, quantity or duration as a number for range checks. Returns `None` for other
/// input types.
fn numeric_value(value: &Value<'_>, kind: InputType) -> Option<i128> {
    match kind {
        InputType::Integer => {
            value.number_in(i64::MIN..=i64::MAX, "use a smaller number").map(i128::from)
        }
        InputType::Quantity => value.any_quantity().map(|quantity| i128::from(quantity.milli())),
        InputType::Duration => value.seconds().map(i128::from),
        InputType::Text | InputType::Bool | InputType::List | InputType::Table => None,
    }
}

fn check(value: &Value<'_>, spec: &InputSpec) {
    match spec.kind {
        InputType::Text => {
            if let Some(text) = value.text() {
                check_text(value, &text, spec);
            }
        }
        InputType::Bool => {
            value.boolean();
        }
        InputType::List => {
            value.list();
        }
        InputType::Table => {
            value.named_entries();
        }
        InputType::Integer | InputType::Quantity | InputType::Duration => check_bounds(value, spec),
    }
}

fn check_bounds(value: &Value<'_>, spec: &InputSpec) {
    let Some(amount) = numeric_value(value, spec.kind) else { return };
    let min = spec.min.as_ref().filter(|min| amount < min.amount).map(|min| (min, "at least"));
    let max = spec.max.as_ref().filter(|max| amount > max.amount).map(|max| (max, "at most"));
    if let Some((bound, relation)) = min.or(max) {
        let message = format!("{} must be {relation} {}", value.name(), bound.text);
        let help = spec.help.clone().unwrap_or_else(|| {
            "the input's declaration sets the allowed range with `min` and `max`".to_owned()
        });
        value.report_invalid(message, "out of range", help);
    }
}

/// Validates a string against the input's `allowed` values and `pattern`.
fn check_text(value: &Value<'_>, text: &str, spec: &InputSpec) {
    let help = |other: String| spec.help.clone().unwrap_or(other);
    if !spec.allowed.is_empty() && !spec.allowed.iter().any(|allowed| allowed == text) {
        let list: Vec<String> = spec.allowed.iter().map(|word| format!("`{word}`")).collect();
        let suggestion = nearest(text, spec.allowed.iter().map(String::as_str));
        let suggestion = suggestion.map_or_else(
            || "the".to_owned(),
            |suggestion| format!("did you mean `{suggestion}`? The"),
        );
        let message = format!("invalid value {} for {}", quoted(text), value.name());
        let list = format!("{suggestion} allowed values are {}", list.join(", "));
        value.report_invalid(message, "not allowed", list);
    } else if let Some(pattern) = &spec.pattern {
        let regex =
            RegexBuilder::new(&format!("^(?:{pattern})$")).size_limit(PATTERN_BYTES_MAX).build();
        match regex {
            Ok(regex) if regex.is_match(text) => {}
            Ok(_) => {
                let message = format!("invalid value {} for {}", quoted(text), value.name());
                let other = format!("the value must match `{pattern}`");
                value.report_invalid(message, "does not match", help(other));
            }
            Err(_) => {
                let message = format!("the `pattern` of input {} is invalid", value.name());
                value.report_invalid(
                    message,
                    "cannot be validated",
                    "fix the regular expression in the input's declaration",
                );
            }
        }
    }
}

fn report_missing(
    name: &str,
    declared: &Value<'_>,
    spec: &InputSpec,
    call_site: &Range<usize>,
    findings: &ErrorLog,
) {
    let missing = |message: &str| StackError::new(format!("{message} {}", quoted(name)));
    let error = match call_site.end {
        0 => missing("missing required input").label(declared.key_span(), "no value set").help(
            format!("pass `--set {name}=VALUE`, set TSINFRA_INPUT_{name}, or add a `default` here"),
        ),
        _ => {
            let help = spec.help.as_ref().map_or_else(String::new, |help| format!(": {help}"));
            missing("missing required module input")
                .label(call_site.clone(), "input not set")
                .label(declared.key_span(), "declared without a default")
                .help(format!("add the missing input to the module's `inputs`{help}"))
        }
    };
    findings.report_module_error(error);
}

fn report_unknown<'t>(name: &str, node: &TomlNode<'t>, names: &[String], findings: &ErrorLog) {
    let list: Vec<String> = names.iter().map(|name| format!("`{name}`")).collect();
    let help = match nearest(name, names.iter().map(String::as_str)) {
        Some(suggestion) => {
            format!("did you mean `{suggestion}`? The declared inputs are {}", list.join(", "))
        }
        None if list.is_empty() => {
            "no inputs are declared. Declare this one as `[inputs.NAME]`".to_owned()
        }
        None => format!("the declared inputs are {}", list.join(", ")),
    };
    let error = StackError::new(format!("unknown input {}", quoted(name)));
    findings
        .report_module_error(error.label(node.span(), "value for an undeclared input").help(help));
}
