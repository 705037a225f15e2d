//! The SQL of a history for each data model. It shares no code with tsinfra's backups.

use db_engine::cluster::EngineKind;
use db_engine::statement::Statement;

use super::names;
use super::table::{Column, ColumnType, Row, Table, TimeRange};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dialect {
    IotdbTree,
    IotdbTable,
    Tdengine,
    KwdbTimeSeries,
    KwdbRelational,
}

use Dialect::{IotdbTable, IotdbTree, KwdbRelational, KwdbTimeSeries, Tdengine};

impl Dialect {
    /// Returns the data model of each database.
    pub(super) fn of_databases(engine: EngineKind) -> [Self; 3] {
        match engine {
            EngineKind::Iotdb => [IotdbTree, IotdbTable, IotdbTree],
            EngineKind::Tdengine => [Tdengine; 3],
            EngineKind::Kaiwudb(_) => [KwdbTimeSeries, KwdbRelational, KwdbTimeSeries],
        }
    }

    pub(super) fn database_alphabets(self) -> &'static [&'static str] {
        if self == KwdbTimeSeries { names::ASCII_WORDS } else { names::UNQUOTED }
    }

    pub(super) fn table_alphabets(self) -> &'static [&'static str] {
        match self {
            KwdbTimeSeries => names::ASCII,
            // After a deletion, IoTDB cannot query a table whose name is not a valid path.
            IotdbTable => names::UNQUOTED,
            IotdbTree | Tdengine | KwdbRelational => names::ANY,
        }
    }

    pub(super) fn column_alphabets(self) -> &'static [&'static str] {
        match self {
            KwdbTimeSeries => names::ASCII,
            // IoTDB reads the name of a deleted series as a regular expression.
            IotdbTree => names::LETTERS,
            IotdbTable | Tdengine | KwdbRelational => names::ANY,
        }
    }

    pub(super) fn table_name_bytes_max(self) -> usize {
        match self {
            IotdbTree | IotdbTable | KwdbRelational => 300,
            Tdengine => 192,
            KwdbTimeSeries => 128,
        }
    }

    /// Returns the type to which the database can alter a column.
    pub(super) fn wider(self, kind: ColumnType) -> Option<ColumnType> {
        match (self, kind) {
            (Tdengine | KwdbTimeSeries | KwdbRelational, ColumnType::Text(length)) => {
                Some(ColumnType::Text(length + 50))
            }
            (Tdengine, _) => None,
            (IotdbTree | IotdbTable, ColumnType::Long) => Some(ColumnType::Double),
            (_, ColumnType::Int) => Some(ColumnType::Long),
            (_, ColumnType::Float) => Some(ColumnType::Double),
            _ => None,
        }
    }

    fn type_name(self, kind: ColumnType) -> String {
        let [iotdb, tdengine, kwdb] = match kind {
            ColumnType::Int => ["INT32", "INT", "INT4"],
            ColumnType::Long => ["INT64", "BIGINT", "INT8"],
            ColumnType::Float => ["FLOAT", "FLOAT", "FLOAT4"],
            ColumnType::Double => ["DOUBLE", "DOUBLE", "FLOAT8"],
            ColumnType::Boolean => ["BOOLEAN", "BOOL", "BOOL"],
            ColumnType::Text(length) => {
                ["TEXT", &format!("NCHAR({length})"), &format!("VARCHAR({length})")]
            }
        };
        match self {
            IotdbTree | IotdbTable => iotdb.to_owned(),
            Tdengine => tdengine.to_owned(),
            KwdbTimeSeries | KwdbRelational => kwdb.to_owned(),
        }
    }

    fn quote(self, name: &str) -> String {
        match self {
            IotdbTree | Tdengine => format!("`{name}`"),
            IotdbTable | KwdbTimeSeries | KwdbRelational => format!("\"{name}\""),
        }
    }

    pub(super) fn string(self, text: &str) -> String {
        match self {
            Tdengine => format!("'{}'", text.replace('\\', "\\\\").replace('\'', "\\'")),
            _ => format!("'{}'", text.replace('\'', "''")),
        }
    }

    fn time(self, ms: i64) -> String {
        match self {
            KwdbTimeSeries => {
                format!("'{}'", jiff::Timestamp::from_millisecond(ms).expect("a valid time"))
            }
            // These databases have a precision of microseconds.
            IotdbTree | IotdbTable | Tdengine => (ms * 1000).to_string(),
            KwdbRelational => ms.to_string(),
        }
    }

    fn database(self, name: &str) -> String {
        if self == IotdbTree { format!("root.{name}") } else { self.quote(name) }
    }

    fn addressed(self, statement: Statement) -> Statement {
        if self == IotdbTable { statement.with_table_dialect() } else { statement }
    }

    fn change(self, text: String) -> Statement {
        self.addressed(Statement::change(text))
    }

    pub(super) fn create_database(self, name: &str) -> Statement {
        let name = self.database(name);
        self.change(match self {
            Tdengine => {
                format!("CREATE DATABASE {name} VGROUPS 1 BUFFER 16 KEEP 36500 PRECISION 'us'")
            }
            KwdbTimeSeries => format!("CREATE TS DATABASE {name}"),
            _ => format!("CREATE DATABASE {name}"),
        })
    }

    pub(super) fn drop_database(self, name: &str) -> Statement {
        let name = self.database(name);
        self.change(match self {
            KwdbTimeSeries | KwdbRelational => format!("DROP DATABASE {name} CASCADE"),
            _ => format!("DROP DATABASE {name}"),
        })
    }

    /// `None` if the database has no such statement.
    pub(super) fn flush(self, database: &str) -> Option<Statement> {
        let name = self.database(database);
        match self {
            IotdbTree | IotdbTable => Some(self.change(format!("FLUSH {name}"))),
            Tdengine => Some(self.change(format!("FLUSH DATABASE {name}"))),
            KwdbTimeSeries | KwdbRelational => None,
        }
    }

    pub(super) fn list_tables(self, database: &str) -> Statement {
        let name = self.database(database);
        self.addressed(Statement::read(match self {
            IotdbTree => format!("SHOW DEVICES {name}.**"),
            Tdengine => format!("SHOW {name}.TABLES"),
            _ => format!("SHOW TABLES FROM {name}"),
        }))
    }
}

