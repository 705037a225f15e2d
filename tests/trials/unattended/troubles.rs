//! The faults of a simulated month. Each one also tells the audit which repairs it justifies.

use std::time::Duration;

use db_engine::placement::random::SplitMix;
use serde_json::json;
use tsinfra::k8s::object::Kind;
use tsinfra::plan::selection::Selection;
use tsinfra::reconcile::RunLimits;
use tsinfra::sandbox::DatabaseFault;

use super::audit::Audit;
use super::site::{Ending, Site};
use super::stacks::key;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Trouble {
    ServiceDeleted,
    /// Another controller deletes the Service before every run.
    ServiceFoughtOver,
    BudgetEdited,
    SetOrphaned,
    MemberHangs,
    MemberCrashes,
    NodeDown,
    DatabaseSilent,
    RepositoryDown,
    VolumeFills,
    CertificatesAge,
    ApplyKilled,
    ApplyInterrupted,
    ChangeNotApplied,
    Paused,
    NodeDeleted,
}

pub(super) const TROUBLES: [Trouble; 15] = {
    use Trouble::*;
    [
        ServiceDeleted,
        ServiceFoughtOver,
        BudgetEdited,
        SetOrphaned,
        MemberHangs,
        MemberCrashes,
        NodeDown,
        DatabaseSilent,
        RepositoryDown,
        VolumeFills,
        CertificatesAge,
        ApplyKilled,
        ApplyInterrupted,
        ChangeNotApplied,
        Paused,
    ]
};

impl Trouble {
    pub(super) fn cause(
        self,
        site: &mut Site,
        audit: &mut Audit,
        random: &mut SplitMix,
        is_healthy: bool,
    ) {
        let (ordinal, lasting) = (random.below(3), Duration::from_secs(60 << random.below(8)));
        let pod = key(Kind::Pod, &format!("db-data-{ordinal}"));
        match self {
            Trouble::ServiceDeleted | Trouble::ServiceFoughtOver => {
                site.cluster.delete(&key(Kind::Service, "db"));
                audit.damaged.insert(key(Kind::Service, "db"));
            }
            Trouble::BudgetEdited => {
                let budget = key(Kind::PodDisruptionBudget, "db-storing");
                site.cluster
                    .edit_as("kubectl-edit", &budget, &json!({ "spec": { "maxUnavailable": 3 } }))
                    .unwrap();
                audit.damaged.insert(budget);
            }
            Trouble::SetOrphaned => {
                site.cluster.orphan(&key(Kind::StatefulSet, "db-data"));
                audit.damaged.insert(key(Kind::StatefulSet, "db-data"));
            }
            Trouble::MemberHangs => {
                site.cluster.hang(&pod);
                audit.hung.insert(pod);
            }
            Trouble::MemberCrashes => site.cluster.crash(&pod, lasting),
            Trouble::NodeDown => {
                site.cluster.fail_node(&format!("worker-{}", ordinal + 1), lasting)
            }
            Trouble::DatabaseSilent => {
                site.cluster.fail_database("tsdb/db", DatabaseFault::Unresponsive, lasting)
            }
            Trouble::RepositoryDown => site.cluster.backups.is_unreachable = true,
            Trouble::VolumeFills => {
                let claim = key(Kind::PersistentVolumeClaim, &format!("data-{}", pod.name));
                site.cluster.used_bytes.insert(claim.clone(), (9 + random.below(10) as u64) << 30);
                audit.full.insert(claim);
            }
            Trouble::CertificatesAge => audit.has_old_certificates = site.age_certificates(),
            Trouble::Paused => {
                site.pause();
                audit.is_paused = true;
            }
            Trouble::NodeDeleted => {
                site.cluster.delete(&site.node_of("db-data-2"));
                audit.lost = Some("db-data-2".to_owned());
            }
            _ if !is_healthy => {}
            Trouble::ChangeNotApplied => change_stack(site, random).apply_only_the_cron_job(),
            Trouble::ApplyKilled | Trouble::ApplyInterrupted => {
                audit.has_killed_apply = self == Trouble::ApplyKilled;
                let ending = if audit.has_killed_apply {
                    Ending::Killed(4 + random.below(10))
                } else {
                    Ending::Interrupted(1 + random.below(3))
                };
                change_stack(site, random).apply_with(
                    &Selection::default(),
                    RunLimits::NONE,
                    Some(ending),
                );
            }
        }
    }
}

/// Changes the memory of the members, which restarts them, or their number.
fn change_stack<'a>(site: &'a mut Site, random: &mut SplitMix) -> &'a mut Site {
    // A retained local volume cannot be used again.
    let can_scale = site.text.contains("tier = \"csi\", size = \"10Gi\"") && random.below(2) == 0;
    let [one, other] = if can_scale {
        ["nodes = 4", "nodes = 5"]
    } else {
        ["\"mixed\", nodes", "\"mixed\", resources = { memory = \"6Gi\" }, nodes"]
    };
    if site.text.contains(one) { site.edit(one, other) } else { site.edit(other, one) }
}
