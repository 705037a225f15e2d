//! The definitions of databases, schemas and users, as the statements that create them. Backups
//! store these types.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::Backups;
use crate::statement::{SqlDialect, Statement};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Definitions {
    pub databases: Vec<DatabaseDefinition>,
    /// The objects that belong to no database, such as users. Only the restore of a whole cluster
    /// creates them.
    pub global: Vec<Definition>,
    /// The objects of this cluster that a backup cannot contain, as noun phrases.
    pub omitted: Vec<String>,
    /// The tables whose rows a backup cannot contain. Any entry makes the backup incomplete.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omitted_rows: Vec<OmittedRows>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OmittedRows {
    pub database: String,
    /// The table and the reason, as a noun phrase.
    pub description: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct DatabaseDefinition {
    pub name: String,
    /// The timestamp precision: 1,000 for milliseconds.
    pub ticks_per_second: i64,
    /// The shortest time after which any row of the database expires.
    pub retention_seconds: Option<u64>,
    /// The tables, if the engine needs them to compute a fingerprint.
    pub tables: Vec<TableShape>,
    /// The statements that create the database and its contents, in order.
    pub definitions: Vec<Definition>,
    /// The [objects](Self::objects) that the backup could not read. They have no fingerprints.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unreadable: BTreeSet<String>,
    /// The tables that are exported as CSV because of their name, or the name of a child table
    /// (TDengine).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub csv_tables: BTreeSet<String>,
    /// The width of each table when a backup of files began (TDengine). Its fingerprints use these
    /// widths, so they remain comparable after a client adds or drops a column.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub widths: BTreeMap<String, TableWidth>,
    /// The replica count, if each database has its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas: Option<u32>,
    /// The number of region groups, if the database gets them all when it is created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region_groups: Option<u32>,
}

/// What a database needs on the members before it has any rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DatabaseShape {
    pub region_groups: u32,
    pub replicas: u32,
}

/// The number of values that count for one row, and for one child table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableWidth {
    pub row: u64,
    pub child_table: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableShape {
    pub name: String,
    /// The timestamp column. `None` for a relational table.
    pub time_column: Option<String>,
    pub columns: Vec<ColumnShape>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColumnShape {
    pub name: String,
    pub kind: ValueKind,
}

/// Determines which aggregates can read a column's values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ValueKind {
    Number,
    /// A number that IoTDB's encoding may round.
    Float,

    Boolean,
    Text,
    /// Timestamps that KaiwuDB's `IMPORT` would corrupt.
    Microseconds,
    Nanoseconds,
    /// The values can only be counted.
    Other,
}

/// A statement that creates one object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    /// Identifies the object within its database, and must not contain the database's name. A
    /// restore skips a definition if the target already has one with this key, and fails if the key
    /// is still missing at the end.
    pub key: String,
    pub stage: RestoreStage,
    #[serde(default, skip_serializing_if = "SqlDialect::is_default")]
    pub dialect: SqlDialect,
    pub parts: Vec<DefinitionPart>,
}

/// When a restore runs a definition. In each stage, the definitions of databases precede the global
/// ones, except in [`Self::First`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RestoreStage {
    /// Before the databases exist. Every restore runs the global definitions of this stage, because
    /// databases depend on them.
    First,
    BeforeRows,
    AfterRows,
    /// After the fingerprints have matched. Use it for definitions that hide or write rows.
    Last,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DefinitionPart {
    /// The quoted name under which the database is restored.
    Database,
    /// A random password, without quotes. It has letters of both cases, digits and `_`.
    Password,
    Text(String),
}

impl Definition {
    /// The key of the statement that creates a database.
    pub const DATABASE: &str = "database";

    pub fn new(key: impl Into<String>, stage: RestoreStage, text: impl Into<String>) -> Self {
        let parts = vec![DefinitionPart::Text(text.into())];
        Self { key: key.into(), stage, dialect: SqlDialect::default(), parts }
    }

    /// Appends a part, and the text that follows it.
    #[must_use]
    pub fn then(mut self, part: DefinitionPart, text: impl Into<String>) -> Self {
        self.parts.extend([part, DefinitionPart::Text(text.into())]);
        self
    }

    pub fn statement(&self, quoted_database: &str, password: &str) -> Statement {
        let empty = Statement { dialect: self.dialect, ..Statement::change("") };
        self.parts.iter().fold(empty, |statement, part| match part {
            DefinitionPart::Database => statement.then(quoted_database),
            DefinitionPart::Password => statement.sensitive(password),
            DefinitionPart::Text(text) => statement.then(text),
        })
    }

    /// Returns the `wanted` definitions whose keys are not in `found`, in order.
    pub fn missing<'a>(
        wanted: impl IntoIterator<Item = &'a Self>,
        found: &[Self],
    ) -> Vec<&'a Self> {
        let found: BTreeSet<&str> =
            found.iter().map(|definition| definition.key.as_str()).collect();
        wanted.into_iter().filter(|definition| !found.contains(definition.key.as_str())).collect()
    }
}

