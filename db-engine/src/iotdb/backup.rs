//! Backs up IoTDB by hard-linking its sealed data files, and restores them with `LOAD`.
//!
//! `LOAD` restores rows and deletions, but no TTLs, templates, aliases, tags, attributes or users.
//! Those are restored as statements. Every statement here was run on 2.0.12.

mod access;
mod aggregates;
mod by_device;
mod dropped;
mod pages;
mod series;
pub(super) mod sql;
mod tables;
mod thrift_calls;
mod tree;

use std::collections::BTreeSet;

use super::Iotdb;
use super::databases::is_tree_model;
use super::regions::has_tables;
use super::repair::load_statement;
use super::scripts::{EXPORT, IMPORT};
use crate::backup::batch_calls::BatchCalls;
use crate::backup::test_rows::{self, TABLE, TestRows};
use crate::backup::{
    Answers, Backups, DatabaseDefinition, Definitions, ExportMethod, ExportUnit, FileExport,
    Fingerprint, FingerprintMethod, Instruction, LoadPosition, QueryResult, TimeRange, Unanswered,
    Unexportable, UnsupportedName,
};
use crate::engine::Topology;
use crate::placement::layout::RegionKind;
use crate::statement::Statement;
use crate::topology::MemberState;

const STAGING: &str = "/iotdb/data/tsinfra/backup";

