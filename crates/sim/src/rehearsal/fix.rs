//! Follows the fix that a refusal prints, as an on-call engineer would.
//!
//! The fixes are recognised by their text. If a refusal loses its fix, or the fix does not work,
//! the trial fails.

use std::collections::BTreeSet;

use serde_json::json;
use tsinfra_model::k8s::object::{
    ANNOTATION_MEMBER, Kind, LABEL_FORCE_REMOVED, ObjectKey, annotation,
};
use tsinfra_model::plan::remedy::MemberFix;
use tsinfra_model::plan::rule::Rule;
use tsinfra_model::plan::selection::Address;
use tsinfra_model::plan::{Plan, Refusal};
use tsinfra_model::stack::addresses::ResourceAddress;
use tsinfra_model::stack::{LocalVolume, Stack, TierKind};
use tsinfra_planning::survey::{self, StackSurvey};

use super::trial_context::TrialContext;
use crate::sandbox::SimCluster;

/// The action that a simulated user takes to resolve a refused plan.
#[derive(Clone, Debug)]
pub(super) enum Fix {
    Consent(Vec<String>),
    /// Runs `tsinfra repair`.
    Repair,
    /// Runs `tsinfra apply --target`.
    Target(Address),
    /// Applies a modified stack once, before retrying the refused stack.
    ApplyFirst(Stack),
    /// Like `ApplyFirst`, but that apply also performs the replacement that the user requested.
    ReplaceFirst(Stack),
    /// Edits the stack file.
    Edit(Stack),
    Delete(ObjectKey),
    /// Deletes the PVC and then the pod of a member that was dropped from the database.
    ResetMember {
        claim: ObjectKey,
        pod: ObjectKey,
    },
    /// Labels the PVC of a failed member, so that the next run sends its removal again.
    Relabel(ObjectKey),
    /// Restores the volumes of a database from a backup.
    RestoreVolumes,
}

impl Fix {
    /// Parses the suggested fix from a refusal's help text. `previous` is the previously applied
    /// stack.
    pub(super) fn from_refusal(
        refusal: &Refusal,
        world: &SimCluster,
        stack: &Stack,
        previous: Option<&Stack>,
    ) -> Option<Self> {
        let Refusal { address, rule, help, .. } = refusal;
        let after = |start: &str| help.split_once(start).map(|(_, rest)| rest);
        let word = |start: &str| after(start)?.split([' ', '`', ',', ';', ']']).next();
        if let Some(target) = word("run `tsinfra apply STACK --target ") {
            return target.parse().ok().map(Self::Target);
        }
        if *rule == Rule::ScaleIn && help.contains("set nodes = ") {
            let (nodes, mut stack) = (word("set nodes = ")?.parse().ok()?, stack.clone());
            let ResourceAddress::Pool(cluster, pool) = address.parse().ok()? else { return None };
            stack.clusters.get_mut(&cluster)?.pools.get_mut(&pool)?.nodes = nodes;
            let is_replacement = help.contains("replace the member");
            return Some(if is_replacement {
                Self::ReplaceFirst(stack)
            } else {
                Self::ApplyFirst(stack)
            });
        }
        if help.contains("] back into the stack") {
            let previous = previous?;
            let ResourceAddress::Pool(cluster, pool) = word("put [")?.parse().ok()? else {
                return None;
            };
            let (declared, mut stack) =
                (previous.clusters.get(&cluster)?.pools.get(&pool)?, stack.clone());
            stack.clusters.get_mut(&cluster)?.pools.insert(pool, declared.clone());
            return Some(Self::ApplyFirst(stack));
        }
        match rule {
            Rule::Conflict => Some(Self::Consent(vec![address.clone()])),
            Rule::UncleanStop if help.contains("tsinfra repair") => Some(Self::Repair),
            Rule::Foreign if help.contains("delete that object") => {
                address.parse().ok().map(Self::Delete)
            }
            Rule::Identity | Rule::StaleClaim if help.contains("restore that volume") => {
                Some(Self::RestoreVolumes)
            }
            Rule::Identity if help.contains("restore their volumes") => Some(Self::RestoreVolumes),
            Rule::Volumes if help.contains("add volumes to the tier") => {
                with_volumes(world, stack, address).map(Self::Edit)
            }
            Rule::KeptClaims => {
                let claim = word("if the missing volume is lost, delete ")?;
                Some(Self::Delete(ObjectKey::namespaced(
                    Kind::PersistentVolumeClaim,
                    &stack.namespace,
                    claim,
                )))
            }
            Rule::Placement | Rule::Stopped | Rule::Backup => Some(refusal.consents.clone())
                .filter(|consents| !consents.is_empty())
                .map(Self::Consent),
            _ => None,
        }
    }

