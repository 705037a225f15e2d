//! Writes files atomically.

use std::fs::{self, Permissions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use crate::cli::exit::CommandError;

/// Replaces a file atomically; on failure, the old file is unchanged. Without `permissions`, only
/// the user can read the new file.
pub(crate) fn replace(
    target: &Path,
    text: &[u8],
    permissions: Option<Permissions>,
) -> io::Result<()> {
    let directory = target.parent().filter(|directory| !directory.as_os_str().is_empty());
    let mut file = tempfile::NamedTempFile::new_in(directory.unwrap_or(Path::new(".")))?;
    file.write_all(text)?;
    if let Some(permissions) = permissions {
        file.as_file().set_permissions(permissions)?;
    }
    file.as_file().sync_all()?;
    file.persist(target).map_err(|error| error.error)?;
    Ok(())
}

/// Checks that an existing file may be overwritten, which requires `is_own` to recognize the file
/// as tsinfra's output. `target` is `path` with symlinks resolved, and is returned on success.
pub(crate) fn check_overwritable(
    path: &Path,
    target: PathBuf,
    file_kind: &str,
    is_own: impl FnOnce(&Path) -> Option<bool>,
) -> Result<PathBuf, CommandError> {
    // Never open a pipe, because reading it could block forever.
    let is_file = fs::metadata(&target).is_ok_and(|metadata| metadata.is_file());
    if is_file && is_own(&target) == Some(true) {
        return Ok(target);
    }
    let path = path.display();
    Err(CommandError::new(
        format!("cannot overwrite {path}: it already exists and is not a tsinfra {file_kind}"),
        "use a different file name, or delete the existing file first",
    ))
}
