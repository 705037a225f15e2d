//! Input from the command line, files, registries and the terminal.

pub(crate) mod confirm;
pub(crate) mod compat_args;
pub(crate) mod file;
pub(crate) mod inputs;
pub(crate) mod verbosity;
pub(crate) mod modules;
pub(crate) mod saved;
pub(crate) mod saved_request;
pub(crate) mod source;
pub(crate) mod stale_sources;
