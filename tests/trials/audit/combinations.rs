//! Crosses pairs of failures with the edits that change members. Random histories rarely put all of
//! them into one cluster.

use serde_json::{Value, json};

use super::choices::StoredHistory;
use super::stacks::{NAMESPACE, plain, pool, versions};

fn failure_lists() -> Vec<Vec<Value>> {
    let on = |kind: &str, member: &str| json!({ "kind": kind, "pod": format!("Pod/{NAMESPACE}/east-{member}") });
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
