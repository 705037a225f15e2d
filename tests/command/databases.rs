//! A plan lists and counts the databases that it creates or changes.

use std::fs;

use serde_json::{Value, json};

use super::{edit_stack, folder, in_sandbox, out, run};

#[test]
fn databases_are_in_the_diff() {
    for (engine, name, keys, retention) in [
        ("iotdb", "root.plant", "", "ttl"),
        ("tdengine", "plant", "replica = 3\n", "keep"),
        ("kaiwudb", "plant", "", "retentions"),
    ] {
        let folder = folder();
        let folder = folder.path();
        in_sandbox(folder, &format!("init --engine {engine} --disks csi"), 0);
        in_sandbox(folder, "apply --auto-approve", 0);

        let stack = fs::read_to_string(folder.join("stack.toml")).unwrap();
        let table = format!("[cluster.db.database.\"{name}\"]\n{keys}{retention} = \"30d\"\n");
        fs::write(folder.join("stack.toml"), format!("{stack}\n{table}")).unwrap();
        let address = format!("cluster.db.database.{name}");

        let applied = in_sandbox(folder, "apply --auto-approve", 0);
        assert!(applied.contains(&format!("  + {address}")), "{applied}");
        assert!(applied.contains("Resources: 1 added, 0 changed, 0 destroyed."), "{applied}");

        edit_stack(folder, "\"30d\"", "\"60d\"");
        let plan = in_sandbox(folder, "plan", 0);
        assert!(plan.contains(&format!("  ~ {address}")), "{plan}");
        assert!(plan.contains("Plan: 0 to add, 1 to change, 0 to destroy."), "{plan}");

        let plan = out(&run(folder, &["plan", "--sandbox", "--json"]));
        let plan: Value = serde_json::from_str(&plan).unwrap();
        let [change] = plan["resource_changes"].as_array().unwrap().as_slice() else {
            panic!("{plan}")
        };
        assert_eq!(change["type"], "Database");
        assert_eq!(change["name"], name);
        assert_eq!(change["change"]["actions"], json!(["update"]));
    }
}
