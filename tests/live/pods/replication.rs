//! Holes and stalls in the replication of a real IoTDB, and how tsinfra clears them.

use super::plant::PodFixture;

/// With `durability = "async"`, a power cut leaves a hole that no gauge shows.
#[test]
#[ignore = ".ci/explore pods"]
fn real_database_repairs_a_hole_after_a_power_cut() {
    let mut plant = PodFixture::enter("hole");
    plant.shorten_tcp_retries();
    plant.edit("engine = \"iotdb\"", "engine = \"iotdb\"\ndurability = \"async\"");
    plant.apply("created");
    plant.start_writing();
    plant.fill_table();
    let member = plant.holders()[0][0].clone();
    // `holders` flushes, so the hole can only affect the rows from here on.
    plant.add_database();
    let node = plant.node_of(&member);
    plant.lose_node(&node);
    plant.wait_for_member_state("Unknown");
    plant.power(&format!("on {node}"));
    plant.wait_until_running();
    plant.wait_for_status(&format!("May be missing rows until repaired: {member}"));

    // The evidence of the unclean stop must outlive the pod, even if tsinfra has not saved it.
    plant.restart(&member);
    plant.wait_until_running();
    plant.wait_for_status("Replication lag: none");
    plant.wait_for_status(&format!("May be missing rows until repaired: {member}"));
    plant.log_step(&format!("before the repair: {:?}", plant.gaps()));

    plant.run("repaired", &["repair", "--auto-approve"]);
    plant.assert_all_rows();
    plant.assert_table_rows();
    plant.run("restarted after the repair", &["restart", &member, "--auto-approve"]);
    plant.run("nothing needs attention", &["status", "--detailed-exitcode"]);
}

/// More than 4,096 requests during an outage overflow the sender's queue. The sender then waits for its open WAL file.
///
/// 2.0.12 no longer stalls. The earlier image cannot list a replica's rows, so the lag and a query show the result.
#[test]
#[ignore = ".ci/explore pods"]
fn real_database_clears_stalled_replication() {
    let mut plant = PodFixture::enter("stall");
    plant.shorten_tcp_retries();
    plant.edit("data_replication = 2", "data_replication = 3");
    plant.edit("2.0.12", "2.0.1-beta").apply("created");
    plant.start_writing();
    let node = plant.node_of("db-data-2");
    plant.power(&format!("off {node}"));
    plant.wait_for_member_state("Unknown");
    plant.wait_for_status("see below");
    plant.burst(5_000);
    plant.power(&format!("on {node}"));
    plant.wait_until_running();
    plant.wait_for_status("Replication is stalled");

    let cleared = plant.apply("the stall is cleared");
    assert!(cleared.text.contains("clear stalled replication"), "{}", cleared.text);
    let written = plant.stop_writing();
    plant.wait_for_status("Replication lag: none");
    plant.assert_queried_rows(written);
}
