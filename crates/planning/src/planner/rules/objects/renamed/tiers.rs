//! Refuses a storage tier that appears to be renamed without a `[[moved]]` block.

use tsinfra_model::k8s::object::{Kind, ObjectKey};
use tsinfra_model::plan::rule::Rule;

use crate::desired::labels::tier_of;
use crate::planner::facts::storage::renamed_tiers::probable_renames;
use crate::planner::findings::Findings;
use crate::planner::input::PlanInput;

/// Merges the refusals that a renamed storage tier causes into one, because following their advice would destroy a database.
pub fn consolidate(input: &PlanInput<'_>, mut found: Findings) -> Findings {
    for (new_name, (old, _)) in probable_renames(input) {
        let address = input.stack.tier_address(new_name);
        let is_consequence = |blocked_address: &str| {
            let key = blocked_address.parse::<ObjectKey>().ok();
            let wanted = key.as_ref().and_then(|key| input.desired.objects.get(key));
            let is_tier_volume = key.as_ref().is_some_and(|key| key.kind == Kind::PersistentVolume)
                && wanted.is_some_and(|volume| tier_of(&volume.manifest) == Some(new_name));
            blocked_address == address.to_string() || is_tier_volume
        };
        found.refusals.retain(|refusal| !is_consequence(&refusal.address));
        let old = input.stack.tier_address(old);
        found.block(
            &address,
            Rule::Renamed,
            format!("the stack no longer declares {old}, and {address} uses the same storage"),
            format!(
                "if you renamed the tier, add a [[moved]] block from {old} to {address}, or revert to the old name. \
                 Renaming a tier does not change its volumes or their data"),
);
    }
    found
}
