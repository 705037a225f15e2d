//! Reads a result table by column name.
//!
//! Lookup by name tolerates columns that later releases add. A missing column or a value of the
//! wrong type makes the whole response unreadable.

use serde_json::Value;

use crate::engine::ResponseError;
use crate::statement::{Answer, QuerySpec, ResultTable};

/// The result table of a query. Every column that is read must have a value in each row.
#[derive(Clone, Copy, Debug)]
pub struct Rows<'a> {
    query: QuerySpec,
    table: &'a ResultTable,
}

impl<'a> Rows<'a> {
    /// Reads a table that must have at least one row.
    ///
    /// # Errors
    /// The response is a refusal, is missing, is not a table, or is empty.
    pub fn non_empty(query: QuerySpec, answer: Option<&'a Answer>) -> Result<Self, ResponseError> {
        let rows = Self::new(query, answer)?;
        if rows.is_empty() {
            Err(ResponseError::Empty { statement: query.text.to_owned() })
        } else {
            Ok(rows)
        }
    }

    /// Reads a table that may be empty.
    ///
    /// # Errors
    /// The response is a refusal, is missing, or is not a table.
    pub fn new(query: QuerySpec, answer: Option<&'a Answer>) -> Result<Self, ResponseError> {
        let statement = query.text.to_owned();
        match answer {
            Some(Answer::ResultTable(table)) => Ok(Self { query, table }),
            Some(Answer::Refused { code: Answer::TIMED_OUT, .. }) => {
                Err(ResponseError::TimedOut { statement })
            }
            Some(Answer::Refused { code, message }) => {
                Err(ResponseError::Refused { statement, code: *code, message: message.clone() })
            }
            _ => Err(ResponseError::Empty { statement }),
        }
    }

    pub fn len(&self) -> usize {
        self.table.rows.len()
    }

    pub fn is_empty(&self) -> bool {
        self.table.rows.is_empty()
    }

    pub fn invalid_column(&self, column: &'static str) -> ResponseError {
        ResponseError::Column { statement: self.query.text.to_owned(), column }
    }

    /// Parses each value of a column.
    ///
    /// # Errors
    /// The column is missing, or `value` rejects one of its values.
    pub fn column<T>(
        &self,
        name: &'static str,
        value: impl Fn(&'a Value) -> Option<T>,
    ) -> Result<Vec<T>, ResponseError> {
        let at = self.table.column(name).ok_or_else(|| self.invalid_column(name))?;
        let cells = self.table.rows.iter().map(|row| row.get(at).and_then(&value));
        cells.collect::<Option<_>>().ok_or_else(|| self.invalid_column(name))
    }

    /// A column of non-empty strings.
    ///
    /// # Errors
    /// See [`Rows::column`].
    pub fn strings(&self, name: &'static str) -> Result<Vec<&'a str>, ResponseError> {
        self.column(name, |value| value.as_str().filter(|text| !text.is_empty()))
    }

    /// A column of integers.
    ///
    /// # Errors
    /// See [`Rows::column`].
    pub fn ids(&self, name: &'static str) -> Result<Vec<i64>, ResponseError> {
        self.column(name, Value::as_i64)
    }

    /// A column of non-negative integers.
    ///
    /// # Errors
    /// See [`Rows::column`].
    pub fn counts(&self, name: &'static str) -> Result<Vec<u64>, ResponseError> {
        self.column(name, Value::as_u64)
    }

    /// Returns the value of a string column in the first row.
    ///
    /// # Errors
    /// See [`Rows::column`].
    pub fn first_string(&self, name: &'static str) -> Result<String, ResponseError> {
        self.strings(name)?
            .first()
            .map(|&text| text.to_owned())
            .ok_or_else(|| self.invalid_column(name))
    }
}
