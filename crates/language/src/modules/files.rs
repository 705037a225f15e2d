//! Loads the files of all modules before expansion. The set of files does not depend on inputs.

use std::collections::BTreeMap;
use std::error::Error;
use std::path::{Path, PathBuf};

use toml::de::DeTable;

use super::external_inputs::ExternalInput;
use super::source::{ModuleLoadError, RemoteModule};
use super::tree;
use crate::lookalikes::{self, normalize_toml};

/// The maximum number of distinct modules in a stack.
const FILES_MAX: usize = 1000;

/// The name of the file that defines a module in its directory.
pub const FILE: &str = "module.toml";

/// The result of a callback that loads a module. Its error is only displayed.
type Loaded<T> = Result<T, Box<dyn Error>>;

/// Everything that reading a stack needs besides its own file.
pub struct ReadContext<'a> {
    /// The base directory for relative module paths.
    pub dir: PathBuf,
    pub read: &'a dyn Fn(&Path) -> Loaded<String>,
    /// Fetches a remote module and returns its local directory.
    pub fetch: &'a dyn Fn(&RemoteModule) -> Loaded<PathBuf>,
    /// The input values set outside the stack file, such as with `--set`. For duplicate names, the
    /// last value wins.
    pub inputs: Vec<ExternalInput>,
}

pub fn no_fetch(_: &RemoteModule) -> Result<PathBuf, Box<dyn Error>> {
    Err("fetching remote modules is not available here".into())
}

impl ReadContext<'_> {
    /// Creates a context without files, network or inputs.
    pub fn none() -> ReadContext<'static> {
        let read = &|_: &Path| Err("modules require a stack that is read from a file".into());
        ReadContext { dir: PathBuf::new(), read, fetch: &no_fetch, inputs: Vec::new() }
    }
}

#[derive(Clone, Debug, Default)]
pub struct ModuleFiles {
    /// Each module's file, by directory.
    files: BTreeMap<PathBuf, Result<ModuleText, ModuleLoadError>>,
    /// The local directory that each remote module was downloaded to.
    fetched: BTreeMap<RemoteModule, Result<PathBuf, ModuleLoadError>>,
}

#[derive(Clone, Debug)]
pub(super) struct ModuleText {
    pub(super) original: String,
    /// The result of [`normalize_toml`], which has the same byte offsets.
    pub(super) normalized: String,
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
                ModuleText { original: text, normalized }
            });
            let read = read.map_err(|error| ModuleLoadError::Unreadable(error.to_string()));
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
            let dir = (context.fetch)(&remote)
                .map_err(|error| ModuleLoadError::Unreadable(error.to_string()));
            self.fetched.insert(remote, dir);
        }
    }

    /// Resolves a module's directory. A local source is relative to the caller's directory `from`.
    ///
    /// # Errors
    /// Fails if the source is invalid, could not be fetched, or escapes from a fetched module.
    pub(super) fn resolve_dir(
        &self,
        from: &Path,
        source: &str,
    ) -> Result<PathBuf, ModuleLoadError> {
        match RemoteModule::parse(source) {
            Some(Ok((remote, inner))) => match self.fetched.get(&remote) {
                Some(dir) => dir.clone().map(|dir| dir.join(inner)),
                None => Err(ModuleLoadError::TooManyModules),
            },
            Some(Err(reason)) => Err(reason),
            None => {
                let dir = tree::join_normalized(from, source);
                // A fetched module must not read files outside its own root.
                let mut roots = self.fetched.values().filter_map(|root| root.as_ref().ok());
                if roots.any(|root| from.starts_with(root) && !dir.starts_with(root)) {
                    Err(ModuleLoadError::OutsideFetchedRoot(source.to_owned()))
                } else {
                    Ok(dir)
                }
            }
        }
    }

    /// Returns the directory and original text of each loaded module.
    pub fn texts(&self) -> impl Iterator<Item = (&Path, &str)> {
        let files = self.files.iter();
        files.filter_map(|(dir, file)| Some((dir.as_path(), file.as_ref().ok()?.original.as_str())))
    }

    /// Returns the text of the module in `dir`, or the reason why the file was not loaded.
    pub(super) fn get(&self, dir: &Path) -> Result<&ModuleText, &ModuleLoadError> {
        self.files.get(dir).unwrap_or(&Err(ModuleLoadError::TooManyModules)).as_ref()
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
