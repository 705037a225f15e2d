//! Reads the databases and their objects from KWDB's catalog.
//!
//! The tables and columns are defined in `sql/kwdb_internal.go`, `sql/information_schema.go` and
//! `sql/vtable`.

use std::collections::BTreeMap;

use super::sql::{literal, qualify, quote};
use crate::backup::{Answers, QueryResult, Unanswered};
use crate::kaiwudb::databases::BUILT_IN;
use crate::statement::Statement;

/// The table into which a restore loads relational rows. No backup contains it.
pub(super) const SCRATCH_TABLE: &str = "tsinfra_restore_rows";

pub(super) const PUBLIC: &str = "public";
const VIRTUAL_SCHEMAS: &str = "('information_schema', 'pg_catalog', 'kwdb_internal')";
const TEMPORARY_SCHEMA_PREFIX: &str = "pg_temp_";

#[derive(Debug, Default)]
pub(super) struct Database {
    pub(super) name: String,
    pub(super) is_time_series: bool,
    /// In seconds; 0 means forever.
    pub(super) retention: u64,
    /// In seconds.
    pub(super) partition_interval: u64,
    pub(super) schemas: Vec<String>,
    /// In the order of their creation.
    pub(super) objects: Vec<Object>,
    /// The schema, the grantee and the privilege. The privileges of `public` are those of the
    /// database.
    pub(super) grants: Vec<[String; 3]>,
}

/// A table, a view or a sequence.
#[derive(Debug, Default)]
pub(super) struct Object {
    pub(super) id: String,
    pub(super) schema: String,
    pub(super) name: String,
    pub(super) kind: String,
    /// The `CREATE` statement without foreign keys, followed by the `COMMENT` statements.
    pub(super) create: String,
    /// The statements that add foreign keys and interleaved indexes.
    pub(super) alterations: Vec<String>,
    pub(super) columns: Vec<Column>,
    /// The ID of each object on which this one depends, and the name of the foreign key, if any.
    pub(super) dependencies: Vec<[String; 2]>,
    /// The columns of each secondary index.
    pub(super) indexes: BTreeMap<String, Vec<String>>,
    /// The grantee and the privilege.
    pub(super) grants: Vec<[String; 2]>,
    /// Of a time-series table, in seconds; 0 means forever.
    pub(super) retention: u64,
    /// Of a sequence.
    pub(super) last_value: Option<i64>,
}

#[derive(Debug)]
pub(super) struct Column {
    pub(super) name: String,
    pub(super) sql_type: String,
    pub(super) default: String,
    pub(super) is_hidden: bool,
    pub(super) is_computed: bool,
}

impl Database {
    pub(super) fn is_unused_built_in(&self) -> bool {
        BUILT_IN.contains(&self.name.as_str()) && self.objects.is_empty()
    }
}

impl Object {
    /// The quoted name with the schema, but without the database.
    pub(super) fn path(&self) -> String {
        qualify(&self.schema, &quote(&self.name))
    }
}

/// The queries for the schemas and for the retention of each table. The database `""` stands for
/// all databases.
pub(super) fn cluster_queries() -> [Statement; 2] {
    let schemas = format!(
        "SELECT catalog_name, schema_name, engine_type, \"retentions\", partition_interval FROM \
         \"\".information_schema.schemata WHERE catalog_name != 'system' AND schema_name NOT IN \
         {VIRTUAL_SCHEMAS} ORDER BY 1, 2"
    );
    let retentions = "SELECT table_id, \"lifetime\" FROM kwdb_internal.kwdb_retention";
    [Statement::read(schemas), Statement::read(retentions)]
}

fn database_queries(name: &str) -> [Statement; 7] {
    let (internal, standard) =
        (qualify(name, "kwdb_internal"), qualify(name, "information_schema"));
    let objects = format!(
        "{internal}.create_statements WHERE database_name = {} AND schema_name NOT IN \
         {VIRTUAL_SCHEMAS}",
        literal(name)
    );
    let own = format!("WHERE table_schema NOT IN {VIRTUAL_SCHEMAS}");
    [
        format!(
            "SELECT descriptor_id, schema_name, descriptor_name, descriptor_type, create_nofks \
             FROM {objects} ORDER BY 1"
        ),
        format!("SELECT descriptor_id, unnest(alter_statements) AS alteration FROM {objects}"),
        format!(
            "SELECT table_schema, table_name, column_name, kwdb_sql_type, column_default, \
             is_hidden, is_generated FROM {standard}.columns {own} ORDER BY ordinal_position"
        ),
        format!(
            "SELECT descriptor_id, dependson_id, dependson_name FROM \
             {internal}.backward_dependencies"
        ),
        // No column has the position within the index, but the rows are generated in that order.
        format!(
            "SELECT descriptor_id, index_name, column_name FROM {internal}.index_columns WHERE \
             index_id > 1 AND column_type = 'key'"
        ),
        format!(
            "SELECT table_schema, table_name, grantee, privilege_type FROM \
             {standard}.table_privileges {own} ORDER BY 3, 4"
        ),
        format!(
            "SELECT table_schema, grantee, privilege_type FROM {standard}.schema_privileges {own} \
             ORDER BY 1, 2, 3"
        ),
    ]
    .map(Statement::read)
}

