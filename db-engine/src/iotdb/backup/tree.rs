//! Reads the definitions of the tree model: databases, templates, series, TTLs and continuous
//! queries.
//!
//! A tree-model database cannot be renamed, so these statements contain its name. Its shape is one
//! unnamed table, whose columns are the paths below the database.

use std::collections::{BTreeMap, BTreeSet};

use super::pages;
use super::sql::{self, is_below};
use crate::backup::RestoreStage::{BeforeRows, First, Last};
use crate::backup::{
    Answers, ColumnShape, DatabaseDefinition, Definition, Definitions, QueryResult, TableShape,
    Unanswered, gather,
};
use crate::statement::Statement;

/// Above this number of series, a database's devices and series are listed in pages.
const SERIES_PER_RESPONSE: u64 = 50_000;

/// The prefix of IoTDB's own databases.
const INTERNAL: &str = "root.__";

const SERIES_COLUMNS: [&str; 8] = [
    "Timeseries",
    "Alias",
    "DataType",
    "Encoding",
    "Compression",
    "Tags",
    "Attributes",
    "ViewType",
];

struct Device {
    is_aligned: bool,
    /// The device's template, or an empty string.
    template: String,
}

pub(super) fn definitions(answers: &Answers, ticks_per_second: i64) -> QueryResult<Definitions> {
    let queries = ["SHOW DATABASES", "SHOW DEVICE TEMPLATES", "SHOW ALL TTL", "SHOW CQS"];
    let [databases, templates, ttls, continuous] = queries.map(Statement::read);
    answers.require([&databases, &templates, &ttls, &continuous].map(Clone::clone))?;
    let names = answers.table(&databases)?.texts(["Database"])?.into_iter().flatten();
    let names: BTreeSet<String> = names.filter(|name| !name.starts_with(INTERNAL)).collect();
    let listed = gather(names.iter().map(|name| SchemaRows::read(answers, name)))?;

    let mut all = Definitions::default();
    for name in names {
        let create = Definition::new("database", BeforeRows, format!("CREATE DATABASE {name}"));

        let definitions = vec![create];
        all.databases.push(DatabaseDefinition {
            name,
            ticks_per_second,
            definitions,
            ..Default::default()
        });
    }

    for name in answers.table(&templates)?.texts(["TemplateName"])?.into_iter().flatten() {
        let user = listed
            .iter()
            .flat_map(|rows| rows.devices.values())
            .find(|device| device.template == name);
        add_template(answers, &name, user.map(|device| device.is_aligned), &mut all)?;
    }
    for (database, rows) in all.databases.iter_mut().zip(listed) {
        add_series(database, rows, &mut all.omitted);
    }
    // The names of the two columns differ between releases.
    for row in &answers.table(&ttls)?.table.rows {
        if let [path, ttl, ..] = row.as_slice() {
            add_ttl(path.as_str().unwrap_or_default(), sql::ttl_millis(ttl), &mut all);
        }
    }
    for [id, query] in answers.table(&continuous)?.texts(["CQId", "Query"])? {
        all.global.push(Definition::new(format!("continuous query {id}"), Last, query));
    }
    Ok(all)
}

/// The devices and the series of one database, by path.
#[derive(Default)]
struct SchemaRows {
    devices: BTreeMap<String, Device>,
    series: BTreeMap<String, [String; 8]>,
    /// The properties of each series with a deadband, as clauses of `CREATE TIMESERIES`.
    deadbands: BTreeMap<String, String>,
}

