//! Quotes names and values from the database, and reads lists that can exceed the size limit of a
//! response.

use crate::backup::{AnswerTable, Answers, QueryResult};
use crate::statement::Statement;

/// The size limit of a page. Half of the client's limit of 16 MiB leaves room for the response's
/// header.
const PAGE_BYTES: usize = 8 << 20;

/// The most bytes that JSON needs for one byte of text: `\u0001`.
const JSON_EXPANSION: usize = 6;

/// The longest table name, in bytes (`TSDB_TABLE_NAME_LEN`).
pub(super) const NAME_BYTES: usize = 192;

pub(crate) fn identifier(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

pub(crate) fn path(database: &str, table: &str) -> String {
    format!("{}.{}", identifier(database), identifier(table))
}

pub(crate) fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\\', r"\\").replace('\'', r"\'"))
}

/// Returns the `COMMENT` option of a table after a space, or nothing for an empty comment.
///
/// TDengine stores a comment as it was written, with its escape sequences. Escaping the comment
/// again would change it.
pub(super) fn comment_option(comment: &str) -> String {
    let fits = |quote: &char| {
        let mut chars = comment.chars();
        while let Some(next) = chars.next() {
            if next == '\\' && chars.next().is_none()
                || next == *quote && chars.next() != Some(next)
            {
                return false;
            }
        }
        true
    };
    match ['\'', '"'].into_iter().find(fits) {
        _ if comment.is_empty() => String::new(),
        Some(quote) => format!(" COMMENT {quote}{comment}{quote}"),
        None => format!(" COMMENT {}", literal(comment)),
    }
}

/// A query whose rows are read in pages.
pub(super) struct PagedList<'a> {
    /// The query up to its `WHERE`.
    pub select: &'a str,
    pub filter: &'a str,
    /// The unique text column by which the rows are ordered. Unlike an offset, it skips no row if a
    /// client drops a table.
    pub key: &'a str,
    /// The most bytes that the values of one row can have.
    pub row_bytes: usize,
}

impl PagedList<'_> {
    fn page_rows(&self) -> usize {
        (PAGE_BYTES / (self.row_bytes * JSON_EXPANSION).max(1)).max(1)
    }

    /// Returns the query for the rows that follow the key `after`.
    pub(super) fn page(&self, after: Option<&str>) -> Statement {
        let (Self { select, filter, key, .. }, limit) = (self, self.page_rows());
        let after = after.map(|last| format!(" AND {key} > {}", literal(last))).unwrap_or_default();
        Statement::read(format!("{select} WHERE ({filter}){after} ORDER BY {key} LIMIT {limit}"))
    }

    /// Returns all pages. The loop ends because each page needs a response of its own, and no key
    /// may repeat.
    pub(super) fn pages<'a>(&self, answers: &'a Answers) -> QueryResult<Vec<AnswerTable<'a>>> {
        let (mut pages, mut keys) = (Vec::new(), Vec::<&str>::new());
        loop {
            let page = answers.table(&self.page(keys.last().copied()))?;
            pages.push(page);
            if page.table.rows.len() < self.page_rows() {
                return Ok(pages);
            }
            let last = page.values([self.key])?.last().and_then(|[cell]| cell.as_str());
            keys.push(
                last.filter(|key| !keys.contains(key)).ok_or_else(|| page.invalid(self.key))?,
            );
        }
    }

    pub(super) fn texts<const N: usize>(
        &self,
        answers: &Answers,
        names: [&str; N],
    ) -> QueryResult<Vec<[String; N]>> {
        let pages = self.pages(answers)?.into_iter().map(|page| page.texts(names));
        Ok(pages.collect::<QueryResult<Vec<_>>>()?.concat())
    }
}
