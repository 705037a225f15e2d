//! Initializes a simulated cluster from the observed topology of another cluster.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::cluster::{ClusterEvent, KEEP_DAYS, TdengineCluster, TdengineDatabase, WalOptions};
use super::dnodes::Dnode;
use super::hosts::DnodeIdentity;
use super::mnodes::{ELECT_MS, Mnode, MnodeStage};
use super::statements::{DropMode, TdengineChange};
use super::transactions::{TransactionDraft, TransactionStep};
use super::vgroups::{SimulatedVnode, Vgroup, VgroupEvent, VnodeMove, VnodeStage};
use super::{TdengineSim, endpoint};
use crate::cluster::Durability;
use crate::engine::{Login, MemberState, ObservedDatabase, Topology, TopologyMember};
use crate::placement::replica_map::ReplicaMap;

/// The assumed duration of an observed transaction whose details are unknown. Most recorded
/// transactions took this long.
const BUSY_MS: u64 = 20_000;

const PREVIOUS_PASSWORD: &str = "the previous one";

/// An ID that no dnode has, used for a server whose dnode is no longer registered.
const NO_DNODE: i64 = 0;

impl TdengineSim {
    /// Gives the adopted vgroups their observed sizes and databases.
    pub(super) fn adopt_sizes(&mut self, observed: &ReplicaMap) {
        let Some(cluster) = self.clusters.first_mut() else { return };
        let layout = &observed.layout;
        for (index, id) in layout.groups().zip(&observed.groups) {
            let Some(vgroup) = Arc::make_mut(&mut cluster.vgroups).get_mut(id) else { continue };
            vgroup.database.clone_from(&observed.databases[layout.group(index).database as usize]);
            if observed.has_sizes {
                vgroup.bytes =
                    layout.all_bytes()[layout.replicas(index)].iter().copied().max().unwrap_or(0);
            }
        }
    }

    /// Adopts the state of an observed, long-running cluster: its ID, its member and mnode IDs, and
    /// each member's vnode count. Removals that were in progress restart at `now_ms`.
    ///
    /// The topology has only the location of stable vgroups and the number of moving ones, so other
    /// details are invented.
    pub fn adopt_topology(&mut self, observed: &Topology, now_ms: u64) {
        if let Ok(id) = observed.cluster_id.parse() {
            self.bootstrap.cluster_id = id;
        }
        self.bootstrap.version.clone_from(&observed.version);
        self.versions.clear();
        (self.entrypoint_polls, self.waiting) = (BTreeSet::new(), BTreeSet::new());
        let mut cluster = TdengineCluster::empty(self.bootstrap.cluster_id, 0);
        cluster.settings.clone_from(&observed.settings);
        cluster.password = match observed.login {
            Login::Declared => {
                self.hosts.get(&self.bootstrap.seed).and_then(|seed| seed.password.clone())
            }
            Login::Previous => Some(PREVIOUS_PASSWORD.to_owned()),
            Login::VendorDefault => None,
        };
        for (address, member) in &observed.members {
            let up = self.hosts.get(address).is_some_and(|host| host.up);
            cluster.dnodes.insert(member.id, dnode(address, member, up, now_ms));
            cluster.last_dnode = cluster.last_dnode.max(member.id);
        }
        for (address, host) in &mut self.hosts {
            host.identities.clear();
            let listed = observed.members.get(address).filter(|member| !has_id_mismatch(member));
            let dnode = match listed {
                Some(member) => member.id,
                // A running server that is not listed belongs to a former dnode.
                None if host.up => NO_DNODE,
                None => continue,
            };
            host.identities
                .insert(host.data.clone(), DnodeIdentity { cluster: 0, dnode, generation: 1 });
            let since = host.up.then_some(0);
            (host.taosd_ms, host.adapter_ms) = (since, since);
        }
        for (address, voter) in &observed.voters {
            let Some(member) = observed.members.get(address) else { continue };
            let mnode =
                Mnode { created_ms: 0, role_ms: 0, generation: 1, stage: MnodeStage::Ready };
            cluster.mnodes.insert(member.id, mnode);
            if voter.is_leader && cluster.is_up(member.id, 1) {
                cluster.leader = Some(member.id);
            }
        }
        let snodes = observed.streams.iter().flat_map(|streams| &streams.snodes);
        let snodes = snodes.filter_map(|address| observed.members.get(address));
        cluster.snodes.extend(snodes.map(|member| (member.id, 0)));
        let qnodes = observed.compute_members.iter();
        let qnodes = qnodes.filter_map(|address| observed.members.get(address));
        cluster.qnodes.extend(qnodes.map(|member| (member.id, 0)));
        if cluster.leader.is_none() {
            cluster.events.insert((now_ms + ELECT_MS, ClusterEvent::Mnodes));
        }
        place_vgroups(&mut cluster, observed);
        restart_operations(&mut cluster, observed, now_ms);
        self.clusters = vec![cluster];
    }
}

/// Returns whether a process with a different dnode ID is sending heartbeats from a member's
/// endpoint.
fn has_id_mismatch(member: &TopologyMember) -> bool {
    member.status.contains("dnodeId not match")
}

fn dnode(address: &str, member: &TopologyMember, is_up: bool, now_ms: u64) -> Dnode {
    let mut dnode = Dnode::new(endpoint(address), 0);
    dnode.has_id_mismatch = has_id_mismatch(member);
    if dnode.has_id_mismatch {
        return dnode;
    }
    let support = member.regions_max.and_then(|max| max.try_into().ok()).unwrap_or(u32::MAX);
    dnode.start(1, support, 0);
    if !is_up {
        dnode.stop(0, now_ms / 2);
    }
    dnode
}

