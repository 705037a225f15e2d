//! One history: a table, and the random changes to its columns and rows.

use db_engine::statement::Statement;

use super::dialect::Dialect;
use super::names;
use crate::dice::Dice;

/// 2026-01-01.
const START_MS: i64 = 1_767_225_600_000;
const DAY_MS: i64 = 86_400_000;
/// A device without a clock, and one with a wrong clock: 1970-01-01 and 2100-01-01.
const STRAY_TIMES_MS: [i64; 2] = [5, 4_102_444_800_000];
const INTERVAL_MS: usize = 1_000;
const LARGE_TABLE_ROWS: usize = 36_000;
const ROWS_PER_INSERT: usize = 1_000;

pub(super) type TimeRange = std::ops::Range<i64>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ColumnType {
    Int,
    Long,
    Float,
    Double,
    Boolean,
    /// A string with this maximum length.
    Text(usize),
}

pub(super) struct Column {
    pub(super) name: String,
    pub(super) kind: ColumnType,
}

pub(super) struct Row {
    pub(super) time_ms: i64,
    /// SQL literals.
    pub(super) values: Vec<String>,
}

pub(super) struct Table {
    pub(super) dialect: Dialect,
    pub(super) database: String,
    pub(super) name: String,
    pub(super) columns: Vec<Column>,
    /// True for a device that is not aligned (IoTDB), and for a table without tags (TDengine).
    pub(super) is_plain: bool,
    /// The values of the table's tag.
    sites: [String; 2],
    columns_created: usize,
    dice: Dice,
}

impl Table {
    pub(super) fn new(seed: u64, number: usize, dialect: Dialect, database: &str) -> Self {
        let mut dice = Dice::new(seed);
        let name = names::name(
            &mut dice,
            dialect.table_alphabets(),
            dialect.table_name_bytes_max(),
            number,
        );
        let sites = ["a", "b"].map(|end| names::name(&mut dice, names::ANY, 100, number) + end);
        let (database, is_plain) = (database.to_owned(), dice.one_in(2));
        let columns = Vec::new();
        Self { dialect, database, name, columns, is_plain, sites, columns_created: 0, dice }
    }

    /// Creates the table with new column types, and fills it. A column can have the same name as
    /// before.
    pub(super) fn start(&mut self) -> Vec<Statement> {
        let mut earlier = std::mem::take(&mut self.columns);
        for _ in 0..=self.dice.below(4) {
            let new = self.new_column();
            let name = earlier.pop().map_or(new.name, |column| column.name);
            self.columns.push(Column { name, kind: new.kind });
        }
        let mut statements = self.create();
        statements.push(self.correct());
        statements
    }

    /// Writes so many rows before all others that KWDB's sample of the table misses later changes.
    pub(super) fn fill(&mut self) -> Vec<Statement> {
        let times = (START_MS - DAY_MS..).step_by(INTERVAL_MS).take(LARGE_TABLE_ROWS);
        let rows = Vec::from_iter(times.map(|time| self.random_row(time)));
        rows.chunks(ROWS_PER_INSERT).map(|rows| self.write(&self.sites[1], rows)).collect()
    }

    pub(super) fn write_stray_rows(&self) -> Statement {
        self.write(&self.sites[0], &STRAY_TIMES_MS.map(|time| self.regular_row(time, 1)))
    }

    /// Writes one row for each of these many new devices.
    pub(super) fn add_devices(&self, count: usize) -> Vec<Statement> {
        let write = |number: usize| {
            self.write(&format!("device{number}"), &[self.regular_row(START_MS, number)])
        };
        (0..count).map(write).collect()
    }

    /// Overwrites the first rows with constants. Such regular changes defeat a linear checksum.
    pub(super) fn correct(&mut self) -> Statement {
        let constant = self.dice.below(10);
        let row = |time_ms: i64| self.regular_row(time_ms, constant);
        let rows = Vec::from_iter((START_MS..).step_by(INTERVAL_MS).take(64).map(row));
        self.write(&self.sites[0], &rows)
    }

