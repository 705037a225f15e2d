//! The replication metrics of a simulated cluster, and the statements that read or load its data
//! files.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::Arc;

use serde_json::json;

use super::IotdbSim;
use super::errors::refused;
use super::rows::Gap;
use crate::engine::host;
use crate::iotdb::releases;
use crate::iotdb::repair::PROGRAM;
use crate::iotdb::replication::counts;
use crate::statement::{Answer, Statement};

/// The last written log index (`searchIndex`) that every simulated sender reports. Only its lead
/// over `currentSyncIndex` matters.
const SEARCH_INDEX: u64 = 100_000;

#[derive(Clone, Copy, Debug, Default)]
pub struct UncopiedRows {
    /// The rows that reach the peer if tsinfra waits.
    pub sending: u64,
    /// The rows that wait for the sender's open WAL file to be closed.
    pub stalled: u64,
}

impl IotdbSim {
    /// Returns the metrics page of each running DataNode on `hosts`, keyed by host.
    pub fn metrics_pages(&self, hosts: &BTreeSet<&str>) -> BTreeMap<String, String> {
        let selected = self
            .nodes
            .iter()
            .filter(|(_, node)| node.is_running() && hosts.contains(host(&node.address)));
        let mut pages: BTreeMap<i64, String> =
            selected.map(|(id, _)| (*id, String::new())).collect();
        for (index, region) in
            self.regions.0.iter().enumerate().filter(|(_, region)| !region.is_schema)
        {
            let id = region.id.map_or_else(|| index.to_string(), |id| id.to_string());
            for sender in region.holders() {
                let Some(page) = pages.get_mut(&sender) else { continue };
                let mut gauge = |name: &str, kind: &str, value: u64| {
                    // Writing to a String cannot fail.
                    let _ = writeln!(
                        page,
                        "iot_consensus{{name=\"{name}\",region=\"DataRegion[{id}]\",type=\"{kind}\",}} \
                         {value}.0"
                    );
                };
                gauge("ioTConsensusServerImpl", "searchIndex", SEARCH_INDEX);
                for peer in region.holders().filter(|peer| *peer != sender) {
                    let Some(node) = self.nodes.get(&peer) else { continue };
                    let name = format!("logDispatcher-{}:{}", node.address, node.ports.data);
                    let gaps = self.region_gaps(index).filter(|gap| gap.missing_on.contains(&peer));
                    let backlogs = gaps.filter_map(|gap| Some((gap.rows, gap.backlog?)));
                    let (mut lag, mut is_sending) = (0, false);
                    for (rows, backlog) in backlogs.filter(|(_, backlog)| backlog.sender == sender)
                    {
                        lag += rows;
                        is_sending |= !backlog.is_stalled;
                    }
                    gauge(&name, "currentSyncIndex", SEARCH_INDEX.saturating_sub(lag));
                    gauge(&name, "pipelineNum", if is_sending { 5 } else { 0 });
                }
            }
        }
        let name = |id: i64| Some(host(&self.nodes.get(&id)?.address).to_owned());
        pages.into_iter().filter_map(|(id, page)| Some((name(id)?, page))).collect()
    }

    fn region_gaps(&self, index: usize) -> impl Iterator<Item = &Gap> {
        self.rows.gaps.get(&index).into_iter().flatten()
    }

    /// Returns the number of acknowledged rows that some replica lacks, including rows that no
    /// replica has.
    pub fn missing_rows(&self) -> u64 {
        self.rows.lost + self.rows.gaps.values().flatten().map(|gap| gap.rows).sum::<u64>()
    }

    /// Returns the number of acknowledged rows that no replica has.
    pub fn lost_rows(&self) -> u64 {
        self.rows.lost
    }

    /// Returns the number of unclean stops recorded on the volume of the DataNode at `address`.
    pub fn unclean_stops(&self, address: &str) -> u64 {
        self.rows.unclean_stops.get(address).copied().unwrap_or(0)
    }

