//! Checks that each `[[moved]]` entry for a module leads from one old name to a declared module.

use tsinfra_model::stack::Stack;
use tsinfra_model::stack::addresses::module_address;
use tsinfra_model::stack::moves::{ModuleMove, is_keyed_instance};

use crate::diagnostics::StackError;
use crate::findings::ErrorLog;

pub(super) fn check(stack: &Stack, findings: &mut ErrorLog) {
    for (position, entry) in stack.moved_modules.iter().enumerate() {
        if let Some((key, message, label, help)) =
            problem(stack, entry, &stack.moved_modules[..position])
        {
            let span = findings.value_span(&["moved", &entry.index.to_string(), key]);
            findings.report_conflict(StackError::new(message).label(span, label).help(help));
        }
    }
}

/// Returns the key, the message, the label and the fix of an entry's first error.
fn problem(
    stack: &Stack,
    entry: &ModuleMove,
    earlier: &[ModuleMove],
) -> Option<(&'static str, String, &'static str, &'static str)> {
    let (from, to) = (module_address(&entry.from), module_address(&entry.to));
    let remove = "remove one of the `[[moved]]` entries";
    if entry.from == entry.to {
        let message = format!("a `[[moved]]` entry cannot rename `{from}` to itself");
        return Some(("to", message, "same address", "remove this `[[moved]]` entry"));
    }
    let repeats = [
        ("from", &from, earlier.iter().any(|other| other.from == entry.from)),
        ("to", &to, earlier.iter().any(|other| other.to == entry.to)),
    ];
    if let Some((key, address, _)) = repeats.into_iter().find(|(.., is_repeated)| *is_repeated) {
        let message = format!("two `[[moved]]` entries have `{key} = \"{address}\"`");
        return Some((key, message, "used again here", remove));
    }
    if stack.modules.contains(&entry.from) {
        let message = format!("`{from}` is renamed by a `[[moved]]` entry, but is still declared");
        return Some((
            "from",
            message,
            "moved from here",
            "remove the declaration or this `[[moved]]` entry",
        ));
    }
    let Some(end) = stack.final_module_name(&entry.to) else {
        let message = format!("the `[[moved]]` entries that rename `{from}` form a cycle");
        return Some(("to", message, "part of the cycle", remove));
    };
    let has_keys = stack.modules.iter().any(|instance| is_keyed_instance(instance, &end));
    let help =
        "declare the module. If the module has been removed, remove this `[[moved]]` entry too";
    (!has_keys && !stack.modules.contains(&end))
        .then(|| ("to", format!("`{to}` is not declared"), "not declared", help))
}
