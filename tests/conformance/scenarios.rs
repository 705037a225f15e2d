//! The scenarios, in order, and which of them a run includes. Each continues with the cluster that
//! the previous one has left.

use std::collections::BTreeSet;

use db_engine::cluster::EngineKind;

use crate::layout::{Layout, STORAGE_POOL};
use crate::options::{EngineOptions, Options};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scenario {
    Create,
    Login,
    Load,
    /// Follows the load, because IoTDB exports some metrics only once it has regions.
    Metrics,
    Upgrade,
    Restart,
    ScaleOut,
    ScaleOutCompute,
    Zones,
    Vacate,
    LoseSeed,
    LoseCompute,
    LoseStorage,
    ScaleInCompute,
    ScaleIn,
    Split,
    /// Follows `vacate`, because a new control member of TDengine can never leave its node.
    ScaleSeed,
    StopAndStart,
    DestroyRetained,
    Unattended,
    Backup,
    Drill,
    RestoreDatabase,
    RestoreCluster,
    /// Follows the scenarios that know the seed pool by its first name.
    MigrateSeed,
    /// Runs last, because it leaves a second storage pool.
    PlaceDatabase,
    /// Runs instead of the other scenarios.
    Histories,
}

pub(crate) const SCENARIOS: [Scenario; 27] = [
    Scenario::Create,
    Scenario::Login,
    Scenario::Load,
    Scenario::Metrics,
    Scenario::Upgrade,
    Scenario::Restart,
    Scenario::ScaleOut,
    Scenario::ScaleOutCompute,
    Scenario::Zones,
    Scenario::Vacate,
    Scenario::LoseSeed,
    Scenario::LoseCompute,
    Scenario::LoseStorage,
    Scenario::ScaleInCompute,
    Scenario::ScaleIn,
    Scenario::Split,
    Scenario::ScaleSeed,
    Scenario::StopAndStart,
    Scenario::DestroyRetained,
    Scenario::Unattended,
    Scenario::Backup,
    Scenario::Drill,
    Scenario::RestoreDatabase,
    Scenario::RestoreCluster,
    Scenario::MigrateSeed,
    Scenario::PlaceDatabase,
    Scenario::Histories,
];

impl Scenario {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::Login => "login",
            Self::Load => "load",
            Self::Metrics => "metrics",
            Self::Upgrade => "upgrade",
            Self::Restart => "restart",
            Self::ScaleOut => "scale-out",
            Self::ScaleOutCompute => "scale-out-compute",
            Self::Zones => "zones",
            Self::Vacate => "vacate",
            Self::LoseSeed => "lose-seed",
            Self::LoseCompute => "lose-compute",
            Self::LoseStorage => "lose-storage",
            Self::ScaleInCompute => "scale-in-compute",
            Self::ScaleIn => "scale-in",
            Self::Split => "split",
            Self::ScaleSeed => "scale-seed",
            Self::StopAndStart => "stop-start",
            Self::DestroyRetained => "destroy-retained",
            Self::Unattended => "unattended",
            Self::Backup => "backup",
            Self::Drill => "drill",
            Self::RestoreDatabase => "restore-database",
            Self::RestoreCluster => "restore-cluster",
            Self::MigrateSeed => "migrate-seed",
            Self::PlaceDatabase => "place-database",
            Self::Histories => "histories",
        }
    }

    /// The scenarios that prepare the cluster for this one, or that undo its change.
    fn companions(self) -> &'static [Self] {
        match self {
            Self::ScaleOut => &[Self::ScaleIn],
            Self::ScaleOutCompute => &[Self::ScaleInCompute],
            Self::ScaleInCompute => &[Self::ScaleOutCompute],
            // The remaining members must be able to hold every replica of a lost member.
            Self::LoseSeed | Self::LoseStorage => &[Self::ScaleOut],
            Self::Vacate | Self::ScaleIn => &[Self::ScaleOut],
            Self::Drill | Self::RestoreDatabase | Self::RestoreCluster => &[Self::Backup],
            _ => &[],
        }
    }

    /// The reason to skip this scenario, if it is known before the run.
    pub(crate) fn obstacle(
        self,
        options: &Options,
        engine: &EngineOptions,
        layout: Layout,
    ) -> Option<&'static str> {
        match self {
            Self::Histories if options.histories == 0 => Some("HISTORIES is not set"),
            Self::Histories => options.repository.is_none().then_some("REPOSITORY is not set"),
            _ if options.histories > 0 => Some("HISTORIES is set"),
            _ if !options.scenarios.contains(&self) => Some("SCENARIOS omits it"),
            Self::Upgrade if engine.from_version.is_none() => Some("FROM_VERSION is not set"),
            Self::Zones if options.zones.is_empty() => Some("ZONES is not set"),
            Self::Vacate if !options.may_cordon => Some("CORDON is not set"),
            Self::ScaleOutCompute | Self::LoseCompute | Self::ScaleInCompute => {
                (layout == Layout::Mixed).then_some("this layout has no compute pool")
            }
            Self::PlaceDatabase => {
                let is_other_dialect =
                    matches!(engine.kind, EngineKind::Kaiwudb(variant) if !variant.is_default());
                is_other_dialect.then_some("this dialect rejects `pools`")
            }
            Self::ScaleSeed | Self::LoseSeed => {
                let is_storage = layout.seed_pool(engine.kind) == STORAGE_POOL;
                is_storage.then_some("the seed pool is the storage pool")
            }
            Self::Backup | Self::Drill | Self::RestoreDatabase | Self::RestoreCluster => {
                options.repository.is_none().then_some("REPOSITORY is not set")
            }
            _ => None,
        }
    }
}

/// Adds the scenarios that the chosen ones require. Every run creates a cluster and loads data.
pub(crate) fn with_companions(mut pending: Vec<Scenario>) -> BTreeSet<Scenario> {
    let mut selected = BTreeSet::from([Scenario::Create, Scenario::Load]);
    while let Some(scenario) = pending.pop() {
        if selected.insert(scenario) {
            pending.extend(scenario.companions());
        }
    }
    selected
}

#[test]
fn selection_includes_indirect_companions() {
    let selected = with_companions(vec![Scenario::LoseSeed, Scenario::Drill]);
    let names = Vec::from_iter(selected.into_iter().map(Scenario::name));
    assert_eq!(names, ["create", "load", "scale-out", "lose-seed", "scale-in", "backup", "drill"]);
}
