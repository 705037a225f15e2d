//! Lifecycle tests of a real IoTDB in real pods, with the real binary.

mod client;
mod login;
mod nodes;
mod plant;
mod replication;
mod rows;

use nodes::NODE_COUNT;
use plant::PodFixture;

/// Each DataNode's node loses power once, right after tsinfra has restarted another DataNode.
#[test]
#[ignore = ".ci/explore pods"]
fn real_database_survives_three_power_cuts() {
    let mut plant = PodFixture::enter("cuts");
    plant.shorten_tcp_retries();
    plant.apply("created");
    plant.start_writing();
    plant.add_database();
    plant.restart_with_power_cuts(3);
    plant.assert_all_rows();
}

/// Replaces the member of a lost node, scales in, and creates the destroyed cluster again from its retained volumes.
#[test]
#[ignore = ".ci/explore pods"]
fn real_database_replaces_a_lost_member() {
    let mut plant = PodFixture::enter("lost");
    plant.shorten_tcp_retries();
    plant.apply("created");
    plant.start_writing();
    plant.add_database();

    plant.edit(
        "nodes = 3\nstorage = { tier = \"disk\"",
        "scale_out = \"migrate\"\nnodes = 4\nstorage = { tier = \"disk\"",
    );
    let moved = plant.apply("3 -> 4 DataNodes");
    assert!(moved.text.contains("move region"), "{}", moved.text);
    plant.assert_all_rows();

    // An empty DataNode joins through the first ConfigNode, so keep that ConfigNode's node running.
    let member = plant.first_on_other_node(&["db-data-1", "db-data-2"], "db-config-0");
    let (lost, other) = (plant.node_of(member), plant.node_of("db-data-0"));
    plant.lose_node(&lost);
    // The database and Kubernetes detect the failure independently.
    plant.wait_for_member_state("Unknown");
    plant.wait_for_status("see below");
    let volume =
        format!("{{ node = \"{other}\", path = \"/mnt/lost/new\", capacity = \"10Gi\" }},\n]");
    plant.edit("]\n\n[cluster.db]", &format!("  {volume}\n\n[cluster.db]"));
    plant.run("a member of a lost machine replaced", &["replace", member, "--auto-approve"]);
    plant.power(&format!("on {lost}"));
    // Two DataNodes now share a node, so this apply relaxes their topology spread with a rolling restart.
    plant.apply("its other members back");
    plant.assert_all_rows();

    plant.edit("nodes = 4", "nodes = 3");
    // Two of the three remaining DataNodes share a node, and schema regions have three replicas.
    let scale_in = ["apply", "--auto-approve", "--consent", "cluster.db.same-node"];
    plant.kill_during_move(&scale_in);
    plant.run("4 -> 3 DataNodes", &scale_in);
    plant.assert_all_rows();

    let written = plant.stop_writing();
    plant.run("destroyed", &["destroy", "--auto-approve"]);
    plant.apply("created again with its data");
    plant.assert_rows(written);
}

/// Recovers from a manual scale-down, a lost ConfigNode and a power failure of all nodes.
#[test]
#[ignore = ".ci/explore pods"]
fn real_database_recovers_from_failures() {
    let mut plant = PodFixture::enter("comeback");
    plant.shorten_tcp_retries();
    plant.apply("created");
    plant.start_writing();
    plant.fill_table();

    plant.scale("db-data", 2);
    plant.wait_for_member_state("Unknown");
    plant.apply("a member that was scaled away is back");
    plant.assert_all_rows();
    plant.assert_table_rows();

    let lost = plant.node_of("db-config-0");
    plant.power(&format!("off {lost}"));
    plant.wait_for_status("see below");
    let volume = "{ node = \"worker-4\", path = \"/mnt/comeback/meta\", capacity = \"1Gi\" },\n]";
    plant.edit("]\n\n[storage.disk]", &format!("  {volume}\n\n[storage.disk]"));
    plant.run("the first ConfigNode replaced", &["replace", "db-config-0", "--auto-approve"]);
    plant.power(&format!("on {lost}"));
    plant.apply("the others of its machine back");
    plant.assert_all_rows();
    plant.assert_table_rows();

    for node in 1..=NODE_COUNT {
        plant.power(&format!("off worker-{node}"));
    }
    plant.evict_all();
    for node in 1..=NODE_COUNT {
        plant.power(&format!("on worker-{node}"));
    }
    plant.apply("all members back");
    plant.assert_all_rows();
    plant.assert_table_rows();
}

