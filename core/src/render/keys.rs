//! Keys of stacks in words: what a value is, and the tables of docs/stack.md.

use crate::stack::language::{Key, Shape};

/// What a value is.
pub fn shape(shape: Shape) -> String {
    match shape {
        Shape::Text => "text".to_owned(),
        Shape::Flag => "`true` or `false`".to_owned(),
        Shape::Number(least, most) => format!("number from {least} to {most}"),
        Shape::NumberOr(_, word) => format!("number, or `\"{word}\"`"),
        Shape::Bytes => "amount of bytes, such as `\"200Gi\"`".to_owned(),
        Shape::Processors => "amount of processors, such as `\"4\"` or `\"500m\"`".to_owned(),
        Shape::Time => "length of time, such as `\"90s\"` or `\"15m\"`".to_owned(),
        Shape::Days => "whole days, such as `\"90d\"`".to_owned(),
        Shape::Word(words) => {
            let words: Vec<String> = words().iter().map(|word| format!("`\"{word}\"`")).collect();
            match words.split_last() {
                Some((last, before)) if !before.is_empty() => {
                    format!("{} or {last}", before.join(", "))
                }
                _ => words.concat(),
            }
        }
        Shape::List(of) if of.keys().is_some() => "list of tables".to_owned(),
        Shape::List(_) => "list of texts".to_owned(),
        Shape::Pairs => "table of names and values".to_owned(),
        Shape::Table(_) | Shape::OfEngine(_) => "table".to_owned(),
        Shape::Named(name, _) => format!("table for each {name}, a name of your own"),
        Shape::Tables(_) => "tables, each under a header in double brackets".to_owned(),
        Shape::Any => "any value".to_owned(),
    }
}

/// The keys of a table in Markdown.
pub fn page(keys: &[Key]) -> String {
    let mut page = "| Key | Value | Meaning | Default |\n|---|---|---|---|\n".to_owned();
    for key in keys {
        let value = match (key.example, key.shape) {
            // Words are examples themselves.
            ("", _) | (_, Shape::Word(_) | Shape::Flag) => shape(key.shape),
            (example, of) => format!("{}: `{example}`", brief(of)),
        };
        let only = key.engine.map_or_else(String::new, |it| format!(" Only for {}.", it.title()));
        let default = if key.is_required { "required" } else { key.default };
        let cells = [value, format!("{}{only}", key.about), default.to_owned()];
        let cells = cells.map(|cell| cell.replace('|', "\\|")).join(" | ");
        page.push_str(&format!("| `{}` | {cells} |\n", key.name));
    }
    page
}

/// What a value is, beside an example of one.
fn brief(of: Shape) -> String {
    match of {
        Shape::Bytes | Shape::Processors => "amount".to_owned(),
        Shape::Time => "time".to_owned(),
        Shape::Days => "days".to_owned(),
        Shape::Pairs => "table".to_owned(),
        of => shape(of),
    }
}
