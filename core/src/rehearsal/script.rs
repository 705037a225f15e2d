//! What an actor follows that carries a plan out: all of it as long as nothing has begun, later what is left to do.

use std::collections::{BTreeMap, BTreeSet};

use super::outline::{Outline, Pen, Picture};
use crate::inventory::{Inventory, Item};
use crate::object::ObjectKey;
use crate::plan::Plan;
use crate::plan::step::{Action, Step, StepId};
use crate::sandbox::Cluster;

/// A plan, drawn once.
#[derive(Debug)]
pub(super) struct Script {
    whole: Outline,
    /// What is the same from the first step to the last.
    frame: Outline,
    steps: BTreeMap<StepId, Part>,
}

#[derive(Debug)]
struct Part {
    outline: Outline,
    after: BTreeSet<StepId>,
    /// What the record says in the end of an object it writes.
    noted: Option<(ObjectKey, Item)>,
}

impl Script {
    /// That of a plan.
    pub(super) fn of(plan: &Plan) -> Option<Self> {
        let (mut whole, mut frame) = (Pen::default(), Pen::default());
        whole.whole(plan)?;
        frame.whole(&(
            &plan.stack,
            &plan.namespace,
            &plan.purpose,
            &plan.names,
            &plan.databases,
        ))?;
        for (cluster, it) in &plan.basis.databases {
            frame.text(cluster);
            frame.text(&it.cluster_id);
        }
        // The uids in it are as they were when the plan was made; what is kept of them is drawn by itself.
        for (key, item) in &plan.inventory.items {
            frame.text(&key.to_string());
            frame.number(u64::from(item.released));
        }
        let part = |(id, step): (&StepId, &Step)| {
            let mut pen = Pen::default();
            pen.text(&id.0);
            pen.whole(&(&step.action, &step.expects, &step.until, step.limit_seconds))?;
            let noted = match &step.action {
                Action::Create { object, manifest } | Action::Update { object, manifest, .. } => {
                    let mut item = Item::default();
                    item.note_applied(manifest);
                    Some((object.clone(), item))
                }
                _ => None,
            };
            Some((id.clone(), Part { outline: pen.lift(), after: step.after.clone(), noted }))
        };
        let steps: Option<BTreeMap<StepId, Part>> = plan.steps.iter().map(part).collect();
        Some(Self { whole: whole.lift(), frame: frame.lift(), steps: steps? })
    }

    /// Draws all of it.
    pub(super) fn draw(&self, picture: &mut Picture) {
        picture.know(&self.whole);
    }

    /// Draws a record as it will be: of what is there it says who that is, and what was last applied of it.
    pub(super) fn draw_record(
        &self,
        pen: &mut Pen,
        (record, done): (&Inventory, &[StepId]),
        cluster: &Cluster,
    ) {
        let noted = done.iter().filter_map(|id| self.steps.get(id)?.noted.as_ref());
        let noted: BTreeMap<&ObjectKey, &Item> = noted.map(|(key, item)| (key, item)).collect();
        for (key, item) in &record.items {
            let mut item = item.clone();
            if let Some(live) = cluster.objects.get(key) {
                item.meet(live.uid(), live.is_leaving());
            }
            let applied = noted.get(key).map_or(&item.applied, |noted| &noted.applied);
            [&key.to_string(), &item.uid, applied].into_iter().for_each(|text| pen.text(text));
            pen.number(u64::from(item.going) * 2 + u64::from(item.released));
        }
        pen.text(&format!("{:?}{:?}", record.clusters, record.names));
    }

    /// Draws what it still comes to once these steps are done.
    pub(super) fn draw_rest(&self, picture: &mut Picture, done: &[StepId]) {
        picture.know(&self.frame);
        let ended = |id: &StepId| done.iter().position(|it| it == id);
        // After which of the steps that are done each step came to be ready.
        let (mut pen, mut ready_since) = (Pen::default(), BTreeSet::new());
        for (id, part) in &self.steps {
            let mut before = part.after.iter().filter(|id| ended(id).is_none()).peekable();
            if ended(id).is_none() {
                picture.know(&part.outline);
                if before.peek().is_none() {
                    ready_since.insert(part.after.iter().filter_map(ended).max());
                }
            }
            before.for_each(|id| pen.text(&id.0));
        }
        // Steps that were ready at once start in the plan's order. The order of others follows from how those before ended.
        if ready_since.len() > 1 {
            done.iter().for_each(|id| pen.text(&id.0));
        }
        picture.add(&pen.lift());
    }
}
