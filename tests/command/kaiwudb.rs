//! KaiwuDB in the sandbox: zones, full stops and passwords, as a real KWDB 3.2.1 showed them.

use super::backups::Site;

/// `worker-1` and `worker-4` are in the same zone.
const STACK: &str = r#"
stack = { name = "plant", paths = ["/mnt/db"] }

[storage.data]
kind = "local"
prepare = "create"
volumes = [
  { node = "worker-1", path = "/mnt/db/data", capacity = "10Gi" },
  { node = "worker-2", path = "/mnt/db/data", capacity = "10Gi" },
  { node = "worker-3", path = "/mnt/db/data", capacity = "10Gi" },
  { node = "worker-4", path = "/mnt/db/data", capacity = "10Gi" },
]

[cluster.db]
engine = "kaiwudb"
version = "3.2.1"
spread = "zone"

[cluster.db.pool.data]
role = "mixed"
nodes = 3
scale_out = "migrate"
storage = { tier = "data", size = "10Gi" }
"#;

fn replicas(site: &Site) -> Vec<u64> {
    let status = site.run("status", 0);
    let members = status.lines().filter(|line| line.trim_start().starts_with("db-data-"));
    members.filter_map(|line| line.split_whitespace().last()?.parse().ok()).collect()
}

#[test]
fn fourth_member_shares_only_its_own_zone() {
    let site = Site::applied(STACK);
    let ranges = replicas(&site)[0];
    site.edit("nodes = 3", "nodes = 4");
    site.expect("apply --auto-approve", 0, "relieves only the members of its own zone");
    let [first, second, third, fourth] = replicas(&site)[..] else { panic!("not four members") };
    assert_eq!([first + fourth, second, third], [ranges; 3]);
    assert!(fourth > ranges / 3, "{fourth} of {ranges}");
    site.expect("status --detailed-exitcode", 0, "any one zone");
}

#[test]
fn unattended_run_knows_the_failure_tolerance() {
    let site = Site::applied(&format!(
        "{STACK}[unattended]\nallow = [\"restore-objects\"]\nimage = \"tsinfra:1\"\n"
    ));
    site.run("unattended", 0);
}

#[test]
fn member_with_local_volume_shares_a_node_only_with_consent() {
    let site = Site::applied(&STACK.replace("nodes = 3", "nodes = 4"));
    site.edit("\n]", "\n{ node = \"worker-1\", path = \"/mnt/db/spare\", capacity = \"10Gi\" }]");
    site.run("apply --auto-approve", 0);
    site.run("sandbox cordon worker-4", 0);
    site.expect("vacate worker-4 --auto-approve", 4, "--consent cluster.db.same-node");
    let confirmed = "vacate worker-4 --auto-approve --consent cluster.db.same-node";
    site.expect(confirmed, 0, "restarts every member of the pool");
}

#[test]
fn full_stop_includes_the_grace_period_unless_the_data_is_deleted() {
    let site = Site::applied(STACK);
    for (line, estimate) in [("plan --destroy", "about 5m"), ("stop --auto-approve", "about 6m")] {
        let text = site.run(line, 0);
        assert!(text.contains(estimate) && text.contains("without a quorum"), "{text}");
    }
    assert!(!site.run("plan --destroy", 0).contains("without a quorum"), "no pod is left");

    let (start, end) = (STACK.find("kind = ").unwrap(), STACK.find("[cluster.db]").unwrap());
    let deleted = "kind = \"csi\"\nprovisioner = \"sandbox.tsinfra.dev\"\nreclaim = \"delete\"\n";
    let site = Site::applied(&[&STACK[..start], deleted, &STACK[end..]].concat());
    site.run("plan --destroy --consent cluster.db --out plan.json", 0);
    let plan = site.read("plan.json");
    assert!(plan.contains("grace_seconds") && !plan.contains("grace_wait_seconds"), "{plan}");
}

#[test]
fn running_cluster_gets_a_password_without_a_restart() {
    let site = Site::applied(STACK);
    site.edit("engine =", "credentials = { secret = \"db-root\", generate = true }\nengine =");
    let applied = site.run("apply --auto-approve", 0);
    assert!(applied.contains("ALTER USER root") && !applied.contains("restart node"), "{applied}");
    site.run("plan --detailed-exitcode", 0);
    // The certificate lets tsinfra replace a password that is lost.
    site.run("sandbox delete Secret/plant/db-root", 0);
    site.expect("apply --allow creates,updates", 2, "always needs a person");
    site.expect("apply --auto-approve", 0, "ALTER USER root");
    site.run("plan --detailed-exitcode", 0);
}

#[test]
fn replicas_of_a_dead_node_are_rebuilt_after_30_minutes() {
    let site = Site::applied(&STACK.replace("nodes = 3", "nodes = 4"));
    site.wait(5);
    let before = replicas(&site);
    let ranges = before[1];
    site.run("sandbox fail db-data-3", 0);
    site.wait(15);
    assert_eq!(replicas(&site), before);
    site.wait(20);
    assert_eq!(replicas(&site), [ranges, ranges, ranges, 0]);
}

#[test]
fn dead_node_keeps_its_replicas_without_a_spare_node() {
    let site = Site::applied(STACK);
    let ranges = replicas(&site)[0];
    site.run("sandbox fail db-data-2", 0);
    site.wait(35);
    assert_eq!(replicas(&site), [ranges; 3]);
}
