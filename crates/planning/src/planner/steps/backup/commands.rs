//! Plans the backup commands. Their plans ignore all other differences from the stack.

use std::collections::{BTreeMap, BTreeSet};

use tsinfra_model::backup::task::BackupTask;
use tsinfra_model::plan::step::StepId;
use tsinfra_model::stack::BackupRequest;

use super::chain::TaskChain;
use super::{create, restore};
use crate::planner::draft::PlanDraft;
use crate::planner::input::PlanInput;
use crate::planner::rules::databases::backups;

pub fn steps(input: &PlanInput<'_>, plan: &mut PlanDraft, request: &BackupRequest) {
    let names = match request {
        BackupRequest::Create(names) | BackupRequest::List(names) => names.as_slice(),
        BackupRequest::Record { backup, .. } => std::slice::from_ref(backup),
        BackupRequest::Compare => {
            for cluster in &input.model.clusters {
                restore::compare_again(input, plan, cluster);
            }
            return;
        }
        BackupRequest::Restore { cluster, source, part } => {
            let clusters = input.model.clusters.iter();
            for named in clusters.filter(|model| model.address.name() == cluster) {
                restore::database(input, plan, named, source, part);
            }
            return;
        }
    };
    // The backups of one cluster use the same Jobs, and those in one repository would lock each
    // other out of retention.
    let mut last: BTreeMap<String, StepId> = BTreeMap::new();
    for backup in names.iter().filter_map(|name| input.stack.backups.get(name)) {
        let Some(cluster) = input.model.cluster(&backup.cluster) else { continue };
        let shared = [backup.cluster.clone(), backup.repository.title()];
        let after: BTreeSet<StepId> =
            shared.iter().filter_map(|resource| last.get(resource).cloned()).collect();
        let end = if let BackupRequest::Create(_) = request {
            let Some(members) = plan.findings.merge_checked(backups::check_backup(backup, cluster))
            else {
                continue;
            };
            create::steps(input, plan, backup, cluster, members, after)
        } else {
            let mut chain =
                TaskChain::new(input, backup.address(), cluster, &backup.repository, after);
            chain.open(plan, Vec::new(), false);
            if let BackupRequest::Record { id, seconds, .. } = request {
                chain.then(
                    plan,
                    BackupTask::Check,
                    "read and verify all data in the repository",
                    "a restore reads only one backup",
                );
                let record = BackupTask::Record { id: id.clone(), seconds: *seconds };
                chain.then(
                    plan,
                    record,
                    format!("record backup {id} as verified"),
                    "the drill has restored it",
                );
            }
            chain.close(plan, Some(&backup.name))
        };
        last.extend(shared.map(|resource| (resource, end.clone())));
    }
}