    pub(super) fn change(&mut self) -> Vec<Statement> {
        let site = self.dice.pick(self.sites.clone());
        let range = self.range();
        let times = range.clone().step_by(INTERVAL_MS);
        let index = self.dice.below(self.columns.len());
        let wider = self.dialect.wider(self.columns[index].kind);
        match (self.dice.below(16), wider) {
            (0 | 1, _) => vec![self.delete(&site, &range)],
            (2, _) => Vec::from_iter(self.dialect.flush(&self.database)),
            (3 | 4, Some(kind)) => {
                self.columns[index].kind = kind;
                let mut statements = vec![self.alter_type(&self.columns[index])];
                // Without a flush, IoTDB 2.0.12 loses rows of the next insert.
                if matches!(self.dialect, Dialect::IotdbTree | Dialect::IotdbTable) {
                    statements.extend(self.dialect.flush(&self.database));
                }
                statements
            }
            (5, _) => {
                let column = self.new_column();
                let statement = self.add_column(&column);
                self.columns.push(column);
                vec![statement]
            }
            (6, _) if self.columns.len() > 1 => {
                let column = self.columns.remove(index);
                vec![self.drop_column(&column)]
            }
            (7, _) => [vec![self.drop()], self.start()].concat(),
            (8..=10, _) => {
                let rows = times.enumerate().map(|(count, time)| self.regular_row(time, count));
                vec![self.write(&site, &Vec::from_iter(rows))]
            }
            _ => {
                let rows = Vec::from_iter(times.map(|time| self.random_row(time)));
                vec![self.write(&site, &rows)]
            }
        }
    }

    fn new_column(&mut self) -> Column {
        use ColumnType::{Boolean, Double, Float, Int, Long, Text};
        self.columns_created += 1;
        Column {
            name: names::name(
                &mut self.dice,
                self.dialect.column_alphabets(),
                64,
                self.columns_created,
            ),
            kind: self.dice.pick([Int, Long, Float, Double, Boolean, Text(50)]),
        }
    }

    /// Ranges often overlap. Some cross midnight, and some are in another time partition.
    fn range(&mut self) -> TimeRange {
        let day = self.dice.pick([0, 0, 0, 1, 12]);
        let start = START_MS + day * DAY_MS + self.dice.pick([-4_000, 0, 0, 1, 16_000]);
        start..start + self.dice.pick([1_000, 8_000, 32_000, 100_000])
    }

    fn regular_row(&self, time_ms: i64, number: usize) -> Row {
        let value = |column: &Column| match column.kind {
            ColumnType::Int | ColumnType::Long => number.to_string(),
            ColumnType::Float | ColumnType::Double => format!("{number}.5"),
            ColumnType::Boolean => number.is_multiple_of(2).to_string(),
            ColumnType::Text(_) => format!("'state {number}'"),
        };
        Row { time_ms, values: self.columns.iter().map(value).collect() }
    }

    fn random_row(&mut self, time_ms: i64) -> Row {
        // The manual lists this limit: TDengine's CSV files lack the 17th digit.
        let is_csv = self.dialect == Dialect::Tdengine
            && self
                .sites
                .iter()
                .chain([&self.name])
                .any(|name| name.contains('\'') || name.starts_with('-'));
        let last_digits = if is_csv { "" } else { "7654321" };
        let dice = &mut self.dice;
        let mut values = Vec::new();
        for column in &self.columns {
            let sign = dice.pick(["", "-"]);
            let digits = dice.below(1 << 31);
            values.push(match column.kind {
                // IoTDB rejects a row that has only nulls.
                _ if !values.is_empty() && dice.one_in(6) => "null".to_owned(),
                ColumnType::Int => format!("{sign}{}", dice.pick([digits, (1 << 31) - 1])),
                ColumnType::Long => format!("{sign}{}", dice.pick([digits, (1 << 63) - 1])),
                ColumnType::Float => format!("{sign}1.{digits}e{}", dice.pick([-30, 0, 3, 30])),
                ColumnType::Double => {
                    format!("{sign}1.{digits}{last_digits}e{}", dice.pick([-300, -9, 0, 3, 300]))
                }
                ColumnType::Boolean => dice.one_in(2).to_string(),
                ColumnType::Text(_) => self.dialect.string(&names::string(dice)),
            });
        }
        Row { time_ms, values }
    }
}
