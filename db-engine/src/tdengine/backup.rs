//! Backups of TDengine: taosdump moves the rows, one time window at a time, and SQL statements
//! carry the definitions. [`files`] is the second method.
//!
//! Every assumption in these modules was checked against TDengine 3.3.6.6 (taosdata/TDengine at
//! 80e229ce).

pub(super) mod sql;
mod schema;
mod children;
mod tables;
mod time_bounds;
mod databases;
mod global;
mod digest;
mod checksums;
mod counts;
mod transfer;
mod files;

use std::collections::BTreeMap;

use crate::backup::cluster_files::ClusterFiles;
use crate::backup::test_rows::{self, TABLE, TestRows};
use crate::backup::windows::RangeSize;
use crate::backup::{
    Answers, Backups, DatabaseDefinition, DatabaseShape, Definitions, ExportMethod, ExportUnit,
    Fingerprint, FingerprintMethod, Instruction, QueryResult, Slice, SliceExport, TimeRange,
    Unexportable, UnsupportedName,
};
use crate::cluster::DatabaseSpec;
use crate::engine::Unsupported;
use crate::statement::Statement;
use crate::tdengine::{releases, vnode_capacity};
use crate::topology::{Topology, host};

pub(super) struct TdengineBackups;

impl Backups for TdengineBackups {
    fn staging_directory(&self) -> &'static str {
        "/var/lib/taos/tsinfra-backup"
    }

    fn omissions(&self) -> &'static [&'static str] {
        &[
            "passwords and host allowlists of users",
            "consumer groups and their offsets",
            "views and TSMAs",
            "tables with a BLOB column",
            "the part of a VARCHAR value that follows a zero byte",
        ]
    }

    /// 3.4 changes the columns of `ins_user_privileges`. 3.4.2.0 rewrites taosdump, with different
    /// options, files and output (`docs/en/12-operations-and-tooling/04-tools/03-taosdump.md` at
    /// bceb5cef).
    fn check_release(&self, version: &str) -> Result<(), Unsupported> {
        // `MD5` is from 3.3.0.0, and `REPLACE` from 3.3.3.0
        // (`source/libs/function/src/builtins.c`).
        if releases::is_at_least(version, "3.0.0.0") && !releases::is_at_least(version, "3.3.3.0") {
            return Err(Unsupported::new(
                format!(
                    "tsinfra cannot back up TDengine {version} or restore into it, because that \
                     needs SQL functions of 3.3.3.0"
                ),
                "use taosdump until the cluster runs 3.3.3.0 or a later 3.3 release",
            ));
        }
        if !releases::is_at_least(version, "3.4.0.0") {
            return Ok(());
        }
        Err(Unsupported::new(
            format!(
                "tsinfra cannot back up TDengine {version} or restore into it, because 3.4 \
                 changes taosdump and the privileges"
            ),
            "use TDengine's own tools for this cluster. To restore a backup that tsinfra took, \
             create a cluster with the 3.3 release of that backup",
        ))
    }

    fn definitions(&self, answers: &Answers) -> QueryResult<Definitions> {
        let mut all = databases::read(answers, tables::Detail::ChildTables)?;
        all.global = global::read(answers, &mut all.omitted)?;
        Ok(all)
    }

    fn time_bounds(
        &self,
        database: &DatabaseDefinition,
        answers: &Answers,
    ) -> QueryResult<Option<TimeRange>> {
        time_bounds::read(database, answers)
    }

    fn fingerprint(
        &self,
        method: FingerprintMethod,
        database: &DatabaseDefinition,
        range: TimeRange,
        answers: &Answers,
    ) -> QueryResult<Fingerprint> {
        match method {
            FingerprintMethod::Checksums if range == TimeRange::TIMELESS => {
                digest::child_tables(database, answers)
            }
            FingerprintMethod::Checksums => checksums::fingerprint(database, range, answers),
            FingerprintMethod::Statistics | FingerprintMethod::Decoded => {
                counts::fingerprint(method, database, range, answers)
            }
            _ => digest::fingerprint(database, range, answers),
        }
    }

    fn migrate(&self, definitions: &mut Definitions) {
        databases::recover_replica_counts(definitions);
    }

    fn create_as_declared(
        &self,
        database: &DatabaseDefinition,
        declared: &DatabaseSpec,
    ) -> Option<Statement> {
        databases::create_as_declared(database, declared)
    }

    fn check_capacity(
        &self,
        name: &str,
        shape: DatabaseShape,
        topology: &Topology,
    ) -> Result<(), Unsupported> {
        let mut capacity = vnode_capacity::free(topology);
        vnode_capacity::reserve(&mut capacity, shape.region_groups, shape.replicas).map_err(
            |shortage| {
                Unsupported::new(
                    shortage.describe(name),
                    "add storage members, or increase `supportVnodes`",
                )
            },
        )
    }

    fn remove_ttls(&self, database: &mut DatabaseDefinition) {
        database.definitions.retain(|definition| definition.key != "keep");
        database.definitions.iter_mut().for_each(tables::remove_ttl);
    }

    fn export_method(&self) -> ExportMethod {
        ExportMethod::Slices(&Self)
    }

    fn cluster_files(&self) -> Option<&'static dyn ClusterFiles> {
        Some(&files::TdengineFiles)
    }

    fn import(&self, _: i64, unit: &ExportUnit, target: &DatabaseDefinition) -> Vec<Instruction> {
        vec![transfer::import(unit, &target.name)]
    }

    fn delete_rows(&self, database: &DatabaseDefinition, range: TimeRange) -> Vec<Statement> {
        let delete = |table: &schema::TaosTable| {
            let (path, filter) = (sql::path(&database.name, &table.name), table.filter(range));
            Statement::long_running(format!("DELETE FROM {path} WHERE {filter}"))
        };
        schema::tables(database).iter().map(delete).collect()
    }

    fn test_rows(&self, database: &DatabaseDefinition, now: i64) -> Option<TestRows> {
        // Such a database rejects a second supertable.
        if test_rows::is_created_with(database, "SINGLE_STABLE 1") {
            return None;
        }

        let name = self.quote_database(&database.name);
        let table = format!("{name}.{TABLE}");
        let rows = test_rows::tuples(database, now, |number, time| {
            format!("{table}_{number} USING {table} TAGS ({number}) VALUES ({time}, {number})")
        });

        let write = [
            format!("CREATE STABLE {table} (ts TIMESTAMP, v INT) TAGS (device INT)"),
            format!("INSERT INTO {}", rows.join(" ")),
            format!("FLUSH DATABASE {name}"),
        ];
        Some(TestRows {
            write: write.map(Statement::long_running).into(),
            count: Statement::read(format!("SELECT count(*) AS n FROM {table}")),
        })
    }

    fn quote_database(&self, name: &str) -> String {
        sql::identifier(name)
    }

    fn check_rename(&self, from: &str, to: &str) -> Result<(), UnsupportedName> {
        check_name(from).and_then(|()| check_name(to))
    }
}

