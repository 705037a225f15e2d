//! Reads the databases and their objects from KWDB's catalog.
//!
//! The tables and columns are defined in `sql/kwdb_internal.go`, `sql/information_schema.go` and
//! `sql/vtable`.

use std::collections::BTreeMap;

use super::sql::{literal, qualify, quote};
use crate::backup::{Answers, QueryResult, Unanswered};
use crate::kaiwudb::databases::BUILT_IN;
use crate::statement::{Answer, Statement, sqlstate};

/// The table into which a restore loads relational rows. No backup contains it.
pub(super) const SCRATCH_TABLE: &str = "tsinfra_restore_rows";

pub(super) const PUBLIC: &str = "public";
const VIRTUAL_SCHEMAS: &str = "('information_schema', 'pg_catalog', 'kwdb_internal')";
const TEMPORARY_SCHEMA_PREFIX: &str = "pg_temp_";
const UNDEFINED_TABLE: &str = "42P01";

#[derive(Debug, Default)]
pub(super) struct Database {
    pub(super) name: String,
    pub(super) is_time_series: bool,
    /// True if the database has no table, view or sequence.
    is_empty: bool,
    /// In seconds; 0 means forever.
    pub(super) retention: u64,
    /// In seconds.
    pub(super) partition_interval: u64,
    pub(super) schemas: Vec<String>,
    pub(super) comment: Option<String>,
    /// In the order of their creation, with the procedures last.
    pub(super) objects: Vec<Object>,
    /// The schema, the grantee and the privilege. The privileges of `public` are those of the
    /// database.
    pub(super) grants: Vec<[String; 3]>,
}

/// A table, a view, a sequence or a procedure.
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
    /// The statements that create the secondary indexes, by name. Only a view needs them.
    pub(super) index_statements: BTreeMap<String, String>,
    /// The names of the `CHECK` constraints that older rows may violate.
    pub(super) unvalidated_checks: Vec<String>,
    /// The statements that create the triggers, in the order in which the triggers run.
    pub(super) triggers: Vec<String>,
    /// Of a procedure.
    pub(super) comment: Option<String>,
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

/// Returns the rows of a catalog table that older releases lack.
pub(super) fn optional_rows<const N: usize>(
    answers: &Answers,
    query: &Statement,
    columns: [&str; N],
) -> QueryResult<Vec<[String; N]>> {
    match answers.answer(query)? {
        Answer::Refused { code, .. } if *code == sqlstate(UNDEFINED_TABLE) => Ok(Vec::new()),
        _ => answers.table(query)?.texts(columns),
    }
}

/// The queries for the schemas, for the retention of each table, for the comments on databases and
/// procedures, and for the empty databases. The database `""` stands for all databases.
fn cluster_queries() -> [Statement; 4] {
    let schemas = format!(
        "SELECT catalog_name, schema_name, engine_type, \"retentions\", partition_interval FROM \
         \"\".information_schema.schemata WHERE catalog_name != 'system' AND schema_name NOT IN \
         {VIRTUAL_SCHEMAS} ORDER BY 1, 2"
    );
    let retentions = "SELECT table_id, \"lifetime\" FROM kwdb_internal.kwdb_retention";
    let comments = "SELECT object_id, object_name, \"comment\" FROM system.comments LEFT JOIN \
                    kwdb_internal.kwdb_object_create_statement USING (object_id) WHERE \"type\" IN \
                    (0, 4)";
    let empty = "SELECT datname FROM pg_catalog.pg_database EXCEPT SELECT database_name FROM \
                 \"\".kwdb_internal.tables";
    [&schemas, retentions, comments, empty].map(Statement::read)
}

/// The queries for the `CREATE` statements and for the foreign keys, if the database can have any.
/// Each takes about a second, because KWDB also renders all of its virtual tables.
fn statement_queries(database: &Database) -> [Option<Statement>; 2] {
    if database.is_empty {
        return [None, None];
    }
    let name = &database.name;
    let internal = qualify(name, "kwdb_internal");
    let objects = format!(
        "{internal}.create_statements WHERE database_name = {} AND schema_name NOT IN \
         {VIRTUAL_SCHEMAS}",
        literal(name)
    );
    let creations = Statement::read(format!(
        "SELECT descriptor_id, schema_name, descriptor_name, descriptor_type, create_nofks FROM \
         {objects} ORDER BY 1"
    ));
    let alterations = Statement::read(format!(
        "SELECT descriptor_id, unnest(alter_statements) AS alteration FROM {objects}"
    ));
    [Some(creations), (!database.is_time_series).then_some(alterations)]
}