    /// Parses the suggested fix for the PVC of a pod that was scaled away before it became a
    /// member.
    pub(super) fn for_unused_claim(refusal: &Refusal, world: &SimCluster) -> Option<Self> {
        let claim: ObjectKey = refusal.address.parse().ok()?;
        let is_unused = refusal.reason.contains("is not in the database")
            && annotation(world.get(&claim)?, ANNOTATION_MEMBER).is_none();
        (is_unused && refusal.help.starts_with("delete the PVC")).then_some(Self::Delete(claim))
    }

    /// Parses the suggested fix for a dropped member that still runs, because a member with a
    /// higher ordinal keeps the pool large.
    pub(super) fn for_dropped_member(refusal: &Refusal) -> Option<Self> {
        let objects = refusal.help.strip_prefix("if you do not need that data, delete ")?;
        let (claim, _) = objects.split_once(" and then ")?;
        Some(Self::ResetMember { claim: claim.parse().ok()?, pod: refusal.address.parse().ok()? })
    }

    /// Parses the suggested fix for a member that was scaled away after it joined, and before it
    /// received any data.
    pub(super) fn for_empty_member(plan: &Plan) -> Option<Self> {
        plan.remedies.iter().find_map(|(member, remedy)| {
            let MemberFix::Consent(consents) = &remedy.fix else { return None };
            let start = format!("The database lists {member} as ");
            let is_empty = |note: &String| note.starts_with(&start) && note.contains("(no vnodes)");
            plan.notes.iter().any(is_empty).then(|| Self::Consent(consents.clone()))
        })
    }

    /// Parses the suggested fix from the notes of a plan whose apply has timed out.
    pub(super) fn after_timeout(plan: &Plan) -> Option<Self> {
        let command = format!("`kubectl label --overwrite -n {} pvc ", plan.namespace);
        let claim =
            plan.notes.iter().find_map(|note| note.split_once(&command)?.1.split(' ').next())?;
        Some(Self::Relabel(ObjectKey::namespaced(
            Kind::PersistentVolumeClaim,
            &plan.namespace,
            claim,
        )))
    }
}

/// The stack with one more volume on each node of a local tier.
fn with_volumes(world: &SimCluster, stack: &Stack, tier: &str) -> Option<Stack> {
    let mut stack = stack.clone();
    let TierKind::Local(volumes) = &mut stack.storage.get_mut(tier.strip_prefix("storage.")?)?.kind
    else {
        return None;
    };
    let (number, mut nodes) = (volumes.len(), BTreeSet::new());
    let exists = |node: &String| world.node(node).is_some();
    let first_of_node =
        volumes.iter().filter(|volume| exists(&volume.node) && nodes.insert(&volume.node));
    let more: Vec<LocalVolume> = first_of_node
        .map(|volume| LocalVolume { path: format!("{}-{number}", volume.path), ..volume.clone() })
        .collect();
    volumes.extend(more);
    Some(stack)
}

impl TrialContext {
    /// Deletes an object as its owner would, so that the safety monitor does not report the
    /// deletion.
    pub(super) fn delete_as_owner(&self, object: &ObjectKey) {
        self.monitor.borrow_mut().forget(object);
        self.sandbox.modify_cluster(|cluster| cluster.delete(object));
    }

    /// Resets a PVC's force-removal label to `true`, so that the next run sends the member's
    /// removal again.
    pub(super) fn relabel(&self, claim: &ObjectKey) {
        let patch = json!({ "metadata": { "labels": { LABEL_FORCE_REMOVED: "true" } } });
        let _ =
            self.sandbox.modify_cluster(|cluster| cluster.edit_as("kubectl-label", claim, &patch));
    }

    /// Restores the databases as they were before their volumes were lost, and restarts their
    /// members. A database whose ID matches the state stays as it is.
    pub(super) async fn restore_volumes(&self, stack: &Stack) {
        let Some(mut backup) = self.backups.borrow_mut().pop() else { return };
        let Ok(StackSurvey { observed, .. }) = survey::observe(&self.sandbox, stack, |_| ()).await
        else {
            return;
        };
        for (key, database) in self.sandbox.cluster().databases.iter() {
            let name = key.rsplit('/').next().unwrap_or(key);
            let id = observed.topology(name).map(|topology| topology.cluster_id.as_str());
            if id.is_some() && id == observed.stored_cluster_id(name) {
                backup.databases.insert(key.clone(), database.clone());
            }
        }
        self.sandbox.modify_cluster(|cluster| cluster.restore_databases(&backup));
    }
}
