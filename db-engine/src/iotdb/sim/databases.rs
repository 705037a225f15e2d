//! The databases of a simulated cluster and their TTL. Each database has one TTL; rules for other
//! paths are not simulated.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::IotdbSim;
use super::errors::refused;
use crate::engine::Topology;
use crate::engine::database_option::ttl_ms;
use crate::iotdb::databases::is_tree_model;
use crate::statement::{Answer, SqlDialect};

/// Parses a statement that creates a database or sets its TTL into the database, whether to create
/// it, and the TTL.
fn parse<'a>(words: &[&'a str]) -> Option<(&'a str, bool, Option<u64>)> {
    let upper: Vec<String> = words.iter().map(|word| word.to_uppercase()).collect();
    let upper: Vec<&str> = upper.iter().map(String::as_str).collect();
    let ms = |text: &str| match text.trim_matches('\'') {
        "INF" => Some(u64::MAX),
        number => number.parse::<u64>().ok(),
    };
    let property = |text: &str| ms(text.strip_prefix("TTL=")?);
    match *upper {
        ["CREATE", "DATABASE", _] => Some((words[2], true, None)),
        ["CREATE", "DATABASE", _, "WITH", ttl] => Some((words[2], true, Some(property(ttl)?))),
        ["SET", "TTL", "TO", _, ttl] => Some((words[3], false, Some(ms(ttl)?))),
        ["ALTER", "DATABASE", _, "SET", "PROPERTIES", ttl] => {
            Some((words[2], false, Some(property(ttl)?)))
        }
        _ => None,
    }
}

pub(super) fn is_change(upper: &str) -> bool {
    !upper.starts_with("SHOW") && parse(&upper.split(' ').collect::<Vec<_>>()).is_some()
}

impl IotdbSim {
    /// Runs a statement that creates a database or sets its TTL, or returns `None` for other
    /// statements.
    pub(super) fn define_database(
        &mut self,
        dialect: SqlDialect,
        words: &[&str],
    ) -> Option<Answer> {
        let (quoted, creates, ttl) = parse(words)?;
        let name = quoted.replace(['`', '"'], "");
        if dialect.is_default() != is_tree_model(&name) {
            let expected = if dialect.is_default() { "ROOT" } else { "<EOF>" };
            return Some(refused(
                700,
                format!("line 1:16 mismatched input '{name}' expecting {expected}"),
            ));
        }
        match (creates, self.databases.contains(&name)) {
            (true, false) => self.databases.push(name.clone()),
            (true, true) => {
                return Some(refused(501, format!("{name} has already been created as database")));
            }
            (false, false) if !dialect.is_default() => {
                return Some(refused(500, format!("Database {name} doesn't exist")));
            }
            (false, _) => {}
        }
        self.ttls.extend(ttl.map(|ms| (name, ms)));
        Some(Answer::Accepted)
    }

    pub(crate) fn restore_database(&mut self, name: &str) {
        if !self.databases.iter().any(|database| database == name) {
            self.databases.push(name.to_owned());
        }
    }

    /// Puts the databases that have regions first, because regions refer to them by index, and
    /// keeps the other databases.
    pub(super) fn list_databases_first(&mut self, first: Vec<String>) {
        let mut others = std::mem::replace(&mut self.databases, first);
        let listed: BTreeSet<&String> = self.databases.iter().collect();
        others.retain(|name| !listed.contains(name));
        self.databases.extend(others);
    }

    pub(super) fn adopt_databases(&mut self, observed: &Topology) {
        let known = std::mem::replace(
            &mut self.databases,
            observed.database_options.keys().cloned().collect(),
        );
        self.list_databases_first(known);
        let ttls = observed
            .database_options
            .iter()
            .filter_map(|(name, options)| Some((name.clone(), ttl_ms(options)?)));
        self.ttls.extend(ttls);
        self.group_counts.extend(observed.group_counts.clone());
    }
}

fn ttl_cell(ms: Option<&u64>) -> Value {
    let finite = ms.filter(|ms| **ms < i64::MAX.unsigned_abs());
    json!(finite.map_or_else(|| "INF".to_owned(), u64::to_string))
}

/// The rows of `SHOW ALL TTL`.
pub(super) fn rules(sim: &IotdbSim, _: u64) -> Vec<Vec<Value>> {
    let own = sim.ttls.iter().filter(|(name, _)| is_tree_model(name)).flat_map(|(name, ms)| {
        [name.clone(), format!("{name}.**")].map(|path| vec![json!(path), ttl_cell(Some(ms))])
    });
    std::iter::once(vec![json!("root.**"), ttl_cell(None)]).chain(own).collect()
}

/// The rows of `SHOW DATABASES` in the table dialect.
pub(super) fn table_databases(sim: &IotdbSim) -> Vec<Vec<Value>> {
    let (schema, data) = (sim.bootstrap.schema_replication, sim.bootstrap.data_replication);
    let system =
        vec![json!("information_schema"), ttl_cell(None), Value::Null, Value::Null, Value::Null];
    let own = sim.databases.iter().filter(|name| !is_tree_model(name)).map(|name| {
        vec![
            json!(name),
            ttl_cell(sim.ttls.get(name)),
            json!(schema),
            json!(data),
            json!(604_800_000),
        ]
    });
    std::iter::once(system).chain(own).collect()
}
