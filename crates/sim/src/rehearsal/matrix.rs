//! The lifecycle operations, such as create, scale out and upgrade, that trials test, each with its
//! initial cluster state.

use std::collections::BTreeSet;
use std::time::Duration;

use db_engine::cluster::{Role, ScaleOut, version_numbers};
use db_engine::drivers::driver;
use db_engine::engine::Rebalancing;
use tsinfra_model::k8s::object::{Kind, ObjectKey};
use tsinfra_model::names;
use tsinfra_model::plan::PlanPurpose;
use tsinfra_model::plan::operation::Operation;
use tsinfra_model::stack::addresses::ResourceAddress;
use tsinfra_model::stack::{
    LocalVolume, Pool, PrepareMode, Reclaim, ResourceMove, Stack, Storage, Tier, TierKind,
};

use super::converge::converge;
use super::faults::fault::Fault;
use super::faults::schedule::FaultSchedule;
use super::recording::Recording;
use super::sample::TrialCoverage;
use super::trial::{self, Executor, RealExecutor, Trial, TrialReport};
use super::trial_context::TrialContext;
use crate::sandbox::{Load, Prerequisites, Sandbox, SimCluster};

#[derive(Clone, Debug)]
pub struct TrialOperation {
    /// The name of the stack and of the operation, for example `iotdb-local: scale out`.
    pub name: String,
    pub base: SimCluster,
    pub stack: Stack,
    /// The previously applied stack, if known.
    pub previous: Option<Stack>,
    pub operation: Operation,
    pub consents: Vec<String>,
    /// The fault-free run, or `None` if it has too many steps to record.
    recording: Option<Recording>,
    /// See [`Trial::is_large`].
    is_large: bool,
    /// The report of the fault-free run.
    pub baseline: TrialReport,
}

/// The lifecycle operations that the stack's engine and storage support. Expansion and pool
/// migration require CSI volumes, and member replacement requires local volumes.
pub async fn operations(name: &str, stack: &Stack) -> Vec<TrialOperation> {
    operations_in(name, stack, initial_world(stack)).await
}

/// Like [`operations`], starting from `empty`, in which the stack may already have taken a database
/// over.
pub async fn operations_in(name: &str, stack: &Stack, empty: SimCluster) -> Vec<TrialOperation> {
    let consents: Vec<String> =
        stack.clusters.keys().map(|cluster| stack.cluster_address(cluster).to_string()).collect();
    let created = with_data(after_apply(&empty, stack).await);
    let larger = changed(stack, scale_out);
    let scaled_out = with_data(after_apply(&empty, &larger).await);
    let (apply, edited) = (PlanPurpose::Apply, |change: fn(&mut Stack)| changed(stack, change));
    let all = [
        ("create", &empty, stack.clone(), apply),
        ("nothing to do", &created, stack.clone(), apply),
        ("scale out", &created, larger.clone(), apply),
        ("scale in", &scaled_out, changed(&larger, scale_in), apply),
        ("restart", &created, edited(change_resources), apply),
        ("upgrade", &created, edited(upgrade), apply),
        ("rename", &created, edited(rename), apply),
        ("grow", &created, edited(expand_volumes), apply),
        ("exchange", &created, edited(replace_pool), apply),
        ("scale out with migration", &created, changed(&larger, migrate), apply),
        ("upgrade all at once", &created, edited(upgrade_at_once), apply),
        ("retain", &created, edited(retain), apply),
        ("destroy", &created, stack.clone(), PlanPurpose::Destroy),
    ];
    let mut operations = Vec::new();
    for (label, base, changed, purpose) in all {
        // Local volumes cannot be expanded, and there are too few of them for two pools.
        match label {
            "grow" | "exchange" | "upgrade all at once" | "retain" if changed == *stack => continue,
            "scale out with migration" if changed == larger => continue,
            _ => {}
        }
        let needs_consent = purpose == PlanPurpose::Destroy || label == "upgrade all at once";
        let consents = if needs_consent { consents.clone() } else { Vec::new() };
        let name = format!("{name}: {label}");
        let operation = TrialOperation::new(name, base.clone(), changed, purpose, consents).await;
        operations.push(TrialOperation { previous: Some(stack.clone()), ..operation });
    }
    if let Some((base, stack, pod)) = with_lost_member(&scaled_out, &larger) {
        let (name, consents) = (format!("{name}: replace"), vec![pod.to_string()]);
        operations.push(TrialOperation::new(name, base, stack, apply, consents).await);
    }
    operations
}

