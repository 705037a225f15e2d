//! The steps of a walk as data, so that a walk can be shortened and stored.

use db_engine::placement::random::SplitMix;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Step {
    pub(super) action: Action,
    pub(super) site: usize,
    pub(super) hours_later: u64,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Action {
    BackUp,
    RunOnSchedule,
    Drill { is_damaged: bool },
    ChangeRetention,
    Upgrade,
    LoseRows,
    LoseVolumes { is_damaged: bool, kill_at: Option<RestorePhase> },
    LoseRepository,
    FailMember { member: usize },
    JumpClock,
    CopyNamespace,
    KillDrill,
    InterruptRestore,
    Overwrite,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum RestorePhase {
    Load,
    Compare,
}

impl Step {
    pub(super) fn draw(random: &mut SplitMix) -> Self {
        let is_damaged = random.below(2) == 0;
        let kill_at =
            [None, Some(RestorePhase::Load), Some(RestorePhase::Compare)][random.below(3)];
        let member = random.below(3);
        let actions = [
            Action::BackUp,
            Action::RunOnSchedule,
            Action::RunOnSchedule,
            Action::RunOnSchedule,
            Action::Drill { is_damaged },
            Action::ChangeRetention,
            Action::Upgrade,
            Action::LoseRows,
            Action::LoseVolumes { is_damaged, kill_at },
            Action::LoseRepository,
            Action::FailMember { member },
            Action::JumpClock,
            Action::CopyNamespace,
            Action::KillDrill,
            Action::InterruptRestore,
            Action::Overwrite,
        ];
        Self {
            action: actions[random.below(actions.len())],
            site: random.below(2),
            hours_later: [1, 1, 5, 30][random.below(4)],
        }
    }
}
