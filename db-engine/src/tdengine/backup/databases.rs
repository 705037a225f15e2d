//! Reads the definitions of the user databases, with their options.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{sql, tables};
use crate::backup::{
    AnswerTable, Answers, DatabaseDefinition, Definition, DefinitionPart, Definitions, QueryResult,
    RestoreStage, gather,
};
use crate::cluster::DatabaseSpec;
use crate::engine::database_option::DAY_MS;
use crate::statement::Statement;
use crate::tdengine::options::{self, KEEP_DAYS_NS_MAX, NEW_DURATION_MS_MAX, OPTIONS};

const DATABASES: &str = "SELECT * FROM information_schema.ins_databases";

/// The `KEEP` of a database while it is restored, in days. TDengine rejects a whole batch of rows
/// if one of them has expired, so the real `KEEP` is set last. The unusual value shows that this
/// step is still due.
const RESTORE_KEEP_DAYS: u64 = KEEP_DAYS_NS_MAX as u64 - 1;

/// The columns of `ins_databases` that hold a number, and that [`OPTIONS`] does not list.
const OTHER_OPTIONS: [&str; 3] = ["vgroups", "wal_level", "wal_fsync_period"];

/// The values of a row of `ins_databases` that are not NULL, by column.
type Row<'a> = BTreeMap<&'a str, String>;

/// Reads the databases, and what a backup omits of them.
pub(super) fn read(answers: &Answers, detail: tables::Detail) -> QueryResult<Definitions> {
    let response = answers.table(&Statement::read(DATABASES))?;
    // The system databases have no replica count.
    let user_rows = response.values(["replica"])?.into_iter().zip(&response.table.rows);
    let read_one = |(_, cells): (_, &Vec<Value>)| {
        let named = response.table.columns.iter().zip(cells).filter(|(_, cell)| !cell.is_null());
        let text = |cell: &Value| cell.as_str().map_or_else(|| cell.to_string(), str::to_owned);
        let row: Row<'_> = named.map(|(name, cell)| (name.as_str(), text(cell))).collect();
        let mut database = define(&row, response)?;
        let mut omissions = tables::read(&mut database, answers, detail)?;
        omissions.objects.splice(..0, omitted_options(&database.name, &row));
        Ok((database, omissions))
    };
    let mut all = gather(user_rows.filter(|([replica], _)| !replica.is_null()).map(read_one))?;
    all.sort_by(|one, other| one.0.name.cmp(&other.0.name));
    let mut definitions = Definitions::default();
    for (database, omissions) in all {
        definitions.databases.push(database);
        definitions.omitted.extend(omissions.objects);
        definitions.omitted_rows.extend(omissions.rows);
    }
    Ok(definitions)
}

/// Defines a database without its tables. The database gets one replica, because the target cluster
/// may have only one dnode.
fn define(row: &Row<'_>, response: AnswerTable<'_>) -> QueryResult<DatabaseDefinition> {
    let cell = |name: &str| row.get(name).ok_or_else(|| response.invalid(name));
    let period = |name: &str, text: &str| minutes(text).ok_or_else(|| response.invalid(name));
    let ticks_per_second = match cell("precision")?.as_str() {
        "ms" => 1_000,
        "us" => 1_000_000,
        "ns" => 1_000_000_000,
        _ => return Err(response.invalid("precision")),
    };
    // `KEEP` has one period for each storage tier. Rows expire after the last.
    let tiers = cell("keep")?.split(',').map(|tier| period("keep", tier));
    let tiers = tiers.collect::<QueryResult<Vec<u64>>>()?;
    let keep = tiers.last().copied().unwrap_or_default();
    let restore_keep = RESTORE_KEEP_DAYS * 24 * 60;

    let mut clauses = vec![format!("REPLICA 1 KEEP {}m", keep.max(restore_keep))];
    for name in OTHER_OPTIONS {
        let number = cell(name)?.parse::<u32>().map_err(|_| response.invalid(name))?;
        clauses.push(format!("{} {number}", name.to_ascii_uppercase()));
    }
    for option in &OPTIONS {
        let Some(text) = row.get(option.name) else { continue };
        let value = option.kind.parse(text).map_err(|_| response.invalid(option.name))?;
        clauses.push(options::clause(option, &value));
    }
    let duration = period("duration", cell("duration")?)?;
    if duration > NEW_DURATION_MS_MAX / 60_000 {
        let option =
            ["s3_keeplocal", "ss_keeplocal"].into_iter().find(|option| row.contains_key(option));
        clauses.extend(
            option.map(|option| format!("{} {}m", option.to_ascii_uppercase(), 3 * duration)),
        );
    }

    let statement = |key, stage, start, end: String| {
        Definition::new(key, stage, start).then(DefinitionPart::Database, format!(" {end}"))
    };
    let create = "CREATE DATABASE IF NOT EXISTS ";
    let mut definitions =
        vec![statement("database", RestoreStage::BeforeRows, create, clauses.join(" "))];
    // Every other database has this key, so a restore never changes the `KEEP` of a database that
    // it has not created.
    if keep != restore_keep {
        let tiers: Vec<String> = tiers.iter().map(|minutes| format!("{minutes}m")).collect();
        let clause = format!("KEEP {}", tiers.join(","));
        definitions.push(statement("keep", RestoreStage::Last, "ALTER DATABASE ", clause));
    }
    Ok(DatabaseDefinition {
        name: cell("name")?.clone(),
        ticks_per_second,
        retention_seconds: Some(keep.saturating_mul(60)),
        definitions,
        replicas: cell("replica")?.parse().ok(),
        region_groups: cell("vgroups")?.parse().ok(),
        ..DatabaseDefinition::default()
    })
}

