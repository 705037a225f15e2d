//! Executes changes on a simulated cluster: the mnodes' checks in their real order, and then a
//! transaction.

use std::sync::Arc;

use super::allocator::VnodeAllocator;
use super::cluster::{TdengineCluster, TdengineDatabase};
use super::dnodes::Dnode;
use super::errors::TdengineError;
use super::mnodes::{MNODES_MAX, MnodeStage};
use super::statements::{DropMode, TdengineChange};
use super::timelines::{self, VgroupTimeline};
use super::transactions::{TransactionDraft, TransactionStep};
use super::vgroups::{SimulatedVnode, Vgroup, VnodeMove, VnodeStage};
use crate::statement::HIDDEN;
use crate::tdengine::globals;

/// The minimum password length (`docs/en/08-operation/14-user.md` of taosdata/TDengine at
/// 0721223c).
const PASSWORD_MIN: usize = 8;

type ChangeResult = Result<(), TdengineError>;

impl TdengineCluster {
    /// Starts a change, or refuses it. For `CREATE DNODE`, [`super::TdengineSim`] must also notify
    /// the host.
    pub(super) fn change(&mut self, change: TdengineChange, now_ms: u64) -> ChangeResult {
        match change {
            TdengineChange::CreateDnode(endpoint) => self.create_dnode(endpoint, now_ms),
            TdengineChange::DropDnode(id, mode) => self.drop_dnode(id, mode, now_ms),
            TdengineChange::CreateMnode(id) => self.create_mnode(id, now_ms),
            TdengineChange::DropMnode(id) => self.drop_mnode(id, now_ms),
            TdengineChange::CreateQnode(id) => self.create_qnode(id, now_ms),
            TdengineChange::DropQnode(id) => {
                self.qnodes.remove(&id).map(drop).ok_or(TdengineError::NoComputeRole)
            }
            TdengineChange::CreateSnode(id) => self.create_snode(id, now_ms),
            TdengineChange::DropSnode(id) => {
                self.snodes.remove(&id).map(drop).ok_or(TdengineError::NoSnode)
            }
            TdengineChange::Redistribute(vgroup, dnodes) => {
                self.redistribute(vgroup, &dnodes, now_ms)
            }
            TdengineChange::Balance => self.balance(now_ms),
            TdengineChange::Split(vgroup) => self.split(vgroup, now_ms),
            TdengineChange::CreateDatabase {
                name,
                is_conditional,
                vgroups,
                replicas,
                keep_days,
                wal,
                options,
            } => {
                if self.databases.contains_key(&name) {
                    return if is_conditional {
                        Ok(())
                    } else {
                        Err(TdengineError::DatabaseExists)
                    };
                }
                let database = TdengineDatabase {
                    created_ms: now_ms,
                    replicas,
                    keep_days,
                    wal,
                    has_expired_files: false,
                };
                self.create_database(&name, vgroups, database)?;
                self.options.remove(&name);
                self.options.extend((!options.is_empty()).then_some((name, options)));
                Ok(())
            }
            TdengineChange::DropDatabase { name, is_conditional } => {
                if !self.databases.contains_key(&name) {
                    return if is_conditional { Ok(()) } else { Err(TdengineError::NoDatabase) };
                }
                self.drop_database(&name, now_ms)
            }
            TdengineChange::AlterDatabase(name, replicas) => {
                self.alter_database(&name, replicas, now_ms)
            }
            TdengineChange::Retention(name, days) => {
                let database = self.databases.get_mut(&name).ok_or(TdengineError::NoDatabase)?;
                database.has_expired_files |= days < database.keep_days;
                database.keep_days = days;
                Ok(())
            }
            TdengineChange::Trim(name) => {
                let database = self.databases.get_mut(&name).ok_or(TdengineError::NoDatabase)?;
                database.has_expired_files = false;
                Ok(())
            }
            TdengineChange::Wal(name, wal) => {
                self.databases.get_mut(&name).ok_or(TdengineError::NoDatabase)?.wal = wal;
                Ok(())
            }
            TdengineChange::Option(name, (option, value)) => {
                self.databases.get(&name).ok_or(TdengineError::NoDatabase)?;
                self.options.entry(name).or_default().insert(option, value);
                Ok(())
            }
            TdengineChange::Setting(name, value) => {
                let known = globals::all().find(|(known, ..)| known.eq_ignore_ascii_case(&name));
                let known = known.filter(|(_, effect, _)| effect.is_alterable());
                let (name, _, default) = known.ok_or(TdengineError::InvalidSetting)?;
                self.settings.insert(name.to_owned(), globals::display_value(&value, default));
                Ok(())
            }
            TdengineChange::Password(user, password) => self.set_password(&user, password),
            TdengineChange::KillTransaction(id) => {
                let found = self.transactions.get(&id).filter(|transaction| !transaction.ended);
                // No simulated transaction can be killed.
                Err(found.map_or(TdengineError::NoTransaction, |_| TdengineError::NotKillable))
            }
            TdengineChange::Ignored => Ok(()),
            TdengineChange::Unsupported => Err(TdengineError::NotSupported),
        }
    }

