//! Runs IoTDB's import script on data files that have rows of dropped tables.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use db_engine::backup::{
    Backups, ColumnShape, DatabaseDefinition, Definition, ExportUnit, FileExport, Instruction,
    RestoreStage, TableShape, TimeRange, ValueKind,
};
use db_engine::iotdb::Iotdb;
use proptest::prelude::*;

/// The `.resource` of a data file, and its `.mods2` if it has one.
type DataFile = (Vec<u8>, Option<Vec<u8>>);

fn database(tables: &[(&str, &[&str])]) -> DatabaseDefinition {
    let column = |name: &&str| ColumnShape { name: (*name).to_owned(), kind: ValueKind::Number };
    let table = |(name, columns): &(&str, &[&str])| TableShape {
        name: (*name).to_owned(),
        time_column: None,
        columns: columns.iter().map(column).collect(),
    };
    let tables = tables.iter().map(table).collect();
    DatabaseDefinition { name: "hall".to_owned(), tables, ..Default::default() }
}

/// Runs the import up to `LOAD`. Returns whether the file is loaded, and the statements that run before.
fn prepare(
    test: &str,
    (resource, deletions): &DataFile,
    defined: &[&str],
) -> (bool, BTreeSet<String>) {
    let root = std::env::temp_dir().join(format!("tsinfra-{test}-{}", std::process::id()));
    let directory = root.join("files/3/sequence");
    fs::create_dir_all(&directory).unwrap();
    fs::create_dir_all(root.join("files/3/unsequence")).unwrap();
    fs::write(directory.join("1-1-0-0.tsfile"), "rows").unwrap();
    fs::write(directory.join("1-1-0-0.tsfile.resource"), resource).unwrap();
    deletions.iter().for_each(|it| fs::write(directory.join("1-1-0-0.tsfile.mods2"), it).unwrap());
    let target = database(&defined.iter().map(|it| (*it, &[][..])).collect::<Vec<_>>());
    let unit = ExportUnit {
        member: String::new(),
        directory: "3".to_owned(),
        database: "hall".to_owned(),
        slice: None,
    };
    let mut statements = BTreeSet::new();
    for instruction in Iotdb.import(1, &unit, &target) {
        let Instruction::Script { text, arguments } = instruction else { break };
        let mut bash = Command::new("bash");
        let output = bash
            .args(["-c", text, "tsinfra"])
            .args(arguments)
            .current_dir(&root)
            .env("TSINFRA_LOAD_DIR", root.join("ext"))
            .output()
            .unwrap();
        assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
        let next =
            Iotdb.after_import_script(&target, "2.0.12", str::from_utf8(&output.stdout).unwrap());
        statements.extend(next.into_iter().map(|it| it.text));
    }
    let left = fs::read_dir(root.join("ext/restore")).unwrap().count();
    fs::remove_dir_all(&root).unwrap();
    assert!([0, 2 + deletions.iter().count()].contains(&left), "{left} files");
    (left > 0, statements)
}

fn recorded(name: &str) -> DataFile {
    let file = Path::new("tests/pure/recorded/dropped").join(name);
    let read = |extension| fs::read(file.with_extension(extension)).unwrap();
    (read("tsfile.resource"), Some(read("tsfile.mods2")))
}

