//! The databases of a simulated KaiwuDB cluster. They receive no writes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::KaiwudbSim;
use super::statements::syntax_error;
use crate::engine::ObservedDatabase;
use crate::kaiwudb::compute::UNCONSTRAINED;
use crate::kaiwudb::databases::{BUILT_IN, MINUTES_PER_DAY};
use crate::kaiwudb::pools;
use crate::statement::{Answer, sqlstate};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KaiwudbDatabase {
    is_relational: bool,
    keep_days: u32,
    /// The replica count of the database's own zone, if it has one.
    replicas: Option<u32>,
}

pub(super) fn from_observed(
    observed: &BTreeMap<String, ObservedDatabase>,
) -> BTreeMap<String, KaiwudbDatabase> {
    let database = |observed: &ObservedDatabase| KaiwudbDatabase {
        is_relational: observed.is_relational,
        keep_days: observed.keep_days.unwrap_or(0),
        replicas: (!observed.inherits_replicas).then_some(observed.replicas),
    };
    observed.iter().map(|(name, observed)| (name.clone(), database(observed))).collect()
}

impl KaiwudbSim {
    /// Simulates `CREATE [TS] DATABASE "name" [RETENTIONS 90d]`.
    pub(super) fn create_database(&mut self, text: &str) -> Answer {
        let (kind, rest) = text.split_once("DATABASE ").unwrap_or((text, ""));
        let (name, retentions) = rest.split_once(" RETENTIONS ").unwrap_or((rest, "0d"));
        let name = name.trim_matches('"');
        let Some(keep_days) = days(retentions) else { return syntax_error() };
        if self.databases.contains_key(name) {
            return Answer::Refused {
                code: sqlstate("42P04"),
                message: format!("database \"{name}\" already exists"),
            };
        }
        let is_relational = kind == "CREATE ";
        if !is_relational && !self.dialect().has_time_series {
            return syntax_error();
        }
        let database = KaiwudbDatabase { is_relational, keep_days, replicas: None };
        self.databases.insert(name.to_owned(), database);
        Answer::Accepted
    }

    pub(crate) fn loaded_ranges(&self) -> (u64, u64) {
        (self.data_ranges, self.bytes_each)
    }

    pub(crate) fn restore_database(&mut self, name: &str, is_relational: bool) {
        if !BUILT_IN.contains(&name) {
            let database = KaiwudbDatabase { is_relational, keep_days: 0, replicas: None };
            self.databases.entry(name.to_owned()).or_insert(database);
        }
    }

    /// Simulates `ALTER TS DATABASE "name" SET RETENTIONS = 90d`.
    pub(super) fn set_retentions(&mut self, text: &str) -> Answer {
        let arguments = text.strip_prefix("ALTER TS DATABASE ");
        let arguments = arguments.and_then(|arguments| arguments.split_once(" SET RETENTIONS = "));
        let Some((name, days)) =
            arguments.and_then(|(name, retention)| Some((name, days(retention)?)))
        else {
            return syntax_error();
        };
        let Some(database) = self.databases.get_mut(name.trim_matches('"')) else {
            return missing(name);
        };
        database.keep_days = days;
        Answer::Accepted
    }

    /// Gives a database its own zone with this replica count.
    pub(super) fn replicate_database(&mut self, name: &str, replicas: u32) -> Answer {
        let Some(database) = self.databases.get_mut(name) else { return missing(name) };
        database.replicas = Some(replicas);
        Answer::Accepted
    }

    /// Gives a database constraints such as `[-role=compute, -pool-hot]`.
    pub(super) fn constrain_database(&mut self, name: &str, constraints: &str) -> Answer {
        if !self.databases.contains_key(name) {
            return missing(name);
        }

        let excluded = constraints.split(['[', ']', ',', ' ']).filter_map(pools::excluded_pool);
        self.exclude_pools(name, excluded.map(str::to_owned).collect());
        Answer::Accepted
    }

    pub(super) fn replicas_of(&self, name: &str) -> usize {
        let own = self.databases.get(name).and_then(|database| database.replicas);
        own.map_or(self.replicas, u64::from) as usize
    }

    /// The name and `CREATE` statement of each database, including the built-in ones.
    pub(super) fn listed_databases(&self) -> Vec<Vec<Value>> {
        let built_in =
            BUILT_IN.map(|name| vec![json!(name), json!(format!("CREATE DATABASE {name}"))]);
        let user_databases = self.databases.iter().map(|(name, database)| {
            let kind = if database.is_relational { "" } else { "TS " };
            let lifetime = match database.keep_days {
                0 => String::new(),
                days => {
                    format!(" LIFETIME {} MINUTE", u64::from(days) * u64::from(MINUTES_PER_DAY))
                }
            };
            vec![json!(name), json!(format!("CREATE {kind}DATABASE {name}{lifetime}"))]
        });
        built_in.into_iter().chain(user_databases).collect()
    }

    /// The zone query's result rows for the databases that have their own zone configuration.
    pub(super) fn database_zones(&self) -> Vec<Vec<Value>> {
        let mut rows = Vec::new();
        for (name, database) in &self.databases {
            let constraints = match self.constrained.get(name) {
                Some(range) => pools::constraint_list(&range.excluded),
                None if database.replicas.is_some() => UNCONSTRAINED.to_owned(),
                None => continue,
            };
            let replicas = self.replicas_of(name) as u64;
            rows.push(self.zone(&format!("DATABASE {name}"), replicas, &constraints));
        }
        rows
    }
}

fn days(text: &str) -> Option<u32> {
    text.strip_suffix('d')?.parse().ok()
}

fn missing(name: &str) -> Answer {
    Answer::Refused { code: sqlstate("3D000"), message: format!("database {name} does not exist") }
}