    /// Sets the password of `root`, the only user. The placeholder for a redacted password counts
    /// as valid.
    fn set_password(&mut self, user: &str, password: String) -> ChangeResult {
        if user != "root" {
            return Err(TdengineError::NoUser);
        }
        if password != HIDDEN && password.len() < PASSWORD_MIN {
            return Err(TdengineError::PasswordTooShort);
        }
        self.password = Some(password);
        Ok(())
    }

    fn create_dnode(&mut self, endpoint: String, now_ms: u64) -> ChangeResult {
        if self.by_endpoint(&endpoint).is_some() {
            return Err(TdengineError::DnodeExists);
        }
        self.check_conflicts(&TransactionDraft::global("create-dnode"))?;
        self.register_dnode(endpoint, now_ms);
        Ok(())
    }

    fn active_dnode(&self, id: i64) -> Result<&Dnode, TdengineError> {
        let dnode = self.dnodes.get(&id).ok_or(TdengineError::NoDnode)?;
        if dnode.dropping { Err(TdengineError::DnodeDropping) } else { Ok(dnode) }
    }

    fn is_online(&self, dnode: &Dnode, now_ms: u64) -> bool {
        dnode.is_online(self.elected_ms, now_ms)
    }

    /// Returns the dnode ID and data directory generation of each of a vgroup's vnodes, except the
    /// one on `except`.
    fn required_dnodes(&self, vgroup: &Vgroup, except: i64) -> Vec<(i64, u32)> {
        let others = vgroup.vnodes.iter().filter(|vnode| vnode.dnode != except);
        others.map(|vnode| (vnode.dnode, vnode.generation)).collect()
    }

    fn with_generation(&self, id: i64) -> (i64, u32) {
        (id, self.dnodes.get(&id).map_or(0, |dnode| dnode.generation))
    }

    fn drop_dnode(&mut self, id: i64, mode: DropMode, now_ms: u64) -> ChangeResult {
        let dnode = self.active_dnode(id)?;
        let (is_online, generation) = (self.is_online(dnode, now_ms), dnode.generation);
        let is_mnode = self.mnodes.contains_key(&id);
        if is_mnode && self.mnodes.len() <= 1 {
            return Err(TdengineError::LastMnode);
        }
        if self.leader == Some(id) {
            return Err(TdengineError::IsLeader);
        }
        if is_online && mode != DropMode::Drain {
            return Err(TdengineError::OnlyWhenOffline);
        }
        let holds = |(_, vgroup): &(&i64, &Vgroup)| vgroup.holders().any(|dnode| dnode == id);
        let holdings: Vec<(&i64, &Vgroup)> = self.vgroups.iter().filter(holds).collect();
        let is_lost = |vnode: &SimulatedVnode| vnode.dnode == id && vnode.generation != generation;
        if is_online && holdings.iter().any(|(_, vgroup)| vgroup.vnodes.iter().any(is_lost)) {
            return Err(TdengineError::VnodeOffline);
        }
        let mut draft = TransactionDraft::global("drop-dnode");
        self.check_conflicts(&draft)?;
        let mut allocator = VnodeAllocator::new(self, id, now_ms);
        for (at, vgroup) in &holdings {
            let used: Vec<i64> = vgroup.holders().collect();
            let vnode_move = VnodeMove { vgroup: **at, from: id, to: allocator.allocate(&used)? };
            let script = match (mode, used.len()) {
                (DropMode::Drain, 1) => timelines::DROP_SINGLE,
                (DropMode::Drain, _) => timelines::DROP_ONE_OF_THREE,
                (DropMode::Force, 1) => return Err(TdengineError::DataLost),
                (DropMode::Unsafe, 1) => timelines::FORCE_DROP_SINGLE,
                _ => timelines::FORCE_DROP_ONE_OF_THREE,
            };
            draft.add_timeline(0, script, vnode_move);
            draft.require_dnodes(self.required_dnodes(vgroup, id));
            draft.require_dnodes([self.with_generation(vnode_move.to)]);
        }
        let is_empty = holdings.is_empty()
            && !is_mnode
            && !self.qnodes.contains_key(&id)
            && !self.snodes.contains_key(&id);
        if mode == DropMode::Drain && !is_empty {
            draft.require_dnodes([(id, generation)]);
        }
        if is_mnode {
            draft.add_step(1_600, TransactionStep::Mnode(id, MnodeStage::Dropping));
            draft.extend_to(2_200);
        }
        draft.add_step(draft.ends_ms(), TransactionStep::RemoveDnode(id));
        if let Some(dnode) = self.dnodes.get_mut(&id) {
            dnode.dropping = true;
        }
        self.begin(draft, now_ms);
        Ok(())
    }

