//! TDengine's backups, tested against the recorded responses of a real server.

mod changes;
mod scripts;

use db_engine::backup::FingerprintMethod::{Checksums, Decoded, Values};
use db_engine::backup::cluster_files::TableCensus;
use db_engine::backup::{
    Answers, Backups, DatabaseDefinition, Definition, Definitions, Fingerprint, Instruction,
    QueryResult, RestoreStage, TimeRange, Unanswered,
};
use db_engine::engine::HasEngineInfo;
use db_engine::statement::{Answer, ResultTable, Statement};
use db_engine::tdengine::{Tdengine, queries, rest};
use db_engine::topology::Topology;
use serde_json::{Value, json};

use crate::backup::{slice, slices};

const ROWS: TimeRange = TimeRange { start: 1_796_000_000_000_000, end: 1_796_000_000_000_008 };

fn backups() -> &'static dyn Backups {
    Tdengine.info().backups.unwrap()
}

fn recorded() -> Answers {
    let parse = |line: &str| {
        let line: Value = serde_json::from_str(line).unwrap();
        let answer = rest::parse(200, line["answer"].to_string().as_bytes()).unwrap();
        (Statement::read(line["sql"].as_str().unwrap()), answer)
    };
    Answers(include_str!("recorded/tdengine/backup.jsonl").lines().map(parse).collect())
}

/// Returns the recorded result of the only query that contains `part`.
fn result<'a>(answers: &'a mut Answers, part: &str) -> &'a mut ResultTable {
    let mut found = answers.0.iter_mut().filter(|(query, _)| query.text.contains(part));
    match (found.next(), found.next()) {
        (Some((_, Answer::ResultTable(table))), None) => table,
        _ => panic!("not exactly one result for {part}"),
    }
}

fn set(answers: &mut Answers, part: &str, column: &str, value: Value) {
    let table = result(answers, part);
    let at = table.column(column).unwrap();
    table.rows.last_mut().unwrap()[at] = value;
}

fn definitions() -> Definitions {
    backups().definitions(&recorded()).unwrap()
}

fn shop() -> DatabaseDefinition {
    definitions().databases.remove(0)
}

fn topology() -> Topology {
    let answers = recorded();
    let responses = queries::topology_statements().into_iter().map(|it| answers.0[&it].clone());
    queries::read(&responses.collect::<Vec<_>>()).unwrap()
}

fn text(definitions: &[Definition], key: &str) -> Option<String> {
    Some(definitions.iter().find(|it| it.key == key)?.statement("`new`", "pw").text)
}

fn requested<T: std::fmt::Debug>(read: QueryResult<T>) -> Vec<Statement> {
    match read {
        Err(Unanswered::Queries(queries)) => queries,
        other => panic!("no queries were requested: {other:?}"),
    }
}

#[test]
fn a_database_is_created_with_its_options_one_replica_and_no_expiry() {
    let mut answers = recorded();
    set(&mut answers, "ins_databases", "replica", json!(3));
    let all = backups().definitions(&answers).unwrap();
    let [shop] = &all.databases[..] else { panic!("the system databases are not left out") };
    assert_eq!((shop.ticks_per_second, shop.retention_seconds), (1_000_000, Some(400 * 86_400)));
    let create = text(&shop.definitions, "database").unwrap();
    for part in ["`new` REPLICA 1 KEEP 153473760m VGROUPS 2 WAL_LEVEL 2", "CACHEMODEL 'both'"] {
        assert!(create.contains(part), "{create}");
    }
    assert_eq!((shop.replicas, shop.region_groups), (Some(3), Some(2)));
    let declared = db_engine::cluster::DatabaseSpec { replicas: 3, ..Default::default() };
    let replicated = backups().create_as_declared(shop, &declared).unwrap().text;
    assert_eq!(replicated, create.replace("`new` REPLICA 1", "`shop` REPLICA 3"));
}

#[test]
fn keep_is_set_last_and_only_in_a_database_that_the_restore_created() {
    let missing = |keep: &str| {
        let mut answers = recorded();
        set(&mut answers, "ins_databases", "keep", json!(keep));
        let found = backups().definitions(&answers).unwrap().databases.remove(0).definitions;
        let wanted = shop().definitions;
        let missing = Definition::missing(&wanted, &found).into_iter();
        missing.map(|it| (it.stage, it.statement("`new`", "").text)).collect::<Vec<_>>()
    };
    let alter = "ALTER DATABASE `new` KEEP 576000m,576000m,576000m".to_owned();
    assert_eq!(missing("106579d,106579d,106579d"), [(RestoreStage::Last, alter)]);
    assert_eq!(missing("9000d,9000d,9000d"), []);
}

