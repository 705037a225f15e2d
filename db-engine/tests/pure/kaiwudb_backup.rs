//! KWDB backups: definitions, fingerprints, instructions and the export script.
//!
//! The catalog rows in this file are made up, so that the tests can damage them. `recorded` has those of a real server.

mod export_hashes;
mod partitions;
mod recorded;

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use db_engine::backup::FingerprintMethod::RowHashes;
use db_engine::backup::FingerprintMethod::{Checksums, Values};
use db_engine::backup::{
    Answers, Backups, Definition, Definitions, ExportUnit, Instruction, QueryResult, TimeRange,
    Unanswered,
};
use db_engine::cluster::{EngineKind, KaiwudbVariant};
use db_engine::drivers::driver;
use db_engine::kaiwudb::dialect::kwdb::KWDB;
use db_engine::statement::{Answer, ResultTable};
use proptest::prelude::*;
use serde_json::Value;

use crate::backup::{slice, slices};

fn backups() -> &'static dyn Backups {
    driver(EngineKind::Kaiwudb(KaiwudbVariant::Kwdb)).info().backups.unwrap()
}

/// Runs a read. A response has one line per row, after a header, with `|` between the cells and `~` for a newline.
fn run<T>(
    read: impl Fn(&Answers) -> QueryResult<T>,
    mut respond: impl FnMut(&str) -> String,
) -> Result<T, String> {
    let mut answers = Answers::default();
    for _ in 0..5 {
        let queries = match read(&answers) {
            Ok(result) => return Ok(result),
            Err(Unanswered::Failed(message)) => return Err(message),
            Err(Unanswered::Queries(queries)) => queries,
        };
        for query in queries {
            let text = respond(&query.text);
            let mut lines = text.lines().map(|line| line.trim_start().split('|'));
            let columns = lines.next().into_iter().flatten().map(str::to_owned).collect();
            let cell = |it: &str| Value::from((!it.is_empty()).then(|| it.replace('~', "\n\t")));
            let rows = lines.map(|line| line.map(cell).collect()).collect();
            answers.0.insert(query, Answer::ResultTable(ResultTable { columns, rows }));
        }
    }
    panic!("the read needs more than four rounds of queries");
}