    fn create_mnode(&mut self, id: i64, now_ms: u64) -> ChangeResult {
        if self.mnodes.contains_key(&id) {
            return Err(TdengineError::MnodeExists);
        }
        let dnode = self.active_dnode(id)?;
        if self.mnodes.len() >= MNODES_MAX {
            return Err(TdengineError::TooManyMnodes);
        }
        if !self.is_online(dnode, now_ms) {
            return Err(TdengineError::DnodeOffline);
        }
        // Recorded: 1.6 to 6.6 s.
        let mut draft = TransactionDraft::global("create-mnode");
        self.check_conflicts(&draft)?;
        draft.require_dnodes([self.with_generation(id)]);
        draft.add_step(300, TransactionStep::MnodeCreating(id));
        draft.add_step(4_000, TransactionStep::Mnode(id, MnodeStage::Created));
        draft.add_step(4_700, TransactionStep::Mnode(id, MnodeStage::Ready));
        draft.extend_to(4_100);
        self.begin(draft, now_ms);
        Ok(())
    }

    fn drop_mnode(&mut self, id: i64, now_ms: u64) -> ChangeResult {
        if !self.mnodes.contains_key(&id) {
            return Err(TdengineError::NoMnode);
        }
        if self.leader == Some(id) {
            return Err(TdengineError::IsLeader);
        }
        if self.mnodes.len() <= 1 {
            return Err(TdengineError::LastMnode);
        }
        if !self.is_online(self.active_dnode(id)?, now_ms) {
            return Err(TdengineError::DnodeOffline);
        }
        let mut draft = TransactionDraft::global("drop-mnode");
        self.check_conflicts(&draft)?;
        draft.require_dnodes([self.with_generation(id)]);
        draft.add_step(1_600, TransactionStep::Mnode(id, MnodeStage::Dropping));
        draft.add_step(2_200, TransactionStep::RemoveMnode(id));
        draft.extend_to(2_200);
        self.begin(draft, now_ms);
        Ok(())
    }

    fn create_qnode(&mut self, id: i64, now_ms: u64) -> ChangeResult {
        if self.qnodes.contains_key(&id) {
            return Err(TdengineError::QnodeExists);
        }
        let dnode = self.active_dnode(id)?;
        if !self.is_online(dnode, now_ms) {
            return Err(TdengineError::DnodeOffline);
        }
        self.qnodes.insert(id, now_ms);
        Ok(())
    }

    fn create_snode(&mut self, id: i64, now_ms: u64) -> ChangeResult {
        if self.snodes.contains_key(&id) {
            return Err(TdengineError::SnodeExists);
        }
        if !self.is_online(self.active_dnode(id)?, now_ms) {
            return Err(TdengineError::DnodeOffline);
        }
        self.snodes.insert(id, now_ms);
        Ok(())
    }

    /// Starts the transaction of `ALTER ALL DNODES` on 3.3.8, which waits for a response forever.
    pub(super) fn begin_endless_transaction(&mut self, now_ms: u64) {
        const NO_DNODE: i64 = 0;
        let mut draft = TransactionDraft::for_database(globals::ENDLESS_TRANSACTION, "");
        draft.require_dnodes([(NO_DNODE, 0)]);
        draft.add_step(0, TransactionStep::RemoveDnode(NO_DNODE));
        self.begin(draft, now_ms);
    }

