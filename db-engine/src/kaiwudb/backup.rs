//! Backups of KWDB 3: definitions from the catalog, and rows as CSV files.
//!
//! The formats were observed on 3.2.1. Go files are under `kwbase/pkg`, and SQL tests are under
//! `qa/Integration/basic_v3`, of KWDB/KWDB at a5c90efc. Manual pages are from KWDB/docs at d0f4f362.

pub(super) mod sql;
mod catalog;
mod statements;
mod routines;
mod schema;
mod access;
mod automation;
mod digests;
mod tags;
mod checksums;
mod partitions;
mod transfer;

use std::collections::BTreeMap;

use self::checksums::RowHash;
use crate::backup::partitions::PartitionFiles;
use crate::backup::test_rows::{self, TABLE, TestRows};
use crate::backup::windows::RangeSize;
use crate::backup::{
    Answers, Backups, DatabaseDefinition, Definitions, ExportMethod, ExportUnit, Fingerprint,
    FingerprintMethod, Instruction, QueryResult, Slice, SliceExport, TimeRange, Unexportable,
    UnsupportedName,
};
use crate::statement::Statement;

/// The maximum length of a database name, in bytes (`ts-database.md`).
const MAX_NAME_LENGTH: usize = 63;

pub(super) struct KwdbBackups;

/// The definitions of the databases. The privileges on them are the global definitions.
fn define(databases: &[catalog::Database]) -> QueryResult<Definitions> {
    let mut definitions = Definitions::default();
    for database in databases.iter().filter(|database| !database.is_unused_built_in()) {
        let schema = schema::define(database)?;
        definitions.global.extend(access::grants(database, &schema.objects)?);
        definitions.omitted.extend(schema.omitted);
        definitions.databases.push(schema.database);
    }
    Ok(definitions)
}

impl Backups for KwdbBackups {
    fn staging_directory(&self) -> &'static str {
        transfer::STAGING
    }

    fn omissions(&self) -> &'static [&'static str] {
        &[
            "passwords",
            "cluster settings, zone configurations and table statistics",
            "the hash ring size and the partitions of time-series tables",
            "the owners of sequences",
            "the tags of devices that have no rows",
        ]
    }

    fn definitions(&self, answers: &Answers) -> QueryResult<Definitions> {
        answers.require(access::queries().into_iter().chain(automation::queries()))?;
        let databases = catalog::read(answers, None)?;
        let mut own = define(&databases)?;
        let grants = std::mem::take(&mut own.global);
        let mut all = Definitions { global: access::users(answers)?, ..own };
        all.global.extend(grants);
        automation::add(&mut all, &databases, answers)?;
        Ok(all)
    }

    fn definitions_of(&self, database: &str, answers: &Answers) -> QueryResult<Definitions> {
        define(&catalog::read(answers, Some(database))?)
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
        method: FingerprintMethod,
        database: &DatabaseDefinition,
        range: TimeRange,
        answers: &Answers,
    ) -> QueryResult<Fingerprint> {
        match method {
            FingerprintMethod::RowHashes => {
                checksums::fingerprint(RowHash::Md5, database, range, answers)
            }
            FingerprintMethod::SampledRowHashes => checksums::sample(database, range, answers),
            FingerprintMethod::Checksums => {
                checksums::fingerprint(RowHash::Crc, database, range, answers)
            }
            _ => digests::fingerprint(database, range, answers),
        }
    }

    fn fingerprint_method(&self) -> FingerprintMethod {
        FingerprintMethod::RowHashes
    }

    fn remove_ttls(&self, database: &mut DatabaseDefinition) {
        database.definitions.iter_mut().for_each(schema::remove_retention);
    }

    fn export_method(&self) -> ExportMethod {
        ExportMethod::Slices(&Self)
    }

    fn partition_files(&self) -> Option<&'static dyn PartitionFiles> {
        Some(&partitions::KwdbPartitions)
    }

    fn imports_in_parallel(&self) -> bool {
        true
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
            let filter = sql::time_filter(table, range)?;
            let table = sql::qualify(&database.name, &table.name);
            Some(Statement::long_running(format!("DELETE FROM {table}{filter}")))
        });
        statements.collect()
    }

    fn drop_database(&self, database: &DatabaseDefinition) -> Vec<Statement> {
        let drop = |kind: &str, name: String| {
            Statement::long_running(format!("DROP {kind} IF EXISTS {name} CASCADE"))
        };
        // tsinfra's connections need the built-in databases.
        if super::databases::BUILT_IN.contains(&database.name.as_str()) {
            let tables = database.tables.iter();
            return tables
                .map(|table| drop("TABLE", sql::qualify(&database.name, &table.name)))
                .collect();
        }
        vec![drop("DATABASE", sql::quote(&database.name))]
    }

    /// KWDB has no statement that flushes.
    fn test_rows(&self, database: &DatabaseDefinition, now: i64) -> Option<TestRows> {
        let table = format!("{}.{TABLE}", sql::quote(&database.name));

        let write = if test_rows::is_created_with(database, "CREATE TS DATABASE") {
            let rows = test_rows::tuples(database, now, |number, _| {
                format!("(now(), {number}, {number})")
            });
            [
                format!(
                    "CREATE TABLE {table} (ts TIMESTAMPTZ NOT NULL, v INT4) TAGS (device INT4 NOT \
                     NULL) PRIMARY TAGS (device)"
                ),
                format!("INSERT INTO {table} (ts, v, device) VALUES {}", rows.join(", ")),
            ]
        } else {
            let rows = test_rows::tuples(database, now, |number, _| format!("({number})"));
            [
                format!("CREATE TABLE {table} (v INT4 PRIMARY KEY)"),
                format!("INSERT INTO {table} (v) VALUES {}", rows.join(", ")),
            ]
        };
        Some(TestRows {
            write: write.map(Statement::long_running).into(),
            count: Statement::read(format!("SELECT count(*) AS n FROM {table}")),
        })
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

impl SliceExport for KwdbBackups {
    fn unexportable_tables(&self, database: &DatabaseDefinition) -> BTreeMap<String, Unexportable> {
        transfer::unexportable_tables(database)
    }

    fn size(
        &self,
        database: &DatabaseDefinition,
        range: TimeRange,
        answers: &Answers,
    ) -> QueryResult<RangeSize> {
        checksums::size(database, range, answers)
    }

    fn export(
        &self,
        member_id: i64,
        database: &DatabaseDefinition,
        slice: &Slice,
    ) -> Vec<Instruction> {
        transfer::export(member_id, database, slice)
    }

    fn hash_export(&self, database: &DatabaseDefinition, table: &str) -> Option<Instruction> {
        let table = database.tables.iter().find(|known| known.name == table)?;
        Some(transfer::hash_export(database, table))
    }
}
