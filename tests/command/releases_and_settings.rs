//! Changes of a release or a setting that the real databases accept, but do not survive or obey.

use std::fs;

use serde_json::{Value, json};

use super::{folder, in_sandbox};

struct Site {
    folder: tempfile::TempDir,
    stack: Value,
}

impl Site {
    fn new(engine: &str, version: &str) -> Self {
        let folder = folder();
        in_sandbox(folder.path(), &format!("init --engine {engine} --disks csi --name plant"), 0);
        let text = fs::read_to_string(folder.path().join("stack.toml")).expect("the stack");
        let mut site = Self { folder, stack: toml::from_str(&text).expect("TOML") };
        site.cluster()["version"] = json!(version);
        site.cluster()["protect"] = json!(false);
        site
    }

    fn cluster(&mut self) -> &mut Value {
        &mut self.stack["cluster"]["db"]
    }

    #[track_caller]
    fn run(&self, line: &str, code: i32, expected: &str) -> String {
        let text = toml::to_string(&self.stack).expect("TOML");
        fs::write(self.folder.path().join("stack.toml"), text).expect("written");
        let output = in_sandbox(self.folder.path(), line, code);
        let output = Vec::from_iter(output.split_whitespace()).join(" ");
        assert!(output.contains(expected), "no `{expected}` in: {output}");
        output
    }

    #[track_caller]
    fn apply(&self) {
        self.run("apply --auto-approve", 0, "Apply complete!");
    }
}

#[test]
fn a_scale_in_needs_the_nearest_release_that_removes_members() {
    for (version, code, expected) in [
        ("1.3.3", 4, "to 1.3.4 or later"),
        ("1.3.4", 0, "REMOVE DATANODE"),
        ("2.0.1", 4, "to 2.0.2 or later"),
    ] {
        let mut site = Site::new("iotdb", version);
        site.cluster()["pool"]["data"]["nodes"] = json!(4);
        site.apply();
        site.cluster()["pool"]["data"]["nodes"] = json!(3);
        site.run("apply --auto-approve", code, expected);
    }
}

#[test]
fn an_upgrade_without_evidence_needs_a_consent_and_stops_all_members() {
    for (engine, from, to, expected) in [
        ("iotdb", "1.3.6", "2.0.12", "restore it into a new cluster"),
        ("iotdb", "2.0.12", "2.1.0", "not known to work together"),
        ("kaiwudb", "3.2.1", "3.3.0", "not known to work together"),
    ] {
        let mut site = Site::new(engine, from);
        site.apply();
        site.cluster()["version"] = json!(to);
        site.run("apply --auto-approve", 4, expected);
        site.run("apply --auto-approve --consent cluster.db", 0, "together with all other members");
        site.run("plan --detailed-exitcode", 0, "No changes");
    }
}

#[test]
fn the_schema_engine_cannot_change_even_after_a_destroy() {
    let mut site = Site::new("iotdb", "2.0.12");
    site.apply();
    site.cluster()["iotdb"]["settings"] = json!({ "schema_engine_mode": "PBTree" });
    site.run("plan", 4, "`schema_engine_mode` cannot change");
    site.run("destroy --auto-approve", 0, "Destroy complete!");
    site.run("plan", 4, "`schema_engine_mode` was unset");
}