    fn redistribute(&mut self, id: i64, wanted: &[i64], now_ms: u64) -> ChangeResult {
        let vgroup = self.vgroups.get(&id).ok_or(TdengineError::NoVgroup)?;
        let holdings: Vec<i64> = vgroup.holders().collect();
        let is_duplicate = |(at, dnode): (usize, &i64)| wanted[..at].contains(dnode);
        if wanted.len() != holdings.len() || wanted.iter().enumerate().any(is_duplicate) {
            return Err(TdengineError::InvalidReplica);
        }
        let new: Vec<i64> =
            wanted.iter().copied().filter(|dnode| !holdings.contains(dnode)).collect();
        let old: Vec<i64> =
            holdings.iter().copied().filter(|dnode| !wanted.contains(dnode)).collect();
        for dnode in new.iter().chain(&old) {
            if !self.is_online(self.active_dnode(*dnode)?, now_ms) {
                return Err(TdengineError::OfflineDnode);
            }
        }
        if new.is_empty() {
            return Ok(());
        }
        let mut draft = TransactionDraft::global("red-vgroup").with_database(&vgroup.database);
        self.check_conflicts(&draft)?;
        let counts = self.vnode_counts();
        draft.require_dnodes(self.required_dnodes(vgroup, 0));
        for (&to, from) in new.iter().zip(old) {
            let current = counts.get(&to).copied().unwrap_or(0);
            if current >= self.active_dnode(to)?.support_vnodes.into() {
                return Err(TdengineError::VnodesExhausted);
            }
            draft.require_dnodes([self.with_generation(to)]);
            draft.add_timeline(
                draft.ends_ms(),
                move_script(holdings.len()),
                VnodeMove { vgroup: id, from, to },
            );
        }
        self.begin(draft, now_ms);
        Ok(())
    }

    /// Splits a vgroup. A single replica is first copied to another dnode, and each half stays on
    /// one of the two. With three replicas, both halves stay on the same dnodes (`mndSplitVgroup`
    /// of taosdata/TDengine at 006953fe).
    fn split(&mut self, id: i64, now_ms: u64) -> ChangeResult {
        let vgroup = self.vgroups.get(&id).ok_or(TdengineError::NoVgroup)?;
        let mut draft = TransactionDraft::for_database("split-vgroup", &vgroup.database);
        self.check_conflicts(&draft)?;
        draft.require_dnodes(self.required_dnodes(vgroup, 0));
        let used: Vec<i64> = vgroup.holders().collect();
        if used.len() == 1 {
            let to = VnodeAllocator::new(self, 0, now_ms).allocate(&used)?;
            draft.require_dnodes([self.with_generation(to)]);
            draft.add_timeline(0, timelines::COPY_SINGLE, VnodeMove { vgroup: id, from: 0, to });
        }
        draft.add_step(timelines::SPLIT_MS, TransactionStep::Split(id));
        draft.extend_to(timelines::SPLIT_ENDS_MS);
        self.begin(draft, now_ms);
        Ok(())
    }

    fn balance(&mut self, now_ms: u64) -> ChangeResult {
        if self.dnodes.values().any(|dnode| !self.is_online(dnode, now_ms)) {
            return Err(TdengineError::OfflineDnode);
        }
        let mut draft = TransactionDraft::global("balance-vgroup");
        self.check_conflicts(&draft)?;
        let mut allocator = VnodeAllocator::new(self, 0, now_ms);
        let mut moved: Vec<i64> = Vec::new();
        while let Some((from, to)) = allocator.imbalanced_pair() {
            let fits = |(id, vgroup): &(&i64, &Vgroup)| {
                let holds = |dnode| vgroup.holders().any(|holder| holder == dnode);
                !moved.contains(*id) && holds(from) && !holds(to)
            };
            let Some((&vgroup, found)) = self.vgroups.iter().find(fits) else { break };
            draft.add_timeline(
                draft.ends_ms(),
                move_script(found.vnodes.len()),
                VnodeMove { vgroup, from, to },
            );
            draft.require_dnodes(self.required_dnodes(found, 0));
            draft.require_dnodes([self.with_generation(to)]);
            allocator.move_vnode(from, to);
            moved.push(vgroup);
        }
        if !moved.is_empty() {
            self.begin(draft, now_ms);
        }
        Ok(())
    }