/// Builds a simulated cluster in which one member's node is deleted. Returns the cluster, the stack
/// with a spare volume, and the member's pod. Returns `None` without local volumes, because the
/// member would simply move.
pub fn with_lost_member(
    base: &SimCluster,
    stack: &Stack,
) -> Option<(SimCluster, Stack, ObjectKey)> {
    let (name, cluster) = stack.clusters.iter().next_back()?;
    let mut pools = cluster.pools.values();
    let pool = pools.rfind(|pool| pool.role != Role::Control)?;
    let set = stack.stateful_set(name, &pool.name);
    let node_of =
        |pod: &ObjectKey| Some(base.get(pod)?.pointer("/spec/nodeName")?.as_str()?.to_owned());
    let is_alone = |pod: &&ObjectKey| {
        let pods_on_node =
            base.of_kind(Kind::Pod).filter(|(other, _)| node_of(other) == node_of(pod));
        pods_on_node.count() == 1
    };
    let members: Vec<ObjectKey> =
        (0..pool.nodes).map(|ordinal| names::pod(&set, ordinal)).collect();
    let pod = members.iter().find(is_alone)?.clone();
    // Members are spread over nodes, so prefer a node without a member.
    let taken: BTreeSet<Option<String>> = members.iter().map(node_of).collect();
    let mut nodes = base.of_kind(Kind::Node).map(|(key, _)| key.name.clone());
    let spare = nodes.find(|node| !taken.contains(&Some(node.clone())));
    let lost = node_of(&pod)?;
    let mut stack = stack.clone();
    for (_, storage) in pool.storage() {
        let tier = stack.storage.get_mut(&storage.tier)?;
        let TierKind::Local(volumes) = &mut tier.kind else { return None };
        let template = volumes.iter().find(|volume| volume.node != lost)?.clone();
        let node = spare.clone().unwrap_or_else(|| template.node.clone());
        let path = format!("{}-spare", template.path);
        volumes.push(LocalVolume { node, path, ..template });
    }
    let mut cluster = base.clone();
    cluster.delete(&ObjectKey::cluster_scoped(Kind::Node, lost));
    cluster.advance(ONE_MINUTE);
    Some((cluster, stack, pod))
}

/// The simulated time to wait so that a lost node is detected.
const ONE_MINUTE: Duration = Duration::from_secs(60);

impl TrialOperation {
    /// Creates the operation and runs it once without faults.
    pub async fn new(
        name: String,
        base: SimCluster,
        stack: Stack,
        operation: impl Into<Operation>,
        consents: Vec<String>,
    ) -> Self {
        Self::with_coverage(
            name,
            base,
            stack,
            operation.into(),
            consents,
            TrialCoverage::Exhaustive,
        )
        .await
    }

    pub(super) async fn with_coverage(
        name: String,
        base: SimCluster,
        stack: Stack,
        operation: Operation,
        consents: Vec<String>,
        coverage: TrialCoverage,
    ) -> Self {
        let is_large = coverage != TrialCoverage::Exhaustive;
        let trial = Trial { is_large, ..Trial::new(&stack, &operation, &consents) };
        let (baseline, recording) = match coverage {
            TrialCoverage::SeparateSample => (trial::run(&base, &trial, &RealExecutor).await, None),
            TrialCoverage::Exhaustive | TrialCoverage::SharedSample => {
                let (baseline, recording) = trial::run_and_record(&base, &trial).await;
                (baseline, Some(recording))
            }
        };
        Self {
            name,
            base,
            stack,
            previous: None,
            operation,
            consents,
            recording,
            is_large,
            baseline,
        }
    }

    /// Runs a trial. Unless a fault is an outside change to the stack, the final objects must match
    /// the fault-free run.
    pub async fn run_with_faults(&self, faults: impl Into<FaultSchedule>) -> TrialReport {
        self.run_trial(&RealExecutor, faults.into(), self.recording.as_ref()).await
    }

