//! Backups of KWDB 3: definitions from the catalog, and rows as CSV files.
//!
//! These modules are based on the source and the manual, and have not run on a real server. Go
//! files are under `kwbase/pkg`, and SQL tests are under `qa/Integration/basic_v3`, of KWDB/KWDB at
//! a5c90efc. Manual pages are from KWDB/docs at d0f4f362.

mod sql;
mod catalog;
mod statements;
mod schema;
mod access;
mod digests;
mod transfer;

use crate::backup::{
    Answers, Backups, DatabaseDefinition, Definitions, ExportUnit, Fingerprint, Instruction,
    QueryResult, TimeRange, Unexportable, UnsupportedName,
};
use crate::statement::Statement;
use crate::topology::Topology;

/// The maximum length of a database name, in bytes (`ts-database.md`).
const MAX_NAME_LENGTH: usize = 63;

pub(super) struct KwdbBackups;

impl Backups for KwdbBackups {
    fn staging_directory(&self) -> &'static str {
        transfer::STAGING
    }

    fn omissions(&self) -> &'static [&'static str] {
        &[
            "passwords",
            "cluster settings, zone configurations, audit policies, schedules and database \
             comments",
            "streams, triggers, stored procedures and user-defined functions",
            "table partitions, interleaving and the hash ring size of time-series tables",
            "the tags of devices that have no rows",
        ]
    }

    fn definitions(&self, answers: &Answers) -> QueryResult<Definitions> {
        answers.require(access::queries().into_iter().chain(catalog::cluster_queries()))?;
        let databases = catalog::read(answers)?;
        let mut definitions = Definitions { global: access::users(answers)?, ..Default::default() };
        for database in databases.iter().filter(|database| !database.is_unused_built_in()) {
            let schema = schema::define(database)?;
            definitions.global.extend(access::grants(database, &schema.objects)?);
            definitions.omitted.extend(schema.omitted);
            definitions.databases.push(schema.database);
        }
        Ok(definitions)
    }

    fn time_bounds(
        &self,
        database: &DatabaseDefinition,
        answers: &Answers,
    ) -> QueryResult<Option<TimeRange>> {
        digests::time_bounds(database, answers)
    }

    fn fingerprint(
        &self,
        database: &DatabaseDefinition,
        range: TimeRange,
        answers: &Answers,
    ) -> QueryResult<Fingerprint> {
        digests::fingerprint(database, range, answers)
    }

    fn units(
        &self,
        topology: &Topology,
        definitions: &Definitions,
        _every_replica: bool,
    ) -> Result<Vec<ExportUnit>, Unexportable> {
        transfer::units(topology, definitions)
    }

    fn export(
        &self,
        member_id: i64,
        units: &[ExportUnit],
        definitions: &Definitions,
    ) -> Vec<Instruction> {
        let export = |unit: &ExportUnit| {
            Some(transfer::export(member_id, unit, definitions.database(&unit.database)?))
        };
        units.iter().filter_map(export).flatten().collect()
    }

    fn import(
        &self,
        member_id: i64,
        unit: &ExportUnit,
        target: &DatabaseDefinition,
    ) -> Vec<Instruction> {
        transfer::import(member_id, unit, target)
    }

    /// A time-series `DELETE` accepts comparisons of the timestamp column with literals
    /// (`ts-delete.md`).
    fn delete_rows(&self, database: &DatabaseDefinition, range: TimeRange) -> Vec<Statement> {
        let statements = database.tables.iter().filter_map(|table| {
            let filter = sql::time_filter(table.time_column.as_ref()?, range)?;
            let table = sql::qualify(&database.name, &table.name);
            Some(Statement::long_running(format!("DELETE FROM {table}{filter}")))
        });
        statements.collect()
    }

    fn quote_database(&self, name: &str) -> String {
        sql::quote(name)
    }

    /// The new name is also inserted into string literals, such as the argument of `nextval`, so it
    /// cannot contain quotes.
    fn check_rename(&self, _from: &str, to: &str) -> Result<(), UnsupportedName> {
        let is_allowed = |character: char| {
            character.is_ascii_alphanumeric() || character == '_' || character == '-'
        };
        if to.is_empty() || to.len() > MAX_NAME_LENGTH || !to.chars().all(is_allowed) {
            return Err(UnsupportedName::KaiwudbSyntax { max_length: MAX_NAME_LENGTH });
        }
        if super::databases::BUILT_IN.contains(&to) {
            return Err(UnsupportedName::BuiltIn(to.to_owned()));
        }
        Ok(())
    }
}