impl Backups for Iotdb {
    fn staging_directory(&self) -> &'static str {
        STAGING
    }

    fn omissions(&self) -> &'static [&'static str] {
        &[
            "passwords (restored users get random passwords)",
            "triggers, user-defined functions, pipes, plug-ins, topics, subscriptions and AI \
             models",
            "views",
            "quotas, and settings that were changed with `SET CONFIGURATION`",
            "table and column comments, and table-model devices without rows",
            "the replication factors, region counts, time partitions and last-value cache \
             settings of each database (the target's settings apply)",
            "IoTDB's own databases, such as the audit log",
        ]
    }

    fn definitions(&self, answers: &Answers) -> QueryResult<Definitions> {
        let [version, variables] = ["SHOW VERSION", "SHOW VARIABLES"].map(Statement::read);
        answers.require([version.clone(), variables.clone()])?;
        let variables = answers.table(&variables)?.texts(["Variable", "Value"])?;
        let precision = variables.iter().find(|[name, _]| name == "TimestampPrecision");
        let ticks_per_second = match precision.map(|[_, value]| value.as_str()) {
            Some("ms") => 1_000,
            Some("us") => 1_000_000,
            Some("ns") => 1_000_000_000,
            _ => return Err(Unanswered::Failed("IoTDB reports no timestamp precision".to_owned())),
        };
        let mut all = tree::definitions(answers, ticks_per_second)?;
        let versions = answers.table(&version)?.texts(["Version"])?;
        if versions.iter().any(|[version]| has_tables(version)) {
            tables::add_definitions(answers, ticks_per_second, &mut all)?;
        }
        access::add_definitions(answers, &mut all)?;
        Ok(all)
    }

    fn time_bounds(
        &self,
        database: &DatabaseDefinition,
        answers: &Answers,
    ) -> QueryResult<Option<TimeRange>> {
        aggregates::time_bounds(database, answers)
    }

    fn fingerprint(
        &self,
        method: FingerprintMethod,
        database: &DatabaseDefinition,
        range: TimeRange,
        answers: &Answers,
    ) -> QueryResult<Fingerprint> {
        aggregates::fingerprint(method, database, range, answers)
    }

    fn remove_ttls(&self, database: &mut DatabaseDefinition) {
        database.definitions.retain(|definition| !definition.key.starts_with("TTL "));
    }

    fn export_method(&self) -> ExportMethod {
        ExportMethod::Files(&Self)
    }

    fn batch_calls(&self) -> Option<&'static dyn BatchCalls> {
        Some(&thrift_calls::ThriftCalls)
    }

    fn import(&self, _: i64, unit: &ExportUnit, target: &DatabaseDefinition) -> Vec<Instruction> {
        let script = |command: &str, arguments: Vec<String>| Instruction::Script {
            text: IMPORT,
            arguments: [vec![command.to_owned()], arguments].concat(),
        };
        let arrange = script("arrange", vec![unit.directory.clone()]);
        let check = script("check", Vec::new());
        // One `LOAD` rejects files that disagree about the type of a series.
        let load = Instruction::Attempt(load_statement("restore", &target.name));
        let singly = script("singly", Vec::new());
        if is_tree_model(&target.name) {
            return vec![arrange, load, singly, check];
        }
        vec![arrange, script("tables", dropped::encode_tables(target)), load, singly, check]
    }

    fn after_import_script(
        &self,
        target: &DatabaseDefinition,
        version: &str,
        output: &str,
    ) -> Vec<Statement> {
        let mut statements = dropped::create_placeholders(target, output);
        statements.extend(dropped::create_devices(target, version, output));
        let numbers =
            output.lines().filter_map(|line| line.strip_prefix("file ")?.parse::<u64>().ok());
        let files = numbers.map(|number| format!("restore/{number}-{number}-0-0.tsfile"));
        statements.extend(files.map(|file| load_statement(&file, &target.name)));
        statements
    }

    fn change_password(&self, creation: &str) -> String {
        format!("{}SET PASSWORD '", creation.replacen("CREATE", "ALTER", 1).trim_end_matches('\''))
    }

    fn drop_extras(
        &self,
        wanted: &DatabaseDefinition,
        found: &DatabaseDefinition,
    ) -> Vec<Statement> {
        if is_tree_model(&found.name) {
            dropped::delete_series_again(wanted, found)
        } else {
            dropped::drop_again(wanted, found)
        }
    }

    fn loads_new_series(&self, database: &DatabaseDefinition) -> bool {
        is_tree_model(&database.name)
    }

    fn delete_rows(&self, database: &DatabaseDefinition, range: TimeRange) -> Vec<Statement> {
        let series = if is_tree_model(&database.name) { ".**" } else { "" };
        let delete = |table| {
            let (source, filter) = (sql::source(database, table), sql::time_filter(table, range));
            let text = format!("DELETE FROM {source}{series} WHERE {filter}");
            sql::in_dialect(database, Statement::change(text))
        };
        database.tables.iter().map(delete).collect()
    }

    fn drop_database(&self, database: &DatabaseDefinition) -> Vec<Statement> {
        let verb = if is_tree_model(&database.name) { "DELETE" } else { "DROP" };
        let text = format!("{verb} DATABASE {}", self.quote_database(&database.name));
        vec![sql::in_dialect(database, Statement::long_running(text))]
    }

    fn test_rows(&self, database: &DatabaseDefinition, now: i64) -> Option<TestRows> {
        // A template on the database itself defines the series of all its devices.
        let on_database = format!(" on {}", database.name);
        let mut keys = database.definitions.iter().map(|definition| &definition.key);
        if keys.any(|key| key.starts_with("template ") && key.ends_with(&on_database)) {
            return None;
        }

        let name = self.quote_database(&database.name);
        let table = format!("{name}.{TABLE}");
        let create = if is_tree_model(&database.name) {
            format!("CREATE TIMESERIES {table}.v INT32")
        } else {
            format!("CREATE TABLE {table} (v INT32 FIELD)")
        };
        let rows = test_rows::tuples(database, now, |number, time| format!("({time}, {number})"));
        let insert = format!("INSERT INTO {table} (time, v) VALUES {}", rows.join(", "));

        let write = [create, insert, format!("FLUSH {name}")].map(Statement::long_running);
        let count = Statement::read(format!("SELECT count(v) AS n FROM {table}"));
        Some(TestRows {
            write: write.map(|statement| sql::in_dialect(database, statement)).into(),
            count: sql::in_dialect(database, count),
        })
    }

    fn quote_database(&self, name: &str) -> String {
        if is_tree_model(name) { name.to_owned() } else { sql::identifier(name) }
    }

    fn check_rename(&self, from: &str, to: &str) -> Result<(), UnsupportedName> {
        if is_tree_model(from) || is_tree_model(to) {
            return Err(UnsupportedName::TreeModel);
        }
        let is_valid = to
            .bytes()
            .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_');
        is_valid.then_some(()).ok_or(UnsupportedName::IotdbSyntax)
    }
}

