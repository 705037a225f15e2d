//! Warns about inputs that the last apply set, and that have their defaults now.

use tsinfra_model::k8s::object::Kind;
use tsinfra_model::plan::ChangeOperation;
use tsinfra_model::wording::summarize_names;

use crate::planner::findings::{Changes, Findings};
use crate::planner::input::PlanInput;

/// Warns about the forgotten inputs, and names the pools that the plan scales in or deletes.
pub fn warn(input: &PlanInput<'_>, changes: &Changes) -> Findings {
    let mut found = Findings::default();
    let recorded = input.observed.inventory.iter().flat_map(|state| &state.inputs);
    let forgotten = recorded.filter(|name| input.stack.inputs.defaulted.contains(*name));
    let names: Vec<String> = forgotten.map(|name| format!("`{name}`")).collect();
    let (noun, has) = match names.len() {
        0 => return found,
        1 => ("input", "has its default"),
        _ => ("inputs", "have their defaults"),
    };
    let shrinking = changes.iter().filter(|(key, _)| key.kind == Kind::StatefulSet).filter_map(
        |(key, change)| {
            let before = input.observed.objects.get(key)?.as_set().replicas()?;
            let after = match change.operation {
                ChangeOperation::Delete => 0,
                _ => i64::from(input.desired.pool_of(key)?.2.replicas()),
            };
            (after < before).then(|| format!("`{}` from {before} to {after} members", key.name))
        },
    );
    let pools: Vec<String> = shrinking.collect();
    let scale_in = if pools.is_empty() {
        String::new()
    } else {
        format!(
            " This plan decommissions members and deletes their PVCs, possibly for that reason alone: it scales in {}.",
            summarize_names(&pools.iter().map(String::as_str).collect::<Vec<_>>())
        )
    };
    found.note(format!(
        "Warning: the last apply set the {noun} {}, which now {has}.{scale_in} If that is unintended, pass the same \
         --set, --inputs or TSINFRA_INPUT_ variables as before.",
        names.join(", ")
    ));
    found
}