#[test]
fn ignored_and_misread_settings_are_reported() {
    for (engine, setting, code, expected) in [
        ("iotdb", json!({ "timestamp_precision": "us" }), 4, "ignore their own"),
        ("iotdb", json!({ "schema_engine_mode": "pbtree" }), 1, "use \"Memory\" or"),
        ("iotdb", json!({ "model_inference_execution_thread_count": 2 }), 0, "DataNode reads it"),
        ("iotdb", json!({ "time_partition_interval": "7d" }), 1, "milliseconds"),
        ("iotdb", json!({ "query_timeout_threshold_ms": 1 }), 0, "`query_timeout_threshold`"),
        ("tdengine", json!({ "smlAutoCreateDB": true }), 4, "`adapterSmlAutoCreateDb`"),
        ("tdengine", json!({ "adapterSmlAutoCreateDB": true }), 4, "`adapterSmlAutoCreateDb`"),
        ("tdengine", json!({ "adapterSmlAutoCreateDb": true }), 0, "ADAPTER_SML_AUTO_CREATE_DB"),
        ("tdengine", json!({ "timezone": "UTC+8" }), 0, "behind UTC"),
        ("tdengine", json!({ "timezone": "Asia/Shanghai (CST, +0800)" }), 4, "as UTC"),
        ("tdengine", json!({ "statusInterval": 60 }), 1, "from 1 to 30"),
        ("tdengine", json!({ "charset": "UTF-9" }), 0, "`UTF-9` is not a common charset"),
        ("tdengine", json!({ "locale": "nope" }), 0, "`nope` is not the name of a locale"),
        ("tdengine", json!({ "logKeepDays": "7d" }), 1, "use a whole number from"),
        ("tdengine", json!({ "logKeepDays": "08" }), 1, "use a whole number from"),
        ("tdengine", json!({ "numOfLogLines": "5m" }), 0, "TAOS_NUM_OF_LOG_LINES"),
        ("tdengine", json!({ "minimalDataDirGB": 0 }), 1, "use a number from 0.001"),
        ("tdengine", json!({ "minimalDataDirGB": "1G" }), 1, "without a unit"),
        ("tdengine", json!({ "asyncLog": "yes" }), 4, "reads `yes` as false"),
        ("tdengine", json!({ "syncElectInterval": "abc" }), 1, "from 10 to 2880000"),
        ("tdengine", json!({ "syncElectInterval": 5 }), 1, "from 10 to 2880000"),
    ] {
        let mut site = Site::new(engine, if engine == "iotdb" { "2.0.12" } else { "3.3.6.13" });
        site.cluster()["pool"]["data"]["settings"] = setting;
        site.run("plan --full", code, expected);
    }
}

#[test]
fn ranges_of_tdengine_settings_apply_only_to_the_measured_release() {
    let mut site = Site::new("tdengine", "3.3.7.5");
    site.cluster()["pool"]["data"]["settings"] = json!({ "minimalDataDirGB": 0 });
    site.run("validate", 0, "");
    site.cluster()["pool"]["data"]["settings"] = json!({ "logKeepDays": "7d" });
    site.run("validate", 1, "invalid value `7d`");
}

#[test]
fn tdengine_queues_and_buffers_follow_the_memory_limit() {
    let mut site = Site::new("tdengine", "3.3.6.13");
    site.cluster()["pool"]["data"]["resources"]["memory"] = json!("10Gi");
    site.cluster()["database"] = json!({ "pumps": { "replica": 3, "vgroups": 12 } });
    assert!(!site.run("plan --full", 0, "\"1073741824\"").contains("OOM"));
    site.cluster()["database"]["pumps"]["buffer"] = json!(1024);
    site.run("plan", 0, "about 12300 MiB of buffers");
}

#[test]
fn kwdb_warns_about_power_failures_until_the_stack_accepts_them() {
    let mut site = Site::new("kaiwudb", "3.2.1");
    site.run("plan", 0, "a power failure can lose them");
    site.cluster()["durability"] = json!("sync");
    site.run("plan", 1, "cannot be guaranteed");
    site.cluster()["durability"] = json!("async");
    assert!(!site.run("plan", 0, "Plan:").contains("power failure"));
}

#[test]
fn a_full_stop_with_a_scale_in_and_a_statement_is_refused() {
    let mut site = Site::new("kaiwudb", "3.2.1");
    let mut cold = site.cluster()["pool"]["data"].clone();
    cold["role"] = json!("storage");
    site.cluster()["pool"]["cold"] = cold;
    site.apply();
    site.cluster()["version"] = json!("3.3.0");
    site.cluster()["pool"]["cold"]["nodes"] = json!(2);
    site.cluster()["database"] = json!({ "pumps": {} });
    site.run("plan", 4, "cannot add or remove members during the upgrade");
}

#[test]
fn a_kwdb_patch_upgrade_rolls_with_a_warning() {
    let mut site = Site::new("kaiwudb", "3.2.1");
    site.apply();
    site.cluster()["version"] = json!("3.2.2");
    assert!(!site.run("plan", 0, "promise only offline upgrades").contains("together with"));
}

#[test]
fn a_kwdb_setting_that_needs_a_restart_is_reported() {
    let mut site = Site::new("kaiwudb", "3.2.1");
    site.apply();
    site.cluster()["kaiwudb"]["settings"] = json!({ "ts.raftlog_combine_wal.enabled": true });
    site.run("plan", 0, "only when each member next restarts");
}

