//! A pool as declared, desired, observed and stored in the state.

use std::collections::BTreeSet;
use std::ops::Deref;

use db_engine::cluster::VolumeContent;
use db_engine::drivers::driver;
use db_engine::engine::{DiskReserve, Engine, Topology};
use tsinfra_model::inventory::InventoryItem;
use tsinfra_model::k8s::views::{PodView, StatefulSetView};
use tsinfra_model::observed::{LiveObject, Observed};
use tsinfra_model::stack::addresses::ResourceAddress;
use tsinfra_model::stack::{Cluster, Pool, Stack};

use super::member::MemberModel;
use crate::desired::{Desired, DesiredPool};

pub struct PoolModel<'a> {
    pub cluster: &'a Cluster,
    /// The pool's resource address (`cluster.NAME.pool.POOL`), with the names after any rename.
    pub address: ResourceAddress,
    pub declared: &'a Pool,
    pub desired: &'a DesiredPool,
    pub manifest: &'a serde_json::Value,
    pub live: Option<&'a LiveObject>,
    /// The StatefulSet's entry in the state.
    pub item: Option<&'a InventoryItem>,
    /// The members and regions that the pool's database reported, or `None` if it did not respond.
    pub topology: Option<&'a Topology>,
    /// The desired members, by ordinal.
    pub members: Vec<MemberModel<'a>>,
}

impl<'a> PoolModel<'a> {
    pub(super) fn new(
        stack: &Stack,
        all: &'a Desired,
        observed: &'a Observed,
        cluster: &'a Cluster,
        desired: &'a DesiredPool,
    ) -> Option<Self> {
        let set = &desired.stateful_set;
        let join =
            |ordinal| MemberModel::declared(stack, observed, &cluster.name, desired, ordinal);
        Some(Self {
            cluster,
            address: stack.pool_address(&cluster.name, &desired.name),
            declared: cluster.pools.get(&desired.name)?,
            desired,
            manifest: &all.objects.get(set)?.manifest,
            live: observed.objects.get(set),
            item: observed.inventory.as_ref().and_then(|state| state.items.get(set)),
            topology: observed.topology(&cluster.name),
            members: (0..desired.replicas()).filter_map(join).collect(),
        })
    }

    /// The replica count of the observed StatefulSet, or zero without one.
    pub fn live_replicas(&self) -> i64 {
        self.live.and_then(|live| live.as_set().replicas()).unwrap_or(0)
    }

    /// The addresses of the members whose ordinal is at least `first`.
    pub fn addresses_from(&self, first: i64) -> BTreeSet<String> {
        let members = self.members.iter().filter(|member| i64::from(member.ordinal) >= first);
        members.map(|member| member.address.clone()).collect()
    }

    /// The desired pod template.
    pub fn template(&self) -> PodView<'a> {
        StatefulSetView(self.manifest).template()
    }

    /// Returns the space that the database keeps free on the volumes with this content.
    pub fn disk_reserve(&self, content: VolumeContent) -> Option<DiskReserve> {
        if content != VolumeContent::Data || !self.role.stores_data() {
            return None;
        }
        let mut settings = self.cluster.settings.clone();
        settings.extend(self.declared.settings.clone());
        self.engine().disk_reserve(&settings)
    }

    pub fn engine(&self) -> &'static dyn Engine {
        driver(self.cluster.engine)
    }
}

impl Deref for PoolModel<'_> {
    type Target = DesiredPool;

    fn deref(&self) -> &DesiredPool {
        self.desired
    }
}