fn database_queries(name: &str) -> [Statement; 5] {
    let (internal, standard) =
        (qualify(name, "kwdb_internal"), qualify(name, "information_schema"));
    let own = format!("WHERE table_schema NOT IN {VIRTUAL_SCHEMAS}");
    [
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

/// The queries for what the `CREATE` statements of tables and views lack.
fn detail_queries(name: &str) -> [Statement; 5] {
    let (internal, postgres) = (qualify(name, "kwdb_internal"), qualify(name, "pg_catalog"));
    [
        format!(
            "SELECT conrelid, conname FROM {postgres}.pg_constraint WHERE contype = 'c' AND NOT \
             convalidated"
        ),
        format!(
            "SELECT schemaname, tablename, indexname, indexdef FROM {postgres}.pg_indexes WHERE \
             indexname != 'primary'"
        ),
        format!("SELECT table_id, create_statement FROM {internal}.kwdb_triggers"),
        format!(
            "SELECT procedure_id, schema_name, procedure_name, procedure_body FROM \
             {internal}.kwdb_procedures ORDER BY 1"
        ),
        format!(
            "SELECT procedure_schema, procedure_name, grantee, privilege_type FROM {}.\
             procedure_privileges ORDER BY 3, 4",
            qualify(name, "information_schema")
        ),
    ]
    .map(Statement::read)
}

/// Reads all databases, or the database `only` if it exists.
pub(super) fn read(answers: &Answers, only: Option<&str>) -> QueryResult<Vec<Database>> {
    answers.require(cluster_queries())?;
    let [schemas, retentions, comments, empty] = cluster_queries();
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
    databases.retain(|name, _| only.is_none_or(|only| only == name));
    for [name] in answers.table(&empty)?.texts(["datname"])? {
        if let Some(database) = databases.get_mut(&name) {
            database.is_empty = true;
        }
    }
    // The tables come first, so that each has its columns even if a client has just created it.
    let queries = |database: &Database| {
        let statements = statement_queries(database).into_iter().flatten();
        statements.chain(database_queries(&database.name)).chain(detail_queries(&database.name))
    };
    answers.require(databases.values().flat_map(queries))?;
    let mut procedure_comments = BTreeMap::new();
    let columns = ["object_id", "object_name", "comment"];
    for [id, name, comment] in answers.table(&comments)?.texts(columns)? {
        match databases.get_mut(&name) {
            Some(database) => database.comment = Some(comment),
            None => procedure_comments.extend([(id, comment)]),
        }
    }
    let lifetimes = retentions.texts(["table_id", "lifetime"])?.into_iter();
    let lifetimes: BTreeMap<String, String> = lifetimes.map(Into::into).collect();
    let mut sequences = Vec::new();
    for database in databases.values_mut() {
        read_objects(database, answers)?;
        for object in &mut database.objects {
            object.comment = procedure_comments.remove(&object.id);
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

fn rows_of<const N: usize>(
    query: Option<Statement>,
    columns: [&str; N],
    answers: &Answers,
) -> QueryResult<Vec<[String; N]>> {
    match query {
        Some(query) => answers.table(&query)?.texts(columns),
        None => Ok(Vec::new()),
    }
}

fn read_objects(database: &mut Database, answers: &Answers) -> QueryResult<()> {
    let [objects, alterations] = statement_queries(database);
    let [columns, dependencies, indexes, table_grants, schema_grants] =
        database_queries(&database.name).map(|query| answers.table(&query));
    let names =
        ["descriptor_id", "schema_name", "descriptor_name", "descriptor_type", "create_nofks"];
    let (mut by_id, mut by_name) = (BTreeMap::new(), BTreeMap::new());
    let all = &mut database.objects;
    for [id, schema, name, kind, create] in rows_of(objects, names, answers)? {
        if database.schemas.contains(&schema) && name != SCRATCH_TABLE {
            by_id.insert(id.clone(), all.len());
            by_name.insert([schema.clone(), name.clone()], all.len());
            all.push(Object { id, schema, name, kind, create, ..Object::default() });
        }
    }
    for [id, text] in rows_of(alterations, ["descriptor_id", "alteration"], answers)? {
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
    let [checks, index_statements, triggers, procedures, procedure_grants] =
        detail_queries(&database.name);
    for [id, name] in answers.table(&checks)?.texts(["conrelid", "conname"])? {
        if let Some(&at) = by_id.get(&id) {
            all[at].unvalidated_checks.push(name);
        }
    }
    let names = ["schemaname", "tablename", "indexname", "indexdef"];
    for [schema, table, index, text] in answers.table(&index_statements)?.texts(names)? {
        if let Some(&at) = by_name.get(&[schema, table]) {
            all[at].index_statements.insert(index, text);
        }
    }
    for [id, text] in optional_rows(answers, &triggers, ["table_id", "create_statement"])? {
        if let Some(&at) = by_id.get(&id) {
            all[at].triggers.push(text);
        }
    }
    let names = ["procedure_schema", "procedure_name", "grantee", "privilege_type"];
    let procedure_grants = optional_rows(answers, &procedure_grants, names)?;
    let names = ["procedure_id", "schema_name", "procedure_name", "procedure_body"];
    for [id, schema, name, create] in optional_rows(answers, &procedures, names)? {
        let own = procedure_grants.iter().filter(|grant| grant[0] == schema && grant[1] == name);
        let grants =
            own.map(|[.., grantee, privilege]| [grantee.clone(), privilege.clone()]).collect();
        let kind = "procedure".to_owned();
        all.push(Object { id, schema, name, kind, create, grants, ..Object::default() });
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
