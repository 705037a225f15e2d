//! What `status` and the advised commands report after failures that hide each other.

use super::{folder, in_sandbox};

struct Site(tempfile::TempDir);

impl Site {
    fn after(engine: &str, disks: &str, failures: &[&str]) -> Self {
        let site = Self(folder());
        site.run(&format!("init --engine {engine} --disks {disks} --name plant"), 0, "");
        site.run("apply --auto-approve", 0, "Apply complete!");
        site.run("load", 0, "");
        for failure in failures {
            site.run(&format!("sandbox {failure}"), 0, "");
        }
        site
    }

    #[track_caller]
    fn run(&self, line: &str, code: i32, expected: &str) {
        let output = in_sandbox(self.0.path(), line, code);
        let output = Vec::from_iter(output.split_whitespace()).join(" ");
        assert!(output.contains(expected), "no `{expected}` in: {output}");
    }
}

const STATUS: &str = "status --detailed-exitcode";

#[test]
fn a_config_node_is_replaced_while_data_regions_have_no_leader() {
    let site = Site::after("iotdb", "local", &["fail worker-2", "fail db-data-2"]);
    site.run(STATUS, 2, "Check the log of db-data-2 first");
    let file = site.0.path().join("stack.toml");
    let mut stack: toml::Table = std::fs::read_to_string(&file).unwrap().parse().unwrap();
    let volumes = stack["storage"]["meta"]["volumes"].as_array_mut().unwrap();
    volumes.push(volumes[0].clone());
    volumes.last_mut().unwrap()["node"] = "worker-4".into();
    std::fs::write(&file, stack.to_string()).unwrap();
    site.run("replace db-config-1 --auto-approve", 0, "Apply complete!");
}

#[test]
fn a_lost_quorum_names_both_failures_and_the_only_usable_node() {
    let site = Site::after("kaiwudb", "local", &["fail worker-2", "fail db-data-2"]);
    site.run(STATUS, 2, "a quorum. Check the log of db-data-2 first. Recover worker-2");
    site.run("sandbox delete Node/worker-2", 0, "");
    site.run(STATUS, 2, "volume is on worker-2. If the node was renamed");
}

#[test]
fn the_replacement_of_sole_replicas_reports_the_old_volume_and_the_missing_mnode() {
    let failures =
        ["delete PersistentVolumeClaim/plant/data-db-data-2", "delete Pod/plant/db-data-2"];
    let site = Site::after("tdengine", "csi", &failures);
    site.run(STATUS, 2, "bind that volume again instead");
    let consents = [0, 1, 2, 3].map(|number| format!("--consent cluster.db.database.load{number}"));
    site.run(
        &format!("replace db-data-2 --auto-approve {}", consents.join(" ")),
        0,
        "is not rebuilt",
    );
    site.run(STATUS, 2, "only 2 of its 3 mnodes");
    site.run("apply --auto-approve", 0, "create an mnode");
    site.run(STATUS, 0, "");
}

#[test]
fn a_restart_on_a_failed_node_is_refused() {
    Site::after("tdengine", "csi", &["fail worker-2"]).run(
        "restart --auto-approve",
        4,
        "worker-2 is down",
    );
}

#[test]
fn a_deleted_stateful_set_is_not_a_destroyed_cluster() {
    Site::after("tdengine", "csi", &["delete StatefulSet/plant/db-data"]).run(
        STATUS,
        2,
        "deleted outside tsinfra",
    );
}

#[test]
fn a_rollout_that_cannot_continue_is_refused() {
    let site = Site::after("tdengine", "local", &["fail db-data-2"]);
    let file = site.0.path().join("stack.toml");
    std::fs::write(&file, std::fs::read_to_string(&file).unwrap().replace("8Gi", "9Gi")).unwrap();
    site.run("apply --auto-approve", 5, "");
    site.run("sandbox recover db-data-2", 0, "");
    site.run("sandbox cordon worker-2", 0, "");
    site.run("apply --auto-approve", 4, "uncordon the node");
    site.run("apply --auto-approve --target cluster.db", 4, "uncordon the node");
    site.run("sandbox uncordon worker-2", 0, "");
    site.run("apply --auto-approve", 0, "restart dnode db-data-1");
}