#[test]
fn recorded_files_are_skipped_or_get_a_placeholder() {
    let placeholder =
        BTreeSet::from([r#"CREATE TABLE IF NOT EXISTS "hall"."dropped"()"#.to_owned()]);
    let prepare = |name, defined| prepare("recorded", &recorded(name), defined);
    assert_eq!(prepare("mixed", &["kept"]), (true, placeholder));
    assert_eq!(prepare("only", &["kept"]), (false, BTreeSet::new()));
    // A new table has the name of the dropped one.
    assert_eq!(prepare("mixed", &["kept", "dropped"]), (true, BTreeSet::new()));
    assert_eq!(prepare("only", &["kept", "dropped"]), (false, BTreeSet::new()));
}

#[test]
fn file_with_a_dropped_column_is_also_loaded_as_inserts() {
    let (is_loaded, statements) = prepare("column", &recorded("column"), &["kept", "other"]);
    let load = "LOAD '/iotdb/ext/tsinfra/restore-columns' WITH ('database-name'='hall', 'on-success'='delete', \
                'tablet-conversion-threshold'='9223372036854775807')";
    assert_eq!((is_loaded, statements), (true, [load.to_owned()].into()));
    // Older releases reject the option.
    assert_eq!(Iotdb.after_import_script(&database(&[]), "2.0.2", "columns\n"), []);
}

#[test]
fn file_with_an_unreadable_resource_is_loaded() {
    let (resource, deletions) = recorded("only");
    let mut different_format = resource.clone();
    different_format[1] = 4;
    // The only device ends at byte 38.
    for damaged in (0..38).map(|size| resource[..size].to_vec()).chain([different_format]) {
        assert_eq!(prepare("damaged", &(damaged, deletions.clone()), &[]), (true, BTreeSet::new()));
    }
}

#[test]
fn recreated_tables_and_columns_are_dropped() {
    let wanted = database(&[("kept", &["n"])]);
    let found = database(&[("a\"b", &["n"]), ("kept", &["n", "old"])]);
    let statements: Vec<String> =
        Iotdb.drop_extras(&wanted, &found).into_iter().map(|it| it.text).collect();
    assert_eq!(
        statements,
        [r#"DROP TABLE "hall"."a""b""#, r#"ALTER TABLE "hall"."kept" DROP COLUMN "old""#]
    );
}

fn segment(text: Option<&str>) -> Vec<u8> {
    let Some(text) = text else { return vec![1] };
    let size = u16::try_from(2 * text.len()).unwrap();
    let [low, high] = [size % 128, size / 128].map(|it| u8::try_from(it).unwrap());
    let length = if high == 0 { vec![low] } else { vec![low + 128, high] };
    [&length, text.as_bytes()].concat()
}

#[derive(Clone, Debug)]
struct Table {
    /// The tags of each device in the file.
    devices: Vec<Vec<Option<String>>>,
    is_defined: bool,
    /// The end of a deletion that starts at the smallest timestamp.
    deleted_until: Option<i64>,
}

fn table() -> impl Strategy<Value = Table> {
    let tags = prop::collection::vec(prop::option::of("[ab]{0,2}|a{70}"), 0..3);
    let end = prop::option::of(prop_oneof![3 => Just(i64::MAX), 1 => Just(i64::MAX - 1)]);
    (prop::collection::vec(tags, 0..3), any::<bool>(), end).prop_map(
        |(devices, is_defined, deleted_until)| Table { devices, is_defined, deleted_until },
    )
}

proptest! {
    #![proptest_config(crate::config::proptest_config(200))]

    /// The names are often prefixes or suffixes of each other, or equal to a tag.
    #[test]
    fn file_is_skipped_only_if_it_has_no_rows_to_restore(
        tables in prop::collection::btree_map("[ab]{1,2}|a{63,65}|[a \"*ü\n]{1,3}", table(), 1..5),
    ) {
        let devices: Vec<Vec<u8>> = tables.iter().flat_map(|(name, table)| table.devices.iter().map(|tags| {
            let head = [vec![1 + u8::try_from(tags.len()).unwrap()], segment(Some(name))];
            head.into_iter().chain(tags.iter().map(|it| segment(it.as_deref()))).chain([vec![0; 4]]).flatten().collect()
        })).collect();
        let count = u32::try_from(devices.len()).unwrap().to_be_bytes();
        let resource = [&[1, 3][..], &count, &vec![7; 16 * devices.len()], &devices.concat(), &[255; 20]].concat();
        let deletions: Vec<u8> = tables.iter().filter_map(|(name, table)| {
            let end = table.deleted_until?.to_be_bytes();
            Some([&[0][..], &i64::MIN.to_be_bytes(), &end, &segment(Some(name)), &[0, 0]].concat())
        }).flatten().collect();
        let defined: Vec<&str> = tables.iter().filter(|it| it.1.is_defined).map(|it| it.0.as_str()).collect();
        let file = (resource, (!deletions.is_empty()).then_some(deletions));

        let present = tables.iter().filter(|it| !it.1.devices.is_empty());
        let has_rows = present.clone().any(|(_, it)| it.is_defined && it.deleted_until != Some(i64::MAX));
        let placeholders = present.filter(|it| has_rows && !it.1.is_defined).map(|(name, _)| {
            format!("CREATE TABLE IF NOT EXISTS \"hall\".\"{}\"()", name.replace('"', "\"\""))
        });
        prop_assert_eq!(prepare("generated", &file, &defined), (has_rows || devices.is_empty(), placeholders.collect()));
    }
}

#[test]
fn a_file_is_found_by_its_table_or_device_and_its_time_range() {
    let root = std::env::temp_dir().join(format!("tsinfra-find-{}", std::process::id()));
    fs::create_dir_all(root.join("files/3/sequence")).unwrap();
    // The file has a row at time 1 in each of the tables `kept` and `dropped`.
    fs::write(root.join("files/3/sequence/7-1-0-0.tsfile.resource"), recorded("mixed").0).unwrap();
    let unit = ExportUnit { directory: "3".into(), database: "hall".into(), ..Default::default() };
    let find = |series, start, end| {
        let Instruction::Script { text, arguments } =
            Iotdb.find_files(&unit, series, TimeRange { start, end })
        else {
            panic!("not a script")
        };
        let mut bash = Command::new("bash");
        let output =
            bash.args(["-c", text, "tsinfra"]).args(arguments).current_dir(&root).output().unwrap();
        assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    assert_eq!([find("kept.v", 1, 2), find("dropped.v", -9, 9)], ["7-1-0-0.tsfile\n"; 2]);
    assert_eq!([find("kept.v", 2, 9), find("kept.v", -9, 1), find("kept2.v", 1, 2)], [""; 3]);
    fs::remove_dir_all(root).unwrap();
}

#[test]
fn only_undefined_series_with_plain_names_are_deleted_again() {
    let database = |names: &[&str]| {
        let column =
            |name: &&str| ColumnShape { name: (*name).to_owned(), kind: ValueKind::Number };
        let definition = |name: &&str| {
            Definition::new(format!("series root.a.{name} INT32"), RestoreStage::BeforeRows, "")
        };
        let columns = names.iter().map(column).collect();
        DatabaseDefinition {
            name: "root.a".to_owned(),
            tables: vec![TableShape { name: String::new(), time_column: None, columns }],
            definitions: names.iter().map(definition).collect(),
            ..Default::default()
        }
    };

    let found = database(&["d.kept", "d.`old one`", "d.`k*`", "d.`kep.`"]);
    let statements = Iotdb.drop_extras(&database(&["d.kept"]), &found);
    let texts = Vec::from_iter(statements.iter().map(|statement| &statement.text));
    assert_eq!(texts, ["DELETE TIMESERIES root.a.d.`old one`"]);
}
