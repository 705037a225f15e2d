//! A simulated copy of a real control plane estimates the follow-up plan.

use db_engine::placement::replica_map::Load;
use serde_json::Value;

use crate::kubernetes::KubernetesEnv;
use crate::stage::TestEnv;

const CLOUD: &str = include_str!("stacks/cloud.toml");

#[test]
#[cfg_attr(not(feature = "live"), ignore = "needs --features live")]
fn first_plan_of_a_migration_estimates_the_moves() {
    let (stage, three) = (KubernetesEnv::enter("estimate"), CLOUD.replace("NAME", "estimate"));
    stage.write("stack.toml", &three);
    assert_eq!(stage.tsinfra(&["apply", "--auto-approve"]).code, Some(0));
    let load = Load { databases: 1, groups: 6, bytes: 1 << 30, partitions: 4 };
    stage.twin().load("estimate", "db", load);
    let four = three.replace("nodes = 3 # data", "nodes = 4\nscale_out = \"migrate\"");
    stage.write("stack.toml", &four);
    let plan = |arguments: &[&str]| {
        let run = stage.tsinfra(&[&["plan", "--json"], arguments].concat());
        serde_json::from_str::<Value>(&run.text).expect("a plan")
    };

    let first = plan(&["--out", "first.json"]);
    let estimate = &first["follow_up"]["estimate"];
    assert_eq!(first["impact"]["bytes_moved"], 0);
    assert_eq!(estimate["follow_up_plans"], 1, "{}", first["follow_up"]);
    assert_eq!(stage.tsinfra(&["apply", "first.json"]).code, Some(0));
    let second = plan(&[]);
    assert_eq!(second["impact"]["bytes_moved"], 3_u64 << 30);
    assert_eq!(estimate["total"]["bytes_moved"], second["impact"]["bytes_moved"]);
}
