//! The findings of `status` about application users.

use tsinfra_model::plan::Plan;
use tsinfra_model::plan::fix::Subcommand;
use tsinfra_model::plan::invocation::Invocation;
use tsinfra_model::stack::{Repair, Stack};

use super::Advice;

pub(super) fn next(stack: &Stack, plan: Option<&Plan>, invocation: &Invocation) -> Option<Advice> {
    let plan = plan?;
    rotated(stack, plan, invocation).or_else(|| skipped(stack, plan, invocation))
}

fn rotated(stack: &Stack, plan: &Plan, invocation: &Invocation) -> Option<Advice> {
    let step = plan.steps.values().find(|step| step.repair == Some(Repair::RotatePasswords))?;
    let user = plan.content_of(step)?;

    let why = format!(
        "The database rejects the password in the Secret of {user}, so clients that read that \
         Secret cannot log in. To set the password, run:"
    );
    Some(Advice::new(stack, invocation, why, Subcommand::ApplyTarget(user.to_string())))
}

fn skipped(stack: &Stack, plan: &Plan, invocation: &Invocation) -> Option<Advice> {
    let entry = plan.skipped.first()?;
    let why = format!("{}: {}. How to fix: {}.", entry.address, entry.reason, entry.help);
    Some(Advice::new(stack, invocation, why, Subcommand::Apply))
}
