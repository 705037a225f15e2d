//! Loading, atomic saving and locking of the sandbox file.

use std::cell::Cell;
use std::fs::{self, File, TryLockError};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::time::Instant;

use serde::Deserialize;

use super::cluster::{FORMAT, SimCluster};

const STATE_FILE: &str = "sandbox.json";
/// The name of the lock file. The operating system releases the lock when the process exits.
const LOCK_FILE: &str = "sandbox.lock";

#[derive(Debug, thiserror::Error)]
pub enum SandboxError {
    /// Another process holds the lock on the sandbox directory.
    #[error(
        "the sandbox in `{dir}` is in use by another tsinfra command{holder}; wait for it to \
         finish",
        dir = dir.display()
    )]
    Locked {
        dir: PathBuf,
        /// A message suffix that names the lock holder, such as ` (process 4711)`. Empty if the
        /// holder is unknown.
        holder: String,
    },
    /// The file is corrupt or is not a sandbox file.
    #[error(
        "`{file}` is not a valid sandbox file ({reason}); delete it to start with a new sandbox",
        file = file.display()
    )]
    Corrupt { file: PathBuf, reason: String },
    /// A newer tsinfra wrote the file.
    #[error(
        "`{file}` was written by a newer version of tsinfra (format {found}; this version supports \
         {FORMAT}). Use the newer version, or delete the file to start with a new sandbox",
        file = file.display()
    )]
    NewerFormat { file: PathBuf, found: u32 },
    #[error("cannot {operation} `{path}`", path = path.display())]
    Io {
        /// The file operation that failed, as a verb such as `read`.
        operation: &'static str,
        path: PathBuf,
        source: io::Error,
    },
}

/// While the sandbox file is at most this many bytes, every save is written immediately. Larger
/// saves are throttled.
const SYNC_SAVE_MAX_BYTES: usize = 1 << 18;

/// After writing a large sandbox file, saves are deferred for this multiple of the write's
/// duration. Otherwise an apply would take quadratic time, because both the number and the size of
/// its writes grow with the stack.
const THROTTLE_FACTOR: u32 = 10;

/// A sandbox directory that this process has locked.
#[derive(Debug)]
pub(super) struct Store {
    dir: PathBuf,
    /// The earliest time of the next write. Saves before then are deferred.
    next_write: Cell<Option<Instant>>,
    /// Whether a deferred save is pending.
    is_dirty: Cell<bool>,
    lock: File,
}

impl Drop for Store {
    /// Closing the file is not enough: a child process that another thread is starting holds a copy
    /// of the descriptor until its `exec`, and with it the lock.
    fn drop(&mut self) {
        // If this fails, closing the file still releases the lock.
        let _ = self.lock.unlock();
    }
}

impl Store {
    /// Locks the directory, creating it if necessary.
    pub(super) fn lock(dir: &Path) -> Result<Self, SandboxError> {
        fs::create_dir_all(dir).map_err(io_error("create", dir))?;
        let path = dir.join(LOCK_FILE);
        let mut options = File::options();
        let opened = options.read(true).write(true).create(true).truncate(false).open(&path);
        let mut lock = opened.map_err(io_error("open", &path))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let holder = holder(&mut lock);
                return Err(SandboxError::Locked { dir: dir.to_owned(), holder });
            }
            Err(TryLockError::Error(source)) => return Err(io_error("lock", &path)(source)),
        }
        // The PID is only for the error message of a process that finds the lock held.
        let pid_result = lock.set_len(0).and_then(|()| write!(lock, "{}", std::process::id()));
        pid_result.map_err(io_error("write", &path))?;
        let (next_write, is_dirty) = (Cell::new(None), Cell::new(false));
        Ok(Self { dir: dir.to_owned(), next_write, is_dirty, lock })
    }

    /// Saves the simulation state. Writing a large state may be deferred until a later save or
    /// [`Store::flush`], so a killed process can lose its most recent changes.
    pub(super) fn save(&self, cluster: &SimCluster) -> Result<(), SandboxError> {
        if self.next_write.get().is_some_and(|next_write| Instant::now() < next_write) {
            self.is_dirty.set(true);
            return Ok(());
        }
        let started = Instant::now();
        if self.write(cluster)? <= SYNC_SAVE_MAX_BYTES {
            return Ok(());
        }
        let pause = started.elapsed().saturating_mul(THROTTLE_FACTOR);
        self.next_write.set(Some(Instant::now() + pause));
        Ok(())
    }

    /// Writes the state if a deferred save is pending.
    pub(super) fn flush(&self, cluster: &SimCluster) -> Result<(), SandboxError> {
        if self.is_dirty.get() { self.write(cluster).map(drop) } else { Ok(()) }
    }

    /// Atomically replaces the sandbox file, and returns its size in bytes.
    fn write(&self, cluster: &SimCluster) -> Result<usize, SandboxError> {
        self.is_dirty.set(false);
        let path = self.dir.join(STATE_FILE);
        let write_file = || -> io::Result<usize> {
            let mut file = tempfile::NamedTempFile::new_in(&self.dir)?;
            let state = serde_json::to_vec(cluster)?;
            file.write_all(&state)?;
            file.as_file().sync_all()?;
            file.persist(&path)?;
            Ok(state.len())
        };
        write_file().map_err(io_error("write", &path))
    }
}

pub(super) fn load(dir: &Path) -> Result<Option<SimCluster>, SandboxError> {
    #[derive(Deserialize)]
    struct FileHeader {
        format: u32,
    }
    let file = dir.join(STATE_FILE);
    let bytes = match fs::read(&file) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(io_error("read", &file)(error)),
    };
    let corrupt = |error: serde_json::Error| SandboxError::Corrupt {
        file: file.clone(),
        reason: error.to_string(),
    };
    let header: FileHeader = serde_json::from_slice(&bytes).map_err(corrupt)?;
    if header.format > FORMAT {
        return Err(SandboxError::NewerFormat { file, found: header.format });
    }
    serde_json::from_slice(&bytes).map(Some).map_err(corrupt)
}

fn holder(lock: &mut File) -> String {
    let mut text = String::new();
    match lock.read_to_string(&mut text) {
        Ok(_) if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) => {
            format!(" (process {text})")
        }
        _ => String::new(),
    }
}

fn io_error(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> SandboxError {
    let path = path.to_owned();
    move |source| SandboxError::Io { operation, path, source }
}
