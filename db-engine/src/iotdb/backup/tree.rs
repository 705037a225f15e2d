//! Reads the definitions of the tree model: databases, templates, series, TTLs and continuous
//! queries.
//!
//! A tree-model database cannot be renamed, so these statements contain its name. Its shape is one
//! unnamed table, whose columns are the paths below the database.

use std::collections::{BTreeMap, BTreeSet};

use super::sql::{self, is_below};
use crate::backup::RestoreStage::{BeforeRows, First, Last};
use crate::backup::{
    Answers, ColumnShape, DatabaseDefinition, Definition, Definitions, QueryResult, TableShape,
};
use crate::statement::Statement;

/// Above this number, a database's series are listed by device. A response holds 16 MiB, and a
/// series takes about 150 bytes.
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
    answers.require(names.iter().flat_map(|name| overview_queries(name)))?;
    let mut devices = BTreeMap::new();
    let mut all = Definitions::default();
    for name in names {
        let create = Definition::new("database", BeforeRows, format!("CREATE DATABASE {name}"));
        devices.insert(name.clone(), read_devices(answers, &name)?);
        let definitions = vec![create];
        all.databases.push(DatabaseDefinition {
            name,
            ticks_per_second,
            definitions,
            ..Default::default()
        });
    }
    answers.require(
        devices.iter().flat_map(|(name, devices)| series_queries(answers, name, devices)),
    )?;
    for name in answers.table(&templates)?.texts(["TemplateName"])?.into_iter().flatten() {
        let user =
            devices.values().flat_map(BTreeMap::values).find(|device| device.template == name);
        add_template(answers, &name, user.map(|device| device.is_aligned), &mut all)?;
    }
    for (database, devices) in all.databases.iter_mut().zip(devices.values()) {
        add_series(answers, database, devices, &mut all.omitted)?;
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

/// The pattern `DATABASE.**` does not match the device that the database itself can be.
fn overview_queries(name: &str) -> [Statement; 3] {
    [
        format!("COUNT TIMESERIES {name}.**"),
        format!("SHOW DEVICES {name}"),
        format!("SHOW DEVICES {name}.**"),
    ]
    .map(Statement::read)
}

fn read_devices(answers: &Answers, name: &str) -> QueryResult<BTreeMap<String, Device>> {
    let mut devices = BTreeMap::new();
    for query in &overview_queries(name)[1..] {
        for [path, aligned, template] in
            answers.table(query)?.texts(["Device", "IsAligned", "Template"])?
        {
            devices.insert(path, Device { is_aligned: aligned == "true", template });
        }
    }
    Ok(devices)
}

fn series_queries(
    answers: &Answers,
    name: &str,
    devices: &BTreeMap<String, Device>,
) -> Vec<Statement> {
    let count = answers.table(&overview_queries(name)[0]).ok();
    let count = count.and_then(|answer| answer.table.rows.first()?.first()?.as_u64());
    if count.is_some_and(|count| count <= SERIES_PER_RESPONSE) {
        vec![Statement::read(format!("SHOW TIMESERIES {name}.**"))]
    } else {
        devices
            .keys()
            .map(|device| Statement::read(format!("SHOW TIMESERIES {device}.*")))
            .collect()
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

fn measurement([name, data_type, encoding, compression]: [&str; 4]) -> String {
    format!("{name} {data_type} ENCODING={encoding} COMPRESSOR={compression}")
}

fn add_series(
    answers: &Answers,
    database: &mut DatabaseDefinition,
    devices: &BTreeMap<String, Device>,
    omitted: &mut Vec<String>,
) -> QueryResult<()> {
    let mut define = |key: String, text: String| {
        database.definitions.push(Definition::new(key, BeforeRows, text))
    };
    for (path, _) in devices.iter().filter(|(_, device)| !device.template.is_empty()) {
        define(
            format!("device {path}"),
            format!("CREATE TIMESERIES USING DEVICE TEMPLATE ON {path}"),
        );
    }
    let mut series = Vec::new();
    for query in series_queries(answers, &database.name, devices) {
        series.extend(answers.table(&query)?.texts(SERIES_COLUMNS)?);
    }
    series.sort();
    let mut columns = Vec::new();
    for [path, alias, data_type, encoding, compression, tags, attributes, view] in series {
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
                 COMPRESSOR={compression}"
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
    Ok(())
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
