//! Divides the files of a snapshot into the batches that a restore downloads and loads one at a
//! time. A region grows with the database, but the staging directory and a `LOAD` must not.

use std::collections::BTreeMap;

use db_engine::backup::FileExport;

use super::manifest::MemberFiles;

/// The size of a batch. Only a single larger file exceeds it.
pub const BATCH_BYTES: u64 = 1 << 30;

/// The data files in a batch. restic matches every file of the unit against each of them.
pub const BATCH_FILES: usize = 500;

/// The patterns of a batch's files, relative to the unit's directory. Empty for the whole unit.
pub type FileBatch = Vec<String>;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FileListError {
    #[error("restic listed an unexpected file: {0}")]
    Invalid(String),
    #[error("restic listed {listed} files, but the snapshot has {expected}")]
    Incomplete { listed: u64, expected: u64 },
}

/// True if each unit of a snapshot is a single batch, so that its files need not be listed.
pub fn is_small(files: &MemberFiles) -> bool {
    files.bytes <= BATCH_BYTES && files.files <= BATCH_FILES as u64
}

/// Returns the batches of each unit's directory, in their order. A unit that is one batch has no
/// entry. `list` is the output of [`super::worker::WorkerCommand::Files`].
///
/// # Errors
/// The list is not that of all `files`.
pub fn divide(
    engine: &dyn FileExport,
    files: &MemberFiles,
    list: &str,
) -> Result<BTreeMap<String, Vec<FileBatch>>, FileListError> {
    let listed = list.lines().count() as u64;
    if listed != files.files {
        return Err(FileListError::Incomplete { listed, expected: files.files });
    }
    let mut units: BTreeMap<&str, Vec<ListedFile<'_>>> = BTreeMap::new();
    for line in list.lines() {
        let file = ListedFile::parse(line).ok_or_else(|| FileListError::Invalid(line.into()))?;
        units.entry(file.directory).or_default().push(file);
    }
    let all = units.into_iter().map(|(name, files)| (name.to_owned(), batches(engine, files)));
    Ok(all.filter(|(_, batches)| batches.len() > 1).collect())
}

struct ListedFile<'a> {
    directory: &'a str,
    path: &'a str,
    bytes: u64,
}

impl<'a> ListedFile<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let (bytes, path) = line.split_once(" /files/")?;
        let (directory, path) = path.split_once('/')?;
        // The path becomes a pattern.
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/.-_".contains(&byte);
        path.bytes().all(is_plain).then_some(Self { directory, path, bytes: bytes.parse().ok()? })
    }
}

fn batches(engine: &dyn FileExport, mut files: Vec<ListedFile<'_>>) -> Vec<FileBatch> {
    files.retain(|file| engine.load_position(file.path).is_some());
    files.sort_by_cached_key(|file| engine.load_position(file.path));
    let (mut batches, mut bytes) = (Vec::<FileBatch>::new(), 0_u64);
    for file in files {
        let pattern = format!("/{}*", file.path);
        bytes = bytes.saturating_add(file.bytes);
        match batches.last_mut() {
            Some(batch) if bytes <= BATCH_BYTES && batch.len() < BATCH_FILES => batch.push(pattern),
            _ => {
                batches.push(vec![pattern]);
                bytes = file.bytes;
            }
        }
    }
    batches
}
