//! Runs the script that prepares a DataNode's files for a repair, in bash, on a directory of dummy files.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use db_engine::iotdb::repair::{IN_PROGRESS, script};

struct Volume(PathBuf);

/// If this file exists, the directory `two` counts as a further data volume.
const SECOND_VOLUME: &str = "two/is-volume";

impl Volume {
    /// Creates the files, each with its own path as its content.
    fn with_files(test: &str, files: &[&str]) -> Self {
        let root =
            std::env::temp_dir().join(format!("tsinfra-repair-{test}-{}", std::process::id()));
        for file in files {
            let path = root.join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, file).unwrap();
        }
        Self(root)
    }

    fn run(&self, arguments: &str) -> i64 {
        let mut bash = Command::new("bash");
        bash.args(["-c", &script(), "repair-files"]).args(arguments.split(' '));
        let dirs = format!("{0}/one,{0}/two", self.0.display());
        bash.env("TSINFRA_STATE_DIR", self.0.join("state"))
            .env("dn_data_dirs", dirs)
            .env("TSINFRA_LOAD_DIR", self.0.join("ext"));
        if self.0.join(SECOND_VOLUME).exists() {
            bash.env("TSINFRA_DATA_VOLUMES", self.0.join("two"));
        }
        bash.output().unwrap().status.code().unwrap().into()
    }

    /// Links the files of these regions, and moves those of region 4 to where `LOAD` reads them.
    fn link(&self, regions: &str) {
        assert_eq!(self.run(&format!("link {regions}")), 0);
        for command in ["await-links", "stage 4", "stage 4"] {
            assert_eq!(
                (0..120).map(|_| self.run(command)).find(|code| *code != IN_PROGRESS),
                Some(0)
            );
        }
    }

    /// The files that `LOAD` gets for a region, sorted by name.
    fn batch(&self, id: &str) -> Vec<PathBuf> {
        let files = fs::read_dir(self.0.join("ext/repair").join(id)).unwrap();
        let mut files: Vec<PathBuf> = files.map(|file| file.unwrap().path()).collect();
        files.sort();
        files
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.0).unwrap();
    }
}

#[test]
fn sealed_files_are_linked_in_version_order() {
    let linked = [
        "one/sequence/root.a/4/0/900-2-0-0.tsfile",
        "one/sequence/root.a/4/0/900-2-0-0.tsfile.mods2",
        "one/sequence/root.a/4/0/900-2-0-0.tsfile.resource",
        "two/unsequence/root.a/4/0/100-9-0-0.tsfile",
        "two/unsequence/root.a/4/0/100-9-0-0.tsfile.resource",
        "one/unsequence/root.a/4/0/50-10-0-0.tsfile",
        "one/unsequence/root.a/4/0/50-10-0-0.tsfile.resource",
    ];
    let others = [
        "one/sequence/root.a/4/0/999-11-0-0.tsfile",
        "one/sequence/root.a/44/0/1-1-0-0.tsfile",
        "one/sequence/root.a/44/0/1-1-0-0.tsfile.resource",
        "state/unclean",
    ];
    let volume = Volume::with_files("order", &[&linked[..], &others[..]].concat());
    // Saved plans of earlier releases also name a directory.
    volume.link("4 7:7");
    let contents: Vec<String> =
        volume.batch("4").iter().map(|it| fs::read_to_string(it).unwrap()).collect();
    assert_eq!(contents, linked);

    assert_eq!(
        [volume.run("await-load 4"), volume.run("await-load 7"), volume.run("await-load 8")],
        [IN_PROGRESS, 0, 1]
    );
    volume.batch("4").iter().for_each(|file| fs::remove_file(file).unwrap());
    assert_eq!([volume.run("await-load 4"), volume.run("clean")], [0, 0]);
    assert_eq!(
        ["state", "ext"].map(|left| fs::read_dir(volume.0.join(left)).unwrap().count()),
        [0, 0]
    );
    assert!(linked.iter().all(|file| volume.0.join(file).exists()));
}

#[test]
fn file_with_only_dropped_tables_is_skipped() {
    let volume = Volume::with_files("dropped", &["one/sequence/hall/4/0/other"]);
    let recorded = |name: &str, extension: &str| {
        fs::read(format!("tests/pure/recorded/dropped/{name}.{extension}")).unwrap()
    };
    let extensions = ["tsfile", "tsfile.mods2", "tsfile.resource"];
    for (name, version) in [("only", 1), ("mixed", 2)] {
        for extension in extensions {
            let file = format!("one/sequence/hall/4/0/1-{version}-0-0.{extension}");
            fs::write(volume.0.join(file), recorded(name, extension)).unwrap();
        }
    }
    volume.link("4");
    let contents: Vec<Vec<u8>> = volume.batch("4").iter().map(|it| fs::read(it).unwrap()).collect();
    assert_eq!(contents, extensions.map(|it| recorded("mixed", it)));
}

#[test]
fn schema_without_rows_is_removed_only_from_the_loaded_copy() {
    let file = "one/sequence/hall/4/0/1-1-0-0.tsfile";
    let volume = Volume::with_files("unused", &[file, &format!("{file}.resource")]);
    let original = include_bytes!("recorded/dropped/unused.tsfile");
    fs::write(volume.0.join(file), original).unwrap();
    volume.link("4");
    let batch = volume.batch("4");
    assert_eq!(batch.len(), 2, "{batch:?}");
    let loaded = include_bytes!("recorded/dropped/unused-loaded.tsfile");
    assert_eq!(fs::read(&batch[0]).unwrap(), loaded);
    assert_eq!(fs::read(volume.0.join(file)).unwrap(), original);
}

#[test]
fn files_of_a_further_volume_are_linked_on_that_volume() {
    let files = [
        "one/sequence/root.a/4/0/900-2-0-0.tsfile",
        "one/sequence/root.a/4/0/900-2-0-0.tsfile.resource",
        "two/sequence/root.a/4/0/900-3-0-0.tsfile",
        "two/sequence/root.a/4/0/900-3-0-0.tsfile.resource",
        "two/sequence/root.a/5/0/900-1-0-0.tsfile",
        "two/sequence/root.a/5/0/900-1-0-0.tsfile.resource",
    ];
    let volume = Volume::with_files("volumes", &[&files[..], &[SECOND_VOLUME]].concat());
    volume.link("4 5");

    let batch = volume.batch("4");
    assert!(batch.iter().all(|file| !file.is_symlink()));
    let contents = batch.iter().map(|file| fs::read_to_string(file).unwrap());
    assert_eq!(Vec::from_iter(contents), files[..4]);

    let mirror = volume.0.join("two/tsinfra/repair");
    assert_eq!(fs::read_dir(mirror.join("5")).unwrap().count(), 1);
    assert_eq!(volume.run("clean"), 0);
    assert!(!mirror.exists());
}
