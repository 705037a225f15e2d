//! The page of a module: what it is for, its inputs and its outputs, as its own file says them.

use toml::de::{DeTable, DeValue};

use super::tree::Node;

/// A page in Markdown of the module in a folder; `None` if its file is no TOML.
pub fn page(folder: &str, text: &str) -> Option<String> {
    let table = DeTable::parse(text).ok()?.into_inner();
    // A line for editors says nothing to readers.
    let about = text.lines().map_while(|line| line.strip_prefix('#'));
    let about = about.filter(|line| !line.starts_with(':')).map(str::trim);
    let about = about.collect::<Vec<&str>>().join(" ");
    let mut page = format!(
        "# {folder}\n\n{about}\n\n```toml\n[module.NAME]\nsource = \"../modules/{folder}\"\ninputs = {{ ... }}\n```\n"
    );
    let inputs = table.get("inputs").and_then(|inputs| inputs.get_ref().as_table());
    page.push_str("\n| Input | Type | Default | |\n|---|---|---|---|\n");
    // As they stand in the file, and not by their names.
    let mut inputs: Vec<_> = inputs.into_iter().flatten().collect();
    inputs.sort_by_key(|(name, _)| name.span().start);
    for (name, input) in inputs {
        let of = |key: &str| input.get_ref().get(key);
        let kind = of("type").and_then(|kind| kind.get_ref().as_str()).unwrap_or_default();
        let default = of("default").map_or_else(
            || "required".to_owned(),
            |value| format!("`{}`", text[value.span()].replace('|', "\\|")),
        );
        let bounds = [("min", "at least"), ("max", "at most"), ("allowed", "one of")];
        let bounds = bounds.into_iter().filter_map(|(key, words)| Some((words, of(key)?)));
        let bounds = bounds.map(|(words, value)| format!("{words} {}", shown(value, text)));
        let help = of("help").and_then(|help| help.get_ref().as_str()).map(str::to_owned);
        let notes: Vec<String> = help.into_iter().chain(bounds).collect();
        let name = name.get_ref();
        page.push_str(&format!("| `{name}` | {kind} | {default} | {} |\n", notes.join("; ")));
    }
    let outputs = table.get("outputs").and_then(|outputs| outputs.get_ref().as_table());
    let outputs: Vec<String> =
        outputs.into_iter().flatten().map(|(name, _)| format!("`{}`", name.get_ref())).collect();
    if !outputs.is_empty() {
        page.push_str(&format!("\nOutputs: {}.\n", outputs.join(", ")));
    }
    Some(page)
}

/// A bound as a sentence has it.
fn shown(value: &Node<'_>, text: &str) -> String {
    match value.get_ref() {
        DeValue::Array(items) => {
            let items =
                items.iter().map(|item| format!("`{}`", &text[item.span()].trim_matches('"')));
            items.collect::<Vec<String>>().join(", ")
        }
        _ => text[value.span()].trim_matches('"').to_owned(),
    }
}
