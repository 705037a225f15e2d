//! The region groups of a simulated cluster: their creation by `load`, their placement, and
//! `SHOW REGIONS`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::IotdbSim;
use super::member::MemberKind;
use super::migration::{self, Migration};
use crate::iotdb::regions::{self, UNITS};
use crate::placement::evacuate::evacuate;
use crate::placement::fill::PlacementGoal;
use crate::placement::layout::{Group, Layout, LayoutMember, MoveRole, RegionKind, Replica};
use crate::placement::replica_map::{Load, LoadError, ReplicaMap, SlotCounts};
use crate::process::SimulatedRestoreError;

/// The series slots with data in each database. About 3,000 devices fill this many.
const ACTIVE_SLOTS: u64 = 950;

/// How many candidate members [`deal`] compares when it places one replica. The limit keeps the
/// running time linear.
const DEAL_CHOICES: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Region {
    /// The region's ID. With `None`, its index in [`Regions`] is the ID.
    #[serde(default)]
    pub(super) id: Option<i64>,
    pub(super) is_schema: bool,
    /// The region's database, as an index into the cluster's list of databases.
    pub(super) database: u32,
    pub(super) bytes: u64,
    partitions: u64,
    /// With `None`, the database's groups have equal parts of [`ACTIVE_SLOTS`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) slots: Option<SlotCounts>,
    /// The IDs of the nodes that hold a replica. The first node that can lead is the leader.
    pub(super) nodes: Vec<i64>,
    /// Maps each draining node that still holds a replica of this region to the node that has
    /// received a copy.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    copies: BTreeMap<i64, i64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) migration: Option<Migration>,
}

impl Region {
    /// The nodes that hold a replica, including the targets of running moves.
    pub(super) fn holders(&self) -> impl Iterator<Item = i64> {
        let incoming = self.migration.iter().map(|migration| &migration.to);
        self.nodes.iter().chain(self.copies.values()).chain(incoming).copied()
    }
}

/// All region groups, in ID order. The list is reference-counted, because each query clones the
/// simulated cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Regions(pub(super) Arc<Vec<Region>>);

impl Regions {
    /// The numbers of schema and data replicas on each node. `nodes` must be sorted.
    pub(super) fn counts(&self, nodes: &[i64]) -> Vec<(u64, u64)> {
        let mut counts = vec![(0, 0); nodes.len()];
        for region in self.0.iter() {
            for index in region.holders().filter_map(|node| nodes.binary_search(&node).ok()) {
                if region.is_schema { counts[index].0 += 1 } else { counts[index].1 += 1 }
            }
        }
        counts
    }

    /// The numbers of schema and data groups in a database.
    pub(super) fn group_counts(&self, database: usize) -> (u64, u64) {
        let matching = self.0.iter().filter(|region| region.database as usize == database);
        matching.fold((0, 0), |(schema, data), region| {
            if region.is_schema { (schema + 1, data) } else { (schema, data + 1) }
        })
    }

    /// The slots of each region.
    pub(super) fn slots(&self) -> Vec<SlotCounts> {
        let mut siblings: BTreeMap<(u32, bool), u64> = BTreeMap::new();
        for region in self.0.iter() {
            *siblings.entry((region.database, region.is_schema)).or_default() += 1;
        }
        let slots = self.0.iter().map(|region| {
            let series = (ACTIVE_SLOTS / siblings[&(region.database, region.is_schema)]).max(1);
            let time = region.partitions.saturating_mul(series);
            region.slots.unwrap_or(SlotCounts { series, time })
        });
        slots.collect()
    }

    /// The other nodes that share a group with this node.
    pub(super) fn peers(&self, node: i64) -> BTreeSet<i64> {
        let matching = self.0.iter().filter(|region| region.nodes.contains(&node));
        matching.flat_map(|region| &region.nodes).copied().filter(|other| *other != node).collect()
    }

