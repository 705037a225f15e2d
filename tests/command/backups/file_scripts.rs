//! Runs TDengine's scripts for data directories on small files that have the real layout.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, SystemTime};

use db_engine::backup::cluster_files::{DataFile, FileTask, MemberInstall, RecordedMember};
use db_engine::backup::{ExportUnit, Instruction};
use db_engine::cluster::EngineKind;
use db_engine::drivers::driver;
use serde_json::{Value, json};

use crate::{err, folder, out};

const CONFIG: &str = r#"{"config":{"isRsma":"0","keep0":"9","keep1":"9","keep2":"9","tsdbPageSize":"8",
"szPage":"6","dbname":"1.meters","daysPerFile":	"60",
"tsdb.encryptAlgorithm":"0","tdbEncryptAlgorithm":"0","syncCfg.myIndex":	"0",
"syncCfg.nodeInfo":[{"nodeId":"1"},{"nodeId":"41"},{"nodeId":"4"}]},"state":{"commit version":"6"}}"#;

/// A page of 8 bytes holds 4 bytes of data, so the data file has two pages.
const FILES: &str = concat!(
    r#"{"fmtv":1,"fset":[{"fid":-3,"data":{"did.level":0,"did.id":0,"lcn":-1,"fid":-3,"cid":1,"size":6},"#,
    r#""stt lvl":[{"level":0,"files":[{"did.level":0,"did.id":0,"lcn":0,"fid":-3,"cid":2,"size":4},"#,
    r#"{"did.level":0,"did.id":0,"lcn":0,"fid":-3,"cid":3,"size":4,"minVer":5,"maxVer":6,"level":0}]}]}]}"#
);

const DATA: &str = "vnode/vnode2/tsdb/v2f-3ver1.data";

/// The cluster is idle, and `taosd -s` responds as 3.3.6.6 does.
const FAKES: &str = r#"
sync() { :; }
timeout() { shift 3; "$@"; }
taos() { echo "${*: -1}" >> statements; echo '"db:6030"' > "$result/1"; printf 'taos>\nQuery OK, 1 row(s) in set\n'; }
taosd() {
  if [ "$(< mnode/data/sdb.data)" = readable ]; then echo '{}' > sdb.json; return 3; fi
  echo '01/04 21:46:54.069065 00028644 C MND ERROR qnode:2, failed to perform insert action since Object is dropping'
  echo '01/04 21:46:54.069079 00028644 C MND ERROR failed to read sdb file since Dnode does not exist'
  return 255
}
"#;

struct Volume(tempfile::TempDir);

impl Volume {
    fn empty() -> Self {
        let volume = Self(folder());
        fs::create_dir_all(volume.path("tsinfra-backup/files")).expect("created");
        volume
    }

