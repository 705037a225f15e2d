//! Crosses pairs of failures with the edits that change members. Random histories rarely put all of
//! them into one cluster.

use serde_json::{Value, json};

use super::choices::StoredHistory;
use super::stacks::{NAMESPACE, plain, pool, versions};

fn on(kind: &str, member: &str) -> Value {
    json!({ "kind": kind, "pod": format!("Pod/{NAMESPACE}/east-{member}") })
}

fn failure_lists() -> Vec<Vec<Value>> {
    vec![
        vec![],
        vec![on("SetDeleted", "data-0")],
        vec![on("Unresponsive", "data-0")],
        vec![on("NodeDown", "data-1")],
        vec![on("StuckFollowers", "data-1"), on("ScaledAway", "data-3")],
        vec![on("ClaimDeleted", "data-3"), on("ClaimDeleted", "cold-1")],
        vec![on("ClaimDeleted", "data-1"), on("SetDeleted", "data-0")],
        vec![on("ClaimDeleted", "data-1"), on("ScaledAway", "data-3")],
        vec![on("SetDeleted", "data-0"), on("SetDeleted", "cold-0")],
    ]
}

fn edits(engine: &str) -> Vec<Value> {
    // KWDB stops all members for another release series.
    let version = if engine == "kaiwudb" { "3.3.0" } else { versions(engine)[1] };
    let mut all = vec![
        json!({ "pool": { "data": { "nodes": 3 } } }),
        json!({ "pool": { "data": { "nodes": 3 } }, "version": version }),
        json!({ "pool": { "cold": { "nodes": 1 } }, "version": version }),
        json!({ "pool": { "data": { "nodes": 5, "resources": { "memory": "5Gi" } } } }),
        json!({ "pool": { "data": null, "renamed": pool("mixed", 4, "kept") } }),
        json!({ "pool": { "cold": null } }),
        json!({ "version": version }),
    ];
    if engine == "iotdb" {
        let wal = json!({ "tier": "temporary", "size": "10Gi" });
        all.push(json!({ "pool": { "data": { "storage": { "wal": wal } } } }));
        all.push(json!({ "pool": { "data": { "storage": { "data_volumes": 2 } } } }));
    }
    all
}

pub(super) fn histories() -> Vec<StoredHistory> {
    let mut all = Vec::new();
    for engine in ["iotdb", "tdengine", "kaiwudb"] {
        let mut stack = plain(engine, &["east"]);
        stack["cluster"]["east"]["pool"]["data"] = pool("mixed", 4, "temporary");
        stack["cluster"]["east"]["pool"]["cold"] = pool("storage", 2, "temporary");
        for failures in failure_lists() {
            for edit in edits(engine) {
                // The order of the choices is that of `history::rounds`.
                let mut choices = vec![stack.clone(), json!(2), json!(failures.len())];
                choices.extend(failures.clone());
                choices.extend([
                    json!(400),
                    json!("Apply"),
                    json!(1),
                    json!({ "cluster": { "east": edit } }),
                ]);
                choices.extend([json!(0), json!(90), json!("Apply"), json!(0)]);
                all.push(StoredHistory { seed: all.len() as u64, choices });
            }
        }
    }
    all
}

/// An edit is pending when IoTDB's seed node fails. A backup accepts the edit without applying it.
pub(super) fn seed_node_histories() -> Vec<StoredHistory> {
    let mut stack = plain("iotdb", &["east"]);
    stack["cluster"]["east"]["pool"]["config"] = pool("control", 3, "temporary");
    let edits = [
        json!({ "config": { "nodes": 5 } }),
        json!({ "config": { "nodes": 1 } }),
        json!({ "config": { "resources": { "memory": "5Gi" } } }),
        json!({ "config": null, "renamed": pool("control", 3, "kept") }),
        json!({ "data": { "nodes": 4 } }),
        json!({ "cold": pool("storage", 2, "kept") }),
    ];
    let mut all = Vec::new();
    for edit in edits {
        let edit = json!({ "cluster": { "east": { "pool": edit } } });
        for failure in ["ClaimDeleted", "NodeDown", "CrashLoop"] {
            for command in [json!({ "Replace": "east-config-0" }), json!("Apply")] {
                let mut choices = vec![stack.clone(), json!(2), json!(0), json!(90)];
                choices.extend([json!({ "Backup": "east" }), json!(1), edit.clone()]);
                choices.extend([json!(1), on(failure, "config-0"), json!(400), command, json!(0)]);
                all.push(StoredHistory { seed: all.len() as u64, choices });
            }
        }
    }
    all
}

