//! Translates a stack into the desired Kubernetes objects and database members, without I/O.

pub mod budgets;
pub mod certificates;
pub mod deferred;
pub mod domain;
pub mod seed;
pub mod labels;
pub mod members;
pub mod naming;
pub mod pending_restart;
pub mod pod;
pub mod preparation;
pub mod protection;
pub mod rbac;
pub mod scope;
pub mod secret_settings;
pub mod services;
pub mod spread;
pub mod stateful_set;
pub mod storage;
pub mod unattended;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use db_engine::cluster::{Role, VolumeContent};
use serde_json::{Value, json};
use tsinfra_model::k8s::fields;
use tsinfra_model::k8s::object::{Kind, ObjectKey};
use tsinfra_model::names::NameIndex;
use tsinfra_model::observed::{DatabaseScope, LiveObject, Memo, Observed, foreign};
use tsinfra_model::stack::{Cluster, Pool, Reclaim, Stack};

use crate::desired::storage::TierHosts;

#[derive(Clone, Debug, PartialEq)]
pub struct Desired {
    /// The objects that must exist.
    pub objects: BTreeMap<ObjectKey, DesiredObject>,
    /// The StorageClass and the PersistentVolumes of each storage tier, by tier name.
    pub tiers: BTreeMap<String, BTreeSet<ObjectKey>>,
    /// The names of the clusters that use each storage tier, by tier name.
    pub tier_users: BTreeMap<String, BTreeSet<String>>,
    /// The nodes on which local tiers have directories.
    pub hosts: TierHosts,
    pub clusters: BTreeMap<String, DesiredCluster>,
    /// The StorageClasses that must already exist, each with its expected reclaim policy and the tier that uses it.
    pub foreign_classes: BTreeMap<String, (Reclaim, String)>,
    /// The StatefulSets whose scale-in must wait for a later apply, each with the replica count that the stack requests.
    pub deferred: BTreeMap<ObjectKey, u32>,
    /// The UIDs of the pods that must restart to restore `spread`.
    pub pods_to_move: BTreeSet<String>,
    pub names: NameIndex,
}

#[derive(Clone, Debug, PartialEq)]
pub struct DesiredObject {
    /// The manifest, with only the fields that tsinfra sets and no server defaults.
    pub manifest: Value,
    pub summary: String,
    /// Whether the object exposes the database outside Kubernetes.
    pub exposes: bool,
    /// True if the live object was restored from a backup, and the state shows that the manifest has not changed since the last
    /// apply. No field was then dropped from the manifest.
    is_restored_as_applied: bool,
    /// The fields of a pod template that tsinfra manages and that `pod.patch` would change.
    pub patch_conflicts: Vec<String>,
    /// The cached paths of the fields that differ from the live object. The manifest must not change once they are cached.
    changed_fields: Memo<Vec<String>>,
}

impl DesiredObject {
    fn new(manifest: Value, summary: String) -> Self {
        Self {
            manifest,
            summary,
            exposes: false,
            patch_conflicts: Vec::new(),
            is_restored_as_applied: false,
            changed_fields: Memo::default(),
        }
    }

