//! Describes the forced removal of a lost member, and the resulting data loss.

use db_engine::drivers::driver;
use db_engine::engine::EngineTerms;
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::wording;

use crate::planner::facts::membership::forced_removal::ForcedRemoval;
use crate::planner::findings::{RefusalDraft, consent_flags};

/// The fix for a member on a failed node whose volume is not tied to that node.
pub const FIX_RESCHEDULE: &str = "delete the failed Node object or taint it with \
                                  node.kubernetes.io/out-of-service (1.26 or later), so that \
                                  Kubernetes \
                                  reschedules the pod on another node with its data intact. A zonal \
                                  volume needs a node in its zone";

/// Describes the data that force-removing a member loses. `None` if all of the member's data has
/// other replicas.
fn describe_loss(removal: &ForcedRemoval) -> Option<String> {
    let describe = |(database, groups): &(String, Vec<i64>)| {
        format!(
            "{} of database `{database}`",
            format_group_ids(groups, driver(removal.engine).info().terms)
        )
    };
    let lost: Vec<String> = removal.lost.iter().map(describe).collect();
    removal.is_data_loss().then(|| lost.join(" and "))
}

/// Refuses a forced removal whose data loss lacks `--consent`. Pass `pod` if the removal itself
/// also requires `--consent`.
pub fn data_loss_refusal(removal: &ForcedRemoval, pod: Option<&ObjectKey>) -> RefusalDraft {
    let (lost, consents) =
        (describe_loss(removal).unwrap_or_default(), consents(pod, &removal.consents));
    let reason =
        format!("data loss: removing this member permanently deletes the only replica of {lost}");
    let help = format!(
        "recover the member's node or disk. To accept the data loss instead, confirm with {}",
        consent_flags(&consents)
    );
    RefusalDraft::new(reason, help).with_consents(consents)
}

/// Describes what happens to the data of a force-removed member that holds `regions` replicas.
pub fn describe_effect(removal: &ForcedRemoval, regions: u64) -> String {
    let held = wording::replica_count(regions, driver(removal.engine).info().terms);
    match (describe_loss(removal), regions) {
        (Some(lost), _) => format!("permanent data loss: {lost}"),
        (None, 0) => format!("it held {held}"),
        (None, _) => format!("other members rebuild its {held}"),
    }
}

/// Returns help text that suggests force-removing a member, and the required consents.
pub fn suggestion(pod: &ObjectKey, removal: &ForcedRemoval) -> (String, Vec<String>) {
    let then = match describe_loss(removal) {
        Some(lost) => {
            format!("This causes data loss, because the member holds the only replica of {lost}")
        }
        None => "The other members then rebuild the removed member's replicas".to_owned(),
    };
    let (name, consents) = (&pod.name, consents(Some(pod), &removal.consents));
    let suggestion = format!(
        "If the data on {name} cannot be recovered, force-remove the member with `{}`. {then}",
        consent_flags(&consents)
    );
    (suggestion, consents)
}

/// Returns the `--consent` addresses for a forced removal: the member's `pod`, if given, and the
/// databases that lose data.
fn consents(pod: Option<&ObjectKey>, lost: &[String]) -> Vec<String> {
    pod.map(ToString::to_string).into_iter().chain(lost.iter().cloned()).collect()
}

/// Formats the first few region group IDs, and the number of remaining groups.
fn format_group_ids(groups: &[i64], terms: &EngineTerms) -> String {
    const SHOWN: usize = 8;
    let ids: Vec<String> = groups.iter().take(SHOWN).map(ToString::to_string).collect();
    let more = groups.len().saturating_sub(SHOWN);
    let more = if more > 0 { format!(" and {more} more") } else { String::new() };
    let plural = if groups.len() == 1 { "" } else { "s" };
    format!("{}{plural} {}{more}", terms.id_prefix, ids.join(", "))
}
