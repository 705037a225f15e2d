//! `tsinfra status`: shows the status of each member.

use clap::Args;

use crate::cli::exit::{CommandError, Exit};
use crate::cli::input::source;
use crate::cli::options::{StackArgument, TargetOptions};
use crate::cli::output::delay::report_delays;
use crate::cli::output::screen::Screen;
use crate::cli::{planning, worlds};
use crate::desired::spread;
use crate::k8s::object::Kind;
use crate::lock::StackLock;
use crate::observed::ReadScope;
use crate::plan::PlanPurpose;
use crate::plan::rule::Rule;
use crate::survey::{self, PlanRequest, StackSurvey};
use crate::world::{ReadError, World as _};
use crate::{advice, render};

pub(crate) const EXAMPLES: &str = "\
Examples:
  # Show the status of all members
  tsinfra status stack.toml

  # Print the status as JSON
  tsinfra status stack.toml --json

  # For monitoring: exit with code 2 if the stack needs attention
  tsinfra status stack.toml --detailed-exitcode

The POD column shows `ready`, or the reason that the pod is not ready. The DATABASE column shows
the member's ID and state as reported by the database. If the stack needs attention, the last line
is the command to run next.";

/// Options of `status`.
#[derive(Debug, Args)]
pub(crate) struct StatusOptions {
    #[command(flatten)]
    pub(crate) stack: StackArgument,
    /// Exit with code 2 if the stack needs attention, or 0 if it does not
    #[arg(long)]
    pub(crate) detailed_exitcode: bool,
    /// Print the status as JSON
    #[arg(long)]
    pub(crate) json: bool,
}

/// Prints each member's status in Kubernetes and in the database, and the next command to run.
pub(crate) fn run(
    options: &StatusOptions,
    target: &TargetOptions,
    screen: &Screen,
) -> Result<Exit, CommandError> {
    let source = source::stack(&options.stack.stack, target)?;
    let stack = &source.stack;
    let world = worlds::for_stack(stack, worlds::AccessMode::ReadOnly, screen)?;
    let extend_scope = |scope: &mut ReadScope| {
        scope.events_in = Some(stack.namespace.clone());
        scope.nodes = !scope.lists.iter().any(|list| list.kind == Kind::Node);
        scope.gets.push(StackLock::key(&stack.namespace, &stack.name));
    };
    let request =
        PlanRequest { stack, digest: &source.digest, purpose: PlanPurpose::Apply, consents: &[] };
    let observe = async {
        let mut survey = survey::observe(&world, stack, extend_scope).await?;
        survey::metrics::read(&world, &survey.desired, &mut survey.observed).await?;
        // A status without advice is better than none.
        let plan = survey::plan(&world, &request).await.ok();
        Ok::<_, ReadError>((survey, plan))
    };
    let runtime = planning::runtime()?;
    let (survey, plan) = runtime.block_on(report_delays(&world, observe, Screen::stderr_line))?;
    let mut next = advice::next(&survey, plan.as_ref(), &source.invocation, &world.timestamp());
    // Do not suggest a command that would be refused.
    if let (Some(advice), Some(plan)) = (next.as_mut(), &plan)
        && let Some(member) = advice.replaced_member(plan, &source.invocation)
        && let Ok(replacement) = runtime.block_on(survey::plan_replacement(&world, &request, &member))
        // A missing volume is no obstacle: it can be added while the member is down.
        && let Some(refusal) = replacement.refusals.iter().find(|it| it.rule != Rule::Volumes)
    {
        advice.explain_refused_replacement(&member, refusal, &source.invocation);
    }
    let StackSurvey { stack, desired, observed, .. } = &survey;
    let crowded = spread::report::warnings(stack, desired, observed).into_iter();
    let crowded: Vec<String> =
        crowded.map(|it| source.invocation.expand_commands(&it.text)).collect();
    if options.json {
        let mut document = render::status::json(stack, desired, observed);
        if let Some(notes) = document["notes"].as_array_mut() {
            notes.extend(crowded.into_iter().map(Into::into));
        }
        document["next"] = render::status::next_json(next.as_ref());
        screen.json_pretty(&document);
    } else {
        screen.print(&render::status::text(stack, desired, observed));
        screen.print(&render::status::notes(&crowded));
        screen.print(&next.as_ref().map_or_else(String::new, render::status::next));
    }
    Ok(if options.detailed_exitcode && next.is_some() { Exit::Changes } else { Exit::Success })
}