impl Table {
    fn path(&self) -> String {
        self.path_of(&self.name)
    }

    fn path_of(&self, name: &str) -> String {
        format!("{}.{}", self.dialect.database(&self.database), self.dialect.quote(name))
    }

    fn definition(&self, column: &Column) -> String {
        format!("{} {}", self.dialect.quote(&column.name), self.dialect.type_name(column.kind))
    }

    pub(super) fn create(&self) -> Vec<Statement> {
        let path = self.path();
        let columns = self.columns.iter().map(|column| self.definition(column));
        let columns = Vec::from_iter(columns).join(", ");
        let text = match self.dialect {
            IotdbTree => return self.columns.iter().map(|new| self.add_column(new)).collect(),
            IotdbTable => format!("CREATE TABLE {path} (site STRING TAG, {columns})"),
            Tdengine if self.is_plain => format!("CREATE TABLE {path} (ts TIMESTAMP, {columns})"),
            Tdengine => {
                format!("CREATE STABLE {path} (ts TIMESTAMP, {columns}) TAGS (site NCHAR(120))")
            }
            KwdbTimeSeries => format!(
                "CREATE TABLE {path} (ts TIMESTAMPTZ NOT NULL, {columns}) TAGS (site VARCHAR(120) \
                 NOT NULL) PRIMARY TAGS (site)"
            ),
            KwdbRelational => format!(
                "CREATE TABLE {path} (ts INT8, site STRING, {columns}, PRIMARY KEY (site, ts))"
            ),
        };
        vec![self.dialect.change(text)]
    }

    pub(super) fn drop(&self) -> Statement {
        self.dialect.change(match self.dialect {
            IotdbTree => format!("DELETE TIMESERIES {}.*", self.path()),
            _ => format!("DROP TABLE {}", self.path()),
        })
    }

    pub(super) fn add_column(&self, column: &Column) -> Statement {
        let (path, definition) = (self.path(), self.definition(column));
        self.dialect.change(match self.dialect {
            IotdbTree if self.is_plain => format!("CREATE TIMESERIES {path}.{definition}"),
            IotdbTree => format!("CREATE ALIGNED TIMESERIES {path} ({definition})"),
            _ => format!("ALTER TABLE {path} ADD COLUMN {definition}"),
        })
    }