impl FileExport for Iotdb {
    fn units(
        &self,
        topology: &Topology,
        definitions: &Definitions,
        every_replica: bool,
    ) -> Result<Vec<ExportUnit>, Unexportable> {
        let Some(map) = &topology.replicas else {
            let is_empty = topology.members.values().all(|member| member.regions == 0);
            return is_empty.then(Vec::new).ok_or(Unexportable::UnknownRegions);
        };
        let mut units = Vec::new();
        for (index, id) in map.layout.groups().zip(&map.groups) {
            let group = map.layout.group(index);
            let database = &map.databases[group.database as usize];
            if group.kind != RegionKind::Data || definitions.database(database).is_none() {
                continue;
            }
            let holders =
                map.layout.holders(index).iter().map(|member| &map.members[*member as usize]);
            let mut holders: BTreeSet<&String> =
                holders.filter(|member| topology.running(member).is_ok()).collect();
            if holders.is_empty() {
                return Err(Unexportable::RegionDown { region: *id, database: database.clone() });
            }
            // A read-only member rejects replicated writes, so its replica is stale. If all holders
            // are read-only, any of them may have the latest rows.
            let is_writable =
                |member: &&String| topology.members[*member].state == MemberState::Running;
            let every_replica = every_replica || !holders.iter().any(is_writable);
            if !every_replica {
                holders.retain(is_writable);
            }
            // The region's ID selects the holder, which spreads the uploads and does not change
            // with the leader.
            let chosen = usize::try_from(*id).unwrap_or_default() % holders.len();
            let holders = holders.into_iter().enumerate();
            units.extend(holders.filter(|(at, _)| every_replica || *at == chosen).map(
                |(_, member)| ExportUnit {
                    member: member.clone(),
                    directory: id.to_string(),
                    database: database.clone(),
                    slice: None,
                },
            ));
        }
        Ok(units)
    }

    fn before_export(&self) -> Vec<Statement> {
        // A flush of the whole cluster fails while a DataNode is down.
        vec![Statement::long_running("FLUSH ON LOCAL")]
    }

    fn export(&self, units: &[ExportUnit]) -> Vec<Instruction> {
        let arguments = units.iter().map(|unit| unit.directory.clone()).collect();
        vec![Instruction::Script { text: EXPORT, arguments }]
    }

    /// `import.sh` gives the files of one batch the same order.
    fn load_position(&self, path: &str) -> Option<LoadPosition> {
        let name = path.strip_suffix(".tsfile")?.rsplit('/').next()?;
        let version = name.split('-').nth(1).and_then(|version| version.parse().ok());
        Some(LoadPosition {
            has_late_rows: path.starts_with("unsequence/"),
            version: version.unwrap_or(0),
        })
    }

    fn index_pattern(&self) -> &'static str {
        "*.resource"
    }

    fn find_files(&self, unit: &ExportUnit, series: &str, range: TimeRange) -> Instruction {
        let (prefix, series) = if is_tree_model(&unit.database) {
            ("path", format!("{}.{series}", unit.database))
        } else {
            ("table", series.to_owned())
        };
        let mut arguments = ["find", &unit.directory, prefix].map(str::to_owned).to_vec();
        arguments.push(dropped::encode(&series));
        arguments.extend([range.start, range.end.saturating_sub(1)].map(|time| time.to_string()));
        Instruction::Script { text: IMPORT, arguments }
    }
}