    /// Returns the number of rows that the running DataNode on host `name` has yet to copy to a
    /// running peer.
    pub fn uncopied_rows(&self, name: &str) -> UncopiedRows {
        let is_running = |id: &i64| self.nodes.get(id).is_some_and(|node| node.is_running());
        let is_named_node = |id: i64| {
            self.nodes.get(&id).is_some_and(|node| node.is_running() && host(&node.address) == name)
        };
        let gaps =
            self.rows.gaps.values().flatten().filter(|gap| gap.missing_on.iter().any(is_running));
        let mut rows = UncopiedRows::default();
        for gap in gaps {
            match gap.backlog.filter(|backlog| is_named_node(backlog.sender)) {
                Some(backlog) if backlog.is_stalled => rows.stalled += gap.rows,
                Some(_) => rows.sending += gap.rows,
                None => {}
            }
        }
        rows
    }

    /// Returns the number of rows whose only copy a `MIGRATE REGION` or `REMOVE DATANODE` statement
    /// would delete. Rows that a DataNode had not replicated when it went down are excluded,
    /// because no step can save them.
    pub fn rows_endangered_by(&self, statement: &Statement) -> u64 {
        let words: Vec<&str> = statement.text.split_whitespace().collect();
        let (region, node) = match words[..] {
            ["MIGRATE", "REGION", region, "FROM", node, ..] => (region.parse().ok(), node),
            ["REMOVE", "DATANODE", node] => (None, node),
            _ => return 0,
        };
        let Ok(node) = node.parse::<i64>() else { return 0 };
        let is_running = |id: &i64| self.nodes.get(id).is_some_and(|node| node.is_running());
        let is_affected = |index: &usize| {
            let id = self
                .regions
                .0
                .get(*index)
                .and_then(|region| region.id.or(i64::try_from(*index).ok()));
            region.is_none() || id == region
        };
        let gaps = self
            .rows
            .gaps
            .iter()
            .filter(|(index, _)| is_affected(index))
            .flat_map(|(_, gaps)| gaps);
        let only_on_node = gaps.filter(|gap| gap.present_on.iter().eq([&node]));
        let can_be_saved = |gap: &&Gap| {
            gap.backlog.is_none() || is_running(&node) && gap.missing_on.iter().any(is_running)
        };
        only_on_node.filter(can_be_saved).map(|gap| gap.rows).sum()
    }

    /// Returns the value counts of a replica. Each permanent or stalled gap has its own bucket.
    fn count_values(&self, node: i64, region: &str) -> Answer {
        let mut regions = self.regions.0.iter().enumerate();
        let found = regions.find(|(index, found)| {
            found.id.map_or(index.to_string(), |id| id.to_string()) == region
        });
        let gaps = found.into_iter().flat_map(|(index, _)| self.region_gaps(index));
        let row = |(bucket, gap): (usize, &Gap)| {
            let values = if gap.missing_on.contains(&node) { 0 } else { gap.rows };
            vec![json!(bucket), json!(values), json!(values), json!(0), json!(0)]
        };
        let lasting = gaps.filter(|gap| gap.backlog.is_none_or(|backlog| backlog.is_stalled));
        let rows = lasting.enumerate().map(row).collect();
        Answer::ResultTable(counts::COUNTS.table(rows))
    }

    /// Runs a statement on the files of the DataNode at `recipient`. Returns `None` for any other
    /// statement.
    pub(super) fn run_on_files(&mut self, recipient: &str, words: &[&str]) -> Option<Answer> {
        let (id, _) = self.nodes.find_by_address(recipient)?;
        match words {
            [PROGRAM, "clean"] => {
                self.rows.unclean_stops.remove(recipient);
            }
            [PROGRAM, ..] => {}
            [counts::PROGRAM, region] => return Some(self.count_values(id, region)),
            ["LOAD", path, ..]
                if path.starts_with("'/iotdb/data/")
                    && !releases::for_version(self.version_at(recipient)).loads_from_data_dir =>
            {
                return Some(refused(
                    701,
                    "Cannot load files because the specified directory contains IoTDB data."
                        .to_owned(),
                ));
            }
            ["LOAD", path, ..] if path.starts_with('\'') => {
                for gaps in Arc::make_mut(&mut self.rows.gaps).values_mut() {
                    gaps.retain(|gap| !gap.present_on.contains(&id));
                }
            }
            _ => return None,
        }
        Some(Answer::Accepted)
    }
}