impl SchemaRows {
    fn read(answers: &Answers, name: &str) -> QueryResult<Self> {
        let count = |subject: &str| {
            let answer = answers.table(&Statement::read(format!("COUNT {subject} {name}.**")))?;
            answer
                .table
                .rows
                .first()
                .and_then(|row| row.first()?.as_u64())
                .ok_or_else(|| answer.invalid("count"))
        };
        let is_long = count("TIMESERIES")? > SERIES_PER_RESPONSE;
        let list = |subject: &str| {
            let query = format!("SHOW {subject} {name}.**");
            if !is_long {
                return Ok(vec![answers.table(&Statement::read(query))?]);
            }
            count(subject)?;
            pages::read(answers, |offset, limit| {
                Statement::read(format!("{query} LIMIT {limit} OFFSET {offset}"))
            })
        };
        // The pattern `DATABASE.**` does not match the device that the database itself can be.
        let own = answers.table(&Statement::read(format!("SHOW DEVICES {name}")))?;
        let (device_pages, series_pages) = (list("DEVICES")?, list("TIMESERIES")?);
        let mut rows = Self::default();
        for page in device_pages.into_iter().chain([own]) {
            for [path, aligned, template] in page.texts(["Device", "IsAligned", "Template"])? {
                rows.devices.insert(path, Device { is_aligned: aligned == "true", template });
            }
        }
        for page in series_pages {
            let deadbands =
                page.texts(["Timeseries", "Deadband", "DeadbandParameters"]).unwrap_or_default();
            for [path, kind, parameters] in
                deadbands.into_iter().filter(|[_, kind, _]| !kind.is_empty())
            {
                rows.deadbands.insert(path, deadband_clauses(&kind, &parameters));
            }
            rows.series
                .extend(page.texts(SERIES_COLUMNS)?.into_iter().map(|row| (row[0].clone(), row)));
        }
        // IoTDB does not promise an order, so only the counts show that the pages have every row.
        if is_long
            && ((rows.devices.len() as u64) < count("DEVICES")?
                || (rows.series.len() as u64) < count("TIMESERIES")?)
        {
            return Err(Unanswered::Failed(format!(
                "the series of {name} changed while they were listed. Run the command again"
            )));
        }
        Ok(rows)
    }
}

/// Only a device that uses a template shows whether the template is aligned.
fn add_template(
    answers: &Answers,
    name: &str,
    is_aligned: Option<bool>,
    all: &mut Definitions,
) -> QueryResult<()> {
    let quoted = if name.starts_with('`') { name.to_owned() } else { sql::tree_identifier(name) };
    let [nodes, paths] = ["NODES IN", "PATHS SET"]
        .map(|subject| Statement::read(format!("SHOW {subject} DEVICE TEMPLATE {quoted}")));
    answers.require([nodes.clone(), paths.clone()])?;
    let nodes =
        answers.table(&nodes)?.texts(["ChildNodes", "DataType", "Encoding", "Compression"])?;
    let nodes: Vec<String> =
        nodes.iter().map(|node| measurement(node.each_ref().map(String::as_str))).collect();
    let aligned = if is_aligned == Some(true) { " ALIGNED" } else { "" };
    let nodes =
        if nodes.is_empty() { String::new() } else { format!("{aligned} ({})", nodes.join(", ")) };
    let create = format!("CREATE DEVICE TEMPLATE {quoted}{nodes}");
    all.global.push(Definition::new(format!("template {name}"), First, create));
    all.omitted.extend(
        is_aligned.is_none().then(|| format!("the alignment of the unused template {name}")),
    );
    for [path] in answers.table(&paths)?.texts(["Paths"])? {
        if let Some(database) =
            all.databases.iter_mut().find(|database| is_below(&path, &database.name))
        {
            let set = format!("SET DEVICE TEMPLATE {quoted} TO {path}");
            database.definitions.push(Definition::new(
                format!("template {name} on {path}"),
                BeforeRows,
                set,
            ));
        }
    }
    Ok(())
}

/// Converts `SDT` and `{compdev=2}` to `, 'loss'='SDT', 'compdev'='2'`.
fn deadband_clauses(kind: &str, parameters: &str) -> String {
    let pairs =
        parameters.trim_matches(['{', '}']).split(", ").filter_map(|pair| pair.split_once('='));
    let all = [("loss", kind)].into_iter().chain(pairs);
    all.map(|(name, value)| format!(", {}={}", sql::literal(name), sql::literal(value))).collect()
}

fn measurement([name, data_type, encoding, compression]: [&str; 4]) -> String {
    format!("{name} {data_type} ENCODING={encoding} COMPRESSOR={compression}")
}

