//! A real IoTDB with ReadOnly members, whose replicas receive no new rows.

use super::PodFixture;
use crate::pods::plant::scale_out::COMPUTE_POOL;

const STATUS: &[&str] = &["status", "--detailed-exitcode"];

#[test]
#[ignore = ".ci/explore pods"]
fn real_database_is_backed_up_beside_a_read_only_member() {
    let (mut plant, store) = PodFixture::with_backups("stale");
    plant.start_writing();
    plant.run("backed up", &["backup", "--auto-approve"]);
    for _ in 0..100 {
        let status = plant.start(STATUS).1.wait();
        assert_eq!(status.code, Some(0), "a false alarm: {}", status.text);
    }

    plant.sql("SET SYSTEM TO READONLY ON LOCAL");
    plant.wait_for_status("is ReadOnly and holds");
    plant.wait_for_writes("rows that only one replica has");
    assert!(!plant.gaps().is_empty(), "the ReadOnly member has every row");
    let written = plant.stop_writing();
    plant.run("backed up beside a ReadOnly member", &["backup", "--auto-approve"]);

    let status = plant.start(STATUS).1.wait();
    assert_eq!(status.code, Some(2), "{}", status.text);
    let mut members = ["db-data-0", "db-data-1"];
    members.sort_by_key(|member| status.text.contains(&format!("{member} is ReadOnly")));
    let [current, stale] = members;
    let refused = plant.start(&["restart", current, "--auto-approve"]).1.wait();
    assert_eq!(refused.code, Some(4), "{}", refused.text);
    plant.run("the ReadOnly member restarted", &["restart", stale, "--auto-approve"]);
    plant.assert_rows(written);

    plant.destroy_with_volumes(&store);
    plant.become_stack("whole", 2, &store);
    plant.restore("restored");
    plant.assert_rows(written);
}

#[test]
#[ignore = ".ci/explore pods"]
fn real_database_keeps_no_region_on_a_restarted_compute_member() {
    let mut plant = PodFixture::enter("query");
    plant.edit("role = \"control\"\nnodes = 3", "role = \"control\"\nnodes = 1");
    plant.edit("role = \"mixed\"\nnodes = 3", "role = \"mixed\"\nnodes = 2");
    plant.edit("schema_replication = 3", "schema_replication = 1");
    plant.stack.push_str(COMPUTE_POOL);
    plant.apply("created");
    plant.start_writing();
    plant.sql("CREATE TIMESERIES root.late.d.v WITH DATATYPE=INT64");

    let arguments = ["restart", "db-query-0", "--auto-approve"];
    let (_handle, restart) = plant.start(&arguments);
    plant.wait_for_member_state("Unknown");
    // The first row creates the data regions, and IoTDB prefers the member that has none.
    plant.eventually("no row is accepted", || {
        plant.client.sql(false, "INSERT INTO root.late.d(time, v) VALUES(1, 7)")
    });
    let restart = plant.assert_success("restarted", &arguments, restart.wait());
    assert!(restart.unwrapped().contains("from db-query-0 to db-data-"), "{}", restart.text);

    let regions = plant.sql("SHOW REGIONS").to_string();
    assert!(!regions.contains("db-query-0"), "{regions}");
    assert_eq!(plant.sql("SELECT v FROM root.late.d")["values"][0][0], 7);
    let written = plant.stop_writing();
    plant.assert_rows(written);
}
