//! The responses that a multi-step read has collected so far. A read is a pure function that
//! reports the queries it still lacks.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::statement::{Answer, ResultTable, Statement, format_code};

const QUERY_BYTES_SHOWN: usize = 200;

#[derive(Clone, Debug, Default)]
pub struct Answers(pub BTreeMap<Statement, Answer>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unanswered {
    /// The caller must run these queries, add their responses, and try again.
    Queries(Vec<Statement>),
    /// The read has failed with this message.
    Failed(String),
}

pub type QueryResult<T> = Result<T, Unanswered>;

impl Answers {
    /// Requests all missing responses at once. Without this, each missing response costs one more
    /// evaluation of the read.
    pub fn require(&self, queries: impl IntoIterator<Item = Statement>) -> QueryResult<()> {
        let missing = queries.into_iter().filter(|query| !self.0.contains_key(query));
        let missing: Vec<Statement> = missing.collect();
        if missing.is_empty() { Ok(()) } else { Err(Unanswered::Queries(missing)) }
    }

    pub fn answer(&self, query: &Statement) -> QueryResult<&Answer> {
        self.0.get(query).ok_or_else(|| Unanswered::Queries(vec![query.clone()]))
    }

    /// Returns the result of a query. A rejected query fails the read.
    pub fn table(&self, query: &Statement) -> QueryResult<AnswerTable<'_>> {
        // A long query would hide the cause.
        let text = || {
            let (start, rest) =
                query.text.split_at(query.text.floor_char_boundary(QUERY_BYTES_SHOWN));
            format!("{start}{}", if rest.is_empty() { "" } else { "..." })
        };
        match self.0.get_key_value(query) {
            None => Err(Unanswered::Queries(vec![query.clone()])),
            Some((query, Answer::ResultTable(table))) => Ok(AnswerTable { query, table }),
            Some((_, Answer::Accepted)) => {
                Err(Unanswered::Failed(format!("`{}` returned no table", text())))
            }
            Some((_, Answer::Refused { code, message })) => Err(Unanswered::Failed(format!(
                "the database rejected `{}` with code {}: {message}",
                text(),
                format_code(*code)
            ))),
        }
    }
}

/// Collects the results of independent reads. Unlike `collect`, it requests the missing queries of
/// all reads in one round.
pub(crate) fn gather<T>(reads: impl IntoIterator<Item = QueryResult<T>>) -> QueryResult<Vec<T>> {
    let (mut results, mut missing) = (Vec::new(), Vec::new());
    for read in reads {
        match read {
            Ok(result) => results.push(result),
            Err(Unanswered::Queries(queries)) => missing.extend(queries),
            Err(failure) => return Err(failure),
        }
    }
    if missing.is_empty() { Ok(results) } else { Err(Unanswered::Queries(missing)) }
}

/// The result of a query, with access by column name.
#[derive(Clone, Copy, Debug)]
pub struct AnswerTable<'a> {
    query: &'a Statement,
    pub table: &'a ResultTable,
}

impl<'a> AnswerTable<'a> {
    /// Returns each row's values in the named columns. A table without rows may lack the columns.
    pub fn values<const N: usize>(&self, names: [&str; N]) -> QueryResult<Vec<[&'a Value; N]>> {
        let columns = names.map(|name| (name, self.table.column(name)));
        let read = |row: &'a Vec<Value>| {
            let mut cells = [&Value::Null; N];
            for (cell, (name, at)) in cells.iter_mut().zip(columns) {
                *cell = at.and_then(|at| row.get(at)).ok_or_else(|| self.invalid(name))?;
            }
            Ok(cells)
        };
        self.table.rows.iter().map(read).collect()
    }

    /// Like [`Self::values`], as text. NULL becomes an empty string.
    pub fn texts<const N: usize>(&self, names: [&str; N]) -> QueryResult<Vec<[String; N]>> {
        let text = |value: &Value| match value {
            Value::Null => String::new(),
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        Ok(self.values(names)?.into_iter().map(|row| row.map(text)).collect())
    }

    pub fn invalid(&self, column: &str) -> Unanswered {
        let query = &self.query.text;
        Unanswered::Failed(format!("the response to `{query}` has no valid column `{column}`"))
    }
}
