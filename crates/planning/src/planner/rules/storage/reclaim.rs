//! Refuses to lose data through the reclaim policy of a volume (safety rule 7).

use tsinfra_model::k8s::object::{LABEL_TIER, ObjectKey};
use tsinfra_model::observed::LiveObject;
use tsinfra_model::plan::PlanPurpose;
use tsinfra_model::plan::actions::volume::held_claim_uid;
use tsinfra_model::plan::rule::Rule;
use tsinfra_model::stack::Reclaim;

use crate::planner::facts::membership::dead_member::is_volume_discarded;
use crate::planner::facts::storage::claims;
use crate::planner::findings::{Findings, RefusalDraft};
use crate::planner::input::PlanInput;

/// Requires consent to change the `reclaim` of the tier with the address `tier` to `delete`.
pub fn check_change_to_delete(input: &PlanInput<'_>, tier: &str) -> Findings {
    let mut found = Findings::default();
    let refusal = RefusalDraft::new(
        "possible data loss: this plan changes `reclaim` from `retain` to `delete`, so `destroy` \
         and scale-in would delete the data on the tier's volumes",
        format!("set `reclaim = \"retain\"`, or confirm with --consent {tier}"),
    );
    if found.require_consent(input, tier, tier, Rule::Consent, refusal) {
        found.note(format!(
            "Warning: possible data loss. From now on, `destroy` and scale-in delete the data on \
             the volumes of {tier}."
        ));
    }
    found
}

/// Refuses to delete a PVC if its volume, which must be kept because of `why`, would be deleted
/// too.
pub fn check_kept_volume(
    input: &PlanInput<'_>,
    claim: &ObjectKey,
    live: &LiveObject,
    why: &str,
) -> Findings {
    let mut found = Findings::default();
    let Some((volume, volume_live)) = claims::volume_of(input, live) else { return found };
    // In an apply, `reclaim_policy` sets the volumes of such a tier to `Retain` first.
    let tier = live.label(LABEL_TIER).and_then(|tier| input.stack.storage.get(tier));
    let is_patched = input.purpose() == PlanPurpose::Apply
        && held_claim_uid(&volume_live.value).is_none()
        && tier.is_some_and(|tier| {
            (tier.reclaim == Reclaim::Retain || is_volume_discarded(input, claim))
                && !tier.is_local()
                && live.as_volume().class_name() == Some(&input.stack.storage_class(tier))
        });
    if volume_live.as_volume().reclaim_policy() == Some("Delete") && !is_patched {
        let reason = format!(
            "data loss: deleting this PVC would also delete volume {}, and {why}",
            volume.name
        );
        let help =
            format!("set persistentVolumeReclaimPolicy: Retain on {volume}, then plan again");
        found.block(claim, Rule::Reclaim, reason, help);
    }
    found
}

/// Refuses to move a member off a volume that would be deleted with its PVC.
pub fn check_vacated_volume(key: &ObjectKey, volume: &LiveObject) -> Findings {
    let mut found = Findings::default();
    if volume.as_volume().reclaim_policy() != Some("Retain") {
        let reason = "deleting the drained member's PVC would also delete this volume, and \
                      `vacate` deletes no data";
        let help =
            format!("set persistentVolumeReclaimPolicy: Retain on {key}, then repeat this command");
        found.block(key, Rule::Reclaim, reason, help);
    }
    found
}
