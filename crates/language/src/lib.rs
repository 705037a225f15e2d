//! The stack language: parses and validates a stack file.
//!
//! The result is a [`Stack`] with all defaults filled in and all names resolved. The Rust items of
//! this crate are internal. Any release may change or remove them.

mod names;
pub mod encoding;
mod lookalikes;
pub mod diagnostics;
mod findings;
pub mod keys;
pub mod formatter;
mod reader;
pub mod syntax;
pub mod modules;
pub mod check;

use std::collections::BTreeSet;

use diagnostics::Sources;
pub use diagnostics::{Label, StackError, StackErrors};
use findings::ErrorLog;
pub use lookalikes::normalize_toml;
use modules::ModuleFiles;
pub use modules::ReadContext;
use toml::de::DeTable;
use tsinfra_model::stack::Stack;

/// The size limit of a stack file, in bytes. Even a stack with 1,000 volumes uses only about 10% of
/// the limit, so a larger file is probably the wrong file, such as a disk image.
pub const FILE_BYTES_MAX: usize = 1024 * 1024;

/// Parses a stack without modules or external inputs, or returns all of its errors. `file_name` is
/// only for display.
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
            "the file was saved as CSV: its lines are quoted, and the quotes inside them are \
             doubled",
        );
        let help = "this happens when a spreadsheet saves the file. Restore the previous version \
                    and edit it in a text editor";
        return Err(file_error(file_name, error.help(help)));
    }
    let (findings, mut sources) = (ErrorLog::default(), Sources::new(file_name, text));
    let normalized = normalize_toml(text);
    let recovered = syntax::recover_syntax(&normalized, &findings);
    let (document, _) = DeTable::parse_recoverable(&recovered);
    let (mut entries, mut module_names) = (document.into_inner(), BTreeSet::new());
    let input_names = modules::input_names(&context.inputs, &entries);
    let mut output_hosts = Default::default();
    let files;
    if modules::needs_expansion(&entries, &recovered) || !context.inputs.is_empty() {
        files = ModuleFiles::load(&recovered, context);
        (entries, module_names, output_hosts) =
            modules::expand(entries, context, &files, &mut sources, &findings);
    }
    let mut stack = syntax::read(&entries, &findings);
    stack.modules = module_names;
    stack.inputs = input_names;
    stack.output_hosts = output_hosts;
    check::check(&stack, &findings);
    let errors = findings.into_errors();
    if errors.is_empty() { Ok(stack) } else { Err(StackErrors::from_sources(sources, errors)) }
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
        .help(
            "check that this is the stack's TOML file. If the file is correct, split the stack \
             into several stacks",
        )
}

fn invalid_utf8(file_name: &str, bytes: &[u8], valid: usize) -> StackErrors {
    // Replacement characters only follow the valid prefix, so `valid` is the same offset in `bytes`
    // and `text`.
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
