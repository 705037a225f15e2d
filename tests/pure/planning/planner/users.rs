//! Tests application users: creation, drift, rotation and removal.

use std::collections::BTreeSet;

use db_engine::users::{GrantTarget, UserPrivilege};
use tsinfra_model::plan::ChangeOperation;
use tsinfra_model::plan::refusal_code::RefusalCode;
use tsinfra_model::plan::selection::content::ContentKind;
use tsinfra_model::plan::step::Until;
use tsinfra_sim::sandbox::{SimUser, SimUsers};

use super::selected::{exclude, plan_selection, target};
use super::status_advice::next_advice;
use super::*;

const IOTDB: &str = r#"
engine = "iotdb"
version = "2.0.12"
credentials = { secret = "db-root", generate = true }
pool.config = { role = "control", nodes = 1, storage = { tier = "disk", size = "5Gi" } }
"#;
const TDENGINE: &str = r#"
engine = "tdengine"
version = "3.3.6.13"
database.meters = { replica = 3 }
"#;
const KWDB: &str = r#"
engine = "kaiwudb"
version = "3.2.1"
durability = "async"
database.meters = {}
"#;
const INGEST: &str = "user.ingest.credentials = { secret = \"ingest-login\", generate = true }\n";
const GRAFANA: &str =
    "user.grafana.credentials = { secret = \"grafana-login\", generate = true }\n";
const WRITES: &str = "user.ingest.write = [\"meters\"]\n";
const READS: &str = "user.ingest.read = [\"meters\"]\n";

fn declared(keys: &[&str]) -> Stack {
    stack(&format!(
        r#"
        [stack]
        name = "plant"
        [storage.disk]
        kind = "csi"
        provisioner = "driver.example"
        reclaim = "delete"
        [cluster.db]
        pool.data = {{ role = "mixed", nodes = 3, storage = {{ tier = "disk", size = "5Gi" }} }}
        {}"#,
        keys.concat()
    ))
}

fn created(keys: &[&str]) -> (Sandbox, Stack) {
    let (world, stack) = (sandbox(), declared(keys));
    apply_all(&world, &stack);
    (world, stack)
}

fn users(world: &Sandbox) -> SimUsers {
    world.snapshot().users.values().next().cloned().unwrap_or_default()
}

fn edit_users(world: &Sandbox, edit: impl FnOnce(&mut SimUsers)) {
    world.modify_cluster(|cluster| edit(cluster.users.values_mut().next().unwrap()));
}

fn privileges(world: &Sandbox) -> BTreeSet<String> {
    users(world)["ingest"].privileges.iter().map(|privilege| privilege.name.clone()).collect()
}

fn secret() -> ObjectKey {
    ObjectKey::namespaced(Kind::Secret, "plant", "ingest-login")
}

fn titles(plan: &Plan) -> Vec<&str> {
    let steps = plan.order().unwrap().into_iter().map(|id| &plan.steps[id]);
    steps.filter(|step| matches!(step.until, Until::User { .. })).map(|step| &*step.title).collect()
}

#[test]
fn first_apply_creates_users_with_their_access() {
    for (keys, expected) in [
        ([IOTDB, INGEST, WRITES], &["ALTER", "CREATE", "DELETE", "INSERT", "SELECT"][..]),
        ([KWDB, INGEST, READS], &["SELECT"]),
        ([TDENGINE, INGEST, ""], &[]),
    ] {
        let (world, stack) = created(&keys);
        assert_eq!(Vec::from_iter(privileges(&world)), expected);
        assert!(plan(&world, &stack).is_empty());
    }
}

#[test]
fn lower_access_revokes_the_rest() {
    for engine in [IOTDB, KWDB] {
        let (world, _) = created(&[engine, INGEST, WRITES]);
        let plan = apply_all(&world, &declared(&[engine, INGEST, READS]));
        assert_eq!(Vec::from_iter(privileges(&world)), ["SELECT"]);
        assert!(
            plan.note_lines().iter().any(|note| note.contains("a revoked privilege")),
            "{plan:#?}"
        );
    }
}

