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
