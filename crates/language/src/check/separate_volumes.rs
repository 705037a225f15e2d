//! Checks the volumes that a pod has besides its data volume, such as a WAL volume. The engine must
//! support each extra volume, and the extra volume must be lost or retained together with the data
//! volume.

use db_engine::cluster::VolumeContent;
use db_engine::drivers::driver;
use tsinfra_model::stack::{Reclaim, Stack, Tier};

use super::volumes::TierUse;
use crate::diagnostics::{StackError, quoted};
use crate::findings::ErrorLog;

pub(super) fn check(stack: &Stack, findings: &ErrorLog) {
    for tier_use in TierUse::all(stack) {
        // The second data volume stands for all further ones.
        let is_separate =
            !tier_use.content.is_data() || tier_use.content == VolumeContent::ExtraData(2);
        if is_separate && findings.is_valid(&tier_use.volume_path()) {
            check_engine_support(&tier_use, findings);
            check_same_lifecycle(stack, &tier_use, findings);
        }
    }
}

/// Checks that the engine supports an extra volume, such as a WAL volume, given the pool's role and
/// settings.
fn check_engine_support(tier_use: &TierUse<'_>, findings: &ErrorLog) {
    let TierUse { cluster, pool, content, .. } = tier_use;
    let cluster_settings = ["cluster", &cluster.name, cluster.engine.as_str(), "settings"];
    let is_valid = |key| findings.is_valid(&tier_use.pool_key_path(key));
    if !is_valid("role") || !is_valid("settings") || !findings.is_valid(&cluster_settings) {
        return;
    }
    let mut settings = cluster.settings.clone();
    settings.extend(pool.settings.clone());
    if let Err(unsupported) =
        driver(cluster.engine).check_separate_volume(pool.role, *content, &settings)
    {
        let (path, label) = if content.is_extra_data() {
            (tier_use.volume_key_path("data_volumes"), "several volumes")
        } else {
            (tier_use.volume_path(), "separate volume")
        };
        let error = StackError::new(unsupported.reason)
            .label(findings.key_span(&path), label)
            .help(unsupported.help);
        findings.report_conflict(error);
    }
}

/// Checks that a member's volumes are all local or all CSI, and have the same reclaim policy. One
/// volume is useless without the others.
fn check_same_lifecycle(stack: &Stack, tier_use: &TierUse<'_>, findings: &ErrorLog) {
    let data_use = tier_use.data_volume();
    let tier = |tier_use: &TierUse<'_>| stack.storage.get(&tier_use.storage.tier);
    let (Some(data), Some(separate)) = (tier(&data_use), tier(tier_use)) else { return };
    if !findings.is_valid(&["storage", &data.name])
        || !findings.is_valid(&["storage", &separate.name])
    {
        return;
    }
    let describe_kind = |tier: &Tier| if tier.is_local() { "a local tier" } else { "a CSI tier" };
    let describe_reclaim = |tier: &Tier| match tier.reclaim {
        Reclaim::Retain => "set to `retain`",
        Reclaim::Delete => "set to `delete`",
    };
    let content = tier_use.content.title();
    let (message, label, help) = if data.is_local() != separate.is_local() {
        (
            format!("a member's data and its {content} would be on different kinds of storage"),
            [describe_kind(separate), describe_kind(data)],
            "a node failure would lose the local volume, and the CSI volume is unusable without \
             it. Use `local` tiers for both volumes, or `csi` tiers for both volumes",
        )
    } else if data.reclaim != separate.reclaim {
        (
            format!("a member's data and its {content} would have different reclaim policies"),
            [describe_reclaim(separate), describe_reclaim(data)],
            "only one of a member's two volumes would be retained when the PVCs are deleted, and \
             it is unusable alone. Use tiers with the same `reclaim`",
        )
    } else {
        return;
    };
    let help = match tier_use.content {
        VolumeContent::Logs => {
            "tsinfra moves, retains and deletes a member's volumes together. Use tiers with the \
             same `kind` and `reclaim`"
        }
        _ => help,
    };
    let [separate_label, data_label] = label;
    let error = StackError::new(message)
        .label(
            findings.value_span(&tier_use.volume_key_path("tier")),
            format!("{} is {separate_label}", quoted(&separate.name)),
        )
        .label(
            findings.value_span(&data_use.volume_key_path("tier")),
            format!("{} is {data_label}", quoted(&data.name)),
        )
        .help(help);
    findings.report_conflict(error);
}