const CATALOG: [(&str, &str); 17] = [
    ("pg_database EXCEPT", "datname\ndefaultdb"),
    (".schemata", "catalog_name|schema_name|engine_type|retentions|partition_interval
        defaultdb|public|RELATIONAL|0|0
        shop|public|RELATIONAL|0|0
        shop|sales|RELATIONAL|0|0
        tsd|public|TIME SERIES|7776000|864000"),
    ("kwdb_retention", "table_id|lifetime\n80|0\n81|3600\n82|60"),
    ("system.users", "username|is_role|has_password\nana|f|t\nreaders|t|f\nroot|f|f"),
    ("system.role_options", "username|option|value\nana|VALID UNTIL|2030-01-01\nreaders|NOLOGIN|"),
    ("system.role_members", "role|member|is_admin\nadmin|root|t\nreaders|ana|t"),
    ("last_value", "last_value\n41"),
    ("create_nofks FROM \"tsd\"", r#"descriptor_id|schema_name|descriptor_name|descriptor_type|create_nofks
        80|public|a"; b|table|CREATE TABLE "a""; b" (~ts TIMESTAMPTZ(3) NOT NULL,~v VARCHAR(9) NULL DEFAULT 'it\'s; 中'~) TAGS (~sid INT4 NOT NULL ) PRIMARY TAGS(sid)~retentions 0s;~COMMENT ON COLUMN "a""; b".v IS 'x; y'
        81|public|hourly|table|CREATE TABLE hourly (~ts TIMESTAMPTZ(3) NOT NULL~) TAGS (~sid INT4 NOT NULL ) PRIMARY TAGS(sid)~retentions 1h
        82|public|fine|table|CREATE TABLE fine (~ts TIMESTAMPTZ(9) NOT NULL~) TAGS (~sid INT4 NOT NULL ) PRIMARY TAGS(sid)~retentions 1m"#),
    ("\"tsd\".information_schema.columns", r#"table_schema|table_name|column_name|kwdb_sql_type|column_default|is_hidden|is_generated
        public|a"; b|ts|TIMESTAMPTZ(3)||NO|NO
        public|a"; b|v|VARCHAR(9)|e'It\'s; \u4E2D'|NO|NO
        public|a"; b|sid|INT4||NO|NO
        public|hourly|ts|TIMESTAMPTZ(3)||NO|NO
        public|fine|ts|TIMESTAMPTZ(9)||NO|NO"#),
    ("\"tsd\".kwdb_internal.index_columns", "descriptor_id|index_name|column_name\n81|by_site|site"),
    ("create_nofks FROM \"shop\"", "descriptor_id|schema_name|descriptor_name|descriptor_type|create_nofks
        60|sales|items|table|CREATE TABLE items (~id INT8 NOT NULL DEFAULT nextval('ids':::STRING),~CONSTRAINT \"primary\" PRIMARY KEY (id ASC)~)
        61|public|notes|table|CREATE TABLE notes (~item INT8 NULL,~twice INT8 NULL AS (item * 2) STORED~)
        62|public|ids|sequence|CREATE SEQUENCE ids MINVALUE 1 MAXVALUE 99 INCREMENT 2 START 1
        63|public|names|view|CREATE VIEW names (id) AS SELECT shop.id, 'shop.sales.x' FROM shop.sales.items AS shop
        64|public|remote|view|CREATE VIEW remote (ts) AS SELECT ts FROM tsd.public.hourly
        65|public|tsinfra_restore_rows|table|CREATE TABLE tsinfra_restore_rows (~c0 INT8 NULL~)"),
    ("alteration FROM \"shop\"", "descriptor_id|alteration
        61|ALTER TABLE notes ADD CONSTRAINT fk FOREIGN KEY (item) REFERENCES items(id) ON DELETE CASCADE"),
    ("\"shop\".information_schema.columns", "table_schema|table_name|column_name|kwdb_sql_type|column_default|is_hidden|is_generated
        sales|items|id|INT8|nextval('ids':::STRING)|NO|NO
        sales|items|rowid|INT8|unique_rowid()|YES|NO
        public|notes|item|INT8||NO|NO
        public|notes|twice|INT8||NO|YES
        public|notes|rowid|INT8|unique_rowid()|YES|NO"),
    ("\"shop\".kwdb_internal.backward", "descriptor_id|dependson_id|dependson_name\n60|62|\n61|60|fk\n63|60|\n64|81|"),
    ("\"shop\".information_schema.table_priv", "table_schema|table_name|grantee|privilege_type
        sales|items|readers|SELECT
        sales|items|root|ALL
        public|remote|ana|SELECT"),
    ("\"shop\".information_schema.schema_priv", "table_schema|grantee|privilege_type\npublic|ana|CREATE\nsales|ana|ALL"),
    ("", ""),
];

fn catalog(query: &str) -> String {
    CATALOG.iter().find(|(part, _)| query.contains(part)).unwrap().1.to_owned()
}

fn definitions() -> Definitions {
    run(|answers| backups().definitions(answers), catalog).unwrap()
}

fn render(definitions: &[Definition]) -> Vec<String> {
    let line = |it: &Definition| {
        format!("{:?}: {}", it.stage, it.statement("\"new\"", "Pw_1").text.replace("\n\t", ""))
    };
    definitions.iter().map(line).collect()
}

fn unit(database: &str) -> ExportUnit {
    ExportUnit { directory: "slice".into(), database: database.into(), ..Default::default() }
}

/// Exports the first second of 1970, or the relational tables of `shop`.
fn export(name: &str) -> Vec<Instruction> {
    let database = definitions().database(name).unwrap().clone();
    let range = TimeRange { start: 0, end: if name == "shop" { 0 } else { 1000 } };
    slices(backups()).export(3, &database, &slice(&database, range))
}

fn sql(instructions: Vec<Instruction>) -> Vec<String> {
    let text = |it| if let Instruction::Sql(statement) = it { Some(statement.text) } else { None };
    instructions.into_iter().filter_map(text).collect()
}

#[test]
fn slow_catalog_queries_run_only_if_they_can_have_rows() {
    let mut queries = Vec::new();
    let respond = |query: &str| {
        queries.push(query.to_owned());
        catalog(query)
    };
    run(|answers| backups().definitions(answers), respond).unwrap();
    let slow = queries.iter().filter(|query| query.contains(".create_statements"));
    assert_eq!(slow.count(), 3);
    let position = |part| queries.iter().position(|query| query.contains(part)).unwrap();
    assert!(position("create_nofks FROM \"tsd\"") < position("\"tsd\".information_schema.columns"));
}

#[test]
fn only_kwdb_has_backups_and_stages_them_in_its_store() {
    for variant in KaiwudbVariant::ALL {
        let has_backups = driver(EngineKind::Kaiwudb(variant)).info().backups.is_some();
        assert_eq!(has_backups, variant == KaiwudbVariant::Kwdb);
    }
    let staging = format!("{}/extern/tsinfra-backup", KWDB.program.store);
    assert_eq!(backups().staging_directory(), staging);
}

#[test]
fn time_series_definitions_keep_retentions_defaults_and_indexes() {
    let definitions = definitions();
    let database = definitions.database("tsd").unwrap();
    let tags = "TAGS (sid INT4 NOT NULL ) PRIMARY TAGS(sid) RETENTIONS";
    let expected = format!(
        r#"BeforeRows: CREATE TS DATABASE "new" RETENTIONS 7776000s PARTITION INTERVAL 10d
BeforeRows: CREATE TABLE "new"."public"."a""; b" (ts TIMESTAMPTZ(3) NOT NULL,v VARCHAR(9) NULL DEFAULT e'It\'s; \u4E2D') {tags} 0s
AfterRows: COMMENT ON COLUMN "new"."public"."a""; b".v IS 'x; y'
AfterRows: CREATE INDEX "by_site" ON "new"."public"."hourly" ("site")
BeforeRows: CREATE TABLE "new"."public"."hourly" (ts TIMESTAMPTZ(3) NOT NULL) {tags} 3600s
BeforeRows: CREATE TABLE "new"."public"."fine" (ts TIMESTAMPTZ(9) NOT NULL) {tags} 60s"#
    );
    assert_eq!(render(&database.definitions).join("\n"), expected);
    assert_eq!((database.retention_seconds, database.tables.len()), (Some(60), 3));
}

#[test]
fn relational_definitions_refer_to_the_new_database() {
    let definitions = definitions();
    let expected = r#"BeforeRows: CREATE DATABASE IF NOT EXISTS "new"
BeforeRows: USE "new"; CREATE SCHEMA "sales"; USE defaultdb
BeforeRows: CREATE SEQUENCE "new"."public"."ids" MINVALUE 1 MAXVALUE 99 INCREMENT 2 START 43
BeforeRows: CREATE TABLE "new"."sales"."items" (id INT8 NOT NULL DEFAULT nextval('"new"."public"."ids"':::STRING),CONSTRAINT "primary" PRIMARY KEY (id ASC))
BeforeRows: CREATE TABLE "new"."public"."notes" (item INT8 NULL,twice INT8 NULL AS (item * 2) STORED)
AfterRows: ALTER TABLE "new"."public"."notes" ADD CONSTRAINT fk FOREIGN KEY (item) REFERENCES "new"."sales"."items" (id) ON DELETE CASCADE NOT VALID
Last: CREATE VIEW "new"."public"."names" (id) AS SELECT shop.id, 'shop.sales.x' FROM "new".sales.items AS shop"#;
    let shop = definitions.database("shop").unwrap();
    assert_eq!(render(&shop.definitions).join("\n"), expected);
    assert!(shop.definitions.iter().all(|it| !it.key.contains("shop")));
    assert!(definitions.omitted[0].starts_with(r#"the view "shop"."public"."remote""#));
    assert!(definitions.database("defaultdb").is_none());
}

#[test]
fn users_precede_their_privileges() {
    let expected = r#"Last: CREATE USER "ana" WITH VALID UNTIL '2030-01-01' LOGIN PASSWORD 'Pw_1'
Last: CREATE ROLE "readers" WITH NOLOGIN
Last: GRANT "readers" TO "ana" WITH ADMIN OPTION
Last: GRANT CREATE ON DATABASE "shop" TO "ana"
Last: USE "shop"; GRANT ALL ON SCHEMA "sales" TO "ana"; USE defaultdb
Last: GRANT SELECT ON TABLE "shop"."sales"."items" TO "readers""#;
    assert_eq!(render(&definitions().global).join("\n"), expected);
}

#[test]
fn unexpected_catalog_text_fails_the_read() {
    for (from, to) in [
        ("retentions 1h", "retentions 1h; DROP TABLE IF hourly IS x"),
        ("retentions 1h", "retentions 1h /* ' */"),
        ("items AS shop", "items; DROP DATABASE shop"),
        ("ana|CREATE", "ana|CREATE;"),
        ("public|hourly|ts", "public|renamed|ts"),
    ] {
        let result = run(|it| backups().definitions(it), |query| catalog(query).replace(from, to));
        assert!(result.is_err(), "{to}");
    }
}

proptest! {
    #![proptest_config(crate::config::proptest_config(2_048))]

    #[test]
    fn no_catalog_statement_causes_a_panic(
        text in r#"(e'|['"\\;.() é$]|TABLE |VIEW |IS |REFERENCES |CONSTRAINT |notes |names |ids |fk ){0,12}"#,
        from in prop::sample::select(vec!["CREATE TABLE notes", "STORED~)", "CREATE VIEW", "CREATE SEQUENCE", "ALTER TABLE"]),
    ) {
        let _ = run(|it| backups().definitions(it), |query| catalog(query).replace(from, &text));
    }
}

#[test]
fn time_bounds_include_the_newest_row_and_skip_empty_tables() {
    let database = definitions().database("tsd").unwrap().clone();
    let bounds = |row: &str| {
        let row = |query: &str| {
            if query.contains("hourly") || query.contains("fine") { "|" } else { row }
        };
        run(|it| backups().time_bounds(&database, it), |it| format!("oldest|newest\n{}", row(it)))
    };
    let range = TimeRange { start: -500, end: 2_001 };
    assert_eq!(bounds("1969-12-31 23:59:59.5+00:00|1970-01-01 08:00:02+08"), Ok(Some(range)));
    assert_eq!(bounds("|"), Ok(None));
    assert!(bounds("yesterday|today").is_err());
}

#[test]
fn fingerprints_read_relational_tables_only_for_the_empty_range() {
    let definitions = definitions();
    let read = |name: &str, (start, end), row: &str| {
        let (database, mut queries) = (definitions.database(name).unwrap(), Vec::new());
        let read =
            |it: &Answers| backups().fingerprint(Values, database, TimeRange { start, end }, it);
        let result = run(read, |query| {
            queries.push(query.to_owned());
            format!(
                "header\n{}",
                if query.contains("hourly") {
                    "0"
                } else if query.contains("fine") {
                    "0|"
                } else {
                    row
                }
            )
        });
        (result, queries)
    };
    assert!(read("tsd", (0, 0), "").1.is_empty());
    assert!(read("shop", (0, 1), "").1.is_empty());
    assert_eq!(read("shop", (0, 0), "1|1||1|1|").0.unwrap().len(), 3);

    let (fingerprint, queries) = read("tsd", (-1, 1_000), "3|2|8|77|3|6.5|NaN");
    let expected = r#"SELECT count("ts"), count("v"), sum(length("v")), sum(crc32c("v")), count("sid"), sum(abs("sid"::FLOAT8)), stddev("sid"::FLOAT8) FROM "tsd"."public"."a""; b" WHERE "ts" >= '1969-12-31 23:59:59.999+00:00' AND "ts" < '1970-01-01 00:00:01.000+00:00'"#;
    assert_eq!(queries[0], expected);
    let fingerprint = fingerprint.unwrap();
    assert_eq!(fingerprint.len(), 3);
    let digest = &fingerprint[r#""public"."a""; b"."sid""#];
    assert_eq!((digest.count, &digest.aggregates[..]), (3, &[Some(6.5), None][..]));
    assert!(read("tsd", (0, 1), "3|2|8|77|3|6.5").0.is_err());
}

#[test]
fn a_range_outside_the_supported_years_deletes_nothing() {
    let definitions = definitions();
    let delete = |name, start, end| {
        backups().delete_rows(definitions.database(name).unwrap(), TimeRange { start, end })
    };
    let expected =
        r#"DELETE FROM "tsd"."public"."hourly" WHERE "ts" < '1970-01-01 00:00:00.005+00:00'"#;
    assert_eq!(delete("tsd", i64::MIN, 5)[1].text, expected);
    assert!(delete("tsd", i64::MAX - 1, i64::MAX).is_empty());
    assert!(delete("tsd", i64::MIN, i64::MIN + 1).is_empty());
    assert!(delete("shop", i64::MIN, i64::MAX).is_empty());
    // In a table with nanoseconds, a comparison with the year 2500 overflows and matches every row.
    let far = delete("tsd", 16_756_675_200_000, i64::MAX);
    assert!(far.len() == 2 && far.iter().all(|it| !it.text.contains("fine")), "{far:?}");
}

#[test]
fn a_slice_exports_and_imports_only_its_window_and_its_tables() {
    let filter = r#" WHERE "ts" >= '1970-01-01 00:00:00.000+00:00' AND "ts" < '1970-01-01 00:00:01.000+00:00' WITH"#;
    assert!(sql(export("tsd"))[..6].iter().all(|statement| statement.contains(filter)));
    let database = definitions().database("tsd").unwrap().clone();
    let mut slice = slice(&database, TimeRange { start: 0, end: 1000 });
    slice.tables.retain(|table| table.contains("hourly"));
    let export = sql(slices(backups()).export(3, &database, &slice));
    let import = sql(backups().import(3, &slice.into_unit("tsd"), &database));
    assert_eq!([export.len(), import.len()], [3, 1]);
    assert!(export.iter().chain(&import).all(|statement| statement.contains("hourly")));
}

#[test]
fn a_tag_that_can_be_updated_affects_only_the_revision() {
    let mut database = definitions().database("tsd").unwrap().clone();
    database.tables.truncate(1);
    let text = serde_json::to_string(&database)
        .unwrap()
        .replace("sid INT4 NOT NULL ", "sid INT4 NOT NULL, v VARCHAR(9) ");
    let (database, mut query) = (serde_json::from_str(&text).unwrap(), String::new());
    let [one, other] = ["5", "6"].map(|tags| {
        let read = |answers: &Answers| {
            backups().fingerprint(RowHashes, &database, TimeRange { start: 0, end: 1 }, answers)
        };
        let respond = |text: &str| {
            query += text;
            format!("a|b\n3|{}", if text.contains("GROUP BY") { tags } else { "4" })
        };
        run(read, respond).unwrap().into_values().next().unwrap()
    });
    assert!(one.matches(&other) && one.revision != other.revision);
    let hashed = Vec::from_iter(
        query
            .split("md5")
            .map(|part| ["ts", "v", "sid"].map(|name| part.contains(&format!("\"{name}\"::")))),
    );
    assert_eq!(hashed[1..3], [[true, false, true], [false, true, true]], "{query}");
}

/// A backup reuses a slice only if the revisions are equal.
#[test]
fn a_sum_of_crcs_has_no_revision() {
    let database = definitions().database("tsd").unwrap().clone();
    let range = TimeRange { start: 0, end: 1 };
    let read = |answers: &Answers| backups().fingerprint(Checksums, &database, range, answers);
    let digest = run(read, |_| "a|b\n3|4".to_owned()).unwrap().into_values().next().unwrap();
    assert_eq!((digest.checksum, digest.revision), (Some(4), None));
    assert_eq!(backups().fingerprint_method(), RowHashes);
}

#[test]
fn a_checksum_is_exact_and_its_revision_covers_the_columns() {
    let mut database = definitions().database("tsd").unwrap().clone();
    database.tables.truncate(1);
    let read = |database: &_, row: &str| {
        let read = |answers: &Answers| {
            backups().fingerprint(RowHashes, database, TimeRange { start: 0, end: 1 }, answers)
        };
        run(read, |query| format!("a|b\n{}", if query.contains("GROUP BY") { "1|5" } else { row }))
            .map(|all| all.into_values().next())
    };
    assert_eq!(read(&database, "0|0"), Ok(None));
    assert!(read(&database, "3|1e19").is_err());
    let [one, other] = ["3|9007199254740992", "3|9007199254740993"]
        .map(|row| read(&database, row).unwrap().unwrap());
    assert!(!one.matches(&other) && one.revision != other.revision);
    database.tables[0].columns[1].name = "renamed".to_owned();
    assert_ne!(read(&database, "3|9007199254740992").unwrap().unwrap().revision, one.revision);
}

#[test]
fn an_import_under_a_new_name_reads_the_exported_directories() {
    let definitions = definitions();
    let transfer = |name: &str| {
        let mut target = definitions.database(name).unwrap().clone();
        target.name = "new".into();
        (sql(export(name)), sql(backups().import(7, &unit(name), &target)))
    };
    let (export, import) = transfer("shop");
    let rows = "tsinfra-backup/files/slice/c1260c221ff9f17b/rows";
    assert!(
        export[1].contains(r#"FROM SELECT "id" FROM "shop"."sales"."items" WITH nullas = 'NULL'"#)
    );
    assert!(
        export[4].contains(&format!(r#"'nodelocal://3/{rows}' FROM SELECT "item", "rowid" FROM"#))
    );
    let expected = format!(
        r#"DROP TABLE IF EXISTS SCRATCH
CREATE TABLE SCRATCH AS SELECT "item" AS c0, "rowid" AS c1 FROM "new"."public"."notes" LIMIT 0
IMPORT INTO SCRATCH CSV DATA ('nodelocal://7/{rows}/all.csv') WITH nullif = 'NULL'
UPSERT INTO "new"."public"."notes" ("item", "rowid") SELECT * FROM SCRATCH
DROP TABLE SCRATCH"#
    );
    assert_eq!(
        import[5..].join("\n"),
        expected.replace("SCRATCH", r#""new".public.tsinfra_restore_rows"#)
    );

    let (export, import) = transfer("tsd");
    let url = export[4].split('\'').nth(1).unwrap().replace("//3/", "//7/");
    let expected = format!(
        r#"IMPORT INTO "new"."public"."hourly" ("ts") CSV DATA ('{url}') WITH nullif = 'NULL'"#
    );
    assert_eq!(import[1], expected);
}

#[test]
fn a_new_name_must_be_safe_inside_a_string() {
    assert_eq!(backups().check_rename("tsd", "Meters_2-b"), Ok(()));
    for name in ["", "it's", "system", &"x".repeat(64)] {
        assert!(backups().check_rename("tsd", name).is_err(), "{name}");
    }
}

/// Runs the export script on the given files. Returns `short` if it prints that, the content of `all.csv`, or the error message.
fn finish(kind: &str, counts: [&str; 2], rows: &[(&str, &str)]) -> Result<Option<String>, String> {
    let instructions = export("tsd");
    let Instruction::Script { text, arguments } = &instructions[3] else { panic!("not a script") };
    let staging = format!("kwdb-export-{}-{:?}", std::process::id(), std::thread::current().id());
    let staging = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(staging);
    let table = staging.join(&arguments[0]);
    let counts =
        [("before/n1.0.csv".to_owned(), counts[0]), ("after/n2.0.csv".to_owned(), counts[1])];
    for (name, content) in rows.iter().map(|(name, it)| (format!("rows/{name}"), *it)).chain(counts)
    {
        fs::create_dir_all(table.join(&name).parent().unwrap()).unwrap();
        fs::write(table.join(name), content).unwrap();
    }
    let arguments = ["-c", text, "script", &arguments[0], kind, &arguments[2]];
    let output = Command::new("bash").args(arguments).current_dir(&staging).output().unwrap();
    let all = fs::read_to_string(table.join("rows/all.csv")).ok();
    fs::remove_dir_all(staging).unwrap();
    let all = if output.stdout == b"short\n" { Some("short".to_owned()) } else { all };
    if output.status.success() { Ok(all) } else { Err(String::from_utf8(output.stderr).unwrap()) }
}

#[test]
fn the_export_script_leaves_a_file_for_every_import() {
    let rows = [("n1.0.csv", "a\n"), ("n1.1.csv", "b\n"), ("n2.0.csv", "c\n")];
    assert_eq!(finish("relational", ["3\n", "3\n"], &rows), Ok(Some("a\nb\nc\n".into())));
    assert_eq!(finish("growing", ["2\n", "9\n"], &rows), Ok(None));
    assert_eq!(finish("expiring", ["4\n", "3\n"], &rows), Ok(None));
    assert_eq!(finish("expiring", ["4\n", "4\n"], &rows), Ok(Some("short".into())));
    assert_eq!(finish("growing", ["0\n", "1\n"], &[]), Ok(Some("\n".into())));
}

#[test]
fn the_export_script_detects_lost_rows() {
    let fails = |kind, count, rows: &[(&str, &str)], reason: &str| {
        let message = finish(kind, [count, count], rows).unwrap_err();
        assert!(message.contains(reason) && message.contains(r#""a""; b""#), "{message}");
    };
    fails("growing", "2\n", &[("n1.0.csv", "a\n")], "have 1 lines");
    fails("expiring", "2\n", &[], "have 0 lines");
    fails("expiring", "1\n", &[("n1.1.csv", "a\n")], "n1.0.csv is missing");
    fails("relational", "1\n", &[("n1.0.csv", "a\nb")], "is truncated");
    fails("relational", "", &[], "row count");
}

proptest::proptest! {
    #![proptest_config(crate::config::proptest_config(4_000))]

    #[test]
    fn damaged_definitions_cause_no_panic(damage in crate::backup::damage()) {
        static ANSWERS: std::sync::LazyLock<Answers> = std::sync::LazyLock::new(|| run(|it| backups().definitions(it).map(|_| it.clone()), catalog).unwrap());
        crate::backup::read_damaged(backups(), &ANSWERS, damage);
    }
}