fn add_series(
    database: &mut DatabaseDefinition,
    SchemaRows { devices, series, deadbands }: SchemaRows,
    omitted: &mut Vec<String>,
) {
    let mut define = |key: String, text: String| {
        database.definitions.push(Definition::new(key, BeforeRows, text))
    };
    for (path, _) in devices.iter().filter(|(_, device)| !device.template.is_empty()) {
        define(
            format!("device {path}"),
            format!("CREATE TIMESERIES USING DEVICE TEMPLATE ON {path}"),
        );
    }
    let mut columns = Vec::new();
    for [path, alias, data_type, encoding, compression, tags, attributes, view] in
        series.into_values()
    {
        let (parent, name) = sql::split_path(&path);
        if view == "VIEW" {
            omitted.push(format!("the view {path}"));
            continue;
        }
        // A client has created the device since the devices were listed. `LOAD` creates its series.
        let Some(device) = devices.get(parent) else { continue };
        let create = if device.is_aligned {
            format!(
                "CREATE ALIGNED TIMESERIES {parent}({})",
                measurement([name, &data_type, &encoding, &compression])
            )
        } else {
            format!(
                "CREATE TIMESERIES {path} WITH DATATYPE={data_type}, ENCODING={encoding}, \
                 COMPRESSOR={compression}{}",
                deadbands.get(&path).map_or("", String::as_str)
            )
        };
        if device.template.is_empty() {
            define(format!("series {path} {data_type}"), create);
        }
        let mut upsert = if alias.is_empty() { String::new() } else { format!(" ALIAS={alias}") };
        for (clause, text) in [("TAGS", tags), ("ATTRIBUTES", attributes)]
            .iter()
            .filter(|labels| !labels.1.is_empty())
        {
            match pairs(text) {
                Some(pairs) => upsert.push_str(&format!(" {clause}({pairs})")),
                None => omitted.push(format!(
                    "the {} of {path}, which contain quoted separators",
                    clause.to_lowercase()
                )),
            }
        }
        if !upsert.is_empty() {
            define(
                format!("labels of {path}:{upsert}"),
                format!("ALTER TIMESERIES {path} UPSERT{upsert}"),
            );
        }
        let relative = path.get(database.name.len() + 1..).unwrap_or_default();
        columns.push(ColumnShape { name: relative.to_owned(), kind: sql::value_kind(&data_type) });
    }
    if !columns.is_empty() {
        database.tables.push(TableShape {
            name: String::new(),
            time_column: Some(sql::TIME.to_owned()),
            columns,
        });
    }
}

/// Converts `{"k":"v"}` to `'k'='v'`. IoTDB does not escape the keys and values, so this returns
/// `None` if they are ambiguous.
fn pairs(text: &str) -> Option<String> {
    let pair = |pair: &str| {
        let (key, value) =
            pair.split_once("\":\"").filter(|(_, value)| !value.contains("\":\""))?;
        Some(format!("{}={}", sql::literal(key), sql::literal(value)))
    };
    let pairs = text.strip_prefix("{\"")?.strip_suffix("\"}")?.split("\",\"").map(pair);
    Some(Vec::from_iter(pairs.collect::<Option<BTreeSet<String>>>()?).join(", "))
}

/// True for the entries that IoTDB lists although no statement has set them. Releases before 1.3.3
/// list every database.
fn is_default(path: &str, pattern: &str, all: &Definitions) -> bool {
    path == "root" || all.database(pattern).is_some()
}

fn add_ttl(pattern: &str, millis: Option<u64>, all: &mut Definitions) {
    let path = pattern.trim_end_matches(".**");
    if path.starts_with(INTERNAL) || millis.is_none() && is_default(path, pattern, all) {
        return;
    }
    for database in all
        .databases
        .iter_mut()
        .filter(|database| is_below(path, &database.name) || is_below(&database.name, path))
    {
        let limits =
            database.retention_seconds.into_iter().chain(millis.map(|millis| millis / 1000));
        database.retention_seconds = limits.min();
    }
    let ttl = millis.map_or_else(|| "INF".to_owned(), |millis| millis.to_string());
    let set = Definition::new(
        format!("TTL {ttl} on {pattern}"),
        Last,
        format!("SET TTL TO {pattern} {ttl}"),
    );
    match all.databases.iter_mut().find(|database| is_below(path, &database.name)) {
        Some(database) => database.definitions.push(set),
        None => all.global.push(set),
    }
}
