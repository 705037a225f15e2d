//! What a recovery depends on: pinned backups, the list of backups, and a replicated copy.

use super::Site;
use super::safety::{STACK, unattended};

pub(super) fn tdengine() -> String {
    let lines = STACK.lines().filter(|line| !line.starts_with("pool.config"));
    let text = String::from_iter(lines.flat_map(|line| [line, "\n"]));
    text.replace("iotdb", "tdengine").replace("2.0.12", "3.3.6.6")
}

fn cluster_table() -> String {
    let stack = tdengine();
    stack[stack.find("[cluster.db]").expect("a table")..stack.find("[backup").expect("a table")]
        .to_owned()
}

impl Site {
    pub(super) fn declare_copy(&self, keys: &str) {
        let copy = cluster_table().replace("cluster.db", "cluster.copy");
        self.edit("[backup", &format!("{copy}{keys}\n[backup"));
    }

    fn oldest_after_two_backups(&self) -> String {
        self.run("backup --auto-approve", 0);
        self.run("backup --auto-approve", 0);
        self.id(0)
    }
}

pub(super) const RESTORE: &str = "restore = { from = \"backup.nightly\" }";

#[test]
fn retention_spares_the_backup_of_a_restore_until_it_has_finished() {
    let site = Site::backed_up(&tdengine(), "keep = { last = 1 }");
    let (first, image) = (site.id(0), "image = { tag = \"3.3.6.6-does-not-exist\" }");
    site.declare_copy(&format!("{RESTORE}\n{image}"));
    site.run("apply --auto-approve", 5);
    assert_eq!(site.oldest_after_two_backups(), first);
    site.edit(image, "");
    site.expect("apply --auto-approve", 0, &first);
    assert_ne!(site.oldest_after_two_backups(), first);
}

#[test]
fn retention_spares_the_backup_that_a_restore_key_names() {
    let site = Site::backed_up(&tdengine(), "keep = { last = 1 }");
    let first = site.id(0);
    site.declare_copy(&format!("restore = {{ from = \"backup.nightly\", at = \"{first}\" }}"));
    assert_eq!(site.oldest_after_two_backups(), first);
    assert_eq!(site.backups().len(), 2);
}

#[test]
fn retention_spares_the_backup_from_before_an_unfinished_upgrade() {
    let site = Site::backed_up(&STACK.replace("2.0.12", "2.0.10"), "keep = { last = 1 }");
    let first = site.id(0);
    site.edit("2.0.10", "2.0.12");
    site.run("sandbox fail db-data-2", 0);
    site.run("apply --auto-approve", 5);
    site.run("sandbox recover", 0);
    assert_eq!(site.oldest_after_two_backups(), first);
}

#[test]
fn repointed_backup_still_guards_its_old_cluster() {
    let site = Site::backed_up(&tdengine(), "before_risky_steps = true");
    site.declare_copy(RESTORE);
    site.run("apply --auto-approve", 0);
    site.edit("cluster = \"db\"", "cluster = \"copy\"");
    site.run("apply --auto-approve", 0);
    site.edit(&cluster_table(), "");
    site.expect("plan --consent cluster.db", 4, "--consent backup.nightly");
}

#[test]
fn backups_are_known_without_the_state() {
    let site = Site::backed_up(&tdengine(), &unattended("\"backup\""));
    site.run("sandbox delete ConfigMap/plant/tsinfra-plant", 0);
    site.expect("status", 0, "Backups (nightly): age of the newest");
    site.expect("status", 0, "unattended runs take no backups");
    site.edit(&unattended("\"backup\""), "");
    site.run("apply --auto-approve", 0);
    site.run("eject --auto-approve", 0);
    assert_eq!(site.backups().len(), 1);
    site.expect("status", 0, "Backups (nightly): age of the newest");
}

#[test]
fn restored_cluster_has_its_voters_and_replicas_before_its_service() {
    let site = Site::backed_up(&tdengine(), "");
    site.declare_copy(RESTORE);
    let output = site.run("apply --auto-approve --full", 0);
    let (_, afterwards) = output.split_once("create Service/plant/copy: done").expect(&output);
    assert!(!afterwards.contains("CREATE MNODE") && output.contains("CREATE MNODE"), "{output}");
    assert!(!output.contains("ALTER DATABASE"), "{output}");
    assert_eq!(site.run("status", 0).matches("Failure tolerance: any one").count(), 2);
}

pub(super) fn kaiwudb() -> String {
    tdengine().replace("tdengine", "kaiwudb").replace("3.3.6.6", "3.2.1")
}

#[test]
fn retention_pauses_if_the_state_of_a_restore_is_lost() {
    let site = Site::backed_up(&tdengine(), "keep = { last = 1 }");
    let first = site.id(0);
    site.declare_copy(&format!("{RESTORE}\nimage = {{ tag = \"3.3.6.6-does-not-exist\" }}"));
    site.run("apply --auto-approve", 5);
    site.run("sandbox delete ConfigMap/plant/tsinfra-plant", 0);
    site.expect("backup --auto-approve", 0, &format!("keeps {first} beyond `keep`"));
    assert_eq!(site.id(0), first);
}

#[test]
fn degraded_backup_does_not_plan_to_delete_the_last_whole_one() {
    let site = Site::backed_up(&kaiwudb(), "keep = { last = 1 }");
    site.run("sandbox fail db-data-1", 0);
    let output = site.run("backup --auto-approve", 0);
    assert!(output.contains("degraded") && !output.contains("expired backup"), "{output}");
}

#[test]
fn restored_kaiwudb_is_replicated_before_its_service() {
    let site = Site::backed_up(&kaiwudb(), "");
    site.declare_copy(RESTORE);
    site.edit("tdengine", "kaiwudb");
    site.edit("3.3.6.6", "3.2.1");
    let output = site.run("apply --auto-approve --full", 0);
    let (before, _) = output.split_once("create Service/plant/copy: done").expect(&output);
    let (_, after_the_load) = before.rsplit_once("stop restic: done").expect(&output);
    assert!(after_the_load.contains("sync its replicas: done"), "{output}");
}

#[test]
fn built_in_database_is_overwritten_with_consent() {
    let site = Site::backed_up(&kaiwudb(), "");
    let restore = "restore db --database defaultdb --auto-approve";
    let consent = "--consent cluster.db.database.defaultdb.overwrite";
    site.expect(restore, 3, consent);
    site.expect(&format!("{restore} {consent}"), 0, "Restore complete");
}
