//! Formats drift and state updates as text.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use tsinfra_model::plan::Plan;
use tsinfra_model::plan::drift::{Drift, DriftKind, StateUpdateKind};

use crate::render::paint::Paint;
use crate::render::sections::values;
use crate::render::text::{NAME_MAX, escape_untrusted, truncate, wrap};

/// Formats the drift section of a plan, which is empty if there is no drift.
pub fn section(plan: &Plan, paint: Paint) -> String {
    if plan.drift.is_empty() {
        return String::new();
    }
    let mut text = paint.strong("Changed outside tsinfra since the last apply");
    text.push_str(" (stack value -> live value):\n\n");
    for drift in &plan.drift {
        text.push_str(&object(drift, paint));
    }
    text.push('\n');
    text
}

fn object(drift: &Drift, paint: Paint) -> String {
    let address = escape_untrusted(&truncate(&drift.object.to_string(), NAME_MAX));
    let sign = match drift.kind {
        DriftKind::Changed => paint.changed("~"),
        DriftKind::Deleted => paint.removed("-"),
        DriftKind::Replaced => paint.changed("±"),
    };
    let mut text =
        wrap(&format!("{address}  {}", describe_drift(drift)), &format!("  {sign} "), "      ");
    text.push('\n');
    for field in &drift.fields {
        for line in values::lines(field, "      ", paint) {
            // Writing to a String cannot fail.
            let _ = writeln!(text, "{line}");
        }
    }
    text
}

/// Describes an object's drift as a clause to print after the object's address, such as "was
/// deleted".
pub(crate) fn describe_drift(drift: &Drift) -> String {
    match drift.kind {
        DriftKind::Changed => changed_by(drift),
        DriftKind::Deleted if drift.object.namespace.is_some() => "was deleted".to_owned(),
        // Cluster-scoped objects are listed by the stack's labels.
        DriftKind::Deleted => "was deleted, or its labels were removed".to_owned(),
        DriftKind::Replaced => "was replaced by a new object with the same name".to_owned(),
    }
}

/// Returns "was changed", plus the names of the field managers if the manager of every drifted
/// field is known.
fn changed_by(drift: &Drift) -> String {
    let by: BTreeSet<Option<&String>> =
        drift.fields.iter().map(|field| field.drifted_by.as_ref()).collect();
    let names: Option<Vec<String>> = by
        .into_iter()
        .map(|name| name.map(|name| format!("`{}`", escape_untrusted(&truncate(name, NAME_MAX)))))
        .collect();
    match names {
        Some(names) => format!("was changed by {}", names.join(", ")),
        None => "was changed".to_owned(),
    }
}

/// Describes a state update, as a clause that follows the object's address.
pub(crate) fn describe_state_update(update_kind: StateUpdateKind) -> &'static str {
    match update_kind {
        StateUpdateKind::Added => "exists and will be added to the state",
        StateUpdateKind::Removed => "no longer exists and will be removed from the state",
        StateUpdateKind::IdentityChanged => "has a new ID, which will be saved in the state",
        StateUpdateKind::InSync => {
            "matches the stack and will be marked as up to date in the state"
        }
    }
}
