//! An upgrade across the release after which old DataNodes cannot list the databases.

use super::PodFixture;

#[test]
#[ignore = ".ci/explore pods"]
fn real_database_resumes_an_upgrade() {
    let mut plant = PodFixture::enter("upgrade");
    plant.edit("role = \"control\"\nnodes = 3", "role = \"control\"\nnodes = 1");
    plant.edit("role = \"mixed\"\nnodes = 3", "role = \"mixed\"\nnodes = 2");
    plant.edit("schema_replication = 3", "schema_replication = 1");
    plant.edit("\nengine", "\ndatabase.\"root.declared\" = {}\nengine");
    plant.edit("2.0.12", "2.0.1-beta").apply("created");
    plant.start_writing();
    plant.add_database();

    plant.edit("2.0.1-beta", "2.0.12");
    plant.fail("the upgrade is refused under writes", &["plan"], "stop all writes to the cluster");
    let written = plant.stop_writing();
    let apply = ["apply", "--auto-approve", "--consent", "cluster.db"];
    let (kill_handle, upgrade) = plant.start(&apply);
    upgrade.wait_for_output("restart ConfigNode db-config-0: done");
    kill_handle.kill();
    upgrade.wait();
    plant.log_step("killed after the ConfigNode's upgrade");
    let plan = plant.run("planned with mixed versions", &["plan", "--consent", "cluster.db"]);
    assert!(plan.unwrapped().contains("does not check the declared databases"), "{}", plan.text);

    plant.run("upgraded", &apply);
    let members = plant.client.sql(false, "SHOW CLUSTER").expect("a query").to_string();
    assert_eq!(members.matches("2.0.12").count(), 3, "{members}");
    plant.run("no changes", &["plan", "--detailed-exitcode"]);
    plant.assert_rows(written);
}
