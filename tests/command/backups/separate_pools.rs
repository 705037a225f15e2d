//! Restores and drills of clusters whose pools or databases differ from the defaults.

use tsinfra::render::text::unwrap_lines;

use super::disasters::{RESTORE, kaiwudb, tdengine};
use super::{S3, Site};

const COMPUTE_POOL: &str = "pool.query = { role = \"compute\", nodes = 1, storage = { tier = \"disk\", size = \"20Gi\" } }";

#[test]
fn kaiwudb_restore_excludes_compute_members_before_it_loads_rows() {
    let site = Site::backed_up(&kaiwudb(), "");
    let copy = "[cluster.copy]\nengine = \"kaiwudb\"\nversion = \"3.2.1\"\n\
                pool.data = { role = \"mixed\", nodes = 3, storage = { tier = \"disk\", size = \"20Gi\" } }";
    site.edit("[backup", &format!("{copy}\n{COMPUTE_POOL}\n{RESTORE}\n[backup"));

    let output = unwrap_lines(&site.run("apply --auto-approve", 0));
    let finished = |words: &str| {
        let mut lines = output.lines();
        lines.position(|line| line.contains(words) && line.contains(": done")).expect(words)
    };
    let exclusion = finished("from replica placement");
    assert!(exclusion < finished("create StatefulSet/plant/copy-query"), "{output}");
    assert!(exclusion < finished("restore all"), "{output}");
}

#[test]
fn restored_tdengine_database_gets_its_declared_vgroups() {
    let site = Site::backed_up(&tdengine(), "");
    site.edit("[backup", "database.wide = { replica = 1, vgroups = 8 }\n[backup");
    site.run("restore db --database load0 --as wide --auto-approve", 0);
    // A plan refuses a database with a different number of vgroups.
    site.run("plan", 0);
}

#[test]
fn restore_of_files_warns_about_other_vgroups() {
    let site = Site::backed_up(&tdengine(), "method = \"files\"");
    site.declare_copy(&format!("{RESTORE}\ndatabase.load0 = {{ replica = 3, vgroups = 9 }}"));
    site.expect("plan", 0, "but the stack sets 9. Later plans are refused");
}

#[test]
fn crash_on_restored_files_ends_the_restore() {
    let site = Site::backed_up(&tdengine(), "method = \"files\"");
    site.declare_copy(RESTORE);
    site.run("sandbox fail copy-data-0", 0);
    site.expect("apply --auto-approve", 5, "copy-data-0: CrashLoopBackOff");
}

#[test]
fn drill_avoids_a_node_that_is_down() {
    let site = Site::new("kaiwudb", "power", &format!("{S3}\ndrill_path = \"/data/drill\""));
    site.edit("# { node = \"worker-4\"", "{ node = \"worker-4\"");
    site.run("apply --auto-approve", 0);
    site.run("backup --auto-approve", 0);

    site.run("sandbox fail worker-1", 0);
    site.wait(10);
    let output = site.run("drill --auto-approve", 0);
    assert!(output.contains("on worker-4") && !output.contains("on worker-1"), "{output}");
}
