//! What a wait tells whoever is on call: the reason first, then how many have restarted and how many serve.

use std::cell::RefCell;

use tsinfra::apply::event::What;
use tsinfra::observed::{EventNote, LiveObject, Observed, Scope};
use tsinfra::world::Unseen;

use super::*;

const STACK: &str = include_str!("cases/first-apply/stack.toml");

/// A world that also shows a warning.
struct Warned<'a>(&'a Sandbox, EventNote);

#[async_trait::async_trait(?Send)]
impl World for Warned<'_> {
    tsinfra::pass_on!(me => me.0;
        target, preview, perform, save_inventory, drop_record, compare_and_swap, time_of_day, wait_for_change, elapsed);

    async fn look(&self, scope: &Scope) -> Result<Observed, Unseen> {
        let mut seen = self.0.look(scope).await?;
        if scope.events_in.is_some() {
            seen.events.push(self.1.clone());
        }
        Ok(seen)
    }
}

/// All that is told of waits while a plan is carried out.
fn told(world: &dyn World, stack: &Stack) -> Vec<String> {
    let plan = plan(world, stack);
    let lines = RefCell::new(Vec::new());
    let outcome = run_until(world, &plan, |event| {
        if matches!(event.what, What::Waiting { .. }) {
            let line = render::events::line(&plan, event, render::paint::Paint::default());
            let line = line.split_whitespace().collect::<Vec<&str>>().join(" ");
            lines.borrow_mut().push(line);
        }
        false
    });
    assert!(outcome.is_complete(&plan), "{outcome:#?}");
    lines.into_inner()
}

#[test]
fn a_restart_says_who_has_restarted_and_who_serves() {
    let (world, before) = (sandbox(), stack(STACK));
    apply_all(&world, &before);
    let larger = stack(&STACK.replacen("memory = \"8Gi\"", "memory = \"10Gi\"", 1));
    let lines = told(&world, &larger);
    let line = "restart DataNode history-data-1: history-data-1 is starting; 1 of 3 restarted; 2 of 3 serving";
    assert!(lines.iter().any(|it| it == line), "{lines:#?}");
}

/// A quota that was full an hour ago says nothing of a pod that is just starting.
#[test]
fn what_was_told_before_a_step_is_no_reason_for_it() {
    let refused = |at: &str| EventNote {
        kind: "StatefulSet".to_owned(),
        name: "history-data".to_owned(),
        at: at.to_owned(),
        reason: "FailedCreate".to_owned(),
        message: "exceeded quota: q".to_owned(),
        ..EventNote::default()
    };
    for (at, is_told) in [("2025-12-31T23:00:00Z", false), ("2027-01-01T00:00:00Z", true)] {
        let sandbox = sandbox();
        let lines = told(&Warned(&sandbox, refused(at)), &stack(STACK));
        assert!(!lines.is_empty());
        assert_eq!(
            lines.iter().any(|it| it.contains("exceeded quota")),
            is_told,
            "{at}: {lines:#?}"
        );
    }
}

/// A database lists a member that restarted before its pod is ready: nobody else restarts until clients are sent to it again.
#[test]
fn a_restart_that_was_stopped_goes_on_once_its_member_serves() {
    let (world, heavier) = (sandbox(), stack(&STACK.replace("8Gi", "9Gi")));
    apply_all(&world, &stack(STACK));
    run_until(&world, &plan(&world, &heavier), |event| {
        event.step.0 == "update/StatefulSet/tsdb/history-data"
            && matches!(event.what, What::Done { .. })
    });
    world.disturb(|cluster| cluster.delete(&mishaps::within(Kind::Pod, "history-data-2")));
    let serving = || {
        let cluster = world.snapshot();
        let pods = (0..3).map(|it| mishaps::within(Kind::Pod, &format!("history-data-{it}")));
        let pods = pods.filter_map(|pod| cluster.get(&pod).cloned());
        let pods = pods.map(LiveObject::of);
        pods.filter(|pod| pod.is_ready() && !pod.is_leaving()).count()
    };
    assert_eq!(serving(), 2, "one restarts");
    let (rest, mut fewest) = (plan(&world, &heavier), 3);
    let outcome = run_until(&world, &rest, |_| {
        fewest = fewest.min(serving());
        false
    });
    assert!(outcome.is_complete(&rest), "{outcome:#?}");
    assert_eq!(fewest, 2);
}