/// Returns the backup's `CREATE DATABASE`, with the declared values in place of the recorded ones.
pub(super) fn create_as_declared(
    database: &DatabaseDefinition,
    declared: &DatabaseSpec,
) -> Option<Statement> {
    let mut replacements = vec![format!("REPLICA {}", declared.replicas)];
    replacements.extend(declared.groups.map(|groups| format!("VGROUPS {groups}")));
    // The exported timestamps are in the recorded precision.
    for option in OPTIONS.iter().filter(|option| option.name != "precision") {
        let value = declared.options.get(option.name);
        replacements.extend(value.map(|value| options::clause(option, value)));
    }

    let mut create = database.definitions.first()?.clone();
    let DefinitionPart::Text(clauses) = create.parts.last_mut()? else { return None };

    // Each clause is a keyword and one value.
    let words = Vec::from_iter(clauses.split_whitespace());
    let mut merged = String::new();
    for clause in words.chunks(2) {
        let is_same = |replacement: &&String| replacement.split(' ').next() == Some(clause[0]);
        merged.push(' ');
        merged += &replacements.iter().find(is_same).cloned().unwrap_or_else(|| clause.join(" "));
    }
    *clauses = merged;

    Some(create.statement(&sql::identifier(&database.name), ""))
}

/// Manifests before format 4 have the replica counts only in their list of omissions.
pub(super) fn recover_replica_counts(Definitions { databases, omitted, .. }: &mut Definitions) {
    for database in databases.iter_mut() {
        database.replicas.get_or_insert(1);
    }
    omitted.retain(|item| {
        let parts =
            item.strip_prefix("`REPLICA ").and_then(|rest| rest.split_once("` of database "));
        let Some((count, rest)) = parts else { return true };
        for database in databases
            .iter_mut()
            .filter(|database| rest.starts_with(&sql::identifier(&database.name)))
        {
            database.replicas = count.parse().ok();
        }
        false
    });
}

/// Parses a period such as `10d`, `36h` or `14400m`.
fn minutes(text: &str) -> Option<u64> {
    let units = [('d', DAY_MS / 60_000), ('h', 60), ('m', 1)];
    let (number, unit) =
        units.into_iter().find_map(|(suffix, unit)| Some((text.strip_suffix(suffix)?, unit)))?;
    Some(u64::from(number.parse::<u32>().ok()?) * unit)
}

fn omitted_options(database: &str, row: &Row<'_>) -> Vec<String> {
    let database = sql::identifier(database);
    let differs = |name: &str, usual: &str| row.get(name).filter(|actual| *actual != usual);
    let others = [("encrypt_algorithm", "none"), ("retentions", ""), ("compact_interval", "0d")];
    let others = others.into_iter().filter(|(name, usual)| differs(name, usual).is_some());
    let others = others.map(|(name, _)| format!("the option `{name}` of database {database}"));
    others.collect()
}
