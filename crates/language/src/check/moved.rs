//! Checks that each `[[moved]]` entry leads from one old name to one declared resource or module.

use tsinfra_model::stack::Stack;
use tsinfra_model::stack::addresses::{ResourceAddress, module_address};
use tsinfra_model::stack::moves::{ModuleMove, ResourceMove, is_keyed_instance};
use tsinfra_model::stack::nearest::nearest;

use crate::diagnostics::StackError;
use crate::findings::ErrorLog;

pub(super) fn check(stack: &Stack, findings: &ErrorLog) {
    for (index, entry) in entries(stack) {
        if findings.is_valid(&["moved", &index.to_string()]) {
            let error = check_addresses(entry, index, findings)
                .or_else(|| check_duplicate(stack, entry, index, findings))
                .or_else(|| check_source(stack, entry, index, findings))
                .or_else(|| check_destination(stack, entry, index, findings));
            if let Some(error) = error {
                findings.report_conflict(error);
            }
        }
    }
}

/// Returns the entries that rename a resource, each with its position among all `[[moved]]`
/// entries.
fn entries(stack: &Stack) -> impl Iterator<Item = (usize, &ResourceMove)> {
    let is_module = |index: &usize| {
        stack.moved_modules.binary_search_by_key(index, |entry| entry.index).is_ok()
    };
    let indexes = 0..stack.moved.len() + stack.moved_modules.len();
    indexes.filter(move |index| !is_module(index)).zip(&stack.moved)
}

/// Checks that `from` and `to` differ and have the same resource type.
fn check_addresses(entry: &ResourceMove, index: usize, findings: &ErrorLog) -> Option<StackError> {
    let ResourceMove { from, to } = entry;
    let (from_span, to_span) =
        (entry_span(findings, index, "from"), entry_span(findings, index, "to"));
    if from.describe_type() != to.describe_type() {
        let message =
            format!("`{from}` is {}, but `{to}` is {}", from.describe_type(), to.describe_type());
        let error = StackError::new(message)
            .label(to_span, to.describe_type())
            .label(from_span, from.describe_type());
        return Some(
            error.help("use two clusters, two pools or two storage tiers in `from` and `to`"),
        );
    }
    if from == to {
        let error =
            StackError::new(format!("a `[[moved]]` entry cannot rename `{from}` to itself"));
        let error = error.label(to_span, "same address").label(from_span, "first used here");
        return Some(error.help("remove this `[[moved]]` entry"));
    }
    None
}

/// Rejects two `[[moved]]` entries with the same `from` or the same `to`, because a name belongs to
/// only one resource.
fn check_duplicate(
    stack: &Stack,
    entry: &ResourceMove,
    index: usize,
    findings: &ErrorLog,
) -> Option<StackError> {
    let earlier = || entries(stack).take_while(|(at, _)| *at < index);
    let from = earlier()
        .find(|(_, other)| other.from == entry.from)
        .map(|(at, _)| (at, "from", &entry.from));
    let to =
        || earlier().find(|(_, other)| other.to == entry.to).map(|(at, _)| (at, "to", &entry.to));
    let (other, key, address) = from.or_else(to)?;
    let message = format!("two `[[moved]]` entries have `{key} = \"{address}\"`");
    let error = StackError::new(message)
        .label(entry_span(findings, index, key), "used again here")
        .label(entry_span(findings, other, key), "first used here");
    Some(
        error.help(
            "a resource has only one name at a time. Remove one of the two `[[moved]]` entries",
        ),
    )
}

/// Rejects a `[[moved]]` entry whose `from` address is still declared in the stack.
fn check_source(
    stack: &Stack,
    entry: &ResourceMove,
    index: usize,
    findings: &ErrorLog,
) -> Option<StackError> {
    let from = &stack.with_final_cluster(&entry.from)?;
    if !stack.declares(from) {
        return None;
    }
    let error = StackError::new(format!(
        "`{from}` is renamed by a `[[moved]]` entry, but is still declared"
    ))
    .label(entry_span(findings, index, "from"), "moved from here")
    .label(findings.key_span(&key_path(from)), "declared here");
    let help = format!(
        "remove the declaration or this `[[moved]]` entry. If `{from}` is now a different \
         resource, give it a name that has not been used before"
    );
    Some(error.help(help))
}

