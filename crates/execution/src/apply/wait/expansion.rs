//! Progress of a volume expansion.

use tsinfra_model::diagnosis::claim::{ClaimCondition, ClaimDiagnosis, ExpansionState};
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::observed::Observed;
use tsinfra_model::plan::actions::expansion::bytes;

use crate::apply::step_progress::{StepProgress, pending};

/// An expansion is complete when the volume and its file system have the requested size and no
/// resize is pending.
pub(super) fn progress(claim: &ObjectKey, size: &str, observed: &Observed) -> StepProgress {
    let Some(live) = observed.objects.get(claim) else {
        return StepProgress::Failed(format!("{claim} no longer exists"));
    };
    let ClaimDiagnosis { condition, capacity, .. } = ClaimDiagnosis::new(observed, claim, live);
    let capacity = capacity.unwrap_or("not reported yet");
    let why = match condition {
        ClaimCondition::Settled
        | ClaimCondition::Deleting
        | ClaimCondition::VolumeDeleting { .. }
            if bytes(capacity) >= bytes(size) =>
        {
            return StepProgress::Done;
        }
        ClaimCondition::Expanding(state @ ExpansionState::Rejected { .. }) => {
            return StepProgress::Failed(format!(
                "{state}. The volume still has {capacity}. Set `size` to a value that the driver \
                 supports, above {capacity}"
            ));
        }
        ClaimCondition::Deleting | ClaimCondition::VolumeDeleting { .. } => {
            return StepProgress::Failed(format!("{claim} or its volume is being deleted"));
        }
        ClaimCondition::Expanding(state) => state.to_string(),
        ClaimCondition::Settled
        | ClaimCondition::NeverBound
        | ClaimCondition::Binding
        | ClaimCondition::Lost => {
            format!("the volume's capacity is {capacity}")
        }
    };
    pending(0, 1, vec![why])
}
