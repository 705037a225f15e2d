//! Tests the warnings about a declared layout that cannot do what it suggests.

use super::*;

/// Asserts that only the first stack gets the warning.
#[track_caller]
fn assert_warning(faulty: &str, corrected: &str, warning: &str) {
    Plant::declared(faulty).expect_text("plan", 0, warning);
    let plan = Plant::declared(corrected).expect("plan", 0);
    assert!(!plan.contains(warning), "{plan}");
}

/// A TDengine stack with a pool for each zone.
fn tdengine(size: &str, zones: &[&str]) -> String {
    let mut stack = STACK[..STACK.find("[cluster.db]").expect("a cluster")].to_owned();
    stack += "[cluster.db]\nengine = \"tdengine\"\nversion = \"3.3.6.13\"\n";
    for (zone, role) in zones.iter().zip(["mixed", "storage", "storage"]) {
        stack += &format!(
            "[cluster.db.pool.{zone}]\nrole = \"{role}\"\nnodes = 3\nstorage = {{ tier = \"disk\", size = \"{size}\" }}\n\
             pod.node_selector = {{ \"topology.kubernetes.io/zone\" = \"{zone}\" }}\n"
        );
    }
    stack
}

#[test]
fn two_schema_replicas_survive_no_failure() {
    let two = STACK.replace("pool.config", "iotdb.schema_replication = 2\npool.config");
    assert_warning(&two, STACK, "Two schema replicas have no majority without both");
}

#[test]
fn voters_in_one_of_several_zones() {
    let several = tdengine("20Gi", &["zone-a", "zone-b", "zone-c"]);
    assert_warning(&several, &tdengine("20Gi", &["zone-a"]), "Warning: downtime if zone-a fails");
}

#[test]
fn volume_is_no_larger_than_the_reserve() {
    assert_warning(
        &tdengine("2Gi", &["zone-a"]),
        &tdengine("3Gi", &["zone-a"]),
        "will reject every write",
    );
}

#[test]
fn spread_needs_three_voters() {
    let iotdb = STACK.replace("durability ", "spread = \"node\"\ndurability ");
    let three = iotdb.replace("\"control\", nodes = 1", "\"control\", nodes = 3");
    assert_warning(&iotdb, &three, "With 1 ConfigNode, a failure can leave no quorum");
    assert_warning(&iotdb, STACK, "although cluster.db sets `spread`");

    for (engine, version, voters) in
        [("tdengine", "3.3.6.13", "1 mnode"), ("kaiwudb", "3.2.1", "1 node")]
    {
        let stack = |nodes: u32| {
            format!(
                "{}[cluster.db]\nengine = \"{engine}\"\nversion = \"{version}\"\nspread = \"node\"\n\
                 pool.data = {{ role = \"mixed\", nodes = {nodes}, storage = {{ tier = \"disk\", size = \"20Gi\" }} }}\n",
                &STACK[..STACK.find("[cluster.db]").expect("a cluster")]
            )
        };
        assert_warning(&stack(1), &stack(3), "a failure can leave no quorum");
        Plant::declared(&stack(1)).expect_text("plan", 0, &format!("With {voters}, a failure"));
    }
}
