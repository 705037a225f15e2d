//! The simulated number of data region groups of each database, and the writes to those groups.

use std::sync::Arc;

use super::IotdbSim;
use super::errors::refused;
use crate::iotdb::groups::{CUSTOM, POLICY};
use crate::iotdb::releases;
use crate::placement::layout::{MoveRole, RegionKind};
use crate::placement::replica_map::{LoadError, ReplicaMap, ReportedReplica, SlotCounts};
use crate::placement::slots::SlotTable;
use crate::statement::Answer;

impl IotdbSim {
    /// Runs an `ALTER DATABASE` that sets the group count. Later writes create the new groups.
    pub(super) fn set_group_count(&mut self, version: &str, words: &[&str]) -> Answer {
        let sets_maximum = releases::for_version(version).sets_max_group_count;
        let (key, number) = words.last().and_then(|last| last.split_once('=')).unwrap_or_default();
        let expected =
            if sets_maximum { "MAX_DATA_REGION_GROUP_NUM" } else { "DATA_REGION_GROUP_NUM" };
        if !key.eq_ignore_ascii_case(expected) {
            return refused(700, format!("mismatched input '{key}'"));
        }
        let name = words.get(2).copied().unwrap_or_default().trim_matches('"');
        let Some(index) = self.databases.iter().position(|database| database == name) else {
            let message = format!("Failed to alter database. The Database {name} doesn't exist.");
            return refused(500, message);
        };
        let Ok(number) = number.parse::<u64>() else {
            return refused(700, "line 1:51 mismatched input expecting INTEGER_LITERAL".to_owned());
        };
        let current = self.group_count(index);
        let policy = self.configured.get(POLICY).map(String::as_str);
        let message = if sets_maximum && policy != Some(CUSTOM) {
            format!(
                "Failed to alter database. The max_data_region_group_num can only be set when \
                 {POLICY} is CUSTOM."
            )
        } else if sets_maximum && number < current {
            format!(
                "MaxDataRegionGroupNum should be greater than or equal to current max \
                 DataRegionGroupNum: {current}."
            )
        } else if !sets_maximum && number <= current {
            format!(
                "Failed to alter database. The DataRegionGroupNum could only be increased. \
                 Current DataRegionGroupNum: {current}, Alter DataRegionGroupNum: {number}"
            )
        } else {
            self.group_counts.insert(name.to_owned(), number);
            return Answer::Accepted;
        };
        refused(525, message)
    }

    /// Writes more time partitions. Each database first gets the groups that its limit allows. The
    /// limit does not grow with the members' CPUs, as that of a real database does.
    ///
    /// # Errors
    /// The cluster has no data, or too few writable DataNodes for a new group.
    pub fn append(&mut self, partitions: u64) -> Result<(), LoadError> {
        let map = self.partition_table().filter(|map| map.has_sizes);
        let map = map.ok_or(LoadError::NoPartitions)?;
        let version = self.version_of(self.nodes.values().last());
        let creates_all = !releases::for_version(version).sets_max_group_count
            || self.configured.get(POLICY).is_some_and(|policy| policy == CUSTOM);
        let mut next = self.clone();
        for (region, slots) in
            Arc::make_mut(&mut next.regions.0).iter_mut().zip(self.regions.slots())
        {
            region.slots = Some(slots);
        }
        for table in SlotTable::all(&map) {
            let mut regions = Vec::from_iter(
                table.groups.iter().map(|group| map.groups[*group as usize] as usize),
            );
            let database = self.regions.0[regions[0]].database as usize;
            let limit = self.group_count(database);
            let count = if creates_all { limit } else { table.grown_count(limit) };
            for (at, slots) in table.spread(count).into_iter().enumerate() {
                if at == regions.len() {
                    regions.push(next.regions.0.len());
                    next.add_region(database, RegionKind::Data, 0)
                        .or(Err(LoadError::NoCapacity))?;
                }
                let region = &mut Arc::make_mut(&mut next.regions.0)[regions[at]];
                let counts = region.slots.get_or_insert(SlotCounts { series: 0, time: 0 });
                let written = slots.saturating_mul(partitions);
                counts.series = counts.series.max(slots);
                counts.time = counts.time.saturating_add(written);
                region.bytes =
                    region.bytes.saturating_add((written as f64 * table.slot_bytes) as u64);
            }
        }
        *self = next;
        Ok(())
    }

    /// Returns the regions with their slots. A group's ID is its index in `self.regions`.
    fn partition_table(&self) -> Option<ReplicaMap> {
        let replicas = (0..).zip(self.regions.0.iter()).flat_map(|(group, region)| {
            region.nodes.iter().map(move |node| ReportedReplica {
                group,
                kind: if region.is_schema { RegionKind::Schema } else { RegionKind::Data },
                database: self.databases.get(region.database as usize).cloned().unwrap_or_default(),
                member: node.to_string(),
                bytes: Some(region.bytes),
                is_leader: false,
            })
        });
        let members = self.nodes.keys().map(|node| (node.to_string(), MoveRole::Balanced));
        let map = ReplicaMap::new(members.collect(), replicas.collect()).ok()?;
        Some(ReplicaMap { slots: (0..).zip(self.regions.slots()).collect(), ..map })
    }

    /// Returns the target number of data region groups of the database at `index`.
    pub(super) fn group_count(&self, index: usize) -> u64 {
        let configured = self.databases.get(index).and_then(|name| self.group_counts.get(name));
        let (_, data) = self.regions.group_counts(index);
        configured.copied().unwrap_or(2).max(data)
    }
}
