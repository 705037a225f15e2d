//! Restores and drills of clusters whose pools or databases differ from the defaults.

use super::disasters::{RESTORE, kaiwudb, tdengine};
use super::{S3, Site};

const COMPUTE_POOL: &str = "pool.query = { role = \"compute\", nodes = 1, storage = { tier = \"disk\", size = \"20Gi\" } }";

#[test]
fn kaiwudb_restore_excludes_compute_members_before_it_loads_rows() {
    let site = Site::backed_up(&kaiwudb(), "");
    let copy = "[cluster.copy]\nengine = \"kaiwudb\"\nversion = \"3.2.1\"\n\
                pool.data = { role = \"mixed\", nodes = 3, storage = { tier = \"disk\", size = \"20Gi\" } }";
    site.edit("[backup", &format!("{copy}\n{COMPUTE_POOL}\n{RESTORE}\n[backup"));

    let output = site.run("apply --auto-approve", 0);
    // A progress line starts with `[STEP/STEPS] `.
    let finished = |title: &str| output.find(&format!("] {title}")).expect(title);
    let exclusion = finished("exclude copy-query-0");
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
    site.edit("[backup", "database.meters = { replica = 3, vgroups = 3 }\n[backup");
    site.run("apply --auto-approve", 0);
    site.run("backup --auto-approve", 0);
    site.declare_copy(&format!("{RESTORE}\ndatabase.meters = {{ replica = 3, vgroups = 9 }}"));
    // Only an apply reads the manifest.
    site.expect("apply --auto-approve", 4, "but the stack sets 9. Later plans are refused");
}

#[test]
fn drill_avoids_a_node_that_is_down() {
    let site =
        Site::new("kaiwudb", "power", &format!("{S3}\ndrill_path = \"/data/kaiwudb/drill\""));
    site.edit("# { node = \"worker-4\"", "{ node = \"worker-4\"");
    site.run("apply --auto-approve", 0);
    site.run("backup --auto-approve", 0);

    site.run("sandbox fail worker-1", 0);
    site.wait(10);
    // A Job on worker-1 would never start.
    site.expect("drill --auto-approve", 0, "values match");
}
