//! Plans the takeover of a cluster that another tool created. No pod restarts.
//!
//! An apply cannot convert a foreign StatefulSet: its claim templates are immutable, and the previous field manager would keep its
//! container beside tsinfra's. The plan therefore deletes the StatefulSet without its pods, and creates a new one that adopts
//! them. The next plan adds the remaining objects.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::desired::{Desired, labels, members};
use crate::inventory::{Inventory, InventoryItem};
use crate::k8s::object::{
    ANNOTATION_CONTAINER, ANNOTATION_PENDING_RESTART, Kind, LABEL_INHERITED, LABEL_POOL, Labels,
    ObjectKey,
};
use crate::observed::foreign::owners::{self, PreviousOwner};
use crate::observed::foreign::{self, ForeignSet, is_foreign_set};
use crate::observed::{LiveObject, Observed};
use crate::plan::actions::takeover::changes;
use crate::plan::rule::Rule;
use crate::plan::selection::Selection;
use crate::plan::step::{Action, Expect, Step, StepId, StepName, Until};
use crate::plan::{Change, ChangeOperation, Plan, PlanPurpose};
use crate::planner::draft::{PlanDraft, create_id};
use crate::planner::input::PlanInput;
use crate::planner::rules::databases::fixed_settings;
use crate::planner::rules::objects::takeover;
use crate::planner::state;
use crate::planner::timeouts::API_TIMEOUT_SECONDS;
use crate::stack::{Cluster, Pool, RequestedOperation, Stack};
use crate::wording::count;
use crate::world::DryRunRequest;

const ADOPTION_TIMEOUT_SECONDS: u64 = 120;

/// Returns the dry runs of the new StatefulSets, or `None` if no cluster awaits its takeover.
pub fn dry_run_requests(
    stack: &Stack,
    desired: &Desired,
    observed: &Observed,
) -> Option<Vec<DryRunRequest>> {
    let clusters: Vec<&Cluster> = foreign::awaiting_takeover(stack, observed).collect();
    let request = |set: ObjectKey| {
        let (object, mut manifest) =
            (takeover::dry_run_key(&set), desired.objects.get(&set)?.manifest.clone());
        manifest["metadata"]["name"] = json!(object.name);
        Some(DryRunRequest { object, manifest, uid: None, force: false })
    };
    (!clusters.is_empty()).then(|| {
        clusters
            .into_iter()
            .flat_map(|it| foreign::inherited_sets(stack, it))
            .filter_map(request)
            .collect()
    })
}

/// Returns the takeover plan, or `None` if the ordinary plan applies.
pub fn plan(input: &PlanInput<'_>, selection: &Selection) -> Option<Plan> {
    let has_begun = |cluster: &Cluster| {
        input.observed.inventory.as_ref().is_some_and(|it| it.clusters.contains_key(&cluster.name))
    };
    let clusters = foreign::awaiting_takeover(input.stack, input.observed).filter(|cluster| {
        match input.purpose {
            PlanPurpose::Forget => false,
            PlanPurpose::Destroy => has_begun(cluster),
            PlanPurpose::Apply | PlanPurpose::Refresh | PlanPurpose::Adopt => true,
        }
    });
    let clusters: Vec<&Cluster> = clusters.collect();
    let (mut draft, mut inventory) = (PlanDraft::new(input), state::current(input));
    let is_apply = input.purpose == PlanPurpose::Apply
        && input.stack.requested == RequestedOperation::Nothing
        && selection.is_all();
    for cluster in &clusters {
        match is_apply {
            true => {
                Takeover { input, cluster, plan: &mut draft, inventory: &mut inventory }.steps()
            }
            false => draft.findings.block(
                input.stack.cluster_address(&cluster.name),
                Rule::Import,
                "the stack has not taken the cluster over yet",
                "first run `tsinfra apply STACK`, without --target or --exclude",
            ),
        }
    }
    state::store_database_ids(input, &mut inventory);
    let databases =
        clusters.iter().map(|cluster| members::foreign_database(input.stack, cluster)).collect();
    (!clusters.is_empty()).then(|| Plan { databases, ..draft.finish(input, inventory) })
}

struct Takeover<'a, 'b> {
    input: &'a PlanInput<'a>,
    cluster: &'a Cluster,
    plan: &'b mut PlanDraft,
    inventory: &'b mut Inventory,
}