impl TableShape {
    /// Returns the name of a column in a fingerprint of statistics.
    pub fn series_name(&self, column: &ColumnShape) -> String {
        [self.name.as_str(), &column.name].join(".").trim_start_matches('.').to_owned()
    }
}

impl DatabaseDefinition {
    /// Returns the names of the tables, or of the series if the database has one unnamed table.
    pub fn objects(&self) -> Vec<&String> {
        match self.tables.as_slice() {
            [only] if only.name.is_empty() => {
                only.columns.iter().map(|column| &column.name).collect()
            }
            tables => tables.iter().map(|table| &table.name).collect(),
        }
    }

    /// Returns the database without the shapes of its unreadable objects.
    pub fn readable(&self) -> Cow<'_, Self> {
        if self.unreadable.is_empty() {
            return Cow::Borrowed(self);
        }
        let mut rest = self.clone();
        rest.tables.retain(|table| !self.unreadable.contains(&table.name));
        for table in rest.tables.iter_mut().filter(|table| table.name.is_empty()) {
            table.columns.retain(|column| !self.unreadable.contains(&column.name));
        }
        Cow::Owned(rest)
    }

    /// Returns the shape of a database that has only the series with this name.
    pub fn with_only(&self, series: &str) -> Option<Self> {
        let table = self.tables.iter().find_map(|table| {
            let column = table.columns.iter().find(|column| table.series_name(column) == series)?;
            let (name, time_column) = (table.name.clone(), table.time_column.clone());
            Some(TableShape { name, time_column, columns: vec![column.clone()] })
        })?;
        Some(Self {
            name: self.name.clone(),
            tables: vec![table],
            definitions: Vec::new(),
            unreadable: BTreeSet::new(),
            csv_tables: self.csv_tables.clone(),
            widths: self.widths.clone(),
            ..*self
        })
    }

    /// Takes the statement of each definition that `other` has too.
    #[must_use]
    pub fn with_statements_of(mut self, other: &Self) -> Self {
        let others = BTreeMap::from_iter(
            other.definitions.iter().map(|definition| (&definition.key, definition)),
        );
        for definition in &mut self.definitions {
            if let Some(other) = others.get(&definition.key) {
                definition.parts.clone_from(&other.parts);
            }
        }
        self
    }

    /// Converts seconds to the database's precision.
    pub fn ticks(&self, seconds: i64) -> i64 {
        seconds.saturating_mul(self.ticks_per_second)
    }

    /// Returns the key of a table that `later` defines differently.
    pub fn altered_table(&self, later: &Self) -> Option<&str> {
        let later: BTreeMap<&String, &Definition> =
            later.definitions.iter().map(|definition| (&definition.key, definition)).collect();
        let mut tables =
            self.definitions.iter().filter(|definition| definition.key.starts_with("table"));
        let altered = tables.find(|table| later.get(&table.key).is_some_and(|now| now != table));
        altered.map(|table| table.key.as_str())
    }
}

impl Definitions {
    /// Lists the objects that a restore of the cluster, or of one database, does not bring back.
    pub fn not_restorable(&self, engine: &dyn Backups, database: Option<&str>) -> Vec<Omission> {
        let mut items = Vec::new();
        for text in self.omitted.iter().filter(|text| !engine.is_general_omission(text)) {
            if database.is_none_or(|name| has_word(text, name)) {
                items.push(Omission { text: text.clone(), password_of: None });
            }
        }
        if database.is_some() {
            return items;
        }
        for user in &self.global {
            if let [DefinitionPart::Text(start), DefinitionPart::Password, ..] =
                user.parts.as_slice()
            {
                let statement = engine.change_password(start);
                let title = user.key.replacen("user/", "user ", 1);
                let name = title.trim_start_matches("user ").trim_matches(['`', '"']);
                items.push(Omission {
                    text: format!("the password of {title} ({statement}PASSWORD')"),
                    password_of: Some(name.to_owned()),
                });
            }
        }
        items
    }

    pub fn database(&self, name: &str) -> Option<&DatabaseDefinition> {
        self.databases.iter().find(|database| database.name == name)
    }
}

/// An object that a restore does not bring back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct Omission {
    pub text: String,
    /// The user's name, if the object is a password.
    #[serde(skip)]
    pub password_of: Option<String>,
}

impl Omission {
    /// Returns false for the password of a declared user, which a later step sets.
    pub fn needs_attention(&self, declared_users: &BTreeSet<String>) -> bool {
        self.password_of.as_ref().is_none_or(|user| !declared_users.contains(user))
    }
}

/// True if `text` contains `name`, other than as a part of a longer name. Manifests store their
/// omissions only as text.
fn has_word(text: &str, name: &str) -> bool {
    let continues_name = |character: char| character.is_alphanumeric() || character == '_';
    text.match_indices(name).any(|(start, _)| {
        !text[..start].ends_with(continues_name)
            && !text[start + name.len()..].starts_with(continues_name)
    })
}
