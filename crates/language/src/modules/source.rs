//! Parses a module's `source`: a directory relative to the caller, an OCI artifact or a directory
//! in a Git repository.

use std::path::{Component, Path, PathBuf};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RemoteModule {
    /// `oci://REGISTRY/NAME:TAG` or `oci://REGISTRY/NAME@sha256:DIGEST`, stored without the scheme.
    Oci(String),
    /// `git::URL?ref=REF`.
    Git {
        url: String,
        /// A branch, a tag or a commit.
        reference: String,
    },
}

/// The reason why a module's file cannot be loaded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ModuleLoadError {
    #[error("expected a directory, `oci://REGISTRY/NAME:TAG` or `git::URL//DIRECTORY?ref=TAG`")]
    UnknownScheme,
    #[error("expected `oci://REGISTRY/NAME:TAG` or `oci://REGISTRY/NAME@sha256:DIGEST`")]
    InvalidOciSource,
    #[error("expected `git::URL//DIRECTORY?ref=TAG`")]
    InvalidGitSource,
    #[error("the source has no tag or commit ({})", Self::InvalidGitSource)]
    NoGitReference,
    #[error("the directory is outside the repository")]
    OutsideRepository,
    /// A fetched module calls a local module outside its own root. Holds the `source`.
    #[error("{0} is outside the fetched repository or artifact")]
    OutsideFetchedRoot(String),
    #[error("the stack uses too many modules")]
    TooManyModules,
    /// Fetching or reading failed. Holds the message of the `ReadContext`'s function.
    #[error("{0}")]
    Unreadable(String),
}

const OCI: &str = "oci://";
const GIT: &str = "git::";

impl RemoteModule {
    /// Parses a source into a remote location and a directory in it. Returns `None` for a local
    /// directory.
    ///
    /// # Errors
    /// Fails if the source is invalid.
    pub fn parse(source: &str) -> Option<Result<(Self, PathBuf), ModuleLoadError>> {
        if let Some(reference) = source.strip_prefix(OCI) {
            return Some(parse_oci(reference).map(|remote| (remote, PathBuf::new())));
        }
        if let Some(rest) = source.strip_prefix(GIT) {
            return Some(parse_git(rest));
        }
        let is_url = source.split_once("://").is_some_and(|(scheme, _)| !scheme.contains('/'));
        is_url.then_some(Err(ModuleLoadError::UnknownScheme))
    }

    /// Returns the location as written in a stack, without the directory.
    pub fn name(&self) -> String {
        match self {
            Self::Oci(reference) => format!("{OCI}{reference}"),
            Self::Git { url, reference } => format!("{GIT}{url}?ref={reference}"),
        }
    }
}

fn parse_oci(reference: &str) -> Result<RemoteModule, ModuleLoadError> {
    let (registry, name) = reference.split_once('/').unwrap_or((reference, ""));
    let has_version = name.contains([':', '@']);
    if registry.is_empty() || !has_version {
        return Err(ModuleLoadError::InvalidOciSource);
    }
    Ok(RemoteModule::Oci(reference.to_owned()))
}

fn parse_git(rest: &str) -> Result<(RemoteModule, PathBuf), ModuleLoadError> {
    let (location, reference) = rest.rsplit_once("?ref=").ok_or(ModuleLoadError::NoGitReference)?;
    // The slashes after the scheme do not start a directory.
    let start = location.find("://").map_or(0, |at| at + 3);
    let (url, dir) = match location[start..].split_once("//") {
        Some((url, dir)) => (&location[..start + url.len()], dir),
        None => (location, ""),
    };
    // Git would interpret a leading `-` as an option.
    let is_option = url.starts_with('-') || reference.starts_with('-');
    if url.is_empty() || reference.is_empty() || is_option {
        return Err(ModuleLoadError::InvalidGitSource);
    }
    let is_inside = Path::new(dir).components().all(|part| matches!(part, Component::Normal(_)));
    if !is_inside {
        return Err(ModuleLoadError::OutsideRepository);
    }
    let remote = RemoteModule::Git { url: url.to_owned(), reference: reference.to_owned() };
    Ok((remote, dir.into()))
}