#[test]
fn drift_is_reverted_only_for_declared_users() {
    let (world, stack) = created(&[IOTDB, INGEST, "user.ingest.read = [\"root.plant\"]"]);
    let everywhere = UserPrivilege::on(&GrantTarget::object("root.**".to_owned()), &["READ_DATA"]);
    let stranger =
        SimUser { password: "own".to_owned(), privileges: everywhere.iter().cloned().collect() };
    edit_users(&world, |users| {
        users.insert("analyst".to_owned(), stranger.clone());
        let ingest = users.get_mut("ingest").unwrap();
        ingest.privileges.extend(everywhere.clone());
        ingest.privileges.extend(UserPrivilege::on(&GrantTarget::Role, &["operators"]));
        ingest.password = "changed".to_owned();
    });
    let applied = apply_all(&world, &stack);
    let expected = [
        "revoke READ_DATA on root.** from user `ingest`",
        "revoke role operators from user `ingest`",
        "grant READ_DATA on root.plant.** to user `ingest`",
        "set the password of user `ingest` from Secret `ingest-login`",
    ];
    assert_eq!(titles(&applied), expected);
    assert_eq!(users(&world)["analyst"], stranger);
    assert!(plan(&world, &stack).is_empty());
}

#[test]
fn rotation_restarts_nothing_and_needs_no_healthy_cluster() {
    for engine in [IOTDB, TDENGINE, KWDB] {
        let (world, stack) = created(&[engine, INGEST]);
        let before = users(&world)["ingest"].password.clone();
        world.modify_cluster(|cluster| {
            cluster.delete(&secret());
            cluster.crash(
                &ObjectKey::namespaced(Kind::Pod, "plant", "db-data-2"),
                Duration::from_secs(86_400),
            );
        });
        rest(&world, 60);
        let plan = plan(&world, &stack);
        assert_eq!(titles(&plan), ["set the password of user `ingest` from Secret `ingest-login`"]);
        assert_eq!(Vec::from_iter(plan.changes.keys()), [&secret()]);
        run(&world, &plan);
        assert_ne!(users(&world)["ingest"].password, before, "{engine}");
    }
}

#[test]
fn status_reports_a_dropped_user_but_no_new_one() {
    for engine in [IOTDB, TDENGINE, KWDB] {
        let (world, stack) = created(&[engine, INGEST]);
        assert_eq!(next_advice(&world, &declared(&[engine, INGEST, GRAFANA])), None, "{engine}");

        edit_users(&world, SimUsers::clear);
        let why = next_advice(&world, &stack).unwrap().why;
        assert!(why.starts_with("cluster.db.user.ingest is missing from the database"), "{why}");

        apply_all(&world, &stack);
        assert_eq!(next_advice(&world, &stack), None, "{engine}");
    }
}

#[test]
fn dropping_a_user_needs_consent() {
    for keys in [[IOTDB, INGEST, WRITES], [TDENGINE, INGEST, ""], [KWDB, INGEST, WRITES]] {
        let (world, _) = created(&keys);
        let without = declared(&keys[..1]);
        let refusals = plan(&world, &without).refusals;
        let [refusal] = &refusals[..] else { panic!("{refusals:#?}") };
        assert_eq!(refusal.consents, ["cluster.db.user.ingest"]);

        let confirmed = plan_for(&world, &without, PlanPurpose::Apply, &refusal.consents);
        assert_eq!(confirmed.changes[&secret()].operation, ChangeOperation::Delete);
        assert!(run(&world, &confirmed).is_complete(&confirmed));
        assert_eq!(users(&world), SimUsers::new());

        // A later user with that name is not the stack's.
        edit_users(&world, |users| drop(users.insert("ingest".to_owned(), SimUser::default())));
        let later = plan(&world, &without);
        assert!(later.is_empty() && later.refusals.is_empty(), "{later:#?}");
    }
}

#[test]
fn community_edition_of_another_image_gets_no_user_with_access() {
    let image = "image.repository = \"registry.example/tdengine\"\n";
    let (world, stack) = created(&[TDENGINE, image, INGEST, READS]);
    assert_eq!(users(&world), SimUsers::new());
    let refusals = plan(&world, &stack).skipped;
    let [refusal] = &refusals[..] else { panic!("{refusals:#?}") };
    assert!(refusal.reason.contains("does not enforce privileges"), "{refusal:#?}");
}