    /// True if every replica on `node` has already been copied elsewhere or can move to one of
    /// `targets`.
    pub(super) fn can_drain(&self, node: i64, targets: &[i64]) -> bool {
        let mut matching = self.0.iter().filter(|region| region.nodes.contains(&node));
        matching.all(|region| {
            region.copies.contains_key(&node)
                || targets.iter().any(|target| !region.nodes.contains(target))
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl IotdbSim {
    /// Creates the databases and regions of `load` on the writable DataNodes.
    ///
    /// # Errors
    /// The cluster already has data, or has too few writable DataNodes.
    pub fn load(&mut self, load: Load) -> Result<(), LoadError> {
        let nodes: Vec<i64> = self.data_nodes().filter(|id| !self.is_read_only(*id)).collect();
        if nodes.is_empty() {
            return Err(LoadError::Absent);
        }
        if !self.regions.is_empty() {
            return Err(LoadError::HasData);
        }
        if load.databases == 0 {
            return Err(LoadError::NoCapacity);
        }
        let (schema, data) = (self.bootstrap.schema_replication, self.bootstrap.data_replication);
        let mut regions = Vec::new();
        for (is_schema, groups, replicas) in
            [(true, load.databases, schema), (false, load.groups, data)]
        {
            let dealt = deal(nodes.len(), groups, replicas).ok_or(LoadError::NoCapacity)?;
            let (bytes, partitions) =
                if is_schema { (0, 0) } else { (load.bytes, load.partitions) };
            regions.extend((0..).zip(dealt).map(|(index, members): (u32, _)| Region {
                id: None,
                is_schema,
                database: index % load.databases,
                bytes,
                partitions,
                slots: None,
                nodes: members.into_iter().map(|member| nodes[member]).collect(),
                copies: BTreeMap::new(),
                migration: None,
            }));
        }
        self.list_databases_first(
            (0..load.databases).map(|index| self.database_name(index)).collect(),
        );
        self.regions = Regions(Arc::new(regions));
        Ok(())
    }

    /// Adds a data region, and the database's schema region if it has none.
    pub(crate) fn restore_region(
        &mut self,
        name: &str,
        bytes: u64,
    ) -> Result<(), SimulatedRestoreError> {
        let database = self.databases.iter().position(|database| database == name);
        let database =
            database.ok_or_else(|| SimulatedRestoreError::NoDatabase(name.to_owned()))?;
        if self.regions.group_counts(database).0 == 0 {
            self.add_region(database, RegionKind::Schema, 0)?;
        }
        self.add_region(database, RegionKind::Data, bytes)
    }

    /// Adds a region on the writable DataNodes with the fewest replicas.
    pub(super) fn add_region(
        &mut self,
        database: usize,
        kind: RegionKind,
        bytes: u64,
    ) -> Result<(), SimulatedRestoreError> {
        let is_schema = kind == RegionKind::Schema;
        let replicas = if is_schema {
            self.bootstrap.schema_replication
        } else {
            self.bootstrap.data_replication
        };
        let writable: Vec<i64> = self.data_nodes().filter(|id| !self.is_read_only(*id)).collect();
        let counts =
            self.regions.counts(&writable).into_iter().map(|(schema, data)| (data, schema));
        let emptiest: BTreeSet<_> = counts.zip(writable).collect();
        let nodes: Vec<i64> =
            emptiest.into_iter().map(|candidate| candidate.1).take(replicas as usize).collect();
        if nodes.len() < replicas as usize {
            return Err(SimulatedRestoreError::TooFewDataNodes { replicas });
        }
        let id = self.regions.0.last().and_then(|region| Some(region.id? + 1));
        Arc::make_mut(&mut self.regions.0).push(Region {
            id,
            is_schema,
            database: u32::try_from(database).unwrap_or(u32::MAX),
            bytes,
            partitions: u64::from(!is_schema),
            slots: None,
            nodes,
            copies: BTreeMap::new(),
            migration: None,
        });
        Ok(())
    }

    /// Copies the regions of an observed cluster to the nodes with the same addresses. Replicas at
    /// other addresses are dropped.
    pub fn adopt_replicas(&mut self, observed: &ReplicaMap) {
        let ids: BTreeMap<&str, i64> =
            self.nodes.iter().map(|(id, node)| (node.address.as_str(), *id)).collect();
        let nodes: Vec<Option<i64>> =
            observed.members.iter().map(|address| ids.get(address.as_str()).copied()).collect();
        let layout = &observed.layout;
        let region = |(group, id): (u32, &i64)| {
            let leader = layout.leader(group);
            let mut holders = layout.holders(group).to_vec();
            holders.sort_by_key(|member| Some(*member) != leader);
            let is_schema = layout.group(group).kind == RegionKind::Schema;
            let sizes = layout.replicas(group).map(|replica| layout.all_bytes()[replica]);
            let written = observed.partitions.map_or(0, |partitions| partitions.written);
            Region {
                id: Some(*id),
                is_schema,
                database: layout.group(group).database,
                bytes: sizes.max().filter(|_| observed.has_sizes && !is_schema).unwrap_or(0),
                partitions: if is_schema { 0 } else { written },
                slots: observed.slots.get(id).copied(),
                nodes: holders.iter().filter_map(|member| nodes[*member as usize]).collect(),
                copies: BTreeMap::new(),
                migration: None,
            }
        };
        let regions = layout.groups().zip(&observed.groups).map(region);
        self.regions =
            Regions(Arc::new(regions.filter(|region| !region.nodes.is_empty()).collect()));
        self.list_databases_first(observed.databases.clone());
    }

    /// Completes a drain: each replica on a `departing` node is replaced by its copy on another
    /// node. A replica that no node can take is dropped, although IoTDB refuses such a removal
    /// before it starts.
    pub(super) fn finish_drain(&mut self, departing: &[i64]) {
        self.copy_replicas(departing);
        let is_affected =
            |region: &Region| region.nodes.iter().any(|node| departing.contains(node));
        if !self.regions.0.iter().any(is_affected) {
            return;
        }
        for region in Arc::make_mut(&mut self.regions.0) {
            for node in &mut region.nodes {
                *node = region.copies.remove(node).unwrap_or(*node);
            }
            region.nodes.retain(|node| !departing.contains(node));
        }
    }

    /// Discards the copies made for nodes whose removal failed. These nodes keep their replicas.
    pub(super) fn abort_drain(&mut self, aborted: &[i64]) {
        let is_copied =
            |region: &Region| aborted.iter().any(|node| region.copies.contains_key(node));
        if self.regions.0.iter().any(is_copied) {
            for region in Arc::make_mut(&mut self.regions.0) {
                region.copies.retain(|node, _| !aborted.contains(node));
            }
        }
    }

    /// Copies the replicas of the departing nodes to the other nodes, as evenly as possible.
    pub(super) fn copy_replicas(&mut self, departing: &[i64]) {
        let is_due = |region: &Region| {
            let mut matching = region.nodes.iter().filter(|node| departing.contains(node));
            matching.any(|node| !region.copies.contains_key(node))
        };
        if !self.regions.0.iter().any(is_due) {
            return;
        }
        let nodes: Vec<i64> = self.data_nodes().collect();
        let move_role = |node: &i64| {
            if departing.contains(node) {
                MoveRole::Draining
            } else if self.is_read_only(*node) {
                MoveRole::SourceOnly
            } else {
                MoveRole::Balanced
            }
        };
        let members = (0..).zip(&nodes).map(|(index, node)| LayoutMember {
            move_role: move_role(node),
            ..LayoutMember::plain(index)
        });
        let mut layout = Layout::new(members.collect());
        let index =
            |node: &i64| nodes.binary_search(node).ok().and_then(|index| u32::try_from(index).ok());
        let regions = Arc::make_mut(&mut self.regions.0);
        for region in regions.iter() {
            let effective_holder = |node| region.copies.get(node).unwrap_or(node);
            let members = region.nodes.iter().map(effective_holder).filter_map(index);
            let replicas: Vec<Replica> =
                members.map(|member| Replica { member, bytes: region.bytes.max(1) }).collect();
            let group = Group { kind: RegionKind::Data, database: region.database, leader: None };
            // A group without replicas gets a placeholder, so that layout indexes match region
            // indexes.
            let placeholder = [Replica { member: 0, bytes: 0 }];
            let replicas = if replicas.is_empty() { &placeholder[..] } else { &replicas };
            if layout.push(group, replicas).is_err() {
                return;
            }
        }
        let moves = evacuate(&layout, PlacementGoal::default()).map(|evacuation| evacuation.moves);
        for replica_move in moves.unwrap_or_default() {
            let (from, to) = (nodes[replica_move.from as usize], nodes[replica_move.to as usize]);
            regions[replica_move.group as usize].copies.entry(from).or_insert(to);
        }
    }

    /// The name of a database that `load` creates. Every second database uses the table model, if
    /// the release supports it.
    fn database_name(&self, index: u32) -> String {
        match index % 2 {
            1 if regions::has_tables(self.version_of(self.nodes.values().last())) => {
                format!("load{index}")
            }
            _ => format!("root.load{index}"),
        }
    }

    fn is_read_only(&self, id: i64) -> bool {
        self.nodes.get(&id).is_some_and(|node| node.is_read_only)
    }

    fn data_nodes(&self) -> impl Iterator<Item = i64> {
        let is_data = |(_, node): &(&i64, &super::IotdbNode)| node.kind == MemberKind::DataNode;
        self.nodes.iter().filter(is_data).map(|(id, _)| *id)
    }
}

/// Assigns the replicas of new region groups to members, so that the members' replica counts differ
/// by at most one. Returns each group's member indexes, leader first, or `None` if the groups do
/// not fit.
fn deal(members: usize, groups: u32, replicas: u32) -> Option<Vec<Vec<usize>>> {
    let total = groups.checked_mul(replicas)? as usize;
    if groups > 0 && replicas as usize > members {
        return None;
    }
    // The incomplete deck comes first: at the end, it could hold only members that the last group
    // already has.
    let mut deck: VecDeque<usize> = (0..total % members).collect();
    // Each deck starts with a different member, or some pairs of members would rarely meet.
    let mut cut = 0;
    let mut shared: Vec<BTreeMap<usize, u32>> = vec![BTreeMap::new(); members];
    let mut leads = vec![0_u32; members];
    let deal_group = |_| {
        let mut group: Vec<usize> = Vec::new();
        for _ in 0..replicas {
            if deck.is_empty() {
                deck.extend(0..members);
                deck.rotate_left(cut);
                cut = (cut + 1) % members;
            }
            // IoTDB scatters replicas, so prefer the member that shares the fewest groups with the
            // members chosen so far.
            let overlap = |at: &usize| -> u32 {
                group.iter().filter_map(|holder| shared[*holder].get(&deck[*at])).sum()
            };
            let choices = (0..deck.len()).filter(|at| !group.contains(&deck[*at]));
            let member = deck.remove(choices.take(DEAL_CHOICES).min_by_key(overlap)?)?;
            for holder in &group {
                *shared[*holder].entry(member).or_default() += 1;
                *shared[member].entry(*holder).or_default() += 1;
            }
            group.push(member);
        }
        group.sort_unstable();
        let leader = (0..group.len()).min_by_key(|at| leads[group[*at]])?;
        group.rotate_left(leader);
        leads[group[0]] += 1;
        Some(group)
    };
    (0..groups).map(deal_group).collect()
}

/// The rows of `SHOW REGIONS`, one per replica. `kinds` lists the accepted values of `is_schema`.
pub(super) fn rows(
    sim: &IotdbSim,
    now_ms: u64,
    kinds: &[bool],
    node_filter: Option<&[i64]>,
) -> Vec<Vec<Value>> {
    let mut rows = Vec::new();
    let regions =
        sim.regions.0.iter().enumerate().filter(|(_, region)| kinds.contains(&region.is_schema));
    let all_slots = sim.regions.slots();
    for (at, region) in regions {
        let slots = all_slots[at];
        let can_lead =
            |id: &&i64| sim.nodes.get(id).is_some_and(|node| node.can_lead(**id, now_ms));
        let leader = region.nodes.iter().find(can_lead);
        for node_id in region.holders() {
            let Some(node) = sim.nodes.get(&node_id) else { continue };
            if node_filter.is_some_and(|node_filter| !node_filter.contains(&node_id)) {
                continue;
            }
            rows.push(vec![
                json!(region.id.or_else(|| i64::try_from(at).ok())),
                json!(if region.is_schema { "SchemaRegion" } else { "DataRegion" }),
                json!(
                    migration::replica_status(region, node_id, now_ms)
                        .unwrap_or_else(|| node.region_status(node_id, now_ms))
                ),
                json!(sim.databases.get(region.database as usize)),
                json!(slots.series),
                json!(slots.time),
                json!(node_id),
                json!(node.address),
                json!(node.ports.rpc),
                json!(node.address),
                json!(if Some(&node_id) == leader { "Leader" } else { "Follower" }),
                json!("2026-11-22T08:40:07.557"),
                json!(size(region)),
            ]);
        }
    }
    rows
}

/// Formats a size in decimal units, as IoTDB does. The size is `Unknown` before the first flush,
/// and empty for a schema region.
///
/// IoTDB rounds to two decimals. This size has nine, so that a sandbox shows the amount that its
/// user has loaded.
fn size(region: &Region) -> String {
    if region.is_schema {
        return String::new();
    }
    if region.bytes == 0 {
        return "Unknown".to_owned();
    }
    let power = (region.bytes.ilog10() / 3).min(5);
    let unit = 1000_u128.pow(power);
    let bytes = u128::from(region.bytes);
    let decimals = bytes % unit * 1_000_000_000 / unit;
    format!("{}.{decimals:09} {}", bytes / unit, UNITS[power as usize])
}