/// With separate compute and storage pools, regions move as each `scale_out` mode specifies.
#[test]
#[ignore = ".ci/explore pods"]
fn real_database_moves_regions() {
    let mut plant = PodFixture::enter("elastic");
    let volume = "  { node = \"worker-4\", path = \"/mnt/elastic/meta\", capacity = \"1Gi\" },\n]";
    plant.edit("]\n\n[storage.disk]", &format!("{volume}\n\n[storage.disk]"));
    // Add a spare volume on each node, because a removed member's volume keeps its data.
    for worker in 1..=4 {
        let volume = format!(
            "  {{ node = \"worker-{worker}\", path = \"/mnt/elastic/more\", capacity = \"10Gi\" }},\n]"
        );
        plant.edit("]\n\n[cluster.db]", &format!("{volume}\n\n[cluster.db]"));
    }
    plant.edit(
        "[cluster.db.pool.data]",
        "[cluster.db.pool.query]\nrole = \"compute\"\nnodes = 1\n\
         storage = { tier = \"meta\", size = \"1Gi\" }\n\
         resources = { cpu = \"600m\", memory = \"1Gi\" }\n\n[cluster.db.pool.data]",
    );
    plant.apply("created");
    plant.start_writing();
    plant.fill_table();
    plant.wait_for_status("Serving  0");

    // IoTDB may place regions of a new database on a DataNode that is temporarily down.
    plant.restart("db-query-0");
    plant.add_database();
    plant.apply("nothing stored on the member that computes");
    plant.wait_for_status("Serving  0");
    plant.flush();

    plant.edit(
        "nodes = 3\nstorage = { tier = \"disk\"",
        "scale_out = \"migrate\"\nnodes = 4\nstorage = { tier = \"disk\"",
    );
    plant.kill_during_move(&["apply", "--auto-approve"]);
    plant.apply("3 -> 4 DataNodes, with their share of the regions");
    plant.assert_all_rows();
    plant.assert_table_rows();

    plant.edit("nodes = 4", "nodes = 3").apply("4 -> 3 DataNodes");
    plant.assert_all_rows();
    plant.assert_table_rows();

    plant.edit("nodes = 3\nstorage = { tier = \"disk\"", "nodes = 4\nstorage = { tier = \"disk\"");
    plant.edit("\"migrate\"", "\"split\"").apply("3 -> 4 DataNodes, with more regions");
    plant.add_database();
    plant.assert_all_rows();
    plant.assert_table_rows();

    plant.edit("role = \"control\"\nnodes = 3", "role = \"control\"\nnodes = 1");
    plant.apply("3 -> 1 ConfigNodes");
    plant.add_database();
    plant.assert_all_rows();
    plant.assert_table_rows();
}

/// Replaces the entire ConfigNode pool.
#[test]
#[ignore = ".ci/explore pods"]
fn real_database_replaces_config_pool() {
    let mut plant = PodFixture::enter("voters");
    for worker in 1..=3 {
        let volume = format!(
            "  {{ node = \"worker-{worker}\", path = \"/mnt/voters/voter\", capacity = \"1Gi\" }},\n]"
        );
        plant.edit("]\n\n[storage.disk]", &format!("{volume}\n\n[storage.disk]"));
    }
    plant.apply("created");
    plant.start_writing();
    plant.edit("[cluster.db.pool.config]", "[cluster.db.pool.voters]");
    plant.apply("another pool of ConfigNodes");
    plant.add_database();
    plant.assert_all_rows();
}
