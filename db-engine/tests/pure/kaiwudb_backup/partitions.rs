//! The evidence that a window is unchanged: summaries, listings and checkpoints.

use db_engine::backup::partitions::{Checkpoints, PartitionFiles, PartitionListing};

use super::*;

fn files() -> &'static dyn PartitionFiles {
    backups().partition_files().unwrap()
}

struct Store(PathBuf);

impl Store {
    fn new(name: &str) -> Self {
        let store = Self(
            PathBuf::from(env!("CARGO_TARGET_TMPDIR"))
                .join(format!("{name}-{}", std::process::id())),
        );
        fs::create_dir_all(store.0.join("extern/staging")).unwrap();
        store
    }

    /// Keeps the time of the last change, as a write to mapped memory can.
    fn write(&self, path: &str, text: &str) {
        let path = self.0.join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        assert!(
            Command::new("touch")
                .args(["-t", "202601010000"])
                .arg(path)
                .status()
                .unwrap()
                .success()
        );
    }

    fn run(&self, script: Instruction) -> Result<Vec<String>, String> {
        let Instruction::Script { text, arguments } = script else { panic!("not a script") };
        let mut command = Command::new("bash");
        let output = command
            .args(["-c", text, "bash"])
            .args(arguments)
            .current_dir(self.0.join("extern/staging"))
            .output()
            .unwrap();
        if !output.status.success() {
            return Err(String::from_utf8(output.stderr).unwrap());
        }
        Ok(String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect())
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

#[test]
fn listing_changes_with_the_rows_of_its_window() {
    let store = Store::new("partitions");
    assert!(store.run(files().list(77)).is_err());
    store.write("tsdb/vg_001/CURRENT", "");
    let list = || {
        let listing = PartitionListing::parse(store.run(files().list(77)).unwrap()).unwrap();
        format!("{:?}", listing.files(TimeRange { start: -5000, end: 5000 }, 1000))
    };
    for (path, text, is_change) in [
        ("vg_001/db00077_-0000000864000/last.ver-000000000001", "a", true),
        ("vg_002/db00077_+0000000000000/block.ver-000000000002", "a", true),
        ("vg_002/db00077_+0000000000000/block.ver-000000000002", "ab", true),
        ("vg_002/db00077_+0000000000000/partition_del.item", "a", true),
        ("vg_002/db00077_+0000000000000/partition_del.item", "b", true),
        ("vg_002/db00077_+0000000000000/unknown", "a", true),
        ("vg_002/db00077_+0000000000000/unknown", "b", true),
        ("vg_002/db00077_+0000000000000/count.stat-000000000003", "a", false),
        ("vg_002/db00077_+0000000864000/last.ver-000000000004", "a", false),
        ("vg_002/db00077_-0000001728000/last.ver-000000000005", "a", false),
        ("vg_002/db00078_+0000000000000/last.ver-000000000006", "a", false),
    ] {
        let before = list();
        store.write(&format!("tsdb/{path}"), text);
        assert_eq!(list() != before, is_change, "{path}");
    }
}

/// The lines have the format of a real 3.2.1, which kept serving the rows of the failed flush.
#[test]
fn checkpoints_prove_nothing_after_a_failed_flush() {
    let store = Store::new("checkpoints");
    assert!(store.run(files().checkpoints()).unwrap_err().contains("no log file"));
    let failure = "E2701 1 16:26:53.388591 13408 ts_engine.cpp:1431 Failed to flush metric file.\n";
    store.write("kwbase.listen-addr", "");
    store.write("logs/TsEngine.2026-01-01T00_00_00.log", failure);
    let read = |start: &str, count: u32| {
        let lines = (0..count).map(|minute| {
            format!(
                "I2701 1 16:3{minute}:58.389460 13408 ts_engine.cpp:1362 WAL Checkpoint Start.\n"
            )
        });
        fs::write(
            store.0.join("logs/TsEngine.2027-01-01T16_10_37.log"),
            start.to_owned() + &String::from_iter(lines),
        )
        .unwrap();
        store.run(files().checkpoints()).map(Checkpoints)
    };
    for first in 0..3 {
        let earlier = read("", first).unwrap();
        let flushed = [0, 1, 2].map(|more| read("", first + more).unwrap().have_flushed(&earlier));
        assert_eq!(flushed, [false, false, true]);
    }
    assert!(read(failure, 3).unwrap_err().contains("failed flush"));
}

#[test]
fn summary_covers_the_table_its_tags_and_the_dedup_rule() {
    let mut database = definitions().database("tsd").unwrap().clone();
    database.tables.truncate(1);
    let name = database.tables[0]
        .name
        .strip_prefix("\"public\".\"")
        .unwrap()
        .strip_suffix('"')
        .unwrap()
        .replace("\"\"", "\"");
    let summarize = |[rule, table, devices]: [&str; 3]| {
        let respond = |query: &str| match query.split(' ').next() {
            Some("SHOW") => format!("ts.dedup.rule\n{rule}"),
            Some("SELECT") => format!("parent_id|name|table_id|version\n77|{name}|{table}"),
            _ => format!("a|b\n{devices}"),
        };
        run(
            |answers| files().summarize(&database, &[TimeRange { start: 0, end: 1 }], answers),
            respond,
        )
        .unwrap()
    };
    let original = ["override", "80|1", "3|4"];
    assert_eq!(summarize(original).database_id, 77);
    for (at, text) in [(0, "discard"), (1, "81|1"), (1, "80|2"), (2, "2|4"), (2, "3|5")] {
        let mut changed = original;
        changed[at] = text;
        assert_ne!(summarize(changed), summarize(original), "{text}");
    }
    assert!(summarize(["override", "80|1", "0|0"]).windows.is_empty());
}

proptest! {
    #![proptest_config(crate::config::proptest_config(2_000))]

    #[test]
    fn window_has_the_partition_of_each_row(times in prop::collection::vec(-50_000_i64..50_000, 1..20), start in -50_000_i64..50_000, length in 1_i64..30_000) {
        let line = |time: &i64| format!("{} file", time.div_euclid(10_000) * 10);
        let listing = PartitionListing::parse(times.iter().map(line).collect()).unwrap();
        let found = listing.files(TimeRange { start, end: start + length }, 1000);
        for time in times.iter().filter(|time| (start..start + length).contains(time)) {
            prop_assert!(found.contains(&&line(time)));
        }
    }
}
