//! One Kubernetes cluster of a walk: a stack file and a sandbox in a directory.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::{Value, json};

/// The series of a cluster or of a backup, as `DATABASE/SERIES`.
pub(super) type Rows = BTreeSet<String>;

/// What the user edits between commands.
#[derive(Clone)]
pub(super) struct Settings {
    pub(super) patch_version: u32,
    pub(super) keep_last: u32,
    pub(super) restores: bool,
    pub(super) restore_at: Option<String>,
}

pub(super) struct Site {
    pub(super) name: &'static str,
    pub(super) settings: Settings,
    folder: tempfile::TempDir,
}

pub(super) struct Ended {
    /// `None` if the process was killed.
    pub(super) code: Option<i32>,
    /// Both output streams, on one line.
    pub(super) text: String,
}

impl Site {
    pub(super) fn new(name: &'static str) -> Self {
        let settings =
            Settings { patch_version: 10, keep_last: 4, restores: false, restore_at: None };
        Self { name, settings, folder: tempfile::tempdir().unwrap() }
    }

    pub(super) fn duplicate(&self, name: &'static str) -> Self {
        let copy = Self { settings: self.settings.clone(), ..Self::new(name) };
        fs::create_dir(copy.folder.path().join(".tsinfra")).unwrap();
        fs::copy(self.file(), copy.file()).unwrap();
        copy
    }

    fn file(&self) -> PathBuf {
        self.folder.path().join(".tsinfra/sandbox.json")
    }

    pub(super) fn sandbox(&self) -> Value {
        serde_json::from_slice(&fs::read(self.file()).unwrap()).unwrap()
    }

    pub(super) fn edit<T>(&self, change: impl FnOnce(&mut Value) -> T) -> T {
        let mut sandbox = self.sandbox();
        let result = change(&mut sandbox);
        fs::write(self.file(), sandbox.to_string()).unwrap();
        result
    }

    fn stack(&self) -> String {
        let Settings { patch_version, keep_last, restores, restore_at } = &self.settings;
        let at = restore_at.as_ref().map(|id| format!(", at = \"{id}\"")).unwrap_or_default();
        let restore = if *restores {
            format!("restore = {{ from = \"backup.nightly\"{at} }}")
        } else {
            String::new()
        };
        format!(
            r#"
stack = {{ name = "plant" }}
target = {{ sandbox = true }}
storage.disk = {{ kind = "csi", class = "standard", reclaim = "delete" }}
unattended = {{ image = "registry.example/tsinfra:latest", every = "1h", allow = ["backup"] }}
[backup.nightly]
cluster = "db"
repository = "s3:https://s3.example/backups"
secret = "login"
schedule = "0 * * * *"
keep = {{ last = {keep_last} }}
before_risky_steps = true
[cluster.db]
engine = "iotdb"
version = "2.0.{patch_version}"
pod = {{ labels = {{ app = "production" }}, priority_class = "production" }}
pool.config = {{ role = "control", nodes = 1, storage = {{ tier = "disk", size = "5Gi" }} }}
pool.data = {{ role = "mixed", nodes = 3, storage = {{ tier = "disk", size = "5Gi" }} }}
{restore}
"#
        )
    }

    /// Runs a command. A limit on the size of its output kills it after `bytes_max` bytes.
    fn execute(&self, line: &str, bytes_max: Option<usize>) -> (Option<i32>, String) {
        const LIMIT: usize = 1 << 26;
        let (folder, start) = (self.folder.path(), bytes_max.map_or(0, |bytes| LIMIT - bytes));
        fs::write(folder.join("stack.toml"), self.stack()).unwrap();
        fs::File::create(folder.join("out")).unwrap().set_len(start as u64).unwrap();
        let program =
            std::env::var("TSINFRA_PROGRAM").unwrap_or(env!("CARGO_BIN_EXE_tsinfra").to_owned());
        let script = format!("ulimit -c 0 -f {}; exec \"$@\" >>out 2>&1", LIMIT / 1024);
        let mut command = Command::new("bash");
        command.args(["-c", &script, "bash"]).arg(Path::new(&program)).args(line.split(' '));
        let status = command.current_dir(folder).stdin(Stdio::null()).status().unwrap();
        (
            status.code(),
            String::from_utf8_lossy(&fs::read(folder.join("out")).unwrap()[start..]).into_owned(),
        )
    }

    /// Runs a command. With `kill_at`, kills it just before the step with that title.
    pub(super) fn run(&self, line: &str, kill_at: Option<&str>) -> Ended {
        let bytes_max = kill_at.and_then(|words| {
            let (code, whole) = self.duplicate("").execute(line, None);
            // A step's start has no log line, so the command dies in the preceding line.
            let logged = whole.find(&format!("] {words}"));
            assert!(logged.is_some() || code != Some(0), "no step `{words}` in:\n{whole}");
            Some(whole[..logged?].rfind('\n')? - 1)
        });
        let (code, text) = self.execute(line, bytes_max);
        Ended { code, text: Vec::from_iter(text.split_whitespace()).join(" ") }
    }

    /// Returns the objects whose address starts with `prefix`, with their addresses.
    pub(super) fn objects(&self, prefix: &str) -> Vec<(String, Value)> {
        let sandbox = self.sandbox();
        let all = sandbox["objects"].as_object().unwrap().iter();
        all.filter(|(key, _)| key.starts_with(prefix))
            .map(|(key, live)| (key.clone(), live["value"].clone()))
            .collect()
    }

    /// Changes the databases of the running cluster.
    pub(super) fn edit_rows<T>(&self, change: impl FnOnce(&mut Value) -> T) -> T {
        self.edit(|sandbox| {
            let key = rows_key(sandbox);
            if sandbox["backups"]["rows"][&key].is_null() {
                sandbox["backups"]["rows"][&key] = json!({});
            }
            change(&mut sandbox["backups"]["rows"][key])
        })
    }

    pub(super) fn rows(&self) -> Rows {
        let sandbox = self.sandbox();
        let databases = sandbox["backups"]["rows"][rows_key(&sandbox)].as_object();
        let series = |(database, rows): (&String, &Value)| {
            Vec::from_iter(
                rows.as_object().unwrap().keys().map(|name| format!("{database}/{name}")),
            )
        };
        databases.into_iter().flatten().flat_map(series).collect()
    }
}

fn rows_key(sandbox: &Value) -> String {
    let state = &sandbox["objects"]["ConfigMap/plant/tsinfra-plant"]["value"]["data"];
    format!("plant/db/{}", state["cluster-id.db"].as_str().unwrap_or_default())
}
