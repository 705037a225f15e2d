//! Runs IoTDB's import script on data files that have the schemas of tables without rows.

use std::fs;
use std::process::Command;

use db_engine::backup::{Backups, DatabaseDefinition, ExportUnit, Instruction};
use db_engine::iotdb::Iotdb;
use proptest::prelude::*;

const RECORDED: &[u8] = include_bytes!("../recorded/dropped/unused.tsfile");

/// Returns the file that `LOAD` gets.
fn arranged(test: &str, file: &[u8]) -> Vec<u8> {
    let root = std::env::temp_dir().join(format!("tsinfra-schemas-{test}-{}", std::process::id()));
    let directory = root.join("files/3/sequence");
    fs::create_dir_all(&directory).unwrap();
    fs::write(directory.join("1-1-0-0.tsfile"), file).unwrap();
    // A repair passes a link to a member's own file.
    fs::hard_link(directory.join("1-1-0-0.tsfile"), root.join("original")).unwrap();
    let unit = ExportUnit {
        member: String::new(),
        directory: "3".to_owned(),
        database: "hall".to_owned(),
        slice: None,
    };
    let instructions = Iotdb.import(1, &unit, &DatabaseDefinition::default());
    let Instruction::Script { text, arguments } = &instructions[0] else { panic!("not a script") };
    let mut bash = Command::new("bash");
    bash.args(["-c", text, "tsinfra"]).args(arguments).current_dir(&root);
    let output = bash.env("TSINFRA_LOAD_DIR", root.join("ext")).output().unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    let read = |load| fs::read(root.join(load).join("1000000001-1000000001-0-0.tsfile")).unwrap();
    let loaded = read("ext/restore");
    assert_eq!(read("ext/restore-all"), loaded);
    assert_eq!(fs::read(root.join("original")).unwrap(), file);
    fs::remove_dir_all(&root).unwrap();
    loaded
}

#[test]
fn recorded_file_loses_only_the_schema_of_the_dropped_table() {
    let loaded = include_bytes!("../recorded/dropped/unused-loaded.tsfile");
    assert_eq!(arranged("recorded", RECORDED), loaded);
    assert_eq!(arranged("recorded", loaded), loaded);
}

#[test]
fn file_in_an_unknown_format_is_unchanged() {
    let mut older_version = RECORDED.to_vec();
    older_version[6] = 3;
    let mut different_index = RECORDED.to_vec();
    different_index[111] = 0;
    let truncated = (0..RECORDED.len()).step_by(17).map(|size| RECORDED[..size].to_vec());
    for file in truncated.chain([older_version, different_index]) {
        assert_eq!(arranged("unknown", &file), file);
    }
}

fn varint(number: usize) -> Vec<u8> {
    let low = u8::try_from(number % 128).unwrap();
    if number < 128 { vec![low] } else { [vec![low + 128], varint(number / 128)].concat() }
}

fn segment(text: &str) -> Vec<u8> {
    [varint(2 * text.len()), text.into()].concat()
}

fn string(text: &str) -> Vec<u8> {
    [&u32::try_from(text.len()).unwrap().to_be_bytes(), text.as_bytes()].concat()
}

/// Encodes a file in which `with_rows` have a device, and `with_schema` have a schema.
fn file(with_rows: &[&String], with_schema: &[&String]) -> Vec<u8> {
    let mut footer = varint(with_rows.len());
    for table in with_rows {
        // The device's tag is null.
        footer.extend([segment(table), vec![1, 2], segment(table), vec![1], vec![9; 17]].concat());
    }
    footer.extend(varint(with_schema.len()));
    for table in with_schema {
        let plain = [string("site"), vec![11, 0, 7], vec![0; 8]].concat();
        let property = [vec![0, 0, 0, 1], string("key"), string("value")].concat();
        let field = [string(table), vec![1, 4, 7], property, vec![0, 0, 0, 1]].concat();
        footer.extend([segment(table), vec![2], plain, field].concat());
    }
    footer.extend(8_u64.to_be_bytes());
    footer.extend((0..=255).cycle().take(70_000));
    let size = u32::try_from(footer.len()).unwrap().to_be_bytes();
    [b"TsFile\x04\x09\x02", &footer[..], &size, b"TsFile"].concat()
}

proptest! {
    #![proptest_config(crate::config::proptest_config(64))]

    #[test]
    fn only_schemas_without_rows_are_removed(
        tables in prop::collection::btree_map("[ab]{1,2}|a{63,65}|[a \"%\\\\ü\n]{1,6}", any::<[bool; 2]>(), 0..8),
        more in prop_oneof![Just(0), Just(128)],
    ) {
        let mut tables = tables;
        tables.extend((0..more).map(|number| (format!("t{number}"), [true; 2])));
        let names = |is_selected: fn([bool; 2]) -> bool| {
            Vec::from_iter(tables.iter().filter(|it| is_selected(*it.1)).map(|it| it.0))
        };
        let (with_rows, with_schema) = (names(|[rows, _]| rows), names(|[_, schema]| schema));
        let used = names(|[rows, schema]| rows && schema);
        let expected = file(&with_rows, if used.is_empty() { &with_schema } else { &used });
        prop_assert!(arranged("generated", &file(&with_rows, &with_schema)) == expected);
    }
}
