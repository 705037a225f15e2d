//! Reads application users from the recorded responses of real databases.

use std::collections::BTreeSet;

use db_engine::backup::{Answers, Unanswered};
use db_engine::cluster::{EngineKind, KaiwudbVariant};
use db_engine::drivers::driver;
use db_engine::statement::{Answer, ResultTable, Statement};
use db_engine::users::{DatabaseAccess, PasswordStatus, UserChanges, UserSpec};

use crate::recorded::{self, RecordedLine};

fn answer(engine: EngineKind, line: &RecordedLine) -> Answer {
    match engine {
        EngineKind::Iotdb => {
            db_engine::iotdb::rest::parse(line.dialect(), 200, &line.body()).unwrap()
        }
        EngineKind::Tdengine => db_engine::tdengine::rest::parse(200, &line.body()).unwrap(),
        EngineKind::Kaiwudb(_) => Answer::ResultTable(ResultTable {
            columns: serde_json::from_value(line.fields["columns"].clone()).unwrap(),
            rows: serde_json::from_value(line.fields["rows"].clone()).unwrap(),
        }),
    }
}

/// Returns the statements that let `grafana` read and `ingest` write a database.
fn corrections(kind: EngineKind, database: Option<&str>) -> Vec<String> {
    let mut answers = Answers::default();
    for line in recorded::users().iter().filter(|line| line.text("engine") == kind.as_str()) {
        let query = Statement { dialect: line.dialect(), ..Statement::read(line.text("sql")) };
        answers.0.insert(query, answer(kind, line));
    }
    let engine = driver(kind).info().users.unwrap();
    let existing = &engine.read(&answers, &BTreeSet::from(["grafana", "ingest"])).unwrap();
    assert_eq!(Vec::from_iter(existing.accounts.keys()), ["grafana", "ingest"]);
    let mut statements = Vec::new();
    for (user, level) in [("grafana", DatabaseAccess::Read), ("ingest", DatabaseAccess::Write)] {
        let access = database.into_iter().map(|name| (name.to_owned(), level)).collect();
        let spec = UserSpec { secret: "login".to_owned(), generates_password: true, access };
        let changes =
            UserChanges { engine, user, existing }.to_match(&spec, &PasswordStatus::Accepted);
        statements.extend(changes.into_iter().map(|change| change.statement.text));
    }
    statements
}

#[test]
fn iotdb_revokes_a_role_but_not_the_privileges_of_that_role() {
    let expected = [
        "REVOKE WRITE_DATA ON root.other.** FROM USER `grafana`",
        "REVOKE ROLE `writers` FROM `grafana`",
        "GRANT WRITE_SCHEMA ON root.plant.** TO USER `ingest`",
    ];
    assert_eq!(corrections(EngineKind::Iotdb, Some("root.plant")), expected);
}

#[test]
fn kwdb_grants_a_privilege_that_one_of_two_tables_lacks() {
    let expected = [
        r#"REVOKE "admin" FROM "grafana""#,
        r#"GRANT INSERT ON TABLE "readings"."public".* TO "ingest""#,
    ];
    assert_eq!(corrections(EngineKind::Kaiwudb(KaiwudbVariant::Kwdb), Some("readings")), expected);
}

#[test]
fn tdengine_users_without_access_need_no_change() {
    assert_eq!(corrections(EngineKind::Tdengine, None), [""; 0]);
}

/// No release has both columns. If it has neither, the first rejection has a different cause.
#[test]
fn tdengine_with_other_privileges_still_lists_its_users() {
    let engine = driver(EngineKind::Tdengine).info().users.unwrap();
    let read = |rejected: &[&str]| {
        let mut answers = Answers::default();
        loop {
            let queries = match engine.read(&answers, &BTreeSet::from(["ingest"])) {
                Err(Unanswered::Queries(queries)) => queries,
                result => return result.map(|users| users.accounts.len()).ok(),
            };
            for query in queries {
                let answer = if rejected.iter().any(|column| query.text.contains(column)) {
                    Answer::Refused { code: 0x2602, message: "Invalid column name".to_owned() }
                } else {
                    let (columns, rows) = (vec!["name".to_owned()], vec![vec!["ingest".into()]]);
                    Answer::ResultTable(ResultTable { columns, rows })
                };
                answers.0.insert(query, answer);
            }
        }
    };

    assert_eq!(read(&[" privilege,"]), Some(1));
    assert_eq!(read(&[" privilege,", "priv_type"]), None);
}