/// A partial apply selects one pool of a cluster that was destroyed or stopped.
pub(super) fn single_pool_histories() -> Vec<StoredHistory> {
    let added = json!({ "added": pool("storage", 1, "kept") });
    let renamed = json!({ "data": null, "renamed": pool("mixed", 3, "kept") });
    let removed = json!({ "cold": null });
    let requests = [
        (&added, "data"),
        (&added, "cold"),
        (&added, "added"),
        (&renamed, "renamed"),
        (&renamed, "cold"),
        (&removed, "data"),
    ];
    let mut all = Vec::new();
    for engine in ["iotdb", "tdengine", "kaiwudb"] {
        for (command, tier) in [("Destroy", "temporary"), ("Destroy", "kept"), ("Stop", "kept")] {
            let mut stack = plain(engine, &["east"]);
            let pools = &mut stack["cluster"]["east"]["pool"];
            pools["cold"] = pool("storage", 1, tier);
            for pool in pools.as_object_mut().unwrap().values_mut() {
                pool["storage"]["tier"] = json!(tier);
            }
            for (edit, target) in requests {
                let mut choices = vec![stack.clone(), json!(2), json!(0), json!(90)];
                choices.extend([json!({ command: "cluster.east" }), json!(0), json!(0), json!(90)]);
                let apply = json!({ "Target": format!("cluster.east.pool.{target}") });
                choices.extend([
                    apply,
                    json!(1),
                    json!({ "cluster": { "east": { "pool": edit } } }),
                ]);
                all.push(StoredHistory { seed: all.len() as u64, choices });
            }
        }
    }
    all
}

/// A compute pool scales to zero members, or from zero, after a failure. Each command then meets
/// the result.
pub(super) fn empty_compute_pool_histories() -> Vec<StoredHistory> {
    let rounds = [
        (vec![], json!({ "Stop": "cluster.east" })),
        (vec![], json!({ "Restart": "cluster.east.pool.query" })),
        (vec![], json!({ "Destroy": "cluster.east" })),
        (vec![on("NodeDown", "data-1")], json!({ "Backup": "east" })),
        (vec![on("SetDeleted", "data-0")], json!({ "Restart": "cluster.east" })),
        (vec![on("SetDeleted", "query-0")], json!("Apply")),
        (vec![on("ScaledAway", "query-1")], json!("Apply")),
        (vec![on("ClaimDeleted", "query-0")], json!("Apply")),
        (vec![on("NodeDown", "query-0")], json!("Apply")),
    ];
    let mut all = Vec::new();
    for engine in ["iotdb", "tdengine", "kaiwudb"] {
        for (before, after) in [(2, 0), (0, 2)] {
            let mut stack = plain(engine, &["east"]);
            stack["cluster"]["east"]["pool"]["query"] = pool("compute", before, "temporary");
            let edit =
                json!({ "cluster": { "east": { "pool": { "query": { "nodes": after } } } } });

            for (failures, command) in &rounds {
                if before == 0 && json!(failures).to_string().contains("query") {
                    continue;
                }
                let mut choices = vec![stack.clone(), json!(2), json!(failures.len())];
                choices.extend(failures.clone());
                choices.extend([json!(400), json!("Apply"), json!(1), edit.clone()]);
                choices.extend([json!(0), json!(90), command.clone(), json!(0)]);
                all.push(StoredHistory { seed: all.len() as u64, choices });
            }
        }
    }
    all
}
