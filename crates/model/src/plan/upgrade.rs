//! An upgrade that is planned or unfinished, and the way back from it.

use std::collections::{BTreeMap, BTreeSet};

use db_engine::cluster::version_numbers;
use db_engine::engine::DowngradeSupport;
use serde::{Deserialize, Serialize};

use super::effect::{Reversibility, StepEffect};
use super::step::{Action, Step};
use crate::k8s::object::ObjectKey;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpgradeProgress {
    /// The cluster's name before any rename.
    pub cluster: String,
    pub address: String,
    pub from: String,
    pub to: String,
    /// The version in each pod's image, by pod name.
    pub members: BTreeMap<String, String>,
    /// The StatefulSets that lack pods. Their new pods start with the new release.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub growing: BTreeSet<ObjectKey>,
    /// True if a container has started with a version after `from`, and so may have converted its
    /// data.
    pub has_started: bool,
    pub downgrade: DowngradeSupport,
    /// The newest backup from before the upgrade, if one is known.
    pub backup: Option<UpgradeBackup>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpgradeBackup {
    /// The `NAME` of `[backup.NAME]`.
    pub name: String,
    pub id: String,
}

impl UpgradeProgress {
    /// True if the pod's image is older than the new release.
    pub fn is_behind(&self, pod: &str) -> bool {
        let version = self.members.get(pod);
        version.is_some_and(|version| version_numbers(version) < version_numbers(&self.to))
    }

    /// True if a pod has an image after `from`, whether or not its container has started.
    pub fn has_begun(&self) -> bool {
        self.members.values().any(|version| version_numbers(version) > version_numbers(&self.from))
    }

    /// True if the step starts a member with the new release for the first time.
    pub fn is_advanced_by(&self, step: &Step) -> bool {
        match &step.action {
            Action::Create { object, .. } | Action::Update { object, .. } => {
                self.growing.contains(object)
            }
            action => {
                action.object().is_some_and(|pod| self.is_behind(&pod.name))
                    && step.has_effect(StepEffect::RestartsMember)
            }
        }
    }

    pub fn reversibility(&self) -> Reversibility {
        match self.downgrade {
            DowngradeSupport::Unsupported => Reversibility::Upgrade,
            DowngradeSupport::Rolling | DowngradeSupport::FullStop => {
                Reversibility::ReversibleUpgrade
            }
        }
    }

    /// Reports the upgrade as unfinished, in one sentence.
    pub fn summary(&self) -> String {
        let Self { address, from, to, .. } = self;
        format!("The upgrade of {address} from {from} to {to} is unfinished.")
    }

    /// Describes how to return to the old release, in full sentences.
    pub fn way_back(&self) -> String {
        let Self { address, from, to, .. } = self;
        let revert = format!("set version = \"{from}\" and apply");
        match self.downgrade {
            DowngradeSupport::Rolling => format!("To roll back, {revert}."),
            _ if !self.has_started => {
                format!("No member has started with {to}. To roll back, {revert}.")
            }
            DowngradeSupport::FullStop => {
                format!("To roll back with downtime, {revert} with --consent {address}.")
            }
            DowngradeSupport::Unsupported => {
                format!("{}.", restore_instructions(from, self.backup.as_ref()))
            }
        }
    }
}

/// Describes how to return to `version` through a backup, without the last full stop.
pub fn restore_instructions(version: &str, backup: Option<&UpgradeBackup>) -> String {
    let (what, name, id) = match backup {
        Some(UpgradeBackup { name, id }) => ("the backup", name.as_str(), id.as_str()),
        None => ("a backup", "NAME", "ID"),
    };
    let unknown = if backup.is_none() { ". No such backup is known" } else { "" };
    format!(
        "To return to {version}, restore {what} from before the upgrade, which lacks all later \
         rows: declare a cluster NEW with version = \"{version}\" and restore = {{ from = \
         \"backup.{name}\", at = \"{id}\" }}, and run `tsinfra apply STACK --target cluster.NEW`\
         {unknown}"
    )
}