pub(super) fn read(answers: &Answers) -> QueryResult<Vec<Database>> {
    let [schemas, retentions] = cluster_queries();
    let (schemas, retentions) = (answers.table(&schemas)?, answers.table(&retentions)?);
    let mut databases = BTreeMap::<String, Database>::new();
    let columns =
        ["catalog_name", "schema_name", "engine_type", "retentions", "partition_interval"];
    for [name, schema, engine, retention, interval] in schemas.texts(columns)? {
        let database = databases.entry(name.clone()).or_default();
        database.name = name;
        database.is_time_series = engine == "TIME SERIES";
        database.retention = retention.parse().map_err(|_| schemas.invalid("retentions"))?;
        database.partition_interval =
            interval.parse().map_err(|_| schemas.invalid("partition_interval"))?;
        database.schemas.extend((!schema.starts_with(TEMPORARY_SCHEMA_PREFIX)).then_some(schema));
    }
    answers.require(databases.keys().flat_map(|name| database_queries(name)))?;
    let lifetimes = retentions.texts(["table_id", "lifetime"])?.into_iter();
    let lifetimes: BTreeMap<String, String> = lifetimes.map(Into::into).collect();
    let mut sequences = Vec::new();
    for database in databases.values_mut() {
        read_objects(database, answers)?;
        for object in &mut database.objects {
            if database.is_time_series && object.kind == "table" {
                let seconds = lifetimes.get(&object.id).and_then(|lifetime| lifetime.parse().ok());
                object.retention = seconds.ok_or_else(|| retentions.invalid("lifetime"))?;
            } else if object.kind == "sequence" && !object.create.ends_with(" VIRTUAL") {
                // The column is from `sql/sqlbase/result_columns.go`.
                let path = qualify(&database.name, &object.path());
                sequences.push((Statement::read(format!("SELECT last_value FROM {path}")), object));
            }
        }
    }
    answers.require(sequences.iter().map(|(query, _)| query.clone()))?;
    for (query, sequence) in sequences {
        let table = answers.table(&query)?;
        let value = table.texts(["last_value"])?.first().and_then(|[text]| text.parse().ok());
        sequence.last_value = Some(value.ok_or_else(|| table.invalid("last_value"))?);
    }
    Ok(databases.into_values().collect())
}

fn read_objects(database: &mut Database, answers: &Answers) -> QueryResult<()> {
    let [objects, alterations, columns, dependencies, indexes, table_grants, schema_grants] =
        database_queries(&database.name).map(|query| answers.table(&query));
    let names =
        ["descriptor_id", "schema_name", "descriptor_name", "descriptor_type", "create_nofks"];
    let (mut by_id, mut by_name) = (BTreeMap::new(), BTreeMap::new());
    let all = &mut database.objects;
    for [id, schema, name, kind, create] in objects?.texts(names)? {
        if database.schemas.contains(&schema) && name != SCRATCH_TABLE {
            by_id.insert(id.clone(), all.len());
            by_name.insert([schema.clone(), name.clone()], all.len());
            all.push(Object { id, schema, name, kind, create, ..Object::default() });
        }
    }
    for [id, text] in alterations?.texts(["descriptor_id", "alteration"])? {
        if let Some(&at) = by_id.get(&id) {
            all[at].alterations.push(text);
        }
    }
    let names = [
        "table_schema",
        "table_name",
        "column_name",
        "kwdb_sql_type",
        "column_default",
        "is_hidden",
        "is_generated",
    ];
    for [schema, table, name, sql_type, default, hidden, computed] in columns?.texts(names)? {
        if let Some(&at) = by_name.get(&[schema, table]) {
            let (is_hidden, is_computed) = (hidden == "YES", computed == "YES");
            all[at].columns.push(Column { name, sql_type, default, is_hidden, is_computed });
        }
    }
    for [id, on, key] in dependencies?.texts(["descriptor_id", "dependson_id", "dependson_name"])? {
        if let Some(&at) = by_id.get(&id) {
            all[at].dependencies.push([on, key]);
        }
    }
    for [id, index, column] in indexes?.texts(["descriptor_id", "index_name", "column_name"])? {
        if let Some(&at) = by_id.get(&id) {
            all[at].indexes.entry(index).or_default().push(column);
        }
    }
    let names = ["table_schema", "table_name", "grantee", "privilege_type"];
    for [schema, table, grantee, privilege] in table_grants?.texts(names)? {
        if let Some(&at) = by_name.get(&[schema, table]) {
            all[at].grants.push([grantee, privilege]);
        }
    }
    database.grants = schema_grants?.texts(["table_schema", "grantee", "privilege_type"])?;
    // The queries run at different times, so a table can be created, dropped or renamed between
    // them.
    match all.iter().find(|object| object.kind == "table" && object.columns.is_empty()) {
        Some(table) => Err(Unanswered::Failed(format!(
            "the catalog lists no columns for table {}; if the table was being changed, try again",
            qualify(&database.name, &table.path())
        ))),
        None => Ok(()),
    }
}
