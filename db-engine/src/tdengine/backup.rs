//! Backups of TDengine: taosdump moves the rows, one database at a time, and SQL statements carry
//! the definitions.
//!
//! Every assumption in these modules was checked against TDengine 3.3.6.6 (taosdata/TDengine at
//! 80e229ce).

pub(super) mod sql;
mod schema;
mod children;
mod tables;
mod databases;
mod global;
mod digest;
mod transfer;

use crate::backup::fingerprint::fnv1a;
use crate::backup::{
    Answers, Backups, DatabaseDefinition, Definitions, ExportUnit, Fingerprint, Instruction,
    QueryResult, TimeRange, Unexportable, UnsupportedName,
};
use crate::engine::Unsupported;
use crate::statement::Statement;
use crate::tdengine::releases;
use crate::topology::{MemberState, Topology, host};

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
        if !releases::is_at_least(version, "3.4.0.0") {
            return Ok(());
        }
        Err(Unsupported::new(
            format!(
                "tsinfra cannot back up TDengine {version} or restore into it, because 3.4 changes \
                 taosdump and the privileges"
            ),
            "use TDengine's own tools for this cluster. To restore a backup that tsinfra took, \
             create a cluster with the 3.3 release of that backup",
        ))
    }

    fn definitions(&self, answers: &Answers) -> QueryResult<Definitions> {
        let mut all = databases::read(answers)?;
        all.global = global::read(answers, &mut all.omitted)?;
        Ok(all)
    }

    fn time_bounds(
        &self,
        database: &DatabaseDefinition,
        answers: &Answers,
    ) -> QueryResult<Option<TimeRange>> {
        digest::time_bounds(database, answers)
    }

    fn fingerprint(
        &self,
        database: &DatabaseDefinition,
        range: TimeRange,
        answers: &Answers,
    ) -> QueryResult<Fingerprint> {
        digest::fingerprint(database, range, answers)
    }

    fn remove_ttls(&self, database: &mut DatabaseDefinition) {
        database.definitions.retain(|definition| definition.key != "keep");
    }

    /// taosdump is a client, so `every_replica` has no effect.
    fn units(
        &self,
        topology: &Topology,
        definitions: &Definitions,
        _every_replica: bool,
    ) -> Result<Vec<ExportUnit>, Unexportable> {
        let unit = |database: &DatabaseDefinition| {
            let name = &database.name;
            check_name(name)?;
            transfer::check(database)?;
            let member = exporter(topology, name)?.to_owned();
            Ok(ExportUnit { member, directory: directory(name), database: name.clone() })
        };
        definitions.databases.iter().map(unit).collect()
    }

    fn export(&self, _: i64, units: &[ExportUnit], definitions: &Definitions) -> Vec<Instruction> {
        let export =
            |unit: &ExportUnit| transfer::export(unit, definitions.database(&unit.database));
        units.iter().map(export).collect()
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

    fn quote_database(&self, name: &str) -> String {
        sql::identifier(name)
    }

    fn check_rename(&self, from: &str, to: &str) -> Result<(), UnsupportedName> {
        check_name(from).and_then(|()| check_name(to))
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

/// Returns a different directory name for each database.
fn directory(database: &str) -> String {
    let encode = |byte: u8| {
        if byte.is_ascii_alphanumeric() {
            char::from(byte).to_string()
        } else {
            format!("-{byte:02x}")
        }
    };
    format!("db-{}", database.bytes().map(encode).collect::<String>())
}

/// Chooses a running dnode with vnodes, because only those have a volume that is sized for data.
/// Rendezvous hashing spreads the databases, and keeps the choice when other members or databases
/// are added or removed.
fn exporter<'a>(topology: &'a Topology, database: &str) -> Result<&'a str, Unexportable> {
    // taosdump hangs on a vgroup that does not respond.
    if let Some((address, _)) =
        topology.sole_replicas.iter().find(|entry| entry.1.contains_key(database))
    {
        let (host, database) = (host(address).to_owned(), database.to_owned());
        return Err(Unexportable::SoleReplicaDown { host, database });
    }
    let weight = |address: &&str| fnv1a(address.bytes().chain(database.bytes()));
    let members = topology.members.iter();
    let able =
        members.filter(|(_, member)| member.state == MemberState::Running && member.regions > 0);
    let chosen = able.map(|(address, _)| address.as_str()).max_by_key(weight);
    chosen.ok_or(Unexportable::NoExporter("dnode with vnodes"))
}