#[test]
fn access_to_a_missing_database_costs_only_that_user() {
    let (world, stack) = created(&[KWDB, GRAFANA, INGEST, "user.ingest.read = [\"metres\"]"]);
    assert_eq!(Vec::from_iter(users(&world).keys()), ["grafana"]);

    let skipped = plan(&world, &stack).skipped;
    let [entry] = &skipped[..] else { panic!("{skipped:#?}") };
    assert_eq!((entry.code, &*entry.address), (RefusalCode::Database, "cluster.db.user.ingest"));
}

#[test]
fn selection_takes_one_user_with_its_secret() {
    let stack = declared(&[IOTDB, GRAFANA, INGEST, WRITES, "database.meters = {}\n"]);

    for (selection, user, objects) in [
        (target("cluster.db.user.ingest"), "ingest", ["ingest-login"]),
        (target("cluster.db.user.grafana"), "grafana", ["grafana-login"]),
        (exclude("cluster.db.user.grafana"), "ingest", ["ingest-login"]),
        (exclude("cluster.db.user.ingest"), "grafana", ["grafana-login"]),
    ] {
        let (world, _) = created(&[IOTDB]);
        let plan = plan_selection(&world, &stack, PlanPurpose::Apply, &selection);
        let changed = plan.content_changes().into_keys().filter(|it| it.kind == ContentKind::User);
        let changed = Vec::from_iter(changed.map(|it| it.name));
        assert_eq!(changed, [user], "{selection:?}");
        assert_eq!(Vec::from_iter(plan.changes.keys().map(|key| &key.name)), objects);

        assert!(run(&world, &plan).is_complete(&plan));
        assert_eq!(Vec::from_iter(users(&world).keys()), [user]);
    }
}

#[test]
fn refusal_of_a_database_stays_with_its_statement() {
    let with_ttl = |ttl: &str, more: &str| {
        declared(&[IOTDB, &format!("database.meters = {{ ttl = \"{ttl}\" }}\n"), more])
    };
    let world = sandbox();
    apply_all(&world, &with_ttl("30d", ""));
    let stack = with_ttl("7d", "database.other = {}\n");

    for (selection, is_refused) in [
        (target("cluster.db"), true),
        (target("cluster.db.database.meters"), true),
        (exclude("cluster.db.database.other"), true),
        (target("cluster.db.database.other"), false),
        (exclude("cluster.db.database.meters"), false),
    ] {
        let plan = plan_selection(&world, &stack, PlanPurpose::Apply, &selection);
        let deletes = plan.steps.values().any(|step| step.effect.deletes_data());
        assert_eq!((!plan.refusals.is_empty(), deletes), (is_refused, is_refused), "{selection:?}");
        assert!(!plan.steps.is_empty(), "{selection:?}");
    }
}

#[test]
fn forgotten_user_keeps_its_login() {
    let (world, _) = created(&[IOTDB, INGEST, WRITES]);
    let (before, without) = (users(&world), declared(&[IOTDB]));

    let selection = target("cluster.db.user.ingest");
    let forget = plan_selection(&world, &without, PlanPurpose::Forget, &selection);
    assert!(run(&world, &forget).is_complete(&forget));

    let later = plan(&world, &without);
    assert!(later.is_empty() && later.refusals.is_empty(), "{later:#?}");
    assert_eq!(users(&world), before);
    assert!(world.snapshot().get(&secret()).is_some());
}

#[test]
fn interrupted_creation_continues() {
    let (world, _) = created(&[KWDB]);
    let stack = declared(&[KWDB, INGEST, WRITES]);
    run_until(&world, &plan(&world, &stack), |_| !users(&world).is_empty());
    assert_eq!(privileges(&world), BTreeSet::new());
    assert_eq!(titles(&apply_all(&world, &stack)).len(), 1);
    assert_eq!(privileges(&world).len(), 5);
}

#[test]
fn iotdb_warns_about_access_to_a_missing_database() {
    let warns = |keys: &[&str]| {
        let plan = plan(&sandbox(), &declared(keys));
        plan.note_lines().iter().any(|note| note.contains("`meters`, which does not exist yet"))
    };
    assert!(warns(&[IOTDB, INGEST, WRITES]));
    assert!(!warns(&[IOTDB, INGEST, WRITES, "database.meters = {}"]));
}