    fn with_vnode() -> Self {
        let volume = Self::empty();
        volume.write(
            "vnode/vnodes.json",
            r#"{"vnodes":[{"vgId": 2, "dropped":0,"vgVersion":7,"diskPrimary":0}]}"#,
        );
        volume.write(DATA, "1111sum122__sum2");
        for (name, text) in [
            ("vnode.json", CONFIG),
            (
                "sync/raft_config.json",
                r#"{"myIndex":0,"nodeInfo":[{"nodeId":"1"},{"nodeId":"4"}]}"#,
            ),
            ("meta/main.tdb", "tables"),
            ("meta/main.tdb-journal.7", "0001before0002torn"),
            ("tq/stream/main.tdb", "addresses"),
            ("wal/00000000000000000008.idx", &"x".repeat(32)),
            ("tsdb/current.json", FILES),
            ("tsdb/v2f-3ver2.stt", "second"),
            ("tsdb/v2f-3ver3.stt", "third"),
            ("tsdb/v2f-3ver4.stt", "the output of a running merge"),
        ] {
            volume.write(&format!("vnode/vnode2/{name}"), text);
        }
        volume
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::create_dir_all(self.path(name).parent().expect("a parent")).expect("created");
        fs::write(self.path(name), text).expect("written");
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).expect(name)
    }

    fn json(&self, name: &str) -> Value {
        serde_json::from_str(&self.read(name)).expect(name)
    }

    fn run(&self, task: FileTask<'_>) -> Result<String, String> {
        let engine =
            driver(EngineKind::Tdengine).info().backups.and_then(|backups| backups.cluster_files());
        let [Instruction::Script { text, arguments }] =
            &engine.expect("the method").instructions(task)[..]
        else {
            panic!("{task:?} is no script")
        };
        let output = Command::new("bash")
            .args(["-c", &format!("{FAKES}{text}"), "tsinfra"])
            .args(arguments)
            .envs([("TAOS_FQDN", "db"), ("TAOS_SERVER_PORT", "6030"), ("TSINFRA_CUT_SECONDS", "0")])
            .envs([("TSINFRA_USER", "root"), ("TSINFRA_PASSWORD", "hunter2")])
            .current_dir(self.path("tsinfra-backup"))
            .output()
            .expect("bash");
        if output.status.success() { Ok(out(&output)) } else { Err(err(&output)) }
    }

    fn cut(&self, position: i64) -> Result<String, String> {
        let unit = ExportUnit { directory: "2".to_owned(), ..ExportUnit::default() };
        self.run(FileTask::Cut(&[unit], &[("2".to_owned(), position)].into()))
    }
}