/// Gives each dnode its observed number of vnodes. Observed vgroups keep their dnodes, and are
/// assigned to a database with the same replica count. The other vgroups go to the dnodes with the
/// most unassigned vnodes, highest replica count first.
fn place_vgroups(cluster: &mut TdengineCluster, observed: &Topology) {
    let id_of = |address: &String| observed.members.get(address).map(|member| member.id);
    let ids = |(id, members): (&i64, &BTreeSet<String>)| {
        Some((*id, members.iter().map(id_of).collect::<Option<Vec<i64>>>()?))
    };
    let mut known: BTreeMap<i64, Vec<i64>> = observed.groups.iter().filter_map(ids).collect();
    let mut unassigned: BTreeMap<i64, u64> =
        observed.members.values().map(|member| (member.id, member.regions)).collect();
    for dnode in known.values().flatten() {
        unassigned.entry(*dnode).and_modify(|count| *count = count.saturating_sub(1));
    }
    let unassigned = unassigned.into_iter().filter(|(_, count)| *count > 0);
    let mut unassigned: BTreeSet<(u64, i64)> = unassigned.map(|(id, count)| (count, id)).collect();
    cluster.last_vgroup = known.keys().last().copied().unwrap_or(0).max(cluster.last_vgroup);
    let mut databases: Vec<(&String, &ObservedDatabase)> = observed.databases.iter().collect();
    databases.sort_by_key(|(name, database)| (Reverse(database.replicas), *name));
    let mut vgroups = Vec::new();
    for (name, database) in databases {
        let replicas = database.replicas;
        let keep_days = database.keep_days.unwrap_or(KEEP_DAYS);
        let wal = match observed.database_durability.get(name) {
            Some(Durability::Sync) => WalOptions { level: 2, fsync_period_ms: 0 },
            Some(Durability::Async) | None => WalOptions::default(),
        };
        let row =
            TdengineDatabase { created_ms: 0, replicas, keep_days, wal, has_expired_files: false };
        cluster.databases.insert(name.clone(), row);
        cluster.options.extend(
            observed.database_options.get(name).map(|options| (name.clone(), options.clone())),
        );
        for _ in 0..database.groups {
            let fits =
                |(_, dnodes): &(&i64, &Vec<i64>)| u32::try_from(dnodes.len()) == Ok(replicas);
            let observed = known.iter().find(fits).map(|(id, _)| *id);
            let (id, dnodes) =
                observed.and_then(|id| known.remove_entry(&id)).unwrap_or_else(|| {
                    cluster.last_vgroup += 1;
                    (cluster.last_vgroup, take_vnodes(&mut unassigned, replicas))
                });
            let vnode = |id: &i64| SimulatedVnode {
                dnode: *id,
                generation: 1,
                stage: VnodeStage::Voter,
                is_stuck: false,
            };
            let vgroup = Vgroup {
                database: name.clone(),
                vnodes: dnodes.iter().map(vnode).collect(),
                leader: dnodes.first().copied(),
                restored: true,
                bytes: 0,
            };
            vgroups.push((id, vgroup));
        }
    }
    Arc::make_mut(&mut cluster.vgroups).extend(vgroups);
    cluster.elect_vgroup_leaders();
}

/// Takes one vnode from each of the `replicas` dnodes with the most unassigned vnodes.
fn take_vnodes(unassigned: &mut BTreeSet<(u64, i64)>, replicas: u32) -> Vec<i64> {
    let taken: Vec<(u64, i64)> = (0..replicas).filter_map(|_| unassigned.pop_last()).collect();
    unassigned
        .extend(taken.iter().filter(|(count, _)| *count > 1).map(|(count, id)| (count - 1, *id)));
    taken.into_iter().map(|(_, id)| id).collect()
}

fn restart_operations(cluster: &mut TdengineCluster, observed: &Topology, now_ms: u64) {
    let leaving = observed.members.values().filter(|member| member.state == MemberState::Leaving);
    for TopologyMember { id, .. } in leaving {
        if cluster.change(TdengineChange::DropDnode(*id, DropMode::Drain), now_ms).is_err() {
            // The real cluster accepted the removal, so force it even if the invented state
            // refuses.
            let mut draft = TransactionDraft::global("drop-dnode");
            for &vgroup in cluster.vgroups.keys() {
                let removal = VnodeMove { vgroup, from: *id, to: NO_DNODE };
                draft.add_step(BUSY_MS, TransactionStep::Vgroup(removal, VgroupEvent::Remove));
            }
            draft.add_step(BUSY_MS, TransactionStep::RemoveDnode(*id));
            draft.extend_to(BUSY_MS);
            if let Some(dnode) = cluster.dnodes.get_mut(id) {
                dnode.dropping = true;
            }
            cluster.begin(draft, now_ms);
        }
    }
    for (address, voter) in &observed.voters {
        let member = observed.members.get(address).filter(|_| voter.state == MemberState::Leaving);
        if let Some(member) = member {
            // This is refused if the mnode's dnode is already being dropped.
            let _ = cluster.change(TdengineChange::DropMnode(member.id), now_ms);
        }
    }
    if let Some(busy) = observed.busy.first().filter(|_| cluster.transactions.is_empty()) {
        let mut draft = TransactionDraft::global(busy.split(' ').next().unwrap_or(busy));
        draft.extend_to(BUSY_MS);
        cluster.begin(draft, now_ms);
    }
}
