//! Edits a stack: the common changes, and any key of the language's key table.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tsinfra::language::keys::{self, Key, ValueType};

use super::dice::Dice;
use super::stacks::{self, names, parse};

/// The keys that make a different stack, or that need other files or a foreign cluster.
const SKIPPED: [&str; 7] =
    ["target", "name", "namespace", "module", "inputs", "moved", "inherited"];

/// A key at one place in a document.
struct Place {
    path: Vec<String>,
    /// The path without the user's names.
    title: String,
    key: Key,
    /// The tables on the path that must be added first, by the length of their path.
    missing: Vec<(usize, Vec<Key>)>,
}

fn at<'a>(document: &'a mut Value, path: &[String]) -> &'a mut Value {
    path.iter().fold(document, |value, name| {
        if !value.is_object() {
            *value = json!({});
        }
        &mut value[name]
    })
}

fn collect(table: &Value, keys: Vec<Key>, parent: Option<&Place>, found: &mut Vec<Place>) {
    let mut missing = parent.map(|parent| parent.missing.clone()).unwrap_or_default();
    let prefix = parent.map_or(&[][..], |parent| &parent.path);
    if table.is_null() {
        missing.push((prefix.len(), keys.clone()));
    }
    for key in keys.into_iter().filter(|key| !SKIPPED.contains(&key.name)) {
        let title = format!("{}.{}", parent.map_or("", |parent| &parent.title), key.name);
        let mut place = Place {
            path: [prefix, &[key.name.to_owned()]].concat(),
            title,
            key,
            missing: missing.clone(),
        };
        match key.value_type {
            ValueType::Table(inner) => collect(&table[key.name], inner(), Some(&place), found),
            ValueType::Named(_, inner) => {
                let databases = ["load0", "root.load0", "fresh"].map(str::to_owned);
                for name in
                    if key.name == "database" { databases.into() } else { names(&table[key.name]) }
                {
                    place.path.push(name.clone());
                    collect(&table[key.name][name], inner(), Some(&place), found);
                    place.path.pop();
                }
            }
            _ => found.push(place),
        }
    }
}

fn places(document: &Value) -> Vec<Place> {
    let mut found = Vec::new();
    collect(document, keys::stack(), None, &mut found);
    found
}

fn value_for(dice: &mut Dice, key: &Key) -> Value {
    let example = toml::from_str::<Value>(&format!("value = {}", key.example))
        .map(|table| table["value"].clone());
    match key.value_type {
        ValueType::Bool => json!(dice.one_in(2)),
        ValueType::Keyword(words) => json!(dice.pick(words())),
        ValueType::Number(least, most) | ValueType::OddNumber(least, most)
            if example.is_err() || dice.one_in(2) =>
        {
            json!(dice.pick(least..=most.min(least + 4)))
        }
        _ => example.unwrap_or_default(),
    }
}

fn set_key(dice: &mut Dice, document: &mut Value, place: &Place) -> String {
    for (length, keys) in &place.missing {
        // Some optional keys are valid only together.
        let adds_options = keys.len() < 9 && dice.one_in(2);
        for key in keys {
            if key.is_required || adds_options && dice.one_in(2) {
                let path = [&place.path[..*length], &[key.name.to_owned()]].concat();
                *at(document, &path) = value_for(dice, key);
            }
        }
    }
    *at(document, &place.path) = value_for(dice, &place.key);
    let changed =
        &place.path[..place.missing.first().map_or(place.path.len(), |(length, _)| *length)];
    format!("{} = {}", changed.join("."), at(document, changed))
}

fn common_edit(dice: &mut Dice, document: &mut Value) -> String {
    let name = dice.pick(names(&document["cluster"]));
    let cluster = document["cluster"][&name].clone();
    let pool = dice.pick(names(&cluster["pool"]));
    let nodes = cluster["pool"][&pool]["nodes"].as_i64().unwrap();
    let (key, value) = match dice.below(9) {
        0..=2 => {
            (format!("pool.{pool}.nodes"), json!((nodes + dice.pick([-2, -1, 1, 2, 3])).min(12)))
        }
        3 => (format!("pool.{pool}.resources.memory"), json!(dice.pick(["5Gi", "6Gi"]))),
        4 => (format!("pool.{pool}.storage.size"), json!("150Gi")),
        5 => {
            ("version".to_owned(), json!(stacks::versions(cluster["engine"].as_str().unwrap())[1]))
        }
        6 => dice.pick(
            [("database.load0.replica", 1), ("database.load0.replica", 3), ("kaiwudb.replicas", 5)]
                .map(|(key, count)| (key.to_owned(), json!(count))),
        ),
        7 => ("pool.added".to_owned(), stacks::random_pool(dice, document, "storage", 2)),
        _ => {
            let mut pools = cluster["pool"].clone();
            let removed = pools.as_object_mut().unwrap().remove(&pool).unwrap();
            if dice.one_in(2) {
                pools["fresh"] = stacks::random_pool(
                    dice,
                    document,
                    removed["role"].as_str().unwrap(),
                    nodes as usize,
                );
            }
            ("pool".to_owned(), pools)
        }
    };
    let path = format!("cluster.{name}.{key}");
    *at(document, &Vec::from_iter(path.split('.').map(str::to_owned))) = value.clone();
    format!("{path} = {value}")
}

/// Makes one valid edit, and describes it.
pub(super) fn edit(dice: &mut Dice, document: &mut Value) -> String {
    let places = if dice.one_in(3) { places(document) } else { Vec::new() };
    loop {
        let mut edited = document.clone();
        let description = match dice.any(&places) {
            Some(place) => set_key(dice, &mut edited, place),
            None => common_edit(dice, &mut edited),
        };
        if edited != *document && parse(&edited).is_ok() {
            *document = edited;
            return description;
        }
    }
}

#[test]
#[ignore = ".ci/run fast"]
fn edits_reach_the_key_table() {
    let mut all = BTreeSet::new();
    let mut reached = BTreeSet::new();
    let dice = &mut Dice::new(0);
    for _ in 0..60 {
        let document = stacks::random(dice);
        for place in places(&document) {
            if !reached.contains(&place.title) {
                let mut edited = document.clone();
                set_key(dice, &mut edited, &place);
                if edited != document && parse(&edited).is_ok() {
                    reached.insert(place.title.clone());
                }
            }
            all.insert(place.title);
        }
    }
    assert_eq!(Vec::from_iter(&all - &reached), [""; 0], "of {} keys", all.len());
}