    /// Runs a trial with a custom executor, without replaying the recorded fault-free run.
    pub async fn run_with_executor(
        &self,
        executor: &impl Executor,
        faults: impl Into<FaultSchedule>,
    ) -> TrialReport {
        self.run_trial(executor, faults.into(), None).await
    }

    async fn run_trial(
        &self,
        executor: &impl Executor,
        faults: FaultSchedule,
        recording: Option<&Recording>,
    ) -> TrialReport {
        let interfered = faults.kinds().into_iter().any(Fault::is_interference);
        let trial = Trial {
            previous: self.previous.as_ref(),
            faults,
            recording,
            is_large: self.is_large,
            ..Trial::new(&self.stack, &self.operation, &self.consents)
        };
        let mut report = trial::run(&self.base, &trial, executor).await;
        if !interfered
            && !report.is_unfinished
            && report.final_objects != self.baseline.final_objects
        {
            let (actual, expected) = (&report.final_objects, &self.baseline.final_objects);
            let differing: Vec<&str> =
                actual.symmetric_difference(expected).map(String::as_str).collect();
            report.violations.push(format!(
                "the final objects differ from those of the fault-free run: {}",
                differing.join(", ")
            ));
        }
        report
    }
}

/// Builds a simulated cluster with a stack's prerequisites, but without the directories that the
/// stack creates itself.
pub fn initial_world(stack: &Stack) -> SimCluster {
    let mut prerequisites = Prerequisites::for_stack(stack);
    // One spare node for the scale-out.
    for number in 1..=4 {
        prerequisites.nodes.entry(format!("worker-{number}")).or_default();
    }
    let sandbox = Sandbox::in_memory();
    sandbox.add_prerequisites(&prerequisites);
    let mut cluster = sandbox.snapshot();
    for tier in stack.storage.values().filter(|tier| tier.prepare == Some(PrepareMode::Create)) {
        if let TierKind::Local(volumes) = &tier.kind {
            for volume in volumes {
                cluster.delete_directory(&volume.node, &volume.path);
            }
        }
    }
    cluster
}

pub async fn after_apply(base: &SimCluster, stack: &Stack) -> SimCluster {
    after_operation(base, stack, &Operation::Apply).await
}

pub async fn after_operation(
    base: &SimCluster,
    stack: &Stack,
    operation: &Operation,
) -> SimCluster {
    let context = TrialContext::new(base, stack);
    converge(&context, &Trial::new(stack, operation, &[]), &RealExecutor).await;
    context.sandbox.snapshot()
}

/// Writes a little data to every simulated database, so that operations have regions to move and
/// replicate.
pub fn with_data(mut cluster: SimCluster) -> SimCluster {
    let load = Load { databases: 1, groups: 4, bytes: 1 << 20, partitions: 1 };
    for name in cluster.databases.clone().keys() {
        // A database that the stack has filled already is left as it is.
        let _ = cluster.load_database(name, load);
    }
    cluster.advance(ONE_MINUTE);
    cluster
}

/// Sets `scale_out = "migrate"` on every storage pool, unless the engine rebalances automatically.
fn migrate(stack: &mut Stack) {
    for cluster in stack
        .clusters
        .values_mut()
        .filter(|cluster| driver(cluster.engine).info().rebalancing == Rebalancing::Planned)
    {
        for pool in cluster.pools.values_mut().filter(|pool| pool.role.stores_data()) {
            pool.scale_out = ScaleOut::Migrate;
        }
    }
}

/// Upgrades each cluster to the next release series, if that series cannot run alongside the
/// current version.
fn upgrade_at_once(stack: &mut Stack) {
    for cluster in stack.clusters.values_mut() {
        let next = next_version(&cluster.version, 1);
        if !driver(cluster.engine).versions_interoperate(&cluster.version, &next) {
            cluster.version = next;
        }
    }
}

fn retain(stack: &mut Stack) {
    stack.storage.values_mut().for_each(|tier| tier.reclaim = Reclaim::Retain);
}

fn changed(stack: &Stack, change: impl FnOnce(&mut Stack)) -> Stack {
    let mut stack = stack.clone();
    change(&mut stack);
    stack
}