#[test]
fn the_cluster_domain_cannot_change_even_after_a_destroy() {
    for (engine, version) in [("iotdb", "2.0.12"), ("tdengine", "3.3.6.13"), ("kaiwudb", "3.2.1")] {
        let mut site = Site::new(engine, version);
        site.apply();
        site.stack["stack"]["cluster_domain"] = json!("plant.local");
        site.run("destroy --auto-approve", 0, "Destroy complete!");
        site.run("plan", 4, "revert `cluster_domain` to `cluster.local`");
    }
}

#[test]
fn a_new_cluster_is_not_created_with_a_changed_domain() {
    let mut site = Site::new("tdengine", "3.3.6.13");
    site.apply();
    site.stack["stack"]["cluster_domain"] = json!("plant.local");
    site.stack["cluster"]["second"] = site.cluster().clone();
    site.stack["cluster"]["second"]["credentials"]["secret"] = json!("second-root");
    site.run("plan --target cluster.second", 4, "revert `cluster_domain` to `cluster.local`");
}

#[test]
fn valid_permanent_tdengine_settings_get_no_warning() {
    let mut site = Site::new("tdengine", "3.3.6.13");
    site.cluster()["tdengine"]["settings"] = json!({
        "charset": "utf-8", "locale": "zh_CN.UTF-8", "syncElectInterval": 4000, "audit": false,
    });
    assert!(!site.run("plan", 0, "Plan:").contains("cannot change later"));
}

#[test]
fn a_confirmed_upgrade_keeps_its_risk_as_a_warning() {
    let mut site = Site::new("iotdb", "1.3.6");
    site.apply();
    site.cluster()["version"] = json!("2.0.12");
    site.run("plan --consent cluster.db", 0, "may be unable to read some devices");
}

#[test]
fn a_running_cluster_refuses_settings_that_cannot_take_effect() {
    let mut site = Site::new("tdengine", "3.3.6.13");
    site.apply();
    site.cluster()["pool"]["data"]["settings"] = json!({ "slowLogThreshold": 4 });
    site.run("plan", 4, "has no effect in cluster.db.pool.data");

    let mut site = Site::new("iotdb", "2.0.12");
    site.apply();
    site.cluster()["pool"]["data"]["settings"] = json!({ "schema_engine_mode": "Memory" });
    let output = site.run("plan", 4, "even if it has the vendor's default value");
    assert!(!output.contains("move the setting to"), "{output}");
}

#[test]
fn kwdb_warns_about_other_wal_levels() {
    let mut site = Site::new("kaiwudb", "3.2.1");
    site.apply();
    for (level, expected) in [(0, "switches off"), (1, "can ignore it"), (9, "not a valid level")] {
        site.cluster()["kaiwudb"]["settings"] = json!({ "ts.wal.wal_level": level });
        site.run("plan", 0, expected);
    }
    site.cluster()["kaiwudb"]["settings"] = json!({ "ts.wal.wal_level": 2 });
    assert!(!site.run("plan", 0, "No changes").contains("wal_level"));
}

#[test]
fn users_need_a_release_that_lists_their_privileges() {
    for (engine, version, database, code, expected) in [
        ("iotdb", "1.3.1", "root.a", 1, "to 1.3.2 or later"),
        ("iotdb", "2.0.1", "root.a", 0, "is valid"),
        ("iotdb", "2.0.1", "meters", 1, "no privileges in the table model"),
        ("iotdb", "2.0.3", "root.a", 1, "to 2.0.4 or later"),
        ("iotdb", "2.0.4", "meters", 0, "is valid"),
        ("tdengine", "3.4.1.0", "meters", 1, "a different privilege system"),
    ] {
        let mut site = Site::new(engine, version);
        // The vendor's default TDengine image enforces no privileges on any release.
        site.cluster()["image"] = json!({ "repository": "registry.example/database" });
        site.cluster()["user"] =
            json!({ "ingest": { "credentials": { "secret": "login" }, "read": [database] } });
        site.run("validate", code, expected);
    }
}

#[test]
fn tdengine_3_4_2_needs_an_upgrade_in_two_steps() {
    let mut site = Site::new("tdengine", "3.3.6.13");
    site.apply();
    site.cluster()["version"] = json!("3.4.2.2");
    site.run("plan", 4, "only from 3.3.7 or later");
}
