//! Lifecycle tests of a real IoTDB in real pods, with the real binary.

mod client;
mod login;
mod plant;
mod replication;
mod rows;

use plant::{NODE_COUNT, PodFixture};

/// Restarts, scales out, replaces a member, scales in, destroys and restores a cluster.
#[test]
#[cfg_attr(not(feature = "live"), ignore = "needs --features live")]
fn real_database_keeps_every_row() {
    let mut plant = PodFixture::enter("life");
    plant.apply("created");
    plant.start_writing();

    plant.add_database();
    restart_with_power_cuts(&plant);
    plant.assert_all_rows();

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
        format!("{{ node = \"{other}\", path = \"/mnt/life/new\", capacity = \"10Gi\" }},\n]");
    plant.edit("]\n\n[cluster.db]", &format!("  {volume}\n\n[cluster.db]"));
    plant.run("a member of a lost machine replaced", &["replace", member, "--auto-approve"]);
    plant.power(&format!("on {lost}"));
    // Two DataNodes now share a node, so this apply relaxes their topology spread with a rolling restart.
    plant.apply("its other members back");
    plant.assert_all_rows();

    plant.edit("nodes = 4", "nodes = 3");
    // Two of the three remaining DataNodes share a node, and schema regions have three replicas.
    let scale_in = ["apply", "--auto-approve", "--consent", "cluster.db.same-node"];
    let (kill_handle, drain) = plant.start(&scale_in);
    drain.wait_for_output("is still moving");
    kill_handle.kill();
    drain.wait();
    plant.log_step("killed while a DataNode leaves");
    plant.run("4 -> 3 DataNodes", &scale_in);
    plant.assert_all_rows();

    let written = plant.stop_writing();
    plant.run("destroyed", &["destroy", "--auto-approve"]);
    plant.apply("created again with its data");
    plant.assert_rows(written);
}

/// Restarts a DataNode. As soon as tsinfra is done, the node of a DataNode that shares a region with it loses power.
///
/// A power cut can block the senders to a DataNode for 2 hours, and only a step that waits for that DataNode's replicas reports
/// them. So the DataNode that lost power is always the next one to restart, also after the last cut.
fn restart_with_power_cuts(plant: &PodFixture) {
    const MEMBERS: [&str; 3] = ["db-data-2", "db-data-1", "db-data-0"];
    let regions = plant.holders();
    let share_region = |pods: [&str; 2]| {
        regions.iter().any(|holders| pods.iter().all(|pod| holders.iter().any(|it| it == pod)))
    };
    let restart = |member: &str| {
        plant.run(&format!("{member} restarted"), &["restart", member, "--auto-approve"])
    };
    let (mut member, mut restarted) = (MEMBERS[0], Vec::new());
    // Each power cut adds about 4 minutes, so CI runs one.
    let cuts = if cfg!(feature = "pods") { MEMBERS.len() } else { 1 };
    for _ in 0..cuts {
        restarted.push(member);
        let others = MEMBERS.into_iter().filter(|pod| *pod != member);
        let peer = others.min_by_key(|pod| (!share_region([member, pod]), restarted.contains(pod)));
        let peer = peer.expect("there are three DataNodes");
        let node = plant.node_of(peer);
        restart(member);
        plant.power_cycle(&node);
        member = peer;
    }
    restart(member);
}

/// Recovers from a manual scale-down, a lost ConfigNode and a power failure of all nodes.
#[test]
#[cfg_attr(not(feature = "pods"), ignore = "needs --features pods")]
fn real_database_recovers_from_failures() {
    let mut plant = PodFixture::enter("comeback");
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
#[cfg_attr(not(feature = "pods"), ignore = "needs --features pods")]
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
    plant.wait_for_status("ReadOnly  0");

    // IoTDB may place regions of a new database on a DataNode that is temporarily down.
    plant.restart("db-query-0");
    plant.add_database();
    plant.apply("nothing stored on the member that computes");
    plant.wait_for_status("ReadOnly  0");
    plant.flush();

    plant.edit(
        "nodes = 3\nstorage = { tier = \"disk\"",
        "scale_out = \"migrate\"\nnodes = 4\nstorage = { tier = \"disk\"",
    );
    let (kill_handle, moves) = plant.start(&["apply", "--auto-approve"]);
    moves.wait_for_output("is still moving");
    kill_handle.kill();
    moves.wait();
    plant.log_step("killed while a region moves");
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
#[cfg_attr(not(feature = "pods"), ignore = "needs --features pods")]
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