#[test]
fn installed_replica_has_the_pages_of_the_cut_and_its_own_identity() {
    let source = Volume::with_vnode();
    source.cut(5).expect("a cut");
    // A later commit changes the linked file while restic reads it.
    source.write(DATA, "1111sum12233torn33");
    let target = Volume::empty();
    fs::rename(source.path("tsinfra-backup/files/2"), target.path("tsinfra-backup/files/2"))
        .expect("moved");
    target.write("tsinfra-backup/files/dnode/dnode.json", r#"{"dnodeId":	1}"#);
    let member = &RecordedMember { id: 4, ..RecordedMember::default() };
    let addresses = &[(1, "copy-0".to_owned()), (4, "copy-1".to_owned())].into();
    for _ in 0..2 {
        let received = target.run(FileTask::Receive { backup: "first" }).expect("received");
        assert!(received.contains("2\n") && received.contains("dnode\n"), "{received}");
        target
            .run(FileTask::Install(&MemberInstall { member, addresses, keeps_expired_rows: false }))
            .expect("installed");
    }
    assert_eq!(target.read(DATA), "1111sum122__sum2");
    assert_eq!(target.read("vnode/vnode2/meta/main.tdb-journal.7"), "0001before");
    assert_eq!(target.read("vnode/vnode2/tsdb/v2f-3ver3.stt"), "third");
    assert_eq!(target.json("vnode/vnode2/vnode.json")["config"]["syncCfg.myIndex"], "2");
    assert_eq!(target.json("vnode/vnode2/sync/raft_config.json")["myIndex"], 1);
    assert_eq!(target.json("vnode/vnodes.json"), source.json("vnode/vnodes.json"));
    assert_eq!(target.json("dnode/dnode.json"), json!({ "dnodeId": 4 }));
    assert_eq!(target.json("dnode/ep.json")["dnodes"][1]["new_fqdn"], "copy-1");
    for omitted in ["tq/stream", "wal", "tsdb/v2f-3ver4.stt"] {
        assert!(!target.path("vnode/vnode2").join(omitted).exists(), "{omitted}");
    }
    let error = target.run(FileTask::Receive { backup: "second" }).expect_err("another backup");
    assert!(error.contains("a part of backup first"), "{error}");
}

const JOURNAL: &str = "meta/main.tdb-journal.7";

/// The table index has five pages of 8 bytes. Its journal has a page that taosd has read, and a
/// cleared page of each kind: a leaf, an interior page with a child, and an overflow page.
const INDEX: &str = "page1...page2...page3...page4...page5...";
const CLEARED: &str = "\x01\0\0\0\x02\x05\0older\x02\0\0\0\x02\0\0zzzzz\
                       \x03\0\0\0\0\x09\0\0\0\0\0z\x05\0\0\0\x04\0\0\0\0\0\0z";
const CORRECTED: &str = "\x01\0\0\0\x02\x05\0older\x02\0\0\0page2...\
                         \x03\0\0\0page3...\x05\0\0\0page5...";

/// Returns a volume whose table index has reused free pages since its last commit.
fn with_cleared_pages(index_time: SystemTime) -> Volume {
    let volume = Volume::with_vnode();
    volume.write("vnode/vnode2/vnode.json", &CONFIG.replace(r#"szPage":"6"#, r#"szPage":"8"#));
    volume.write("vnode/vnode2/meta/main.tdb", INDEX);
    volume.write(&format!("vnode/vnode2/{JOURNAL}"), CLEARED);

    let index = fs::File::open(volume.path("vnode/vnode2/meta/main.tdb")).expect("the index");
    index.set_modified(index_time).expect("a time");
    volume
}

#[test]
fn cut_and_restore_keep_the_links_of_free_pages() {
    let source = with_cleared_pages(SystemTime::UNIX_EPOCH);
    source.cut(5).expect("a cut");
    assert_eq!(source.read(&format!("tsinfra-backup/files/2/{JOURNAL}")), CORRECTED);
    assert_eq!(source.read(&format!("vnode/vnode2/{JOURNAL}")), CLEARED);

    // Release 0.3.0 has stored the journal unchanged.
    source.write(&format!("tsinfra-backup/files/2/{JOURNAL}"), CLEARED);
    let target = Volume::empty();
    fs::rename(source.path("tsinfra-backup/files/2"), target.path("tsinfra-backup/files/2"))
        .expect("moved");
    target.write("tsinfra-backup/files/dnode/dnode.json", r#"{"dnodeId":	1}"#);

    let member = &RecordedMember { id: 4, ..RecordedMember::default() };
    let addresses = &[(4, "copy-0".to_owned())].into();
    target.run(FileTask::Receive { backup: "first" }).expect("received");
    let install = MemberInstall { member, addresses, keeps_expired_rows: false };
    target.run(FileTask::Install(&install)).expect("installed");
    assert_eq!(target.read(&format!("vnode/vnode2/{JOURNAL}")), CORRECTED);
}

#[test]
fn cut_flushes_again_if_a_free_page_may_be_overwritten() {
    let volume = with_cleared_pages(SystemTime::UNIX_EPOCH + Duration::from_secs(1 << 32));

    let error = volume.cut(5).expect_err("no committed copy of the free pages");
    assert!(error.trim_end().ends_with("clients keep creating tables"), "{error}");
    assert_eq!(volume.read("tsinfra-backup/statements"), "FLUSH DATABASE `meters`\n");
}

#[test]
fn cut_refuses_a_sparse_table_index() {
    let volume = Volume::with_vnode();
    assert_eq!(volume.run(FileTask::FindDamagedIndexes).as_deref(), Ok(""));
    let index = fs::File::options().write(true).open(volume.path("vnode/vnode2/meta/main.tdb"));
    index.and_then(|index| index.set_len(2 << 30)).expect("a sparse file");

    let error = volume.cut(5).expect_err("a damaged index");
    assert!(error.contains("the table index of vnode2 is damaged"), "{error}");
    assert_eq!(volume.run(FileTask::FindDamagedIndexes).as_deref(), Ok("vnode2\n"));
}

#[test]
fn cut_accepts_the_files_of_the_vendors_entrypoint() {
    let volume = Volume::with_vnode();
    volume.write(".docker-entrypoint-inited", "");
    volume.write(".docker-entrypoint-root-password-changed", "");
    volume.cut(5).expect("a cut");
}

#[test]
fn cut_requires_a_checkpoint_that_opens() {
    let volume = Volume::empty();
    for name in ["dnode.json", "dnode.info"] {
        volume.write(&format!("dnode/{name}"), "{}");
    }

    volume.write("mnode/data/sdb.data", "readable");
    assert_ne!(volume.run(FileTask::CutMetadata).expect("a cut").trim(), FileTask::BUSY);
    assert!(!volume.path("tsinfra-backup/checkpoint").exists());

    volume.write("mnode/data/sdb.data", "a qnode without its dnode");
    let error = volume.run(FileTask::CutMetadata).expect_err("an unreadable checkpoint");
    assert!(error.contains("start again: qnode:2, failed to perform insert action"), "{error}");
    assert!(error.contains("Run `tsinfra restart`"), "{error}");
}

#[test]
fn volume_with_data_receives_nothing() {
    let volume = Volume::empty();
    volume.write("dnode/dnode.json", "{}");
    assert!(
        volume
            .run(FileTask::Receive { backup: "first" })
            .expect_err("in use")
            .contains("already has")
    );
}

#[test]
fn cut_waits_for_a_commit_beyond_the_log() {
    let volume = Volume::with_vnode();
    assert_eq!(volume.run(FileTask::ReadPositions(&["2"])).as_deref(), Ok("2 9\n"));
    assert!(volume.cut(6).expect_err("no commit").contains("not beyond 6"));
}

#[test]
fn list_and_cut_print_the_same_committed_files() {
    let volume = Volume::with_vnode();
    let list = |position: i64| {
        let unit = ExportUnit { directory: "2".to_owned(), ..ExportUnit::default() };
        volume.run(FileTask::ListFiles(&[unit], &[("2".to_owned(), position)].into()))
    };
    let lines = "2 -10800 -7200 1.6.\n2 -10800 -7200 2.4.\n2 -10800 -7200 3.4.6\n";
    assert_eq!(list(5).as_deref(), Ok(lines));
    assert_eq!(volume.cut(5).as_deref(), Ok(lines));
    assert!(lines.lines().all(|line| DataFile::parse(line).is_some()));
    assert!(list(6).expect_err("no commit").contains("not beyond 6"));
    volume.write("vnode/vnode2/tsdb/current.c.json", FILES);
    assert!(list(5).expect_err("an unfinished commit").contains("it is committing"));
}

#[test]
fn cut_skips_nothing_that_it_does_not_know() {
    for (name, text, error) in [
        ("bnode/data", "", "does not know bnode"),
        ("vnode/vnode2/bse/1", "", "does not know vnode/vnode2/bse"),
        ("vnode/vnode2/tsdb/v2f1ver1.blob", "", "does not know"),
        ("vnode/vnode2/vnode_tmp.json", "", "it is committing"),
        ("vnode/vnode2/tsdb/current.c.json", FILES, "it is committing"),
        ("vnode/vnode2/meta/main.tdb-journal.8", "", "it is committing"),
        ("vnode/vnode2/vnode.json", &CONFIG.replace(r#"Rsma":"0"#, r#"Rsma":"1"#), "sets `isRsma`"),
        ("vnode/vnode2/tsdb/current.json", &FILES.replace("v\":1", "v\":2"), "different format"),
        (
            "vnode/vnode2/tsdb/current.json",
            &FILES.replace("\"data\"", "\"blob\""),
            "different kind",
        ),
        (
            "vnode/vnode2/tsdb/current.json",
            &FILES.replace("did.id\":0", "did.id\":1"),
            "storage tier",
        ),
        ("vnode/vnode2/tsdb/current.json", &FILES.replace("cid\":3", "cid\":9"), "v2f-3ver9.stt"),
    ] {
        let volume = Volume::with_vnode();
        volume.write(name, text);
        let found = volume.cut(5).expect_err(error);
        assert!(found.contains(error), "{error}: {found}");
    }
}
