//! Failed upgrades: what `status` reports, which downgrades are possible, and the way back.

use super::{Project, stack};

const BACKUP: &str = "[backup.nightly]\ncluster = \"db\"\nsecret = \"backup-login\"\n\
                      repository = \"s3:https://s3.plant.example/backups\"\n";

fn text(engine: &str, version: &str) -> String {
    stack((engine, version), "delete")
}

fn backed_up(engine: &str, version: &str) -> String {
    text(engine, version) + BACKUP
}

/// Takes a backup, and returns its entry in the list of backups.
fn take_backup(project: &Project) -> serde_json::Value {
    project.run("backup --auto-approve", 0);
    let list = project.json("backups", 0);
    list["backups"]["nightly"].as_array().and_then(|all| all.last()).expect("a backup").clone()
}

fn restore_key(backup: &serde_json::Value) -> String {
    format!("restore = {{ from = \"backup.nightly\", at = {} }}", backup["id"])
}

fn member_versions(project: &Project, cluster: &str) -> Vec<String> {
    let status = project.json("status", 0);
    let members = status["clusters"][cluster]["members"].as_array().expect("members");
    members.iter().map(|member| member["version"].as_str().expect("a version").to_owned()).collect()
}

/// Fails an upgrade, and then does what the failed apply has printed.
fn follow_the_way_back(engine: &str, old: &str, new: &str) {
    let project = Project::applied(&backed_up(engine, old));
    project.run("load", 0);
    let backup = take_backup(&project);
    project.run("sandbox fail db-data-2", 0);
    let failed =
        project.edit(&backed_up(engine, new)).run("apply --auto-approve --consent cluster.db", 5);
    let (_, way_back) = failed.split_once("declare a cluster NEW with ").expect(&failed);
    let (keys, command) = way_back.split_once(", and run `tsinfra ").expect(way_back);
    assert_eq!(keys, format!("version = \"{old}\" and {}", restore_key(&backup)));

    let status = project.run("status --detailed-exitcode", 2);
    for words in [&format!("Unfinished upgrade: {old} to {new}"), "logs db-data-2", keys] {
        assert!(status.contains(words), "{words}: {status}");
    }
    project.edit(&backed_up(engine, old)).assert_prints("plan", 4, keys);

    let template = text(engine, old).replace("cluster.db", "cluster.back");
    let (shared, pools) = template.split_at(template.find("[cluster.").expect("a cluster"));
    let restored =
        pools.replace(&format!("version = \"{old}\""), &keys.replace(" and ", "\n")) + "\n";
    let command = command.split('`').next().expect("a command").replace("NEW", "back");
    project.edit(&(backed_up(engine, new) + &restored)).assert_prints(
        &format!("{command} --auto-approve"),
        0,
        &format!("The fingerprints of {} values match.", backup["values"]),
    );
    project.edit(&format!("{shared}{restored}{}", BACKUP.replace("\"db\"", "\"back\"")));
    project.run("apply --auto-approve --consent cluster.db", 0);
    project.assert_healthy();
    assert!(member_versions(&project, "back").iter().all(|version| version == old));
    assert_eq!(take_backup(&project)["values"], backup["values"]);
}

#[test]
fn plan_warns_before_an_upgrade_with_a_crashing_member() {
    let project = Project::applied(&text("iotdb", "2.0.10"));
    let warning = "can stop halfway, and cannot be undone. These members are not ready: db-data-2.";
    assert!(!project.edit(&text("iotdb", "2.0.12")).run("plan", 0).contains("can stop halfway"));
    project.run("sandbox fail db-data-2", 0);
    project.assert_prints("plan", 0, warning);
}

#[test]
fn iotdb_returns_through_its_backup() {
    follow_the_way_back("iotdb", "2.0.10", "2.0.12");
}

#[test]
fn tdengine_returns_through_its_backup() {
    follow_the_way_back("tdengine", "3.3.6.6", "3.3.8.8");
}

#[test]
fn kaiwudb_returns_through_its_backup() {
    follow_the_way_back("kaiwudb", "3.2.0", "3.2.1");
}

#[test]
fn refused_downgrade_names_the_backup_that_the_upgrade_took() {
    let safeguarded = |version| backed_up("iotdb", version) + "before_risky_steps = true\n";
    let project = Project::applied(&safeguarded("2.0.10"));
    project.run("load", 0);
    take_backup(&project);
    project.edit(&safeguarded("2.0.12")).run("apply --auto-approve", 0);
    project.assert_healthy();
    take_backup(&project);
    let own = restore_key(&project.json("backups", 0)["backups"]["nightly"][1]);
    project.edit(&safeguarded("2.0.10")).assert_prints("plan --consent cluster.db", 4, &own);
    project.edit(&safeguarded("2.0.7")).assert_prints("plan", 4, "at = \"ID\"");
}

