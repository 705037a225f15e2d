//! Parses and validates a stack file.
//!
//! A [`Stack`] is valid by construction, with all defaults filled in and all names resolved, so later modules do not validate it
//! again. The submodules, from the lowest layer up:
//!
//! - `addresses`, `model`, `moves`, `quantity`, `duration`, `names`: the data model and individual values.
//! - `modules`: expansion of modules and inputs.
//! - `diagnostics`, `findings`: errors and their locations.
//! - `encoding`, `lookalikes`: file encodings and typographic characters.
//! - `formatter`: the canonical file format.
//! - `reader`, `syntax`: typed access to TOML values, and parsing of each table.
//! - `check`: validation across tables.

pub mod check;
pub mod diagnostics;
pub mod duration;
pub mod encoding;
mod findings;
pub mod language;
pub mod formatter;
mod model;
pub mod modules;
mod moves;
mod names;
pub mod nearest;
pub mod addresses;
pub mod quantity;
mod reader;
mod lookalikes;
pub mod syntax;

use std::collections::BTreeSet;

use diagnostics::Sources;
use findings::ErrorLog;
use modules::ModuleFiles;
use toml::de::DeTable;

pub use diagnostics::{Label, StackError, StackErrors};
pub use model::Maintenance;
pub(crate) use model::POOL_NAME_MAX;
pub use model::ResourceBounds;
pub use model::Spread;
pub use model::TlsSource;
pub use model::backup::{
    BackupRequest, BackupSpec, DatabaseRestore, Repository, RestoreSource, Retention,
};
pub use model::network::{AllowedSources, Discovery, Metrics, TrafficSource};
pub use model::pod_patch::PodPatch;
pub use model::schedule::{CronSchedule, MaintenanceWindow, local_time};
pub use model::unattended::{Repair, Unattended};
pub use model::{
    Cluster, Expose, ExposeKind, HELPER_IMAGE, Image, LocalVolume, PodIdentity, PodOptions, Pool,
    PrepareMode, Reclaim, Recycle, RequestedOperation, RunAsUser, Stack, Storage, Target, Tier,
    TierKind, Toleration, VolumeBindingMode, is_within,
};
pub use modules::ReadContext;
pub use moves::ResourceMove;

/// The size limit of a stack file, in bytes. Even a stack with 1,000 volumes uses only about 10% of the limit, so a larger file
/// is probably the wrong file, such as a disk image.
pub const FILE_BYTES_MAX: usize = 1024 * 1024;

/// Parses a stack without modules or external inputs, or returns all of its errors. `file_name` is only for display.
pub fn read(file_name: &str, text: &str) -> Result<Stack, StackErrors> {
    read_with(file_name, text, &ReadContext::none())
}

pub fn read_with(
    file_name: &str,
    text: &str,
    context: &ReadContext<'_>,
) -> Result<Stack, StackErrors> {
    if text.len() > FILE_BYTES_MAX {
        return Err(file_error(file_name, too_large(text.len())));
    }
    if encoding::is_csv(text) {
        let error = StackError::new(
            "the file was saved as CSV: its lines are quoted, and the quotes inside them are doubled",
        );
        let help = "this happens when a spreadsheet saves the file. Restore the previous version and edit it in a text \
             editor";
        return Err(file_error(file_name, error.help(help)));
    }
    let (mut findings, mut sources) = (ErrorLog::default(), Sources::new(file_name, text));
    let normalized = normalize_toml(text);
    let recovered = syntax::recover_syntax(&normalized, &mut findings);
    let (document, _) = DeTable::parse_recoverable(&recovered);
    let (mut entries, mut module_names) = (document.into_inner(), BTreeSet::new());
    let input_names = modules::input_names(&context.inputs, &entries);
    let mut output_hosts = Default::default();
    let files;
    if modules::needs_expansion(&entries, &recovered) || !context.inputs.is_empty() {
        files = ModuleFiles::load(&recovered, context);
        (entries, module_names, output_hosts) =
            modules::expand(entries, context, &files, &mut sources, &mut findings);
    }
    let mut stack = syntax::read(&entries, &mut findings);
    stack.modules = module_names;
    stack.inputs = input_names;
    stack.output_hosts = output_hosts;
    check::check(&stack, &mut findings);
    let errors = findings.into_errors();
    if errors.is_empty() { Ok(stack) } else { Err(StackErrors::from_sources(sources, errors)) }
}

/// Removes a Markdown fence and replaces typographic characters in a stack, module or inputs file. Preserves all byte
/// offsets.
pub fn normalize_toml(text: &str) -> String {
    lookalikes::normalize(&lookalikes::strip_fence(text)).into_owned()
}

pub fn read_bytes(file_name: &str, bytes: &[u8]) -> Result<Stack, StackErrors> {
    read_bytes_with(file_name, bytes, &ReadContext::none())
}

pub fn read_bytes_with(
    file_name: &str,
    bytes: &[u8],
    context: &ReadContext<'_>,
) -> Result<Stack, StackErrors> {
    if bytes.len() > FILE_BYTES_MAX {
        return Err(file_error(file_name, too_large(bytes.len())));
    }
    match encoding::decode(bytes) {
        Ok(text) => read_with(file_name, &text, context),
        Err(valid) => Err(invalid_utf8(file_name, bytes, valid)),
    }
}

/// Wraps an error about the whole file, which is shown without a source excerpt.
fn file_error(file_name: &str, error: StackError) -> StackErrors {
    StackErrors::new(file_name, "", vec![error])
}

fn too_large(bytes: usize) -> StackError {
    StackError::new(format!("the file is too large: {bytes} bytes (the limit is {FILE_BYTES_MAX})"))
        .help("check that this is the stack's TOML file. If the file is correct, split the stack into several stacks")
}

fn invalid_utf8(file_name: &str, bytes: &[u8], valid: usize) -> StackErrors {
    // Replacement characters only follow the valid prefix, so `valid` is the same offset in `bytes` and `text`.
    let text = String::from_utf8_lossy(bytes);
    let end = text[valid..].chars().next().map_or(valid, |c| valid + c.len_utf8());
    let error = StackError::new("the file is not valid UTF-8")
        .label(valid..end, format!("invalid byte {:#04x}", bytes[valid]))
        .help("save the file as UTF-8, or check that this is the stack's TOML file");
    StackErrors::new(file_name, &text, vec![error])
}

/// Returns whether `name` is a DNS label (RFC 1123), as required for a namespace.
pub fn is_dns_label(name: &str) -> bool {
    names::dns_label(name).is_ok()
}
