//! Generates a module's reference page from its file: the description, inputs and outputs.

use toml::de::{DeTable, DeValue};
use tsinfra_model::wording::escape_untrusted;

use super::tree::TomlNode;

/// Returns the Markdown page for the module in `dir`, or `None` if its file is not valid TOML.
pub fn reference_page(dir: &str, text: &str) -> Option<String> {
    let table = DeTable::parse(text).ok()?.into_inner();
    // Skip editor directives, which start with `#:`.
    let description = text.lines().map_while(|line| line.strip_prefix('#'));
    let description = description.filter(|line| !line.starts_with(':')).map(str::trim);
    let description = description.collect::<Vec<&str>>().join(" ");
    let mut page = format!(
        "# {dir}\n\n{description}\n\n```toml\n[module.NAME]\nsource = \
         \"../modules/{dir}\"\ninputs = {{ ... }}\n```\n"
    );
    let inputs = table.get("inputs").and_then(|inputs| inputs.get_ref().as_table());
    page.push_str("\n| Input | Type | Default | |\n|---|---|---|---|\n");
    // List the inputs in file order rather than by name.
    let mut inputs: Vec<_> = inputs.into_iter().flatten().collect();
    inputs.sort_by_key(|(name, _)| name.span().start);
    for (name, input) in inputs {
        let get = |key: &str| input.get_ref().get(key);
        let kind = get("type").and_then(|kind| kind.get_ref().as_str()).unwrap_or_default();
        let default = get("default")
            .map_or_else(|| "required".to_owned(), |value| format!("`{}`", &text[value.span()]));
        let bounds = [("min", "at least"), ("max", "at most"), ("allowed", "one of")];
        let bounds = bounds.into_iter().filter_map(|(key, phrase)| Some((phrase, get(key)?)));
        let bounds =
            bounds.map(|(phrase, value)| format!("{phrase} {}", format_constraint(value, text)));
        let help = get("help").and_then(|help| help.get_ref().as_str()).map(str::to_owned);
        let notes: Vec<String> = help.into_iter().chain(bounds).collect();
        let cells = [format!("`{}`", name.get_ref()), kind.to_owned(), default, notes.join("; ")];
        page.push_str(&format!("| {} |\n", cells.map(|cell| escape_cell(&cell)).join(" | ")));
    }
    let outputs = table.get("outputs").and_then(|outputs| outputs.get_ref().as_table());
    let outputs: Vec<String> =
        outputs.into_iter().flatten().map(|(name, _)| format!("`{}`", name.get_ref())).collect();
    if !outputs.is_empty() {
        page.push_str(&format!("\nOutputs: {}.\n", outputs.join(", ")));
    }
    Some(page)
}

/// Escapes text for a Markdown table cell. A `|` or a newline would end the cell, and a `<` outside
/// code would start HTML.
fn escape_cell(text: &str) -> String {
    let line = text.lines().map(str::trim).collect::<Vec<&str>>().join(" ").replace('|', "\\|");
    let parts = line.split('`').zip([false, true].into_iter().cycle());
    let parts = parts
        .map(|(part, is_code)| if is_code { part.to_owned() } else { part.replace('<', "&lt;") });
    escape_untrusted(&parts.collect::<Vec<String>>().join("`"))
}

/// Formats a `min`, `max` or `allowed` value for use in a sentence.
fn format_constraint(value: &TomlNode<'_>, text: &str) -> String {
    match value.get_ref() {
        DeValue::Array(items) => {
            let items =
                items.iter().map(|item| format!("`{}`", text[item.span()].trim_matches('"')));
            items.collect::<Vec<String>>().join(", ")
        }
        _ => text[value.span()].trim_matches('"').to_owned(),
    }
}
