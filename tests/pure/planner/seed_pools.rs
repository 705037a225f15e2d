//! Tests the migration of the pool that bootstrapped a TDengine or KaiwuDB cluster.

use db_engine::placement::replica_map::Load;
use tsinfra::plan::rule::Rule;

use super::injected_faults::within;
use super::interrupted::pass;
use super::wal_volumes::world;
use super::*;

const TDENGINE: &str = "engine = \"tdengine\"\nversion = \"3.3.6.13\"\ndatabase.meters.replica = 3";
const KWDB: &str = "engine = \"kaiwudb\"\nversion = \"3.2.1\"\ndurability = \"async\"";

fn pool(name: &str, role: &str, tier: &str) -> String {
    format!(
        "pool.{name} = {{ role = \"{role}\", nodes = 3, storage = {{ tier = \"{tier}\", size = \"50Gi\" }} }}\n"
    )
}

fn text(engine: &str, pools: &str) -> String {
    let tier = |name: &str| {
        format!(
            "[storage.{name}]\nkind = \"csi\"\nprovisioner = \"driver.example\"\nreclaim = \"delete\"\n"
        )
    };
    let tiers = tier("slow") + &tier("fast");
    format!(
        "[stack]\nname = \"plant\"\nnamespace = \"tsdb\"\n{tiers}[cluster.db]\n{engine}\n{pools}"
    )
}

fn cluster_id(world: &MonitoredWorld, stack: &Stack) -> String {
    plan(world, stack).basis.ids["db"].clone()
}

#[test]
fn seed_pool_moves_to_another_tier() {
    let cold = pool("cold", "storage", "slow");
    for (engine, role, others) in [
        (TDENGINE, "mixed", ""),
        (TDENGINE, "mixed", cold.as_str()),
        (TDENGINE, "control", cold.as_str()),
        (KWDB, "mixed", ""),
        (KWDB, "mixed", cold.as_str()),
    ] {
        let before = text(engine, &(pool("old", role, "slow") + others));
        let world = world(&before);
        let load = Load { databases: 1, groups: 2, bytes: 1 << 20, partitions: 1 };
        world.sandbox.modify_cluster(|cluster| cluster.load_database("tsdb/db", load)).unwrap();
        let id = cluster_id(&world, &stack(&before));

        let after = stack(&text(engine, &(pool("new", role, "fast") + others)));
        let consents = ["same-node", "same-zone"].map(|risk| format!("cluster.db.{risk}"));
        world.plan_with_colocation(&after);
        // Each plan announces the next, so that one command finishes the migration.
        for round in 0.. {
            let plan = plan_for(&world, &after, PlanPurpose::Apply, &consents);
            let outcome = run(&world, &plan);
            assert!(outcome.is_complete(&plan) && round < 6, "{before}: {outcome:#?}");
            if plan.follow_up.is_none() {
                break;
            }
        }
        assert!(plan(&world, &after).is_empty(), "{before}");
        assert_eq!(cluster_id(&world, &after), id);
        let live = world.sandbox.snapshot();
        let pods =
            live.keys_of(Kind::Pod).into_iter().map(|pod| live.get(&pod).unwrap().to_string());
        assert_eq!(pods.filter(|pod| pod.contains("db-old")).count(), 0, "{before}");
        assert_safe(&world);
    }
}

#[test]
fn migration_does_not_start_while_a_member_is_down() {
    for engine in [TDENGINE, KWDB] {
        let world = world(&text(engine, &pool("old", "mixed", "slow")));
        let member = within(Kind::Pod, "db-old-1");
        world.sandbox.modify_cluster(|cluster| cluster.crash(&member, Duration::from_secs(86_400)));
        pass(&world, 120);
        let refusals = plan(&world, &stack(&text(engine, &pool("new", "mixed", "fast")))).refusals;
        assert!(refusals.iter().any(|refusal| refusal.rule == Rule::Founder), "{refusals:#?}");
    }
}

/// The members still name the deleted seed node, but nothing could join through it.
#[test]
fn deleted_seed_pool_cannot_return_before_the_last_restart() {
    for engine in [TDENGINE, KWDB] {
        let before = text(engine, &pool("old", "mixed", "slow"));
        let world = world(&before);
        let after = stack(&text(engine, &pool("new", "mixed", "fast")));
        let consents = ["same-node", "same-zone"].map(|risk| format!("cluster.db.{risk}"));
        world.plan_with_colocation(&after);
        let has_old_pool =
            || world.sandbox.snapshot().get(&within(Kind::StatefulSet, "db-old")).is_some();
        for _ in 0..6 {
            if has_old_pool() {
                run(&world, &plan_for(&world, &after, PlanPurpose::Apply, &consents));
            }
        }
        assert!(!has_old_pool() && !plan(&world, &after).is_empty(), "{engine}");
        let refusals = plan(&world, &stack(&before)).refusals;
        assert!(refusals.iter().any(|refusal| refusal.rule == Rule::Founder), "{refusals:#?}");
    }
}

#[test]
fn both_pools_start_again_after_their_stateful_sets_are_deleted() {
    for engine in [TDENGINE, KWDB] {
        let world = world(&text(engine, &pool("old", "mixed", "slow")));
        let new = pool("new", "mixed", "fast");
        let after = stack(&text(engine, &new));
        let id = cluster_id(&world, &stack(&text(engine, &pool("old", "mixed", "slow"))));
        let mut first = plan(&world, &after);
        let is_creation = |id: &str| id.starts_with("create/") || id.starts_with("identify/");
        let graph = tsinfra::plan::graph::StepGraph::new(&first.steps);
        let kept =
            graph.with_dependencies(first.steps.keys().filter(|id| is_creation(&id.to_string())));
        first.steps.retain(|id, _| kept.contains(id));
        run(&world, &first);
        for set in ["db-old", "db-new"] {
            world.sandbox.modify_cluster(|cluster| cluster.delete(&within(Kind::StatefulSet, set)));
        }
        pass(&world, 600);
        let refusals = plan(&world, &after).refusals;
        assert!(refusals[0].help.contains("give it the role `storage`"), "{refusals:#?}");

        let both = stack(&text(engine, &(new + &pool("old", "storage", "slow"))));
        apply_all(&world, &both);
        assert_eq!(cluster_id(&world, &both), id);
    }
}