/// Checks that a `[[moved]]` entry leads to a declared resource, directly or through further
/// renames.
fn check_destination(
    stack: &Stack,
    entry: &ResourceMove,
    index: usize,
    findings: &ErrorLog,
) -> Option<StackError> {
    let (from, to) = (&entry.from, &entry.to);
    let to_span = entry_span(findings, index, "to");
    let Some(end) = stack.final_address(from) else {
        let error =
            StackError::new(format!("the `[[moved]]` entries that rename `{from}` form a cycle"));
        return Some(
            error.label(to_span, "part of the cycle").help("remove one of the `[[moved]]` entries"),
        );
    };
    if let (ResourceAddress::Pool(old, _), ResourceAddress::Pool(new, _)) = (from, to) {
        let cluster = |name: &str| stack.final_address(&ResourceAddress::cluster(name));
        if cluster(old) != cluster(new) {
            let error =
                StackError::new("a `[[moved]]` entry cannot move a pool to a different cluster");
            let error = error.label(to_span, format!("not in cluster `{old}`"));
            let help = "members cannot change clusters. Keep the pool in its cluster, or rename \
                        the whole cluster with `[[moved]]`";
            return Some(error.help(help));
        }
    }
    let is_last = end.name() == to.name();
    if is_last && !stack.declares(&end) && findings.is_reachable(&key_path(to)) {
        let names = stack.resource_addresses();
        let names: Vec<String> = names.iter().map(ResourceAddress::to_string).collect();
        let help = match nearest(&to.to_string(), names.iter().map(String::as_str)) {
            Some(suggestion) => format!("did you mean `{suggestion}`?"),
            None => {
                format!(
                    "declare `{to}`. If that resource has been removed, remove this `[[moved]]` \
                     entry too"
                )
            }
        };
        let error = StackError::new(format!("`{to}` is not declared"));
        return Some(error.label(to_span, "not declared").help(help));
    }
    None
}

fn entry_span(findings: &ErrorLog, index: usize, key: &str) -> std::ops::Range<usize> {
    findings.value_span(&["moved", &index.to_string(), key])
}

fn key_path(address: &ResourceAddress) -> Vec<&str> {
    match address {
        ResourceAddress::Cluster(cluster) => vec!["cluster", cluster],
        ResourceAddress::Pool(cluster, pool) => vec!["cluster", cluster, "pool", pool],
        ResourceAddress::Tier(tier) => vec!["storage", tier],
    }
}

/// Checks that each `[[moved]]` entry for a module leads from one old name to a declared module.
pub(super) fn check_modules(stack: &Stack, findings: &ErrorLog) {
    for (position, entry) in stack.moved_modules.iter().enumerate() {
        if let Some(error) = check_module(stack, entry, &stack.moved_modules[..position], findings)
        {
            findings.report_conflict(error);
        }
    }
}

/// Returns the first error of an entry that renames a module.
fn check_module(
    stack: &Stack,
    entry: &ModuleMove,
    earlier: &[ModuleMove],
    findings: &ErrorLog,
) -> Option<StackError> {
    let error = |key: &str, message: String, label: &str, help: &str| {
        StackError::new(message).label(entry_span(findings, entry.index, key), label).help(help)
    };
    let (from, to) = (module_address(&entry.from), module_address(&entry.to));
    let remove = "remove one of the `[[moved]]` entries";
    if entry.from == entry.to {
        let message = format!("a `[[moved]]` entry cannot rename `{from}` to itself");
        return Some(error("to", message, "same address", "remove this `[[moved]]` entry"));
    }
    let repeats = [
        ("from", &from, earlier.iter().any(|other| other.from == entry.from)),
        ("to", &to, earlier.iter().any(|other| other.to == entry.to)),
    ];
    if let Some((key, address, _)) = repeats.into_iter().find(|(.., is_repeated)| *is_repeated) {
        let message = format!("two `[[moved]]` entries have `{key} = \"{address}\"`");
        return Some(error(key, message, "used again here", remove));
    }
    if stack.modules.contains(&entry.from) {
        let message = format!("`{from}` is renamed by a `[[moved]]` entry, but is still declared");
        return Some(error(
            "from",
            message,
            "moved from here",
            "remove the declaration or this `[[moved]]` entry",
        ));
    }
    let Some(end) = stack.final_module_name(&entry.to) else {
        let message = format!("the `[[moved]]` entries that rename `{from}` form a cycle");
        return Some(error("to", message, "part of the cycle", remove));
    };
    let has_keys = stack.modules.iter().any(|instance| is_keyed_instance(instance, &end));
    let help =
        "declare the module. If the module has been removed, remove this `[[moved]]` entry too";
    (!has_keys && !stack.modules.contains(&end))
        .then(|| error("to", format!("`{to}` is not declared"), "not declared", help))
}
