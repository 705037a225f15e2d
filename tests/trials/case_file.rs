//! The files of stored cases. Each line is one case in JSON, or a comment that starts with `#`.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) struct CaseFile {
    pub(crate) path: PathBuf,
}

impl CaseFile {
    pub(crate) fn named(name: &str) -> Self {
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/trials/cases");
        Self { path: directory.join(format!("{name}.cases")) }
    }

    /// Panics if the file is missing, because its cases would otherwise be skipped silently.
    fn text(&self) -> String {
        fs::read_to_string(&self.path)
            .unwrap_or_else(|error| panic!("cannot read {}: {error}", self.path.display()))
    }

    pub(crate) fn read<T: DeserializeOwned>(&self) -> Vec<T> {
        let mut cases = Vec::new();
        for (number, line) in (1..).zip(self.text().lines()) {
            if line.trim().is_empty() || line.starts_with('#') {
                continue;
            }
            match serde_json::from_str(line) {
                Ok(case) => cases.push(case),
                Err(error) => panic!("{}:{number}: invalid case: {error}", self.path.display()),
            }
        }
        cases
    }

    /// Stores a failing case unless the file has it. Returns the message for the failing test.
    pub(crate) fn store_failure(&self, case: &impl Serialize, problem: &str) -> String {
        let line = to_line(case);
        if !self.text().lines().any(|stored| stored == line) {
            let comment: String = problem.chars().take_while(|c| *c != '\n').take(200).collect();
            let file = fs::OpenOptions::new().append(true).open(&self.path);
            let entry = format!("\n# {comment}\n{line}\n");
            file.and_then(|mut file| file.write_all(entry.as_bytes())).expect("the case is stored");
        }
        format!("stored in {}:\n{line}\n{problem}", self.path.display())
    }
}

pub(crate) fn to_line(case: &impl Serialize) -> String {
    serde_json::to_string(case).expect("a case is valid JSON")
}
