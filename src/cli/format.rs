//! `tsinfra fmt`.

use std::path::{Path, PathBuf};

use clap::Args;

use super::exit::{Exit, Failure};
use super::screen::Screen;
use super::{source, written};
use crate::stack::layout::{ENTRIES_MAX, NotLaidOut, laid_out};

pub(super) const EXAMPLES: &str = "\
Examples:
  tsinfra fmt                       lays out stack.toml, and names it if anything has changed
  tsinfra fmt --check stacks/*.toml in a pipeline
  tsinfra fmt - < stack.toml        for an editor
What a file says stays the same, comments and the order of its keys included.";

/// Options of `fmt`.
#[derive(Debug, Args)]
pub(super) struct FormatOptions {
    /// Stack files and files of modules; `-` is standard input, and prints the result
    #[arg(value_name = "FILE", env = "TSINFRA_STACK", default_value = "stack.toml")]
    files: Vec<PathBuf>,
    /// Change nothing, and exit 2 if a file would be laid out anew
    #[arg(long)]
    check: bool,
}

/// Lays out files, and names those that have changed. One that cannot be read keeps no other from it.
pub(super) fn run(options: &FormatOptions, screen: &Screen) -> Result<Exit, Failure> {
    let mut exit = Exit::Done;
    for file in &options.files {
        match lay_out(file, options.check, screen) {
            Ok(true) if options.check && exit == Exit::Done => exit = Exit::Changes,
            Ok(_) => {}
            Err(failure) => {
                screen.failure(&failure);
                exit = Exit::Error;
            }
        }
    }
    Ok(exit)
}

/// Whether a file was, or is to be, laid out anew.
fn lay_out(file: &Path, is_check: bool, screen: &Screen) -> Result<bool, Failure> {
    let (shown, is_input) = (file.display(), file == Path::new("-"));
    let bytes = source::given(file)?;
    let text = std::str::from_utf8(&bytes).map_err(|_| {
        Failure::new(
            format!("{shown} is not UTF-8 text"),
            "save the file as UTF-8, then lay it out",
        )
    })?;
    let (mark, text) = text.strip_prefix('\u{feff}').map_or(("", text), |text| ("\u{feff}", text));
    let new = laid_out(text).map_err(|why| match why {
        NotLaidOut::Unsound => {
            let help = format!("`tsinfra validate {shown}` says where");
            Failure::new(format!("{shown} is not sound TOML, and stays as it is"), help)
        }
        NotLaidOut::OtherSigns(line) => Failure::new(
            format!("{shown} has signs in line {line} that are not TOML's, and stays as it is"),
            "other commands read it; for `fmt`, type plain signs for curly quotes, full-width signs \
             and the like",
        ),
        NotLaidOut::Newer(line) => Failure::new(
            format!("{shown} has TOML in line {line} that `fmt` cannot read, and stays as it is"),
            "other commands read it; `fmt` knows TOML 1.0, where `{ ... }` stands in one line and \
             has no comma at its end",
        ),
        NotLaidOut::Altered => Failure::plain(format!(
            "{shown} might say something else in another layout, and stays as it is"
        )),
        NotLaidOut::TooMany => Failure::plain(format!(
            "{shown} has a list or table of more than {ENTRIES_MAX} entries, or many large ones, and \
             stays as it is"
        )),
    })?;
    let is_new = new != text;
    match (is_check, is_input) {
        (false, true) => screen.print(&new),
        (false, false) if is_new => {
            let failed = |error| Failure::plain(format!("{shown} cannot be written: {error}"));
            let target = file.canonicalize().map_err(failed)?;
            let allowed = target.metadata().map_err(failed)?.permissions();
            written::replace(&target, (mark.to_owned() + &new).as_bytes(), Some(allowed))
                .map_err(failed)?;
        }
        _ => {}
    }
    if is_new && (is_check || !is_input) {
        screen.line(&shown.to_string());
    }
    Ok(is_new)
}