impl Takeover<'_, '_> {
    fn steps(&mut self) {
        let (PlanInput { stack, observed, desired, .. }, cluster) = (*self.input, self.cluster);
        let pools =
            cluster.pools.values().filter(|pool| stack.pool_names(cluster, pool).is_inherited);
        let mut pools: Vec<(&Pool, ObjectKey)> =
            pools.map(|pool| (pool, stack.stateful_set(&cluster.name, &pool.name))).collect();
        let entry = self.inventory.clusters.entry(cluster.name.clone()).or_default();
        let has_begun = !entry.cluster_id.is_empty();
        entry.protect = desired.clusters.get(&cluster.name).is_some_and(|it| it.protect);
        fixed_settings::store_in_inventory(self.input, &cluster.name, entry);
        // Nothing may delay the StatefulSet of pods that an interrupted takeover left without one.
        let is_unfinished = |set: &ObjectKey| {
            observed.objects.get(set).is_none_or(|live| !is_foreign_set(&stack.name, live))
        };
        let mut after = BTreeSet::new();
        if has_begun
            && (pools.iter().any(|(_, set)| !observed.objects.contains_key(set))
                || pools.iter().all(|(_, set)| is_unfinished(set)))
        {
            pools.retain(|(_, set)| is_unfinished(set));
        } else {
            self.plan.findings.merge(takeover::check(self.input, cluster));
            after = self.disarm_owners();
        }
        let pods = pools
            .iter()
            .flat_map(|(pool, set)| self.label_pods(pool, set, &after))
            .collect::<Vec<StepId>>();
        after.extend(pods);
        for (_, set) in &pools {
            after.extend(self.recreate(set, &after));
        }
    }

    /// Takes over all objects except the pods. Returns the steps.
    fn disarm_owners(&mut self) -> BTreeSet<StepId> {
        let PlanInput { stack, observed, .. } = *self.input;
        let objects = foreign::objects(stack, observed, self.cluster);
        let mut after = BTreeSet::new();
        let is_owned = |live: &LiveObject| {
            PreviousOwner::of(live).iter().any(|it| matches!(it, PreviousOwner::Operator { .. }))
        };
        for (key, live) in objects.iter().filter(|(_, live)| is_owned(live)) {
            let texts = (
                format!("remove the owner references of {key}"),
                "deleting the operator's resource would delete the object",
            );
            let patch = json!({ "metadata": { "ownerReferences": null } });
            after.extend(self.patch(
                StepName::Disarm(key).into(),
                (key, live),
                patch,
                texts,
                &BTreeSet::new(),
            ));
        }
        let released = after.clone();
        let previous: BTreeSet<PreviousOwner> =
            objects.iter().flat_map(|(_, live)| PreviousOwner::of(live)).collect();
        for (key, live) in previous.iter().flat_map(|it| it.records(observed)) {
            let texts = (
                format!("hide {key} from Helm, and keep its content"),
                "`helm uninstall` would delete the database",
            );
            after.extend(self.patch(
                StepName::Disarm(key).into(),
                (key, live),
                owners::hide_record(),
                texts,
                &released,
            ));
        }
        // Helm's annotations lead to its records, so they stay until the records are hidden.
        let disarmed = after.clone();
        for (key, live) in objects {
            let (patch, because) = self.adoption_patch(key, live);
            let is_inherited =
                key.kind == Kind::PersistentVolumeClaim && !stack.names.is_log_claim(key);
            let item = InventoryItem {
                uid: live.uid().to_owned(),
                is_inherited,
                ..InventoryItem::default()
            };
            self.inventory.items.insert(key.clone(), item);
            if let Some(id) = self.patch(
                StepName::Relabel(key).into(),
                (key, live),
                patch,
                (format!("take over {key}"), because),
                &disarmed,
            ) {
                after.insert(id);
                self.record(key, ChangeOperation::Adopt, because);
            }
        }
        after
    }

    fn adoption_patch(&self, key: &ObjectKey, live: &LiveObject) -> (Value, &'static str) {
        let PlanInput { stack, desired, .. } = *self.input;
        let manifest = |key: &ObjectKey| desired.objects.get(key).map(|it| &it.manifest);
        let template = stack
            .names
            .set_of_claim(key)
            .and_then(|set| stack.names.template_of_claim(manifest(&set)?, key));
        let own: Option<Labels> = template.or(manifest(key)).map(labels::from_manifest);
        let mut patch =
            owners::relabel(live, &own.unwrap_or_else(|| labels::for_cluster(stack, self.cluster)));
        if let (Kind::Service, Some(manifest)) = (key.kind, manifest(key)) {
            let pods = foreign::inherited_sets(stack, self.cluster).flat_map(|set| {
                self.input.observed.pods_of(&set).map(|(_, pod)| pod).collect::<Vec<_>>()
            });
            patch["spec"]["ports"] =
                foreign::numeric_ports(live, &pods.collect::<Vec<&LiveObject>>());
            if manifest["spec"]["publishNotReadyAddresses"] == true {
                patch["spec"]["publishNotReadyAddresses"] = json!(true);
            }
        }
        let because = match key.kind {
            Kind::PodDisruptionBudget => {
                "the next plan replaces it, because a pod with two budgets cannot be evicted"
            }
            _ => "it belongs to the imported cluster",
        };
        (patch, because)
    }

