//! Every command works on a cluster whose compute pool has `nodes = 0`.

use super::backups::Site;

/// The empty pool's name comes first, so code that takes the first pool of a cluster gets it.
fn site(engine: &str, version: &str, backup_keys: &str) -> Site {
    let pool = |name: &str, role: &str, nodes: u32| {
        format!(
            "pool.{name} = {{ role = '{role}', nodes = {nodes}, storage = {{ tier = 'ssd', size = \
             '100Gi' }} }}\n"
        )
    };
    let control = if engine == "iotdb" { pool("config", "control", 3) } else { String::new() };
    let site = Site::applied(&format!(
        "stack.name = 'plant'\n\
         storage.ssd = {{ kind = 'csi', provisioner = 'a.example', reclaim = 'delete' }}\n\
         [cluster.db]\nengine = '{engine}'\nversion = '{version}'\n{control}{}{}\
         [backup.nightly]\ncluster = 'db'\nsecret = 'login'\n\
         repository = 's3:https://s3.example/plant'\n{backup_keys}\n",
        pool("analytics", "compute", 0),
        pool("data", "mixed", 3),
    ));
    site.run("load --databases 1 --groups 2 --size 1Gi", 0);
    site
}

fn run_lifecycle(site: &Site) {
    let assert_healthy = || {
        site.run("plan --detailed-exitcode", 0);
        site.run("status --detailed-exitcode", 0);
    };
    for command in ["backup", "restart", "stop", "apply", "start", "drill"] {
        site.run(&format!("{command} --auto-approve"), 0);
    }
    assert_healthy();

    for (from, to) in [("nodes = 0", "nodes = 2"), ("nodes = 2", "nodes = 0")] {
        site.edit(from, to);
        site.run("apply --auto-approve", 0);
        assert_healthy();
    }

    site.run("destroy --auto-approve", 0);
    site.edit("[cluster.db]\n", "[cluster.db]\nrestore.from = 'backup.nightly'\n");
    site.run("apply --auto-approve", 0);
    site.run("plan --detailed-exitcode", 0);
    site.expect("status", 0, "db-data-2");
}

#[test]
fn iotdb() {
    run_lifecycle(&site("iotdb", "2.0.12", ""));
}

#[test]
fn tdengine_with_slices() {
    run_lifecycle(&site("tdengine", "3.3.6.13", ""));
}

#[test]
fn tdengine_with_files() {
    run_lifecycle(&site("tdengine", "3.3.6.13", "method = 'files'"));
}

#[test]
fn kaiwudb() {
    run_lifecycle(&site("kaiwudb", "3.2.1", ""));
}
