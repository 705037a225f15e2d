//! The export and import scripts, run by bash. Shell functions replace TDengine's clients, and print what 3.3.6.6 printed.

use std::path::PathBuf;
use std::process::Command;

use db_engine::backup::{DatabaseDefinition, ExportUnit, Instruction, Slice};

use super::{ROWS, backups, shop};
use crate::backup::slices;

/// The volume has 100 GiB, and the file `free` holds its free GiB. Each scenario defines `during`, which runs inside taosdump.
const FAKES: &str = r#"
echo 50 > free
sleep() { command sleep 0.01; }
stat() { echo "$(< free) 100 $((1 << 30))"; }
taosdump() {
  local dump=files/slice/dump/taosdump.1
  mkdir -p $dump/data0-0
  echo x | tee files/slice/dump/dbs.sql $dump/shop.1.avro-tbtags > $dump/data0-0/shop.1.avro
  printf '%s\n' '#!charset: UTF-8' 'CREATE TABLE IF NOT EXISTS `shop`.`m` COMMENT' 'DROP DATABASE shop' > $dump/dbs.sql
  echo 'INFO: The number of tables of m is 2!'
  echo "OK: total ${listed-2} table(s) of stable: m schema dumped." >&2
  during "$@"
  echo 'OK: 5000 row(s) dumped out!' >&2
}
"#;

/// Lists two child tables.
const CHILD_TABLES: &str = r#"
taos() {
  printf '%s\r\n' tbname '"a"' '"b ""c"' > slice.result
  printf '\nQuery OK, 2 row(s) in set\n'
}
"#;

struct Staging(PathBuf);

impl Staging {
    fn new(name: &str) -> Self {
        let path =
            std::env::temp_dir().join(format!("tsinfra-td-backup-{}-{name}", std::process::id()));
        std::fs::create_dir_all(path.join("files")).unwrap();
        Self(path)
    }

    /// Returns the script's error output if it fails.
    fn run(&self, instructions: &[Instruction], scenario: &str) -> Result<String, String> {
        let [Instruction::Script { text, arguments }] = instructions else {
            panic!("not one script")
        };
        let finished = Command::new("bash")
            .args(["-c", &format!("{FAKES}{scenario}\n{text}"), "bash"])
            .args(arguments)
            .current_dir(&self.0)
            .envs([("TAOS_FQDN", "td-0.test"), ("TAOS_SERVER_PORT", "6030")])
            .envs([("TSINFRA_USER", "root"), ("TSINFRA_PASSWORD", "s3cret*")])
            .output()
            .unwrap();
        if finished.status.success() {
            Ok(String::from_utf8(finished.stdout).unwrap())
        } else {
            Err(String::from_utf8(finished.stderr).unwrap())
        }
    }

    fn export(&self, scenario: &str) -> Result<String, String> {
        // Without an NCHAR column, the table needs no CSV file.
        let plain = serde_json::json!(shop()).to_string().replace("NCHAR", "VARCHAR");
        let plain = serde_json::from_str(&plain).unwrap();
        self.run(&slices(backups()).export(1, &plain, &unit().slice.unwrap()), scenario)
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        std::fs::remove_dir_all(&self.0).unwrap();
    }
}

fn unit() -> ExportUnit {
    Slice { range: ROWS, tables: ["m".to_owned()].into(), is_reused: false }.into_unit("shop")
}

#[test]
fn an_incomplete_dump_fails_although_taosdump_exits_with_code_0() {
    let staging = Staging::new("incomplete");
    let short =
        |rows| format!("during() {{ echo 'ERROR: actual dump out: {rows}, batch 5000' >&2; }}");
    assert_eq!(staging.export("during() { :; }"), Ok(String::new()));
    assert_eq!(staging.export(&short(4990)), Ok("short\n".to_owned()));
    for (scenario, message) in [
        (&*short(904), "actual dump out: 904"),
        (
            &format!("{CHILD_TABLES}listed=3; during() {{ :; }}"),
            "counted 2 child tables, but listed 3",
        ),
        ("during() { exit 0; }", "without a summary"),
        ("during() { rm files/slice/dump/*/data0-0/*; }", "its files are missing"),
        (r#"during() { echo "ERROR: bad $TSINFRA_PASSWORD" >&2; }"#, "ERROR: bad ****\n"),
    ] {
        let error = staging.export(scenario).unwrap_err();
        assert!(error.contains(message), "{error}");
    }
}

#[test]
fn child_tables_are_dumped_by_name_while_clients_create_more() {
    let staging = Staging::new("names");
    let during = r#"during() {
      [ "${*: -1}" != m ] || echo 'OK: total 1 table(s) of stable: m schema dumped.' >&2
      printf '%s|' "${@: -3}" > names
    }"#;
    assert_eq!(staging.export(&format!("{CHILD_TABLES}{during}")), Ok(String::new()));
    assert_eq!(std::fs::read_to_string(staging.0.join("names")).unwrap(), "shop|a|b \"c|");
}

#[test]
fn a_hanging_dump_is_stopped_and_deleted_before_the_volume_is_90_percent_full() {
    let staging = Staging::new("full");
    let error =
        staging.export("during() { echo 10 > next; mv next free; exec sleep 60; }").unwrap_err();
    assert!(error.contains("has only 10240 MiB free. 10496 MiB must stay free"), "{error}");
    assert!(!staging.0.join("files/slice").exists());
}

#[test]
fn an_import_must_load_every_row_and_runs_no_line_of_a_comment() {
    let staging = Staging::new("import");
    staging.export("during() { :; }").unwrap();
    let schema = std::fs::read_to_string(staging.0.join("files/slice/dump/taosdump.1/dbs.sql"));
    assert_eq!(
        schema.unwrap(),
        "#!charset: UTF-8\nCREATE TABLE IF NOT EXISTS `shop`.`m` COMMENT\n"
    );
    let target = DatabaseDefinition { name: "new".to_owned(), ..DatabaseDefinition::default() };
    let import = |rows: u32| {
        let fake = format!(
            "taosdump() {{ [[ $* = *'-W shop=new' ]] && echo 'OK: {rows} row(s) dumped in!' >&2; }}"
        );
        staging.run(&backups().import(1, &unit(), &target), &fake)
    };
    assert_eq!(import(5000), Ok(String::new()));
    assert!(import(4999).unwrap_err().contains("imported only 4999 of 5000 rows"));
}

#[test]
fn a_reused_slice_creates_no_child_tables() {
    let creates_tables = |is_reused| {
        let staging = Staging::new("children");
        staging.export("during() { :; }").unwrap();
        let fake =
            "taosdump() { ls files/slice/dump/*/ > seen; echo 'OK: 5000 row(s) dumped in!' >&2; }";
        let unit = Slice { is_reused, ..unit().slice.unwrap() }.into_unit("shop");
        staging.run(&backups().import(1, &unit, &shop()), fake).unwrap();
        std::fs::read_to_string(staging.0.join("seen")).unwrap().contains("avro-tbtags")
    };
    assert_eq!([creates_tables(false), creates_tables(true)], [true, false]);
}
