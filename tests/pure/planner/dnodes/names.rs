//! What names that lead to nobody do to TDengine: a leader that never comes to lead, and a dnode that waits for ever.

use super::*;

/// Whether the database answers by now.
fn answers(world: &Watched) -> bool {
    let scope = members::databases(&stack(STACK)).remove(0);
    let scope = tsinfra::observed::Scope { databases: vec![scope], ..Default::default() };
    let seen = block_on(world.look(&scope)).unwrap();
    matches!(seen.databases.get("power"), Some(DatabaseView::Seen(_)))
}

/// As `kubectl drain` does, or anybody who deletes a pod.
#[test]
fn another_mnode_comes_to_lead_when_the_pod_of_the_one_that_does_is_evicted() {
    let world = world(STACK);
    for _ in 0..4 {
        let leads = leader(&world);
        world.sandbox.disturb(|cluster| cluster.delete(&within(Kind::Pod, &leads)));
        pass(&world, 300);
        assert!(answers(&world), "nobody has come to lead after {leads}");
        assert_ne!(leader(&world), leads);
    }
}

/// Who restarts waits for the name of the one that is missing, so that nobody answers who could tell whose claim it is.
#[test]
fn a_member_that_was_scaled_away_comes_back_though_nobody_answers() {
    for restarts in ["power-data-0", "power-data-1"] {
        let world = world(STACK);
        let set = within(Kind::StatefulSet, "power-data");
        edit(&world.sandbox, "kubectl-scale", &set, json!({ "spec": { "replicas": 2 } }));
        pass(&world, 120);
        world.sandbox.disturb(|cluster| cluster.delete(&within(Kind::Pod, restarts)));
        pass(&world, 600);
        // The one that leads still answers where it has not restarted.
        assert_eq!(
            answers(&world),
            restarts == "power-data-1",
            "{restarts} waits for power-data-2"
        );
        for _ in 0..3 {
            let plan = plan(&world, &stack(STACK));
            assert_eq!(plan.blocked, vec![]);
            run(&world, &plan);
            pass(&world, 120);
        }
        assert!(answers(&world));
        assert_settled(&world, &stack(STACK));
    }
}

/// As `kubectl delete --force` does, or a machine that is gone: nothing holds the name.
fn lose_the_name_of(world: &Watched, name: &str) {
    let pod = within(Kind::Pod, name);
    let uid = world.sandbox.snapshot().get(&pod).unwrap()["metadata"]["uid"].clone();
    let uid = uid.as_str().unwrap().to_owned();
    block_on(world.sandbox.perform(&Action::ForceDeletePod { pod, uid })).unwrap();
}

#[test]
fn a_leader_that_never_came_to_lead_is_ended_in_its_pod() {
    let world = world(STACK);
    lose_the_name_of(&world, &leader(&world));
    pass(&world, 600);
    assert!(!answers(&world));
    let lighter = with("memory = \"4Gi\"", "memory = \"3Gi\"");
    let seen = block_on(survey::look(&world, &lighter, Purpose::Apply)).unwrap();
    let told = render::status::database_line(&seen.desired.clusters["power"], &seen.observed);
    assert!(told.contains("an apply has a way out"), "{told}");
    let plan = plan(&world, &lighter);
    assert_eq!(plan.blocked, vec![]);
    let restarts = plan.steps.values().filter(|it| matches!(it.action, Action::Restart { .. }));
    assert_eq!((restarts.count(), plan.steps.len()), (2, 3), "{:#?}", plan.steps);
    assert!(run(&world, &plan).is_complete(&plan));
    assert!(answers(&world));
    apply_all(&world, &lighter);
    assert_settled(&world, &lighter);
}

/// Both worlds say it in words of their own, and only silence is taken for it.
#[test]
fn a_leader_that_never_came_to_lead_is_known_by_what_is_answered() {
    let live = include_str!("../../../../src/live/database.rs");
    let sandbox = include_str!("../../../../core/src/sandbox/databases.rs");
    assert!(
        live.contains("\"no answer within {} s\"") && sandbox.contains("does not answer at port")
    );
    let engine = db_engine::drivers::driver(db_engine::cluster::EngineKind::Tdengine);
    let restoring = "`SHOW DNODES` was refused with code 2324: Sync leader is restoring";
    assert!(
        ["a-0, a-1: no answer within 10 s", restoring].iter().all(|it| engine.may_lack_leader(it))
    );
    let others = ["a-0: connection refused", "a-0: code 855: Authentication failure"];
    assert!(!others.iter().any(|it| engine.may_lack_leader(it)));
}

/// Gives a cluster the form it had from a tsinfra that let a pod go as soon as its process had ended.
fn age(world: &Watched) {
    let set = within(Kind::StatefulSet, "power-data");
    let live = world.sandbox.snapshot().get(&set).unwrap().clone();
    let mut containers = live["spec"]["template"]["spec"]["containers"].clone();
    containers[0]["lifecycle"]["preStop"]["exec"]["command"] = json!(["/bin/bash", "-c", "stop"]);
    let template = json!({ "spec": { "containers": containers } });
    edit(&world.sandbox, "tsinfra", &set, json!({ "spec": { "template": template } }));
    for ordinal in 0..3 {
        let pod = within(Kind::Pod, &format!("power-data-{ordinal}"));
        world.sandbox.disturb(|cluster| cluster.delete(&pod));
        pass(world, 300);
    }
    assert!(answers(world));
}

/// Its pod does not stay until another one leads: that is what the restart brings.
#[test]
fn the_restart_that_brings_a_longer_stop_has_the_lead_handed_over_before() {
    let world = world(STACK);
    age(&world);
    let leads = leader(&world);
    let plan = apply_all(&world, &stack(STACK));
    let order = plan.order().unwrap().into_iter().map(|id| id.0.clone());
    let is_restart = |id: &String| id.starts_with("lead/") || id.starts_with("delete/Pod/");
    let order: Vec<String> = order.filter(is_restart).collect();
    let of_leader = [format!("lead/Pod/tsdb/{leads}"), format!("delete/Pod/tsdb/{leads}")];
    assert!(order.ends_with(&of_leader), "{order:#?}");
    assert!(
        plan.notes.iter().any(|note| note.contains("first hands over the lead")),
        "{:?}",
        plan.notes
    );
    assert_settled(&world, &stack(STACK));
    assert_safe(&world);
}