/// Adds a member to the last storage pool, and local volumes for it.
fn scale_out(stack: &mut Stack) {
    let pools = stack.clusters.values_mut().flat_map(|cluster| cluster.pools.values_mut());
    let Some(pool) = pools.filter(|pool| pool.role != Role::Control).last() else { return };
    pool.nodes += 1;
    for (_, storage) in pool.storage() {
        let tier = stack.storage.get_mut(&storage.tier);
        if let Some(TierKind::Local(volumes)) = tier.map(|tier| &mut tier.kind)
            && let Some(last) = volumes.last().cloned()
        {
            volumes.push(LocalVolume { node: "worker-4".to_owned(), ..last });
        }
    }
}

/// Removes the member that `scale_out` added.
fn scale_in(stack: &mut Stack) {
    let pools = stack.clusters.values_mut().flat_map(|cluster| cluster.pools.values_mut());
    if let Some(pool) = pools.filter(|pool| pool.role != Role::Control).last() {
        pool.nodes -= 1;
    }
}

/// Changes every pool's CPU, so that all members restart.
fn change_resources(stack: &mut Stack) {
    for pool in stack.clusters.values_mut().flat_map(|cluster| cluster.pools.values_mut()) {
        if let Ok(cpu) = "750m".parse() {
            pool.cpu = cpu;
        }
    }
}

/// Doubles the volume sizes of every CSI pool, and adds a member to the last CSI pool that is not a
/// control pool.
fn expand_volumes(stack: &mut Stack) {
    let mut csi_tiers = BTreeSet::new();
    for (name, tier) in &mut stack.storage {
        if let TierKind::Csi { expandable, .. } = &mut tier.kind {
            *expandable = true;
            csi_tiers.insert(name.clone());
        }
    }
    let pools = stack.clusters.values_mut().flat_map(|cluster| cluster.pools.values_mut());
    let mut last = None;
    for pool in pools.filter(|pool| csi_tiers.contains(&pool.data.tier)) {
        for storage in pool.storage_mut() {
            if let Ok(size) = (storage.size.bytes() * 2).to_string().parse() {
                storage.size = size;
            }
        }
        last = Some(pool).filter(|pool| pool.role != Role::Control).or(last);
    }
    if let Some(pool) = last {
        pool.nodes += 1;
    }
}

/// Replaces the last CSI storage pool with a new pool that has half the storage.
fn replace_pool(stack: &mut Stack) {
    let tiers = &stack.storage;
    let is_local = |pool: &Pool| tiers.get(&pool.data.tier).is_none_or(Tier::is_local);
    let Some(cluster) = stack.clusters.values_mut().last() else { return };
    let seed_pool = cluster.bootstrap_pool();
    // The seed pool is replaced only if it is the cluster's only pool.
    let is_replaceable = |pool: &Pool| Some(pool) != seed_pool || cluster.pools.len() == 1;
    let old = cluster.pools.values().rfind(|pool| is_replaceable(pool) && !is_local(pool));
    let Some(old) = old.cloned() else { return };
    let name = format!("{}-anew", old.name);
    cluster.pools.remove(&old.name);
    if let Ok(size) = (old.data.size.bytes() / 2).to_string().parse() {
        let data = Storage { size, ..old.data.clone() };
        cluster.pools.insert(name.clone(), Pool { name, data, inherited: None, ..old });
    }
}

fn rename(stack: &mut Stack) {
    let Some((old, mut cluster)) = stack.clusters.pop_first() else { return };
    let new = format!("{old}-anew");
    cluster.name.clone_from(&new);
    let (from, to) = (ResourceAddress::cluster(&old), ResourceAddress::cluster(&new));
    stack.moved.push(ResourceMove { from, to });
    stack.clusters.insert(new, cluster);
}

fn upgrade(stack: &mut Stack) {
    for cluster in stack.clusters.values_mut() {
        cluster.version = next_version(&cluster.version, 0);
    }
}

/// Increments one number of a version. `from_end` is 0 for the patch version.
fn next_version(version: &str, from_end: usize) -> String {
    let mut numbers = version_numbers(version);
    if let Some(number) = numbers.iter_mut().nth_back(from_end) {
        *number += 1;
    }
    numbers.iter().map(u64::to_string).collect::<Vec<_>>().join(".")
}
