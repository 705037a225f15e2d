//! The problems that `status` and unattended runs report even if another problem is more urgent.

use tsinfra_model::k8s::object::Kind;
use tsinfra_model::plan::invocation::Invocation;

use super::{Advice, StatusAlert, disks, placement, unpinned};
use crate::model::concerns::{self};
use crate::survey::StackSurvey;

/// Returns the alerts about volumes and running members. A failed expansion explains a full volume,
/// and a full volume explains a read-only member, so they are in that order.
pub fn all(survey: &StackSurvey, invocation: &Invocation) -> Vec<StatusAlert> {
    let StackSurvey { stack, observed, .. } = survey;
    let mut of_volumes = Vec::new();
    let mut of_members = Vec::new();
    for concern in concerns::all(stack, &survey.model(), observed) {
        let alerts =
            if concern.object.kind == Kind::Pod { &mut of_members } else { &mut of_volumes };
        alerts.push(StatusAlert {
            key: format!("concern {}", concern.object),
            advice: Advice::new(
                stack,
                invocation,
                format!("{}. {}", concern.problem, concern.fix),
                concern.command,
            ),
            is_lasting: concern.is_lasting,
        });
    }
    of_volumes.extend(disks::shortages(survey, invocation));
    of_volumes.extend(unpinned::alerts(survey, invocation));
    of_members.extend(placement::alerts(survey, invocation));
    of_volumes.into_iter().chain(of_members).collect()
}