    /// Returns the paths of the fields in which the live object differs from the manifest.
    pub fn changed_fields(&self, live: &LiveObject) -> Vec<String> {
        self.changed_fields.get_or_compute(live, || {
            let (manifest, value) = (&self.manifest, &live.value);
            if self.is_restored_as_applied && fields::mismatched_fields(manifest, value).is_empty()
            {
                return Vec::new();
            }
            fields::changed_fields(manifest, value, &live.own_fields(manifest))
        })
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct DesiredCluster {
    /// The pools in start order: control pools first, then by name.
    pub pools: Vec<DesiredPool>,
    pub database: DatabaseScope,
    pub protect: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub struct DesiredPool {
    pub name: String,
    pub role: Role,
    /// True if the pool's first member bootstraps the cluster. Restarted without data, it would bootstrap a second cluster.
    pub is_seed: bool,
    pub stateful_set: ObjectKey,
    /// The database's term for a member, such as `DataNode`.
    pub title: &'static str,
    /// The DNS names under which the pool's members register with the database.
    pub addresses: BTreeSet<String>,
    /// What each PVC of a member stores: data, then the write-ahead log if it has its own volume.
    pub claims: Vec<VolumeContent>,
    /// The time that one member may take to become ready, in seconds.
    pub ready_within_seconds: u64,
    pub tiers: BTreeSet<String>,
    /// The objects that must exist before the pool's members start, apart from StorageClasses and PersistentVolumes.
    pub dependencies: Vec<ObjectKey>,
    pub names: NameIndex,
}

impl Desired {
    /// Returns the cluster name, the cluster and the pool of a StatefulSet.
    pub fn pool_of(&self, set: &ObjectKey) -> Option<(&str, &DesiredCluster, &DesiredPool)> {
        self.names.possible_clusters(set).find_map(|name| {
            let (name, cluster) = self.clusters.get_key_value(name)?;
            let pool = cluster.pools.iter().find(|pool| pool.stateful_set == *set)?;
            Some((name.as_str(), cluster, pool))
        })
    }

    pub fn volumes_of<'a>(
        &'a self,
        tier: &str,
    ) -> impl Iterator<Item = (&'a ObjectKey, &'a DesiredObject)> + use<'a> {
        let volumes = self
            .tiers
            .get(tier)
            .into_iter()
            .flatten()
            .filter(|key| key.kind == Kind::PersistentVolume);
        volumes.filter_map(|key| self.objects.get_key_value(key))
    }

    pub fn is_seed_pool(&self, set: &ObjectKey) -> bool {
        self.pool_of(set).is_some_and(|(_, _, pool)| pool.is_seed)
    }
}

impl Desired {
    /// True if a PVC belongs to a cluster in the stack, but to a member that the stack no longer includes: the ordinal is beyond
    /// the pool's size, or the pool was removed.
    pub fn is_surplus_claim(&self, claim: &ObjectKey, cluster: &str) -> bool {
        let Some((set, ordinal)) = self.names.owner_of_claim(claim) else { return false };
        let pool = self.pool_of(&set).map(|(_, _, pool)| pool);
        self.clusters.contains_key(cluster) && pool.is_none_or(|pool| ordinal >= pool.replicas())
    }
}

impl DesiredCluster {
    pub fn seed_pool(&self) -> Option<&DesiredPool> {
        self.pools.iter().find(|pool| pool.is_seed)
    }

    /// Returns the pools that share a quorum with `pool`, including `pool`. A cluster's control pools form one group, and all its
    /// other pools form another.
    pub fn quorum_peers<'a>(
        &'a self,
        pool: &DesiredPool,
    ) -> impl Iterator<Item = &'a DesiredPool> + use<'a> {
        let control = pool.role == Role::Control;
        self.pools.iter().filter(move |peer| (peer.role == Role::Control) == control)
    }
}

impl DesiredPool {
    pub fn replicas(&self) -> u32 {
        u32::try_from(self.addresses.len()).unwrap_or(u32::MAX)
    }

    /// Returns the PVCs of one member, starting with the data PVC.
    pub fn claims_of(&self, ordinal: u32) -> impl Iterator<Item = ObjectKey> + use<'_> {
        self.claims
            .iter()
            .map(move |content| self.names.claim(&self.stateful_set, *content, ordinal))
    }
}

/// Translates a stack into its desired objects. `observed` is needed for tiers that select nodes by label, and to
/// preserve live values whose change would restart members needlessly.
pub fn build(stack: &Stack, observed: &Observed) -> Desired {
    let observed = &*without_foreign_members(stack, observed);
    let mut objects = BTreeMap::from_iter(unattended::objects(stack, observed));
    let (stack, deferred) = with_deferred_scale_in(stack, observed);
    let stack = stack.as_ref();
    objects.insert(ObjectKey::cluster_scoped(Kind::Namespace, &stack.namespace), namespace(stack));
    let mut foreign_classes = BTreeMap::new();
    let mut tiers: BTreeMap<String, BTreeSet<ObjectKey>> = BTreeMap::new();
    for tier in stack.storage.values() {
        for (key, object) in storage::objects(stack, tier, observed) {
            tiers.entry(tier.name.clone()).or_default().insert(key.clone());
            objects.insert(key, object);
        }
        foreign_classes.extend(storage::foreign_class(tier));
    }
    let hosts = TierHosts::new(stack, observed);
    let mut clusters = BTreeMap::new();
    let mut tier_users: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for cluster in stack.clusters.values() {
        objects.extend(services::objects(stack, cluster));
        objects.extend(members::password::object(stack, observed, cluster));
        objects.extend(budgets::objects(stack, cluster));
        objects.extend(certificates::object(stack, observed, cluster));
        for pool in cluster.pools.values() {
            let (key, set) = stateful_set::object(stack, observed, (cluster, pool), &hosts);
            objects.insert(key, set);
            for (_, storage) in pool.storage() {
                tier_users.entry(storage.tier.clone()).or_default().insert(cluster.name.clone());
            }
        }
        clusters.insert(cluster.name.clone(), desired_cluster(stack, observed, cluster));
    }
    for (key, object) in &mut objects {
        let item = observed.inventory.as_ref().and_then(|state| state.items.get(key));
        object.is_restored_as_applied =
            observed.objects.get(key).is_some_and(|it| it.restorers().is_some())
                && item.is_some_and(|item| item.is_last_applied(&object.manifest));
    }
    let names = stack.names.clone();
    let pods_to_move = BTreeSet::new();
    let desired = Desired {
        objects,
        tiers,
        tier_users,
        hosts,
        clusters,
        foreign_classes,
        deferred,
        pods_to_move,
        names,
    };
    Desired { pods_to_move: spread::report::pods_to_move(stack, &desired, observed), ..desired }
}

