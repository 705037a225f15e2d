//! Reads the tags of a time-series table from its definition.

use std::collections::BTreeSet;

use super::sql;
use crate::backup::{DatabaseDefinition, TableShape};

/// The names of the tags of a time-series table.
#[derive(Default)]
pub(super) struct Tags {
    pub(super) all: BTreeSet<String>,
    primary: BTreeSet<String>,
}

impl Tags {
    pub(super) fn of(database: &DatabaseDefinition, table: &TableShape) -> Option<Self> {
        let key = format!("table {}", table.name);
        let definition = database.definitions.iter().find(|definition| definition.key == key)?;
        let text = definition.statement("d", "").text;
        let tokens = sql::tokens(&text)?;
        let mut lists = (0..tokens.len()).filter(|at| tokens[*at].text == "TAGS").map(|at| {
            let list = &tokens[at + 1..sql::closing(&tokens, at + 1)?];
            // A name follows the opening parenthesis or a comma.
            let starts =
                list.windows(2).enumerate().filter(|(at, pair)| *at == 0 || pair[0].text == ",");
            Some(starts.map(|(_, pair)| pair[1].name()).collect())
        });
        Some(Self { all: lists.next()??, primary: lists.next()?? })
    }

    /// An update of such a tag changes every window of its device, even those that a running backup
    /// has exported already. A restore therefore cannot compare these tags.
    pub(super) fn is_mutable(&self, column: &String) -> bool {
        self.all.contains(column) && !self.primary.contains(column)
    }
}
