//! Reads long lists in pages, so that no response grows with the number of devices.

use crate::backup::{AnswerTable, Answers, QueryResult};
use crate::statement::Statement;

/// A response holds 16 MiB, and a series without tags takes about 150 bytes.
const PAGE_ROWS: usize = 25_000;

/// Pages overlap, because a client that creates or deletes a series shifts the rows after it.
const OVERLAP_ROWS: usize = 2_500;

/// Reads the pages of the query that `query` builds from an offset and a limit.
pub(super) fn read(
    answers: &Answers,
    query: impl Fn(usize, usize) -> Statement,
) -> QueryResult<Vec<AnswerTable<'_>>> {
    let mut pages = Vec::new();
    loop {
        let page = answers.table(&query(pages.len() * (PAGE_ROWS - OVERLAP_ROWS), PAGE_ROWS))?;
        pages.push(page);
        if page.table.rows.len() < PAGE_ROWS {
            return Ok(pages);
        }
    }
}
