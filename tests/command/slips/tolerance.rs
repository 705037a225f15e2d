//! `status` reports what a cluster can lose, and reports destroyed clusters and crashing members accurately.

use serde_json::json;

use super::{ENGINES, Project, iotdb, stack};

#[test]
fn without_predicts_and_gates() {
    for engine in ENGINES {
        let project = Project::applied(&(stack(engine, "retain") + "spread = \"zone\"\n"));
        project.run("load --groups 4", 0);
        project.assert_prints("status --detailed-exitcode", 0, "Failure tolerance: any one zone");
        let one = project.json("status --without zone-a --detailed-exitcode", 0);
        let cluster = &one["clusters"]["db"];
        assert_eq!(cluster["failure_tolerance"]["promise_kept"], true);
        let verdict = |it: &serde_json::Value| json!([it["serves_writes"], it["loses_data"]]);
        assert_eq!(verdict(&cluster["without"]), json!([true, false]));
        let two = project.json("status --without zone-a --without zone-b --detailed-exitcode", 2);
        assert_eq!(two["clusters"]["db"]["without"]["serves_writes"], false);

        project.assert_prints("sandbox fail zone-a", 0, "zone-a is down");
        project.assert_prints("status --detailed-exitcode", 2, "Failure tolerance: none");
        project.assert_prints("status --without zone-b", 0, "Downtime: ");
        project.assert_prints("sandbox recover zone-a", 0, "has recovered");
        project.run("apply --auto-approve", 0);
        project.assert_healthy();
    }
}

#[test]
fn only_a_promise_changes_the_exit_code() {
    let single = iotdb() + "iotdb = { data_replication = 1 }\n";
    for (key, code) in [("", 0), ("spread = \"node\"\n", 2)] {
        let project = Project::applied(&format!("{single}{key}"));
        project.run("load", 0);
        project.assert_prints("status --detailed-exitcode", code, "Failure tolerance: none");
        project.assert_prints("status --without worker-1", 0, "some writes stop, and data is lost");
    }
}

#[test]
fn unknown_location_gets_a_suggestion() {
    let project = Project::applied(&iotdb());
    project.assert_prints("status --without wroker-2", 1, "did you mean `worker-2`?");
    project.assert_prints("status --without db-data-0", 1, "specify its node");
}

#[test]
fn destroyed_cluster_has_no_service_and_no_missing_pod() {
    let project = Project::applied(&(iotdb() + "expose = { kind = \"node-port\" }\n"));
    project.assert_prints("status", 0, "NodePort");
    project.run("destroy --auto-approve --consent cluster.db", 0);
    let text = project.run("status --detailed-exitcode", 2);
    assert!(text.contains("cluster.db is not deployed"), "{text}");
    assert!(!text.contains("NodePort") && !text.contains("does not exist"), "{text}");
}

#[test]
fn crashing_member_is_not_fixed_by_apply() {
    let project = Project::applied(&iotdb());
    project.run("sandbox fail db-data-1", 0);
    assert_eq!(project.json("status", 0)["next"]["command"], "tsinfra sandbox recover db-data-1");
}
