//! Reports the warnings that the API server returned during dry runs.

use std::collections::BTreeMap;

use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::wording::count;

use crate::planner::findings::Findings;
use crate::planner::input::PlanInput;

/// Reports each dry-run warning once, with the affected objects, unless a refusal already contains
/// the warning's text.
pub fn report(input: &PlanInput<'_>, earlier: &Findings) -> Findings {
    let mut found = Findings::default();
    let mut by_warning: BTreeMap<&str, Vec<&ObjectKey>> = BTreeMap::new();
    for (object, previewed) in input.previews {
        for warning in &previewed.warnings {
            by_warning.entry(warning).or_default().push(object);
        }
    }
    for (warning, objects) in by_warning {
        // `would violate X: Y` is refused as `violates X: Y`.
        let detail = warning.split_once(": ").map_or(warning, |(_, detail)| detail);
        let Some(first) = objects.first() else { continue };
        if earlier.refusals.iter().any(|refusal| refusal.reason.contains(detail)) {
            continue;
        }
        let others = match objects.len() - 1 {
            0 => String::new(),
            more => format!(" and {}", count(more, "other object")),
        };
        found.note(format!("Kubernetes returned a warning for {first}{others}: {warning}"));
    }
    found
}