/// Omits the StatefulSets and pods that await their takeover, so that no value of theirs is preserved.
fn without_foreign_members<'a>(stack: &Stack, observed: &'a Observed) -> Cow<'a, Observed> {
    let mut own = Cow::Borrowed(observed);
    for set in foreign::awaiting_takeover(stack, observed)
        .flat_map(|it| foreign::inherited_sets(stack, it))
    {
        for key in observed.pods_of(&set).map(|(key, _)| key).chain([&set]) {
            own.to_mut().objects.remove(key);
        }
    }
    own
}

/// Returns warnings about PodDisruptionBudgets and NetworkPolicies that interfere with the stack's clusters.
pub fn interference_warnings(stack: &Stack, desired: &Desired, observed: &Observed) -> Vec<String> {
    let mut warnings = budgets::overlap_warnings(desired, observed);
    warnings.extend(services::blocked::warnings(stack, desired, observed));
    warnings
}

/// Returns a copy of the stack in which pools that cannot scale in yet keep their members, and the size that each requested.
fn with_deferred_scale_in<'a>(
    stack: &'a Stack,
    observed: &Observed,
) -> (Cow<'a, Stack>, BTreeMap<ObjectKey, u32>) {
    let (mut stack, mut requested) = (Cow::Borrowed(stack), BTreeMap::new());
    for (set, members) in deferred::members(&stack, observed) {
        let Stack { clusters, names, .. } = stack.to_mut();
        let names = &*names;
        let mut pools = clusters.iter_mut().flat_map(|(name, cluster)| {
            cluster.pools.values_mut().map(move |pool| (names.set_name(name, &pool.name), pool))
        });
        if let Some((_, pool)) = pools.find(|(name, _)| *name == set.name) {
            requested.insert(set, std::mem::replace(&mut pool.nodes, members));
        }
    }
    (stack, requested)
}

fn namespace(stack: &Stack) -> DesiredObject {
    let manifest = json!({
        "apiVersion": "v1",
        "kind": "Namespace",
        "metadata": { "name": stack.namespace },
    });
    DesiredObject::new(manifest, "kept on destroy".to_owned())
}

fn desired_cluster(stack: &Stack, observed: &Observed, cluster: &Cluster) -> DesiredCluster {
    let mut pools: Vec<&Pool> = cluster.pools.values().collect();
    pools.sort_by_key(|pool| (pool.role != Role::Control, pool.name.clone()));
    DesiredCluster {
        pools: pools.into_iter().map(|pool| desired_pool(stack, cluster, pool)).collect(),
        database: members::database(stack, cluster),
        protect: protection::is_desired(stack, observed, cluster),
    }
}

fn desired_pool(stack: &Stack, cluster: &Cluster, pool: &Pool) -> DesiredPool {
    let stateful_set = stack.stateful_set(&cluster.name, &pool.name);
    let mut needs = vec![stack.names.service(&stateful_set)];
    needs.extend(certificates::key(stack, cluster));
    needs.extend(services::network_policy::key(stack, cluster));
    needs.extend(members::password::key(stack, cluster));
    let workload = members::workload(stack, cluster, pool);
    DesiredPool {
        name: pool.name.clone(),
        role: pool.role,
        is_seed: cluster.bootstrap_pool().is_some_and(|seed| seed.name == pool.name),
        stateful_set,
        title: workload.title,
        addresses: members::addresses(stack, cluster, pool),
        claims: pool.storage().map(|(content, _)| content).collect(),
        ready_within_seconds: pool.ready_within_seconds,
        tiers: pool.tiers(),
        dependencies: needs,
        names: stack.names.clone(),
    }
}
