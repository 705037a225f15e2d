//! The findings of `status` about backups that are too old and restores that are incomplete.

use db_engine::drivers::driver;
use db_engine::engine::Unsupported;
use tsinfra_model::backup::cache;
use tsinfra_model::plan::invocation::Invocation;
use tsinfra_model::wording::{approximate_duration, seconds};
use tsinfra_planning::survey::StackSurvey;

use super::Advice;

pub(super) fn next(
    StackSurvey { stack, observed, .. }: &StackSurvey,
    invocation: &Invocation,
) -> Option<Advice> {
    let mut states = observed.inventory.iter().flat_map(|inventory| &inventory.clusters);
    if let Some((name, _)) = states
        .find(|(name, state)| state.restoring.contains("") && stack.clusters.contains_key(*name))
    {
        let why = format!(
            "The restore of {} is not complete, so the cluster admits no clients.",
            stack.cluster_address(name)
        );
        return Some(Advice { why, command: invocation.command("apply STACK") });
    }
    let running =
        stack.backups.values().filter(|backup| observed.topology(&backup.cluster).is_some());
    running.into_iter().find_map(|backup| {
        let (limit, address) = (backup.max_age_seconds?, backup.address());
        let newest = cache::read_current(stack, observed, backup).pop();
        let why = match newest
            .map(|newest| observed.time.saturating_sub(newest.time).max(0).unsigned_abs())
        {
            None => {
                format!("{address} has no backup of {}.", stack.cluster_address(&backup.cluster))
            }
            Some(age) if age > limit => format!(
                "The age of the newest backup in {address} is {}, and `max_age` is {}.",
                approximate_duration(age),
                seconds(limit)
            ),
            Some(_) => return None,
        };
        let engine = driver(stack.clusters.get(&backup.cluster)?.engine);
        let version = &observed.topology(&backup.cluster)?.version;
        if let Some(Err(Unsupported { reason, help })) = engine.info().backups.map(|backups| backups.check_release(version)) {
            let why = format!("{why} No backup can be taken: {reason}. Instead, {help}. Remove `max_age`, and run:");
            return Some(Advice { why, command: invocation.command("apply STACK") });
        }
        Some(Advice { why, command: invocation.command(&format!("backup STACK {}", backup.name)) })
    })
}
