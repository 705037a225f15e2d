//! Finds KWDB's unchanged windows from its partition directories.
//!
//! The file names are from `kwdbts2/ts_engine/include/ts_filename.h`, and the checkpoint from
//! `CreateCheckpoint` in `ts_engine.cpp`. `EXPLAIN ANALYZE` cannot replace the wait for a checkpoint:
//! it counts the blocks in memory only if one node runs the whole query.

use std::collections::BTreeMap;

use super::catalog::PUBLIC;
use super::checksums::{self, DeviceSummary};
use super::sql::{literal, qualify, quote};
use super::tags::Tags;
use crate::backup::partitions::{PartitionFiles, WindowSummaries};
use crate::backup::{
    Answers, DatabaseDefinition, Instruction, QueryResult, TableShape, TimeRange, gather,
};
use crate::kaiwudb::workload::LOG_DIR;
use crate::statement::Statement;

/// The store, relative to the staging directory.
const STORE: &str = "../..";

pub(super) struct KwdbPartitions;

impl PartitionFiles for KwdbPartitions {
    fn supports(&self, version: &str) -> bool {
        version.trim_start_matches(['V', 'v']).starts_with("3.2.")
    }

    fn summarize(
        &self,
        database: &DatabaseDefinition,
        windows: &[TimeRange],
        answers: &Answers,
    ) -> QueryResult<WindowSummaries> {
        // The rule selects which of several rows with one timestamp a query returns.
        let rule = answers.table(&Statement::read("SHOW CLUSTER SETTING ts.dedup.rule"))?;
        let rule = rule.texts(["ts.dedup.rule"])?.concat().concat();
        let response = answers.table(&Statement::read(format!(
            "SELECT parent_id, name, table_id, version FROM kwdb_internal.tables WHERE database_name = {} AND state = 'PUBLIC'",
            literal(&database.name)
        )))?;
        let mut summaries = WindowSummaries::default();
        let mut descriptors = BTreeMap::new();
        for [parent, name, id, version] in
            response.texts(["parent_id", "name", "table_id", "version"])?
        {
            summaries.database_id = parent.parse().map_err(|_| response.invalid("parent_id"))?;
            // A column that is dropped and added again changes only the version.
            descriptors.insert(qualify(PUBLIC, &quote(&name)), format!("{id} {version}"));
        }
        let describe = |table: &TableShape, window: TimeRange| {
            let descriptor = match descriptors.get(&table.name) {
                Some(descriptor) if Tags::of(database, table).is_some() => descriptor,
                _ => return Err(response.invalid("name")),
            };
            let DeviceSummary { rows, tag_sum } =
                checksums::devices(database, table, window, answers)?;
            Ok((rows > 0).then(|| format!("{} {descriptor} {rows} {tag_sum} {rule};", table.name)))
        };
        let tables = || database.tables.iter().filter(|table| table.time_column.is_some());
        let all =
            windows.iter().map(|window| gather(tables().map(|table| describe(table, *window))));
        for (window, tables) in windows.iter().zip(gather(all)?) {
            let text = String::from_iter(tables.into_iter().flatten());
            if !text.is_empty() {
                // Earlier releases hashed slices without sampling, or in the cluster's time zone. No
                // backup may take over such a checksum.
                summaries.windows.insert(*window, format!("sampled in UTC {text}"));
            }
        }
        Ok(summaries)
    }

    fn list(&self, database_id: u64) -> Instruction {
        let arguments = vec![STORE.to_owned(), format!("db{database_id:05}")];
        Instruction::Script { text: include_str!("list_partitions.sh"), arguments }
    }

    fn checkpoints(&self) -> Instruction {
        let arguments = vec![STORE.to_owned(), LOG_DIR.to_owned()];
        Instruction::Script { text: include_str!("checkpoints.sh"), arguments }
    }
}