    fn create_database(
        &mut self,
        name: &str,
        vgroups: u32,
        database: TdengineDatabase,
    ) -> ChangeResult {
        let TdengineDatabase { created_ms: now_ms, replicas, .. } = database;
        if vgroups == 0 || replicas == 2 {
            return Err(TdengineError::InvalidOptions);
        }
        let placement = self.place_vgroups(vgroups, replicas, now_ms)?;
        let mut draft = TransactionDraft::for_database("create-db", name);
        self.check_conflicts(&draft)?;
        let script = if replicas == 1 { timelines::CREATE_SINGLE } else { timelines::CREATE_THREE };
        let mut created = Vec::new();
        for dnodes in placement {
            self.last_vgroup += 1;
            draft.add_timeline(0, script, VnodeMove { vgroup: self.last_vgroup, from: 0, to: 0 });
            let generations: Vec<(i64, u32)> =
                dnodes.iter().map(|id| self.with_generation(*id)).collect();
            draft.require_dnodes(generations.clone());
            let vnode = |(dnode, generation)| SimulatedVnode {
                dnode,
                generation,
                stage: VnodeStage::New,
                is_stuck: false,
            };
            let vgroup = Vgroup {
                database: name.to_owned(),
                vnodes: generations.into_iter().map(vnode).collect(),
                leader: None,
                restored: false,
                bytes: 0,
            };
            created.push((self.last_vgroup, vgroup));
        }
        Arc::make_mut(&mut self.vgroups).extend(created);
        self.databases.insert(name.to_owned(), database);
        self.begin(draft, now_ms);
        Ok(())
    }

    /// Chooses the dnodes for each of `vgroups` new vgroups, in ascending order of ID.
    pub(super) fn place_vgroups(
        &self,
        vgroups: u32,
        replicas: u32,
        now_ms: u64,
    ) -> Result<Vec<Vec<i64>>, TdengineError> {
        let mut allocator = VnodeAllocator::new(self, 0, now_ms);
        let mut place_vgroup = |_| {
            let mut used = Vec::new();
            for _ in 0..replicas {
                used.push(allocator.allocate(&used)?);
            }
            used.sort_unstable();
            Ok(used)
        };
        (0..vgroups).map(&mut place_vgroup).collect()
    }

    fn drop_database(&mut self, name: &str, now_ms: u64) -> ChangeResult {
        let mut draft = TransactionDraft::for_database("drop-db", name);
        self.check_conflicts(&draft)?;
        for vgroup in self.vgroups.values().filter(|vgroup| vgroup.database == name) {
            draft.require_dnodes(self.required_dnodes(vgroup, 0));
        }
        draft.add_step(0, TransactionStep::RemoveDatabase(name.to_owned()));
        self.begin(draft, now_ms);
        Ok(())
    }

    fn alter_database(&mut self, name: &str, replicas: u32, now_ms: u64) -> ChangeResult {
        let current = self.databases.get(name).ok_or(TdengineError::NoDatabase)?.replicas;
        if replicas == 2 {
            return Err(TdengineError::InvalidOptions);
        }
        if replicas == current {
            return Ok(());
        }
        let mut draft = TransactionDraft::for_database("alter-db", name);
        self.check_conflicts(&draft)?;
        let mut allocator = VnodeAllocator::new(self, 0, now_ms);
        for vgroup in self.database_vgroups(name) {
            let Some(found) = self.vgroups.get(&vgroup) else { continue };
            let mut used: Vec<i64> = found.holders().collect();
            draft.require_dnodes(self.required_dnodes(found, 0));
            if replicas > current {
                for script in [timelines::GROW_TO_TWO, timelines::GROW_TO_THREE] {
                    let to = allocator.allocate(&used)?;
                    used.push(to);
                    draft.require_dnodes([self.with_generation(to)]);
                    draft.add_timeline(0, script, VnodeMove { vgroup, from: 0, to });
                }
            } else {
                for script in [timelines::SHRINK_TO_TWO, timelines::SHRINK_TO_ONE] {
                    let full = allocator.release(&used).or(used.last().copied());
                    let Some(from) = full else { continue };
                    used.retain(|dnode| *dnode != from);
                    draft.add_timeline(0, script, VnodeMove { vgroup, from, to: 0 });
                }
            }
        }
        draft.add_step(draft.ends_ms(), TransactionStep::Replicas(name.to_owned(), replicas));
        self.begin(draft, now_ms);
        Ok(())
    }
}

fn move_script(replicas: usize) -> VgroupTimeline {
    if replicas == 1 { timelines::MOVE_SINGLE } else { timelines::MOVE_ONE_OF_THREE }
}
