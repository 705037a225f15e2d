//! Plans and rehearsals report what really happens.

use serde_json::json;

use super::{ENGINES, Project, iotdb, stack, tdengine};

#[test]
fn offline_upgrade_reports_downtime() {
    let project = Project::applied(&tdengine());
    project.edit(&tdengine().replace("3.3.7.5", "3.3.8.8"));
    let command = "plan --consent cluster.db --html plan.html";
    let plan = project.json(command, 0);
    assert_eq!(plan["impact"]["restarts"], 3);
    assert!(plan["impact"]["downtime_seconds"]["db"].as_u64() > Some(0), "{}", plan["impact"]);
    assert!(plan["impact"]["irreversible"].is_null(), "{}", plan["impact"]);
    let stops = |step: &&serde_json::Value| {
        step["effects"].as_array().unwrap().contains(&json!("stops_database"))
    };
    assert_eq!(plan["steps"].as_array().unwrap().iter().filter(stops).count(), 3);
    project.assert_prints(command, 0, "Downtime: cluster db is unavailable for about");
    assert!(project.read("plan.html").contains("cluster db is unavailable for about"));
}

#[test]
fn rehearsal_counts_restarting_replica_as_down() {
    let project = Project::applied(&iotdb());
    project.run("load", 0);
    for nodes in ["nodes = 3", "nodes = 4"] {
        project.edit(&iotdb().replace("2.0.5", "2.0.6").replace("nodes = 3 # data", nodes));
        project.assert_prints("rehearse --quick", 0, "data: at least 1 of 2 replicas running");
    }
}

/// Each change is rehearsed and then applied, on a cluster with data.
fn rehearse_and_apply_changes(engine: (&str, &str), newer: &str) {
    let mut text = stack(engine, "delete").replace("reclaim", "expandable = true\nreclaim");
    let project = Project::applied(&text);
    project.run("load", 0);
    let pool = "[cluster.db.pool.more]\nrole = \"storage\"\nnodes = 1\nstorage = { tier = \"disk\", size = \"200Gi\" }\n[cluster.db]";
    let pool = if engine.0 == "kaiwudb" {
        pool.replace("\"storage\"", "\"compute\"")
    } else {
        pool.to_owned()
    };
    let changes = [
        ("50Gi", "200Gi"),
        ("nodes = 3 # data", "scale_out = \"migrate\"\nnodes = 4 # data"),
        ("nodes = 4 # data", "resources.cpu = \"3\"\nnodes = 4 # data"),
        (engine.1, newer),
        ("nodes = 4 # data", "nodes = 3 # data"),
        ("[cluster.db]", pool.as_str()),
        (pool.as_str(), "[cluster.db]"),
        ("\"delete\"", "\"retain\""),
    ];
    let both = |rehearse: &str, command: &str| {
        let report = project.run(&format!("rehearse --quick{rehearse}"), 0);
        assert!(!report.contains(" { "), "debug text: {report}");
        project.run(&format!("{command} --auto-approve"), 0);
    };
    for (from, to) in changes {
        assert!(text.contains(from), "{from}");
        text = text.replace(from, to);
        project.edit(&text);
        both("", "apply");
    }
    both(" --destroy", "destroy");
    both("", "apply");
    project.assert_healthy();
}

#[test]
#[ignore = ".ci/run fast"]
fn every_iotdb_plan_can_be_rehearsed() {
    rehearse_and_apply_changes(ENGINES[0], "2.0.6");
}

#[test]
#[ignore = ".ci/run fast"]
fn every_tdengine_plan_can_be_rehearsed() {
    rehearse_and_apply_changes(ENGINES[1], "3.3.7.8");
}

#[test]
#[ignore = ".ci/run fast"]
fn every_kaiwudb_plan_can_be_rehearsed() {
    rehearse_and_apply_changes(ENGINES[2], "3.2.2");
}

#[test]
fn replace_refuses_a_running_member() {
    for engine in ENGINES {
        let project = Project::applied(&stack(engine, "retain"));
        project.assert_prints("replace stack.toml db-data-1 --auto-approve", 4, "(replace)");
        project.assert_healthy();
    }
}

#[test]
fn error_names_for_each_entry() {
    let project = Project::new(
        "[stack]\nname = \"fleet\"\n[module.site]\nsource = \"m\"\nfor_each = { north = { size = 1 }, south = { nodes = 4 } }\n\
         inputs = { size = \"${each.value.size}\" }\n",
    );
    project.write("m/module.toml", "[inputs.size]\ntype = \"integer\"\n");
    let error = &project.json("validate", 1)["diagnostics"][0].to_string();
    assert!(error.contains("south") && !error.contains("`north`"), "{error}");
}

#[test]
fn exposed_default_password_always_warns() {
    for (text, kind) in [(iotdb(), "node-port"), (tdengine(), "load-balancer")] {
        let project = Project::applied(&text);
        assert!(!project.run("status", 0).contains("default password"));
        project.edit(&(text + &format!("expose.kind = \"{kind}\"\n")));
        for command in ["apply --auto-approve", "plan", "status", "status --json"] {
            project.assert_prints(command, 0, "default password");
        }
    }
}

#[test]
fn adapter_alert_uses_the_memory_limit_of_each_pool() {
    let pool = "[cluster.db.pool.query]\nrole = \"compute\"\nnodes = 1\n\
                storage = { tier = \"disk\", size = \"50Gi\" }\nresources = { cpu = \"1\", memory = \"3Gi\" }\n";
    let text = format!("{}metrics = {{ discovery = \"annotations\" }}\n{pool}", tdengine());
    let rules = Project::new(&text).run("alerts", 0);
    assert!(rules.contains(r#"db-query-[0-9]+\"}) > 3221225472 / 2"#), "{rules}");
    assert_eq!(rules.matches("process_resident_memory_bytes").count(), 2, "{rules}");
}
