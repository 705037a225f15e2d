//! Detects a member removal or region migration that the database has silently rolled back.
//!
//! IoTDB reports neither failure (recorded with 2.0.7 and 2.0.1-beta). The member is listed as
//! running again under the same ID, or the region stays on its old members, so a step that waits
//! for the operation would never complete.

use db_engine::database_change::DatabaseCondition;
use db_engine::drivers::terms_for_member;
use db_engine::engine::{TopologyMember, host};
use db_engine::statement::{Mode, Statement};
use tsinfra_model::observed::Observed;
use tsinfra_model::plan::step::{Action, Until};
use tsinfra_model::wording::replica_count;

use super::wait::{self, StepProgress};

/// How many consecutive database polls must show a rollback to confirm it. A single poll may be out
/// of date.
const ROLLBACK_OBSERVATIONS: u32 = 2;

/// After this many idle polls in a row, a requested region migration counts as never started.
/// Recorded ones start within 1 s.
const NOT_STARTED_OBSERVATIONS: u32 = 12;

/// What a waiting step records between polls, to detect that the database rolled back a member
/// removal or region migration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RollbackDetector {
    /// True if any poll has shown the member being removed as draining.
    was_draining: bool,
    /// The number of consecutive polls in which a previously draining member was running again.
    running_streak: u32,
    /// True if the step's statement is asynchronous. The database may then roll it back silently,
    /// and the step retries it.
    is_retryable: bool,
    /// Whether the region group has been observed migrating.
    was_moving: bool,
    /// The number of consecutive polls in which the database was idle but the region group was not
    /// on its target members.
    unmoved_streak: u32,
}

impl RollbackDetector {
    /// Creates a rollback detector for the removal of a member that is already draining.
    pub fn for_draining_member() -> Self {
        Self { was_draining: true, ..Self::default() }
    }

    /// Enables retries if the action's statement is asynchronous. A statement that returns only on
    /// completion is never retried.
    #[must_use]
    pub fn with_action(self, action: &Action) -> Self {
        let is_asynchronous = |statement: &Statement| statement.mode == Mode::Change;
        let is_retryable =
            matches!(action, Action::Execute { statement, .. } if is_asynchronous(statement));
        Self { is_retryable, ..self }
    }

    /// Returns a step's progress. Reports a rollback if `observed` and earlier polls show that the
    /// database undid the operation.
    pub fn progress(&mut self, until: &Until, observed: &Observed) -> StepProgress {
        let Some((address, member)) = departing_member(until, observed) else {
            let rolled_back = self.failed_migration(until, observed).map(StepProgress::RolledBack);
            return rolled_back.unwrap_or_else(|| wait::evaluate(until, observed));
        };
        self.was_draining |= member.is_draining();
        let is_running_again = self.was_draining && member.is_active();
        self.running_streak = if is_running_again { self.running_streak + 1 } else { 0 };
        if self.running_streak < ROLLBACK_OBSERVATIONS {
            return wait::evaluate(until, observed);
        }
        StepProgress::RolledBack(format!(
            "decommissioning {} failed: it is {} again and holds {}",
            host(address),
            member.status,
            replica_count(member.regions, terms_for_member(&member.kind))
        ))
    }

    /// Describes the failure of the region migration that a step waits for, if the migration was
    /// rolled back or never started.
    fn failed_migration(&mut self, until: &Until, observed: &Observed) -> Option<String> {
        let Until::Database { cluster, fact: DatabaseCondition::ReplicasOn { group, members } } =
            until
        else {
            return None;
        };
        if !self.is_retryable {
            return None;
        }
        let topology = observed.topology(cluster)?;
        let holders = topology.groups.get(group).filter(|_| topology.busy.is_empty());
        let Some(holders) = holders.filter(|holders| *holders != members) else {
            (self.was_moving, self.unmoved_streak) = (true, 0);
            return None;
        };
        self.unmoved_streak += 1;
        let names: Vec<&str> = holders.iter().map(|address| host(address)).collect();
        let names = names.join(", ");
        let (observations, result) = if self.was_moving {
            (ROLLBACK_OBSERVATIONS, "failed")
        } else {
            (NOT_STARTED_OBSERVATIONS, "did not start")
        };
        (self.unmoved_streak >= observations).then(|| {
            format!("the migration of region {group} {result}: the region is still on {names}")
        })
    }
}

/// Returns the member whose removal a step waits for, if the database still lists that member.
fn departing_member<'a>(
    until: &'a Until,
    observed: &'a Observed,
) -> Option<(&'a str, &'a TopologyMember)> {
    let Until::MemberRemoved { cluster, address, id } = until else { return None };
    let topology = observed.topology(cluster)?;
    let member = topology.members.get(address).filter(|member| member.id == *id)?;
    Some((address, member))
}

/// Returns the number of regions left on the member whose removal a step waits for. `None` unless
/// the member is draining.
pub fn regions_left(until: &Until, observed: &Observed) -> Option<u64> {
    let (_, member) = departing_member(until, observed)?;
    member.is_draining().then_some(member.regions)
}

/// True if the member that a step removes is already draining or removed. The database would reject
/// a second removal.
pub fn is_removal_started(until: &Until, observed: &Observed) -> bool {
    let Until::MemberRemoved { cluster, .. } = until else { return false };
    let is_reachable = observed.topology(cluster).is_some();
    let departing_member = departing_member(until, observed);
    is_reachable && departing_member.is_none_or(|(_, member)| member.is_draining())
}