    fn label_pods(
        &mut self,
        pool: &Pool,
        set: &ObjectKey,
        after: &BTreeSet<StepId>,
    ) -> Vec<StepId> {
        let PlanInput { stack, observed, .. } = *self.input;
        let container = ForeignSet::read(observed, set).and_then(|it| it.container.name());
        let pods = observed
            .pods_of(set)
            .filter(|(_, pod)| !pod.is_terminating() && pod.label(LABEL_POOL).is_none());
        let label = |(key, pod): (&ObjectKey, &LiveObject)| {
            // Existing labels keep their values, because Services select by them.
            let mut added = labels::for_pod(stack, self.cluster, pool);
            added.retain(|name, _| pod.label(name).is_none());
            added.insert(LABEL_INHERITED.to_owned(), "true".to_owned());
            let mut patch = json!({ "metadata": { "labels": added } });
            if let Some(name) = container {
                patch["metadata"]["annotations"][ANNOTATION_CONTAINER] = json!(name);
            }
            self.patch(
                StepName::Relabel(key).into(),
                (key, pod),
                patch,
                (format!("label {key}"), "tsinfra finds members by their labels"),
                after,
            )
        };
        pods.filter_map(label).collect()
    }

    /// Replaces a foreign or missing StatefulSet with tsinfra's, and returns the last step.
    fn recreate(&mut self, key: &ObjectKey, after: &BTreeSet<StepId>) -> Option<StepId> {
        let PlanInput { stack, observed, desired, .. } = *self.input;
        let (mut manifest, mut after) = (desired.objects.get(key)?.manifest.clone(), after.clone());
        let pods = count(observed.pods_of(key).count(), "pod");
        if let Some(live) = observed.objects.get(key) {
            is_foreign_set(&stack.name, live).then_some(())?;
            let action = Action::Orphan {
                object: key.clone(),
                uid: live.uid().to_owned(),
                generation: live.metadata().generation().unwrap_or(0),
            };
            let title = format!("delete {key}, leaving its {pods} running");
            let step = Step::immediate(
                action,
                title,
                "its pod template and claim templates cannot be converted in place",
                after.clone(),
                ADOPTION_TIMEOUT_SECONDS,
            );
            after.insert(self.plan.add_step(
                StepName::Orphan(key),
                Step { until: Until::Gone { object: key.clone() }, ..step },
            ));
        }
        let revisions: BTreeSet<&str> = observed
            .pods_of(key)
            .filter_map(|(_, pod)| pod.label("controller-revision-hash"))
            .collect();
        manifest["metadata"]["annotations"][ANNOTATION_PENDING_RESTART] =
            json!(Vec::from_iter(revisions).join(","));
        let because = "its pods get tsinfra's pod template at their next restart";
        let title = format!("create {key} and adopt its {pods}, without a restart");
        let step = Step::immediate(
            Action::Create { object: key.clone(), manifest },
            title,
            because,
            after,
            ADOPTION_TIMEOUT_SECONDS,
        );
        let step = Step {
            expects: vec![Expect::Gone { object: key.clone() }],
            until: Until::ControllerSynced { object: key.clone() },
            ..step
        };
        self.inventory.items.entry(key.clone()).or_default().is_deleting =
            observed.objects.contains_key(key);
        self.record(key, ChangeOperation::Adopt, because);
        Some(self.plan.add_step(create_id(key), step))
    }

    /// Adds a step that patches an object, unless the object already matches the patch.
    fn patch(
        &mut self,
        id: StepId,
        (key, live): (&ObjectKey, &LiveObject),
        patch: Value,
        (title, because): (String, &str),
        after: &BTreeSet<StepId>,
    ) -> Option<StepId> {
        changes(&patch, &live.value).then(|| {
            let action =
                Action::TakeOver { object: key.clone(), uid: live.uid().to_owned(), patch };
            self.plan.add_step(
                id,
                Step::immediate(action, title, because, after.clone(), API_TIMEOUT_SECONDS),
            )
        })
    }

    fn record(&mut self, key: &ObjectKey, operation: ChangeOperation, reason: &str) {
        let summary =
            self.input.desired.objects.get(key).map_or("inherited", |it| &it.summary).to_owned();
        self.plan.changes.insert(
            key.clone(),
            Change { operation, reason: reason.to_owned(), summary, fields: Vec::new() },
        );
    }
}
