//! Ranges of KaiwuDB are cut smaller before new nodes come, where their pool says `scale_out = "split"`, and at no other time.

use db_engine::database_change::Fact;
use tsinfra::apply::event::What;
use tsinfra::plan::step::Until;

use super::kaiwudb_pools::held;
use super::mishaps::four_large_ranges;
use super::*;

const FOUR: &str = include_str!("cases/nodes-raise-split/stack.toml");

/// With certificates, so that a plan with nothing to do has no note either.
fn text(nodes: u32) -> String {
    FOUR.replace("nodes     = 4", &format!("nodes     = {nodes}")).replace("insecure = true", "")
}

/// Three nodes with 57 small ranges and four large ones.
fn loaded() -> Sandbox {
    let (world, three) = (sandbox(), stack(&text(3)));
    apply_all(&world, &three);
    rest(&world, 120);
    four_large_ranges(&world, &three);
    world
}

fn splits(plan: &Plan) -> bool {
    plan.steps.values().any(|it| matches!(it.until, Until::Shown { fact: Fact::Splits { .. }, .. }))
}

/// Each large range has become four, and nothing is left to do.
fn assert_split(world: &Sandbox, stack: &Stack) {
    assert_settled(world, stack);
    assert_eq!(held(world, stack, "power-").iter().sum::<u64>(), 3 * (57 + 16));
}

#[test]
fn data_that_come_make_no_plan() {
    assert_settled(&loaded(), &stack(&text(3)));
}

#[test]
fn one_apply_splits_the_ranges_and_gives_the_new_node_its_share() {
    let (world, four) = (loaded(), stack(&text(4)));
    assert!(splits(&apply_all(&world, &four)));
    assert_split(&world, &four);
    assert!(held(&world, &four, "power-data-3")[0] > 40);
    assert!(!splits(&apply_all(&world, &stack(&text(3)))));
}

#[test]
fn an_apply_that_is_interrupted_at_any_step_loses_no_split() {
    let (world, four) = (loaded(), stack(&text(4)));
    let counts = |event: &Event| u32::from(!matches!(event.what, What::Waiting { .. }));
    let (before, grows, mut events) = (world.snapshot(), plan(&world, &four), 0);
    run_until(&world, &grows, |event| {
        events += counts(event);
        false
    });
    for last in 1..events {
        let (world, mut heard) = (sandbox(), 0);
        world.disturb(|cluster| *cluster = before.clone());
        run_until(&world, &grows, |event| {
            heard += counts(event);
            heard >= last
        });
        rest(&world, 120);
        apply_all(&world, &four);
        assert_split(&world, &four);
    }
}

#[test]
fn a_new_pool_goes_by_its_own_choice_beside_other_changes() {
    for (role, choice, is_split) in
        [("storage", "split", true), ("storage", "migrate", false), ("compute", "none", false)]
    {
        let more = stack(&format!(
            "{}\n[cluster.power.pool.more]\nrole = \"{role}\"\nnodes = 1\nscale_out = \"{choice}\"\n\
             storage = {{ tier = \"disk\", size = \"100Gi\" }}\n\
             resources = {{ cpu = \"1\", memory = \"4Gi\" }}\n[cluster.power.database.meters]\n",
            text(3).replace("3.2.1", "3.2.2")
        ));
        let world = loaded();
        assert_eq!(splits(&apply_all(&world, &more)), is_split, "{role}, {choice}");
        assert_settled(&world, &more);
    }
}