#[test]
fn only_child_tables_that_a_dump_would_change_have_a_definition() {
    let all = shop().definitions;
    let child = |name: &str| {
        let start = format!("CREATE TABLE IF NOT EXISTS `new`.`{name}` USING `new`.`m` TAGS ");
        text(&all, &format!("child/{name}")).map(|it| it.strip_prefix(&start).unwrap().to_owned())
    };
    assert_eq!(child("plain"), None);
    assert_eq!(child("brief").unwrap(), "('c', 1) TTL 30");
    assert_eq!(child("exact").unwrap(), "('b', 48.1371549)");
    assert_eq!(child("quoted").unwrap(), r"('o\'x\\', NULL)");
    assert!(text(&all, "table/m").unwrap().ends_with(r#"`lat` DOUBLE) COMMENT "it's""#));
    assert_eq!(
        text(&all, "index/`m`.`lat`").unwrap(),
        "CREATE INDEX `by_lat` ON `new`.`m` (`lat`)"
    );
    assert_eq!(text(&all, "index/`m`.`site`"), None);
}

#[test]
fn users_privileges_and_topics_are_defined_or_listed_as_omitted() {
    let Definitions { global, omitted, .. } = definitions();
    let texts: Vec<String> = global.iter().map(|it| it.statement("", "pw").text).collect();
    let expected = [
        "CREATE USER `reader` PASS 'pw' SYSINFO 0",
        "ALTER USER `reader` ENABLE 0",
        "create topic prices as select ts, v from shop.m",
        "GRANT READ ON `shop`.* TO `reader`",
    ];
    assert_eq!(texts, expected);
    assert_eq!(omitted[0], "virtual table `shop`.`vt`");
    assert!(omitted[1].starts_with("topic `bare` ("), "{omitted:?}");
}

#[test]
fn a_privilege_is_not_granted_without_its_condition() {
    let mut answers = recorded();
    result(&mut answers, "ins_user_privileges").rows.retain(|row| row[0] == "reader");
    set(&mut answers, "ins_user_privileges", "condition", json!("`site` = 'a'"));
    let all = backups().definitions(&answers).unwrap();
    assert!(all.global.iter().all(|it| !it.key.starts_with("privilege/")));
    assert!(all.omitted.contains(&"a read privilege of user `reader` on `shop`".to_owned()));
}

#[test]
fn a_full_page_is_followed_by_a_query_for_the_next_page() {
    let mut answers = recorded();
    let row = |at| {
        vec![json!(format!("t'{at:03}")), json!("m"), json!(1), Value::Null, json!("CHILD_TABLE")]
    };
    result(&mut answers, "ins_tables").rows = (0..970).map(row).collect();
    let next = requested(backups().definitions(&answers));
    assert!(next[0].text.ends_with(r"AND table_name > 't\'969' ORDER BY table_name LIMIT 970"));
}

#[test]
fn a_stale_cache_does_not_change_the_time_bounds() {
    let last = ROWS.end - 1;
    // The cache lacks the newest row, has a deleted row, or is empty.
    for cached in [json!(ROWS.start), json!(last + 5), Value::Null] {
        let mut answers = recorded();
        set(&mut answers, "CAST(LAST(", "edge", cached);
        assert_eq!(backups().time_bounds(&shop(), &answers), Ok(Some(ROWS)));
    }
}

#[test]
fn the_time_bounds_do_not_sort_a_whole_supertable() {
    let mut answers = recorded();
    answers.0.retain(|query, _| !query.text.contains("`m` ORDER BY"));
    assert_eq!(backups().time_bounds(&shop(), &answers), Ok(Some(ROWS)));
}

#[test]
fn the_fingerprint_covers_every_column_and_tag_in_one_round() {
    assert_eq!(
        requested(backups().fingerprint(Values, &shop(), ROWS, &Answers::default())).len(),
        2
    );
    let fingerprint = backups().fingerprint(Values, &shop(), ROWS, &recorded()).unwrap();
    let counts: Vec<String> =
        fingerprint.iter().map(|(name, it)| format!("{name} {}", it.count)).collect();
    let expected = "`a, (b)`.`k)` 1; `a, (b)`.`price` 1; `a, (b)`.`ts` 1; \
                    `m`.`lat` 2; `m`.`n` 2; `m`.`site` 2; `m`.`ts` 2; `m`.`v` 1; `m`.tbname 2";
    assert_eq!(counts.join("; "), expected);
}

#[test]
fn a_large_magnitude_does_not_hide_a_changed_checksum() {
    let fingerprint = |checksum: i64| -> Fingerprint {
        let mut answers = recorded();
        let row = &mut result(&mut answers, "COUNT(`v`), SUM(CAST(`v`").rows[0];
        (row[3], row[4]) = (json!(checksum), json!(1e160));
        backups().fingerprint(Values, &shop(), ROWS, &answers).unwrap()
    };
    for checksum in [0, 499_977, i64::MAX - 1] {
        assert!(!fingerprint(checksum)["`m`.`v`"].matches(&fingerprint(checksum + 1)["`m`.`v`"]));
    }
}

#[test]
fn a_vgroup_without_a_running_replica_is_an_error() {
    let mut topology = topology();
    assert_eq!(slices(backups()).check(&topology, &definitions()), Ok(()));
    topology.sole_replicas.insert("td-1.test".to_owned(), [("shop".to_owned(), vec![2])].into());
    let error = slices(backups()).check(&topology, &definitions()).unwrap_err();
    assert!(error.to_string().contains("has the only replica"));
}

#[test]
fn checksums_count_the_same_values_as_earlier_fingerprints() {
    let read = |method, range| backups().fingerprint(method, &shop(), range, &recorded()).unwrap();
    let count = |all: &Fingerprint| all.values().map(|digest| digest.count).sum::<u64>();
    let checksums = read(Checksums, ROWS);
    assert_eq!(count(&checksums), count(&read(Values, ROWS)));
    assert_eq!(Vec::from_iter(checksums.keys()), ["a, (b)", "m"]);
    assert!(checksums.values().all(|digest| digest.checksum.and(digest.revision).is_some()));
    // Only the sums of the tags are known, so the child tables are never reused.
    assert_eq!(read(Checksums, TimeRange::TIMELESS)["m"].revision, None);
    let size = slices(backups()).size(&shop(), ROWS, &recorded()).unwrap();
    assert_eq!(size.values, 9);
}

#[test]
fn an_archive_has_no_table_that_expires() {
    let mut archive = shop();
    assert!(text(&archive.definitions, "child/brief").unwrap().contains(" TTL "));
    backups().remove_ttls(&mut archive);
    assert!(!text(&archive.definitions, "child/brief").unwrap().contains(" TTL "));
    assert_eq!(text(&archive.definitions, "keep"), None);
}

#[test]
fn an_altered_table_is_detected() {
    let changed =
        |from, to| serde_json::from_str(&json!(shop()).to_string().replace(from, to)).unwrap();
    assert_eq!(shop().altered_table(&changed("`v` DOUBLE", "`w` DOUBLE")), Some("table/m"));
    assert_eq!(shop().altered_table(&changed("48.1371549", "1")), None);
}

#[test]
fn tables_that_cannot_be_exported_are_named() {
    let error = |from: &str, to: &str| {
        let changed = serde_json::to_string(&shop()).unwrap().replace(from, to);
        let tables =
            slices(backups()).unexportable_tables(&serde_json::from_str(&changed).unwrap());
        tables.into_values().next().unwrap().to_string()
    };
    assert!(error("`k)` INT", "`k)` GEOMETRY(64)").contains("has GEOMETRY or JSON"));
    assert!(error("`v` DOUBLE", "`v` VECTOR").contains("has a column whose type"));
    assert!(error("`price`", r"`x\nDROP DATABASE shop`").contains("control character"));
    assert!(
        error(r#""name":"shop""#, r#""name":"a,b""#).contains("does not support the database name")
    );
    assert!(backups().check_rename("shop", "Shop-2").is_ok());
    assert!(backups().check_rename("shop", "a|b=c").is_err());
}

#[test]
fn decimal_tables_and_values_that_taosdump_loses_are_exported_as_csv() {
    let instructions =
        slices(backups()).export(1, &shop(), &slice(&shop(), TimeRange { start: 5, end: 8 }));
    let [Instruction::Script { arguments, .. }] = &instructions[..] else {
        panic!("not one script")
    };
    assert_eq!(arguments[..5], ["slice", "shop", "-S 5 -E 7", "1", "m"]);
    let files: Vec<[&str; 3]> =
        arguments[5..].chunks(5).map(|it| [&*it[1], &it[2], &it[4]]).collect();
    let expected = [
        ["`a, (b)`", "`ts`, `k)`, `price`", "WHERE `ts` >= 5 AND `ts` < 8"],
        ["`m`", "tbname, `ts`, `n`", "WHERE `ts` >= 5 AND `ts` < 8 AND (LENGTH(`n`) = 0)"],
    ];
    assert_eq!(files, expected);
}

proptest::proptest! {
    #![proptest_config(crate::config::proptest_config(4_000))]

    #[test]
    fn damaged_definitions_cause_no_panic(damage in crate::backup::damage()) {
        static ANSWERS: std::sync::LazyLock<Answers> = std::sync::LazyLock::new(recorded);
        crate::backup::read_damaged(backups(), &ANSWERS, damage);
    }
}

#[test]
fn a_blob_table_is_named_as_omitted_and_the_other_tables_are_exported() {
    let mut answers = recorded();
    let create = &mut result(&mut answers, "SHOW CREATE TABLE `shop`.`m`").rows[0][1];
    *create = json!(create.as_str().unwrap().replacen(") TAGS (", ", `image` BLOB) TAGS (", 1));
    let all = backups().definitions(&answers).unwrap();
    let [rows] = &all.omitted_rows[..] else { panic!("{:?}", all.omitted_rows) };
    assert_eq!(rows.database, "shop");
    assert_eq!(rows.description, "table `shop`.`m`, which has a BLOB column");
    assert!(definitions().omitted_rows.is_empty());
    let shop = &all.databases[0];
    assert_eq!(text(&shop.definitions, "table/m"), None);
    assert_eq!(text(&shop.definitions, "child/brief"), None);
    assert!(shop.definitions.iter().any(|definition| definition.key.starts_with("table/")));
    let export = slices(backups()).export(1, shop, &slice(shop, ROWS));
    let [db_engine::backup::Instruction::Script { arguments, .. }] = &export[..] else {
        panic!("{export:?}")
    };
    assert!(!arguments.iter().any(|word| ["m", "`m`"].contains(&word.as_str())));
}

#[test]
fn a_quote_in_the_name_of_a_child_table_makes_its_supertable_use_csv() {
    assert!(shop().csv_tables.is_empty());
    let mut answers = recorded();
    let child = vec![json!("it's"), json!("m"), json!(0), json!(null), json!("CHILD_TABLE")];
    result(&mut answers, "information_schema.ins_tables").rows.push(child);
    let all = backups().definitions(&answers).unwrap();
    assert_eq!(Vec::from_iter(&all.databases[0].csv_tables), ["m"]);
    assert!(all.omitted.iter().any(|item| item.contains("DOUBLE values in `shop`.`m`")));
}

#[test]
fn a_dropped_column_does_not_change_the_fingerprint_of_files() {
    let files = backups().cluster_files().unwrap();
    let with_table = |columns: &str| {
        let mut answers = recorded();
        let create = format!("CREATE STABLE `m` (`ts` TIMESTAMP, {columns}) TAGS ({columns})");
        result(&mut answers, "SHOW CREATE TABLE `shop`.`m`").rows[0][1] = json!(create);
        // The recording has only the longer list of tables, which slices need.
        let tables = Answer::ResultTable(result(&mut answers, "table_comment").clone());
        for query in requested(files.definitions(&answers)) {
            answers.0.insert(query, tables.clone());
        }
        files.definitions(&answers).unwrap().databases.remove(0)
    };
    let values = |database: &DatabaseDefinition, range| {
        let read = |answers: &Answers| backups().fingerprint(Decoded, database, range, answers);
        let ten = br#"{"code":0,"column_meta":[["count(*)","BIGINT",8]],"data":[[10]],"rows":1}"#;
        let queries = requested(read(&Answers::default())).into_iter();
        let answers = queries.map(|query| (query, rest::parse(200, ten).unwrap()));
        read(&Answers(answers.collect())).unwrap()["m"].count
    };
    let (wide, narrow) = (with_table("`a` INT, `b` INT"), with_table("`a` INT"));
    let altered = wide.clone().with_statements_of(&narrow);
    assert_eq!([&wide, &altered, &narrow].map(|it| values(it, ROWS)), [60, 60, 40]);
    assert_eq!([&wide, &altered, &narrow].map(|it| values(it, TimeRange::TIMELESS)), [30, 30, 20]);
}

#[test]
fn table_census_has_the_numbers_of_a_real_server() {
    let files = backups().cluster_files().unwrap();
    let census = |rows: Value| {
        let [query] = &requested(files.table_census("shop", None, &Answers::default()))[..] else {
            panic!("a census takes one query");
        };
        let columns = ["count(*)", "sum", "max"].map(|name| json!([name, "BIGINT", 8]));
        let body = json!({ "code": 0, "column_meta": columns, "data": rows, "rows": 1 });
        let answer = rest::parse(200, body.to_string().as_bytes()).unwrap();
        files.table_census("shop", None, &Answers([(query.clone(), answer)].into()))
    };
    let found = census(json!([[100_001, 305_297_421_272_671_u64, 1_798_979_748_411_u64]]));
    let TableCensus { count, id_sum, created_until } = found.unwrap().unwrap();
    assert_eq!((count, id_sum, created_until), (100_001, 305_297_421_272_671, 1_798_979_748_411));
    assert_eq!(census(json!([[0, null, null]])).unwrap(), None);
    assert!(census(json!([[1, null, null]])).is_err());
}

#[test]
fn password_of_a_declared_user_needs_no_attention() {
    let definitions = definitions();
    let omissions = definitions.not_restorable(backups(), None);
    let password = omissions.iter().find(|omission| omission.password_of.is_some()).unwrap();
    assert!(password.needs_attention(&["other".to_owned()].into()));
    assert!(!password.needs_attention(&["reader".to_owned()].into()), "{password:?}");
}
