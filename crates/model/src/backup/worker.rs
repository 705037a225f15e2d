//! The commands that tsinfra runs in the pod of a backup Job, and the meaning of their output.

use db_engine::engine::CommandOutput;

use super::catalog::CheckedPart;
use crate::stack::Repository;

/// The script of the Job's container.
pub const SCRIPT: &str = include_str!("worker.sh");

pub const CONTAINER: &str = "restic";

/// The exit codes of restic, and two of [`SCRIPT`].
pub const NO_REPOSITORY: i64 = 10;
pub const LOCKED: i64 = 11;
pub const WRONG_PASSWORD: i64 = 12;
pub const NO_PASSWORD: i64 = 20;
pub const DAMAGED: i64 = 21;

/// The exit code of a shell for a missing command.
const NOT_FOUND: i64 = 127;

/// The most characters of restic's output that an error message quotes.
const CAUSE_CHARS_MAX: usize = 600;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WorkerCommand {
    /// Keeps the Job running for two more minutes. Prints restic's last progress line, and then its
    /// last error.
    Heartbeat,
    /// Opens the repository, and removes the locks of dead processes. With `create`, initializes a
    /// missing repository.
    Open {
        create: bool,
    },
    /// Prints the snapshots as JSON.
    Snapshots,
    /// Uploads the staging directory, and empties it. Prints the number of files, and then restic's
    /// summary.
    Upload {
        host: String,
        tags: Vec<String>,
        /// The limit in bytes per second.
        limit: Option<u64>,
    },
    /// Prints the size and the path of each file in a snapshot.
    Files {
        snapshot: String,
    },
    /// Replaces the contents of the staging directory with one directory of a snapshot.
    Download {
        snapshot: String,
        directory: String,
        /// The patterns of the files to download, one per line. Empty for all files.
        only: String,
    },
    /// Like [`Self::Download`], for several whole directories. Writes them to the disk as they arrive.
    DownloadDirectories {
        snapshot: String,
        directories: Vec<String>,
    },
    /// Stores a document, given in Base64, as a snapshot. Prints restic's summary.
    Write {
        tags: Vec<String>,
        document: String,
    },
    /// Prints the document of a snapshot in Base64.
    Read {
        snapshot: String,
    },
    Forget {
        snapshots: Vec<String>,
    },
    Prune,
    /// Verifies the structure of the repository, and reads a part of its data.
    Check(CheckedPart),
    /// Prints the marks, one per line. Marks are stored on the member's volume, and let an
    /// interrupted restore continue.
    Marks,
    Mark(String),
    /// Sets a mark, and removes the others that have the same text before their first `.`.
    Reset(String),
}

impl WorkerCommand {
    /// Returns the arguments of [`SCRIPT`], and its standard input.
    pub fn arguments(&self) -> (Vec<String>, &str) {
        let words =
            |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>();
        let arguments = match self {
            Self::Heartbeat => words(&["heartbeat"]),
            Self::Open { create } => words(&["open", if *create { "create" } else { "existing" }]),
            Self::Snapshots => words(&["snapshots"]),
            Self::Upload { host, tags, limit } => {
                words(&["upload", host, &tags.join(","), &(limit.unwrap_or(0) / 1024).to_string()])
            }
            Self::Files { snapshot } => words(&["files", snapshot]),
            Self::Download { snapshot, directory, only } => {
                let part = if only.is_empty() { "all" } else { "some" };
                return (words(&["download", snapshot, directory, part]), only);
            }
            Self::DownloadDirectories { snapshot, directories } => {
                [words(&["download-directories", snapshot]), directories.clone()].concat()
            }
            Self::Write { tags, document } => {
                return (words(&["write", &tags.join(",")]), document);
            }
            Self::Read { snapshot } => words(&["read", snapshot]),
            Self::Forget { snapshots } => [words(&["forget", "--"]), snapshots.clone()].concat(),
            Self::Prune => words(&["prune"]),
            Self::Check(CheckedPart { number, count }) => {
                words(&["check", &format!("{number}/{count}")])
            }
            Self::Marks => words(&["marks"]),
            Self::Mark(name) => words(&["mark", name]),
            Self::Reset(name) => words(&["reset", name]),
        };
        (arguments, "")
    }

