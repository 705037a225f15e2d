//! Backups of a real KWDB 3.2.1 that holds the conformance test's sample data.

use std::collections::BTreeMap;

use db_engine::backup::FingerprintMethod::Values;
use db_engine::statement::{Statement, sqlstate};

use super::*;
use crate::golden::assert_golden;

fn recorded() -> Answers {
    let answer = |line: &str| {
        let line: BTreeMap<String, Value> = serde_json::from_str(line).unwrap();
        let columns = serde_json::from_value(line["columns"].clone()).unwrap();
        let rows = serde_json::from_value(line["rows"].clone()).unwrap();
        (
            Statement::read(line["sql"].as_str().unwrap()),
            Answer::ResultTable(ResultTable { columns, rows }),
        )
    };
    Answers(include_str!("../recorded/kaiwudb-backup.jsonl").lines().map(answer).collect())
}

/// The real server accepted these statements, and reported the same objects afterwards.
#[test]
fn every_kind_of_object_has_a_definition() {
    let definitions = backups().definitions(&recorded()).unwrap();
    assert!(definitions.omitted.is_empty() && definitions.omitted_rows.is_empty());
    let own = definitions.databases.iter().map(|it| &it.definitions);
    let all: Vec<String> = own.chain([&definitions.global]).flat_map(|it| render(it)).collect();
    assert_golden("kwdb-definitions.txt", &(all.join("\n") + "\n"));
}

#[test]
fn archive_loses_only_its_retention() {
    let mut databases = backups().definitions(&recorded()).unwrap().databases;
    let text = |databases: &[db_engine::backup::DatabaseDefinition]| {
        Vec::from_iter(databases.iter().flat_map(|database| render(&database.definitions)))
            .join("\n")
    };
    let before = text(&databases);
    databases.iter_mut().for_each(|database| backups().remove_ttls(database));
    assert_ne!(text(&databases), before);
    assert_eq!(text(&databases), before.replace("RETENTIONS 34560000s", "RETENTIONS 0s"));
}

#[test]
fn one_database_needs_no_query_of_another() {
    let mut answers = recorded();
    let all = backups().definitions(&answers).unwrap();
    answers.0.retain(|query, _| {
        !["\"assets\"", "\"meters\"", "system.users"].iter().any(|it| query.text.contains(it))
    });
    let one = backups().definitions_of("objects", &answers).unwrap();
    assert_eq!(one.databases, [all.database("objects").unwrap().clone()]);
}

#[test]
fn only_a_missing_catalog_table_is_ignored() {
    for (code, is_read) in [("42P01", true), ("57014", false)] {
        let mut answers = recorded();
        for (_, answer) in answers.0.iter_mut().filter(|it| it.0.text.contains("kwdb_triggers")) {
            *answer = Answer::Refused { code: sqlstate(code), message: String::new() };
        }
        assert_eq!(backups().definitions(&answers).is_ok(), is_read, "{code}");
    }
}

#[test]
fn fingerprints_cover_fine_timestamps_and_huge_decimals() {
    let answers = recorded();
    let definitions = backups().definitions(&answers).unwrap();
    let [assets, meters] = ["assets", "meters"].map(|it| definitions.database(it).unwrap());
    let bounds = backups().time_bounds(meters, &answers).unwrap().unwrap();
    // The oldest row is 1,999 microseconds before 1970.
    assert_eq!(bounds.start, -2);
    let micro = &backups().fingerprint(Values, meters, bounds, &answers).unwrap()[r#""public"."micro"."ts""#];
    assert!(micro.count == 3 && micro.aggregates[0].is_some(), "{micro:?}");
    let relational =
        backups().fingerprint(Values, assets, TimeRange { start: 0, end: 0 }, &answers).unwrap();
    let big = &relational[r#""public"."meter"."big""#];
    assert!(big.count == 4 && big.aggregates.iter().all(Option::is_some), "{big:?}");
}

/// The file is from the real server, which also accepted the statement.
#[test]
fn fine_timestamps_are_loaded_with_insert() {
    let definitions = backups().definitions(&recorded()).unwrap();
    let import = backups().import(1, &unit("meters"), definitions.database("meters").unwrap());
    assert!(sql(import.clone()).iter().all(|it| !it.contains("\"micro") && !it.contains("\"nano")));
    let script = import.into_iter().find_map(|it| match it {
        Instruction::Script { text, arguments } if arguments[3].contains("nano") => {
            Some((text, arguments))
        }
        _ => None,
    });
    let (text, mut arguments) = script.unwrap();
    let directory = PathBuf::from(env!("CARGO_TARGET_TMPDIR"))
        .join(format!("kwdb-insert-{}", std::process::id()));
    let rows = directory.join(&arguments[2]);
    fs::create_dir_all(&rows).unwrap();
    let csv = "2026-12-10 00:00:00.000000001+00:00,2026-01-02 03:04:05.000002+00:00,-9223372036854775808,0.10000000149011612,1e+300,true,\"it's\r\n\"\"x\"\",\\\",南,\\x01ff,POINT(1 2),\"NULL\",NULL\n\
               2026-12-10 00:00:00.123456789+00:00,NULL,NULL,NULL,NULL,NULL,\"NULL\",\"\",NULL,NULL,d,NULL\n";
    fs::write(rows.join("n1.0.csv"), csv).unwrap();
    // bash runs the script `sql` in place of the server's client.
    fs::write(directory.join("sql"), "cat >received").unwrap();
    arguments[0] = "bash".to_owned();
    let status = Command::new("bash")
        .args(["-c", text, "script"])
        .args(arguments)
        .current_dir(&directory)
        .status();
    let received = fs::read_to_string(directory.join("received")).unwrap();
    fs::remove_dir_all(directory).unwrap();
    assert!(status.unwrap().success());
    let expected = r#"VALUES (e'2026-12-10 00:00:00.000000001+00:00',e'2026-01-02 03:04:05.000002+00:00',-9223372036854775808,0.10000000149011612,1e+300,true,e'it''s\r\n"x",\\',e'南',e'\\x01ff',e'POINT(1 2)',e'NULL',NULL),(e'2026-12-10 00:00:00.123456789+00:00',NULL,NULL,NULL,NULL,NULL,e'NULL',e'',NULL,NULL,e'd',NULL);"#;
    assert!(received.starts_with(r#"INSERT INTO "meters"."public"."nano" ("ts", "#), "{received}");
    assert!(received.ends_with(&format!("{expected}\n")), "{received}");
}
