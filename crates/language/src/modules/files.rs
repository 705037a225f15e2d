//! Loads the files of all modules before expansion. The set of files does not depend on inputs.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use toml::de::DeTable;

use super::external_inputs::ExternalInput;
use super::source::RemoteModule;
use super::tree;
use crate::lookalikes::{self, normalize_toml};

/// The maximum number of distinct modules in a stack.
const FILES_MAX: usize = 1000;

/// The name of the file that defines a module in its directory.
pub const FILE: &str = "module.toml";

/// Everything that reading a stack needs besides its own file.
pub struct ReadContext<'a> {
    /// The base directory for relative module paths.
    pub dir: PathBuf,
    pub read: &'a dyn Fn(&Path) -> Result<String, String>,
    /// Fetches a remote module and returns its local directory, or an error message.
    pub fetch: &'a dyn Fn(&RemoteModule) -> Result<PathBuf, String>,
    /// The input values set outside the stack file, such as with `--set`. For duplicate names, the last value wins.
    pub inputs: Vec<ExternalInput>,
}

pub fn no_fetch(_: &RemoteModule) -> Result<PathBuf, String> {
    Err("fetching remote modules is not available here".to_owned())
}

impl ReadContext<'_> {
    /// Creates a context without files, network or inputs.
    pub fn none() -> ReadContext<'static> {
        let read: &dyn Fn(&Path) -> Result<String, String> =
            &|_| Err("modules require a stack that is read from a file".to_owned());
        ReadContext { dir: PathBuf::new(), read, fetch: &no_fetch, inputs: Vec::new() }
    }
}

#[derive(Clone, Debug, Default)]
pub struct ModuleFiles {
    /// The original and normalized text of each module, or an error message, by directory.
    files: BTreeMap<PathBuf, Result<[String; 2], String>>,
    /// The local directory that each remote module was downloaded to, or an error message.
    fetched: BTreeMap<RemoteModule, Result<PathBuf, String>>,
}

impl ModuleFiles {
    /// Loads all modules that the stack `text` uses, recursively.
    pub fn load(text: &str, context: &ReadContext<'_>) -> Self {
        let mut all = Self::default();
        let mut pending = sources(text, &context.dir);
        while let Some((from, source)) = pending.pop() {
            all.fetch(&source, context);
            let Ok(dir) = all.resolve_dir(&from, &source) else { continue };
            if all.files.contains_key(&dir) || all.files.len() == FILES_MAX {
                continue;
            }
            let read = (context.read)(&dir.join(FILE)).map(|text| {
                let normalized = normalize_toml(&text);
                pending.extend(sources(&normalized, &dir));
                [text, normalized]
            });
            all.files.insert(dir, read);
        }
        all
    }

    /// Downloads the module at `source` if it is a remote module that has not been downloaded yet.
    fn fetch(&mut self, source: &str, context: &ReadContext<'_>) {
        if let Some(Ok((remote, _))) = RemoteModule::parse(source)
            && !self.fetched.contains_key(&remote)
            && self.fetched.len() < FILES_MAX
        {
            let dir = (context.fetch)(&remote);
            self.fetched.insert(remote, dir);
        }
    }

    /// Resolves a module's directory. A local source is relative to the caller's directory `from`.
    ///
    /// # Errors
    /// Fails if the source is invalid, could not be fetched, or escapes from a fetched module.
    pub(super) fn resolve_dir(&self, from: &Path, source: &str) -> Result<PathBuf, String> {
        match RemoteModule::parse(source) {
            Some(Ok((remote, inner))) => match self.fetched.get(&remote) {
                Some(dir) => dir.clone().map(|dir| dir.join(inner)),
                None => Err("the stack uses too many modules".to_owned()),
            },
            Some(Err(reason)) => Err(reason),
            None => {
                let dir = tree::join_normalized(from, source);
                // A fetched module must not read files outside its own root.
                let mut roots = self.fetched.values().filter_map(|root| root.as_ref().ok());
                if roots.any(|root| from.starts_with(root) && !dir.starts_with(root)) {
                    Err(format!("{source} is outside the fetched repository or artifact"))
                } else {
                    Ok(dir)
                }
            }
        }
    }

    /// Returns the directory and original text of each loaded module.
    pub fn texts(&self) -> impl Iterator<Item = (&Path, &str)> {
        self.files.iter().filter_map(|(dir, file)| {
            let [text, _] = file.as_ref().ok()?;
            Some((dir.as_path(), text.as_str()))
        })
    }

    /// Returns the original and normalized text of the module in `dir`.
    ///
    /// # Errors
    /// Returns the reason why the file was not loaded.
    pub(super) fn get(&self, dir: &Path) -> Result<&[String; 2], &str> {
        match self.files.get(dir) {
            Some(Ok(texts)) => Ok(texts),
            Some(Err(reason)) => Err(reason),
            None => Err("the stack uses too many modules"),
        }
    }
}

/// Returns the `source` of each module call in a file, paired with the file's directory.
fn sources(text: &str, dir: &Path) -> Vec<(PathBuf, String)> {
    let (document, _) = DeTable::parse_recoverable(text);
    let modules = document.get_ref().get("module").and_then(|all| all.get_ref().as_table());
    let sources = modules.into_iter().flat_map(|modules| modules.values());
    let sources = sources.filter_map(|module| module.get_ref().get("source")?.get_ref().as_str());
    sources.map(|source| (dir.to_owned(), lookalikes::trim_invisible(source))).collect()
}