    /// Describes a failure of this command, with the fix if one is known.
    pub fn explain(&self, output: &CommandOutput, repository: &Repository) -> String {
        let (title, secret, cause) =
            (repository.title(), &repository.secret, cause(&output.stderr));
        match (output.exit_code, self) {
            (NO_PASSWORD, _) => format!(
                "Secret `{secret}` does not exist, or has no key `RESTIC_PASSWORD`. Create the \
                 Secret in the stack's namespace"
            ),
            (NO_REPOSITORY, _) => format!(
                "{title} is not a restic repository. Check `repository`. The first `tsinfra \
                 backup` creates the repository"
            ),
            (WRONG_PASSWORD, _) => format!(
                "the password in Secret `{secret}` does not open {title}. Set `RESTIC_PASSWORD` \
                 to the password of the first backup"
            ),
            (LOCKED, _) => format!(
                "another restic process has locked {title}. Try again later: the lock of a dead \
                 process expires after 30 minutes. restic reported: {cause}"
            ),
            (NOT_FOUND, _) => format!(
                "the Job's image lacks restic or a BusyBox command. Mirror restic's own image \
                 without changes. The shell reported: {cause}"
            ),
            _ if cause.to_lowercase().contains("no space left") => format!(
                "a disk is full. Free some space or expand the volume. restic reported: {cause}"
            ),
            (_, Self::Open { .. }) => format!(
                "cannot open {title}. Check that the store is reachable, that the bucket exists, \
                 and that Secret `{secret}` has valid keys. restic reported: {cause}"
            ),
            _ if is_damage(output) => format!(
                "{title} is damaged. Run `restic check --read-data` on it, which prints the \
                 repair commands. restic reported: {cause}"
            ),
            (code, _) => format!("restic exited with code {code}: {cause}"),
        }
    }
}

/// True if a command failed because stored data is corrupt or missing. restic has no exit code for
/// that.
pub fn is_damage(output: &CommandOutput) -> bool {
    let signs = ["verification failed", "wrong data returned", "not found in repository"];
    // Each store has its own words for a missing or truncated pack.
    let pack_signs = ["no such file", "not exist", "not found", "too short"];
    let is_pack_lost = |line: &str| {
        let line = line.to_lowercase();
        let Some((_, why)) = line.split_once("<data/") else { return false };
        let is_other_subject =
            ["access key", "bucket does not"].iter().any(|word| why.contains(word));
        !is_other_subject && pack_signs.iter().any(|sign| why.contains(sign))
    };
    let errors = output.stderr.replace("\\u003c", "<");
    output.exit_code == DAMAGED
        || output.exit_code != 0
            && (signs.iter().any(|sign| errors.contains(sign)) || errors.lines().any(is_pack_lost))
}

/// Extracts the distinct messages at the end of a command's error output. With `--json`, restic
/// prints its errors as JSON.
pub fn cause(errors: &str) -> String {
    let message = |line: &str| {
        let json: serde_json::Value = serde_json::from_str(line).unwrap_or_default();
        let text = json["message"].as_str().or(json["error"]["message"].as_str()).unwrap_or(line);
        // A retry repeats the message after a changing delay.
        let text = text
            .split_once(", retrying after ")
            .and_then(|(_, rest)| rest.split_once(": "))
            .map_or(text, |(_, message)| message);
        text.trim().trim_start_matches("Fatal: ").trim_end_matches('.').to_owned()
    };
    let is_useful = |text: &String| {
        !text.is_empty()
            && !["context canceled", "signal terminated", "Terminated"]
                .iter()
                .any(|noise| text.contains(noise))
    };
    let mut messages: Vec<String> = Vec::new();
    for text in errors.lines().map(message).filter(is_useful) {
        if !messages.contains(&text) {
            messages.push(text);
        }
    }
    if messages.is_empty() {
        "no response".to_owned()
    } else {
        crate::wording::truncate(&messages.join("; "), CAUSE_CHARS_MAX).into_owned()
    }
}