    pub(super) fn drop_column(&self, column: &Column) -> Statement {
        let (path, name) = (self.path(), self.dialect.quote(&column.name));
        self.dialect.change(match self.dialect {
            IotdbTree => format!("DELETE TIMESERIES {path}.{name}"),
            _ => format!("ALTER TABLE {path} DROP COLUMN {name}"),
        })
    }

    pub(super) fn alter_type(&self, column: &Column) -> Statement {
        let (path, name) = (self.path(), self.dialect.quote(&column.name));
        let kind = self.dialect.type_name(column.kind);
        self.dialect.change(match self.dialect {
            IotdbTree => format!("ALTER TIMESERIES {path}.{name} SET DATA TYPE {kind}"),
            Tdengine => format!("ALTER TABLE {path} MODIFY COLUMN {name} {kind}"),
            _ => format!("ALTER TABLE {path} ALTER COLUMN {name} SET DATA TYPE {kind}"),
        })
    }

    /// True if each value of `site` is a device of its own.
    pub(super) fn has_devices(&self) -> bool {
        match self.dialect {
            IotdbTable | KwdbTimeSeries => true,
            Tdengine => !self.is_plain,
            IotdbTree | KwdbRelational => false,
        }
    }

    /// Inserts or overwrites rows. A table without tags ignores `site`.
    pub(super) fn write(&self, site: &str, rows: &[Row]) -> Statement {
        let (dialect, path, tag) = (self.dialect, self.path(), self.dialect.string(site));
        let names = self.columns.iter().map(|column| dialect.quote(&column.name));
        let names = Vec::from_iter(names).join(", ");
        let head = match dialect {
            IotdbTree if self.is_plain => format!("INSERT INTO {path} (time, {names})"),
            IotdbTree => format!("INSERT INTO {path} (time, {names}) ALIGNED"),
            IotdbTable => format!("INSERT INTO {path} (time, {names}, site)"),
            Tdengine if self.is_plain => format!("INSERT INTO {path}"),
            Tdengine => format!("INSERT INTO {} USING {path} TAGS ({tag})", self.path_of(site)),
            KwdbTimeSeries => format!("INSERT INTO {path} (ts, {names}, site)"),
            KwdbRelational => format!("UPSERT INTO {path} (ts, {names}, site)"),
        };
        let tuple = |row: &Row| {
            let (time, values) = (dialect.time(row.time_ms), row.values.join(", "));
            match dialect {
                IotdbTree | Tdengine => format!("({time}, {values})"),
                _ => format!("({time}, {values}, {tag})"),
            }
        };
        let separator = if dialect == Tdengine { " " } else { ", " };
        let tuples = Vec::from_iter(rows.iter().map(tuple)).join(separator);
        dialect.change(format!("{head} VALUES {tuples}"))
    }

    pub(super) fn delete(&self, site: &str, range: &TimeRange) -> Statement {
        let (dialect, path) = (self.dialect, self.path());
        let time = if matches!(dialect, IotdbTree | IotdbTable) { "time" } else { "ts" };
        let (start, end) = (dialect.time(range.start), dialect.time(range.end));
        let filter = format!("{time} >= {start} AND {time} < {end}");
        dialect.change(match dialect {
            IotdbTree => format!("DELETE FROM {path}.* WHERE {filter}"),
            Tdengine => format!("DELETE FROM {path} WHERE {filter}"),
            _ => format!("DELETE FROM {path} WHERE site = {} AND {filter}", dialect.string(site)),
        })
    }

    /// Returns the queries for the columns and for all rows.
    pub(super) fn dump(&self) -> [Statement; 2] {
        let path = self.path();
        let columns = match self.dialect {
            IotdbTree => format!("SHOW TIMESERIES {path}.*"),
            IotdbTable | Tdengine => format!("DESCRIBE {path}"),
            KwdbTimeSeries | KwdbRelational => format!("SHOW COLUMNS FROM {path}"),
        };
        [columns, format!("SELECT * FROM {path}")]
            .map(|text| self.dialect.addressed(Statement::read(text)))
    }
}
