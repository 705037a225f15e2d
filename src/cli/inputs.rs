//! Inputs of a stack from the command line, from files and from variables.

use std::path::{Path, PathBuf};

use clap::Args;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::exit::Failure;
use crate::stack::diagnostics::line_and_column;
use crate::stack::encoding;
use crate::stack::modules::GivenInput;

/// What a variable begins with that gives an input.
const VARIABLE: &str = "TSINFRA_INPUT_";

/// Values for the `[inputs]` of a stack.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Inputs")]
pub(super) struct InputOptions {
    /// Value for an input of the stack, in TOML or as plain text; may be repeated
    #[arg(long, global = true, value_name = "NAME=VALUE", value_parser = pair)]
    pub(super) set: Vec<(String, String)>,
    /// File with a line `NAME = VALUE` for each input; may be repeated
    #[arg(long, global = true, value_name = "FILE")]
    pub(super) inputs: Vec<PathBuf>,
}

fn pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.trim().is_empty() => {
            Ok((name.trim().to_owned(), value.trim().to_owned()))
        }
        _ => Err("write it as NAME=VALUE, such as nodes=5".to_owned()),
    }
}

impl InputOptions {
    /// All of them: what `--set` says wins over files, and files win over variables.
    pub(super) fn given(&self) -> Result<Vec<GivenInput>, Failure> {
        let variable = |(name, value): (String, String)| {
            let from = name.clone();
            let name = name.strip_prefix(VARIABLE)?.to_owned();
            Some(GivenInput { name, value, from, is_for_all: true })
        };
        let text = |it: std::ffi::OsString| it.into_string().ok();
        let variables = std::env::vars_os().filter_map(|(name, it)| Some((text(name)?, text(it)?)));
        let mut given: Vec<GivenInput> = variables.filter_map(variable).collect();
        given.sort_by(|one, other| one.name.cmp(&other.name));
        for file in &self.inputs {
            given.extend(of_file(file)?);
        }
        given.extend(self.set.iter().map(|(name, value)| GivenInput {
            name: name.clone(),
            value: value.clone(),
            from: format!("--set {name}"),
            is_for_all: false,
        }));
        Ok(given)
    }

    /// The same options as another command takes them.
    pub(super) fn words(&self) -> impl Iterator<Item = String> + '_ {
        let files =
            self.inputs.iter().map(|file| ["--inputs".to_owned(), file.display().to_string()]);
        let set =
            self.set.iter().map(|(name, value)| ["--set".to_owned(), format!("{name}={value}")]);
        files.chain(set).flatten()
    }
}

/// The inputs in a file, each with its value as it is written there.
fn of_file(path: &Path) -> Result<Vec<GivenInput>, Failure> {
    let shown = path.display().to_string();
    let bytes = super::source::bytes(path, crate::stack::FILE_BYTES_MAX as u64)?;
    let text = encoding::text(&bytes)
        .map_err(|_| Failure::new(format!("{shown} is not UTF-8 text"), "save it as UTF-8"))?;
    let table = DeTable::parse(&text).map_err(|error| {
        let line = error.span().map_or(1, |span| line_and_column(&text, span.start).0);
        let what = format!("{shown} is no TOML: {} in line {line}", error.message());
        Failure::new(what, "write a line `NAME = VALUE` for each input, texts in quotes")
    })?;
    let given = table.get_ref().iter().map(|(name, value)| GivenInput {
        name: name.get_ref().clone().into_owned(),
        value: in_one_piece(value, &text),
        from: shown.clone(),
        is_for_all: false,
    });
    Ok(given.collect())
}

/// A value as it would stand behind `=`. A table of dotted keys or under a header is spread over the file, and its own place is
/// only that of its name.
fn in_one_piece(value: &Spanned<DeValue<'_>>, text: &str) -> String {
    let is_spread = |value: &Spanned<DeValue<'_>>| {
        value.get_ref().is_table() && !text[value.span()].starts_with('{')
    };
    match value.get_ref() {
        DeValue::Table(table) if is_spread(value) => {
            let pairs = table.iter().map(|(key, value)| {
                format!("{} = {}", &text[key.span()], in_one_piece(value, text))
            });
            format!("{{ {} }}", pairs.collect::<Vec<String>>().join(", "))
        }
        DeValue::Array(items) if items.iter().any(is_spread) => {
            let items: Vec<String> = items.iter().map(|item| in_one_piece(item, text)).collect();
            format!("[{}]", items.join(", "))
        }
        _ => text[value.span()].to_owned(),
    }
}