impl SliceExport for TdengineBackups {
    fn check(&self, topology: &Topology, definitions: &Definitions) -> Result<(), Unexportable> {
        for database in &definitions.databases {
            let name = &database.name;
            // taosdump hangs on a vgroup that does not respond.
            let mut down = topology.sole_replicas.iter();
            if let Some((address, _)) = down.find(|(_, databases)| databases.contains_key(name)) {
                let (host, database) = (host(address).to_owned(), name.clone());
                return Err(Unexportable::SoleReplicaDown { host, database });
            }
        }
        Ok(())
    }

    fn unexportable_tables(&self, database: &DatabaseDefinition) -> BTreeMap<String, Unexportable> {
        let Err(error) = check_name(&database.name) else {
            return transfer::unexportable_tables(database);
        };
        schema::tables(database)
            .into_iter()
            .map(|table| (table.name, error.clone().into()))
            .collect()
    }

    fn size(
        &self,
        database: &DatabaseDefinition,
        range: TimeRange,
        answers: &Answers,
    ) -> QueryResult<RangeSize> {
        checksums::size(database, range, answers)
    }

    fn export(&self, _: i64, database: &DatabaseDefinition, slice: &Slice) -> Vec<Instruction> {
        vec![transfer::export(database, slice)]
    }
}

/// taosdump splits its arguments at spaces, `,`, `=` and `|`, and writes the name into SQL strings
/// without escaping it.
fn check_name(name: &str) -> Result<(), UnsupportedName> {
    let is_plain =
        name.chars().all(|character| character.is_alphanumeric() || "_-".contains(character));
    if is_plain && !name.is_empty() && !name.starts_with('-') {
        return Ok(());
    }
    Err(UnsupportedName::TaosdumpSyntax(sql::identifier(name)))
}