/// The DataNodes respond to the queries, and still report the old version.
#[test]
fn half_upgraded_iotdb_needs_attention_and_consent_to_go_back() {
    let project = Project::applied(&text("iotdb", "2.0.10"));
    project.edit(&text("iotdb", "2.0.12")).run("status --detailed-exitcode", 0);
    project.run("apply --auto-approve --target cluster.db.pool.config", 0);
    project.assert_prints("status --detailed-exitcode", 2, "To finish the upgrade, run:");
    assert_eq!(member_versions(&project, "db"), [["2.0.12"; 3], ["2.0.10"; 3]].concat());
    let upgrade = &project.json("status", 0)["clusters"]["db"]["unfinished_upgrade"];
    assert_eq!(upgrade["downgrade"], "unsupported");

    project.edit(&text("iotdb", "2.0.7")).run("plan --consent cluster.db", 4);
    project.edit(&text("iotdb", "2.0.10")).assert_prints("plan", 4, "(downgrade)");
    project.assert_prints("plan --consent cluster.db", 0, "because the older release may damage");
    project.assert_prints("apply --auto-approve --consent cluster.db", 0, "risk of data loss");
    project.assert_healthy();
}

#[test]
fn new_members_make_an_upgrade_irreversible() {
    let project = Project::applied(&text("kaiwudb", "3.2.0"));
    project.edit(&text("kaiwudb", "3.2.1")).assert_prints("plan", 0, "Irreversible: from step 2,");
    let grown = text("kaiwudb", "3.2.1").replace("nodes = 3", "nodes = 4");
    project.edit(&grown).assert_prints("plan", 0, "Irreversible: from step 1,");
}

#[test]
fn upgrade_whose_last_member_fails_is_unfinished() {
    let project = Project::applied(&text("tdengine", "3.3.7.5"));
    project.run("sandbox fail db-data-2", 0);
    project.edit(&text("tdengine", "3.3.8.8")).run("apply --auto-approve --consent cluster.db", 5);
    assert_eq!(member_versions(&project, "db"), ["3.3.8.8"; 3]);
    project.assert_prints("status --detailed-exitcode", 2, "To roll back with downtime");
    project.run("sandbox recover db-data-2", 0);
    project.run("apply --auto-approve", 0);
    project.run("sandbox fail db-data-2", 0);
    assert!(project.json("status", 0)["clusters"]["db"]["unfinished_upgrade"].is_null());
}

#[test]
fn status_names_the_failed_node_of_an_unfinished_upgrade() {
    let project = Project::applied(&text("tdengine", "3.3.7.5"));
    project.run("sandbox fail worker-2", 0);
    project.edit(&text("tdengine", "3.3.8.8")).run("apply --auto-approve --consent cluster.db", 5);
    project.assert_prints("status", 0, "tsinfra sandbox delete Node/worker-2");
}

#[test]
fn version_that_never_started_is_reverted_without_consent() {
    let project = Project::applied(&text("iotdb", "2.0.10"));
    project.edit(&(text("iotdb", "2.0.12") + "image.tag = \"2.0.12-does-not-exist\"\n"));
    project.run("apply --auto-approve", 5);
    project.assert_prints("status --detailed-exitcode", 2, "No member has started with 2.0.12.");
    project.assert_prints("status", 0, "describe pod db-config-");
    project.edit(&text("iotdb", "2.0.10")).run("apply --auto-approve", 0);
    project.assert_healthy();
}

#[test]
fn restart_does_not_continue_an_upgrade() {
    let project = Project::applied(&text("iotdb", "2.0.10"));
    project.run("sandbox fail db-data-2", 0);
    project.edit(&text("iotdb", "2.0.12")).run("apply --auto-approve", 5);
    project.run("sandbox recover db-data-2", 0);
    for member in ["db-data-0", "db-data-2"] {
        let restart = format!("restart stack.toml {member} --auto-approve");
        project.assert_prints(&restart, 4, "from version 2.0.10 to 2.0.12 is unfinished");
    }
    project.assert_prints("apply --auto-approve", 0, "Irreversible: from step");
    project.assert_healthy();
}

#[test]
fn tdengine_downgrades_follow_the_vendors_rules() {
    let project = Project::applied(&text("tdengine", "3.3.6.6"));
    for version in ["3.3.6.13", "3.3.6.6"] {
        project.edit(&text("tdengine", version));
        project.assert_prints("apply --auto-approve", 0, "Irreversible: none");
        assert_eq!(member_versions(&project, "db"), [version; 3]);
    }
    project.edit(&text("tdengine", "3.3.5.8"));
    project.assert_prints("plan", 4, "all members restart at once");
    project.run("apply --auto-approve --consent cluster.db", 0);
    project.assert_healthy();
    assert_eq!(member_versions(&project, "db"), ["3.3.5.8"; 3]);

    project.edit(&text("tdengine", "3.3.8.8"));
    project.assert_prints(
        "apply --auto-approve --consent cluster.db",
        0,
        "Irreversible: from step",
    );
    project.edit(&text("tdengine", "3.3.6.13"));
    project.assert_prints("plan --consent cluster.db", 4, "(downgrade)");
}
