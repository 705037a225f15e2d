//! How far an actor has come with its plan, as far as it tells. Between two steps there is nothing in it that does not
//! follow from the plan, from what is done, and from what it last wrote.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::outline::{Pen, Picture};
use super::scene::Deed;
use super::script::Script;
use crate::apply::event::{Event, What};
use crate::inventory::Inventory;
use crate::plan::step::StepId;
use crate::sandbox::Cluster;
use crate::world::Refused;

/// What is known of it.
#[derive(Debug, Default)]
pub(super) struct Progress {
    script: Option<Arc<Script>>,
    /// Steps that are done, in their order.
    done: Vec<StepId>,
    /// Steps under way, and whether nothing has come of them yet.
    open: BTreeMap<StepId, bool>,
    /// Requests since a step began or ended.
    since: u64,
    /// The record it kept last.
    record: Option<Inventory>,
    /// Whether a step ended otherwise, or it is not known what came of a request.
    is_in_doubt: bool,
    /// Whether its last writing of the lock did not get through.
    is_unsure: bool,
}

impl Progress {
    /// It carries out a plan from now on.
    pub(super) fn begins(&mut self, script: Option<Arc<Script>>) {
        *self = Self { script, ..Self::default() };
    }

    /// It tells what happens.
    pub(super) fn hears(&mut self, Event { step, what, .. }: &Event) {
        match what {
            What::Begun => drop(self.open.insert(step.clone(), true)),
            What::Waiting { .. } => {
                self.open.entry(step.clone()).and_modify(|is_new| *is_new = false);
                return;
            }
            What::Done { .. } => {
                self.open.remove(step);
                self.done.push(step.clone());
            }
            What::Ended { .. } => self.is_in_doubt = true,
        }
        self.since = 0;
    }

    /// It asks for something.
    pub(super) fn asks(&mut self, deed: &Deed) {
        self.since += 1;
        self.open.values_mut().for_each(|is_new| *is_new = false);
        if let Deed::Keep(record) = deed {
            self.record = Some((**record).clone());
        }
    }

    /// It is answered.
    pub(super) fn is_answered<T>(&mut self, is_lock: bool, answer: &Result<T, Refused>) {
        match is_lock {
            true => self.is_unsure = answer.is_err(),
            false => self.is_in_doubt |= answer.is_err(),
        }
    }

    /// Whether no step has begun.
    pub(super) fn is_new(&self) -> bool {
        self.done.is_empty() && self.open.is_empty()
    }

    /// Draws it, if it is between two steps.
    pub(super) fn draw(&self, cluster: &Cluster) -> Option<Picture> {
        let is_between = self.open.len() <= 1 && self.open.values().all(|is_new| *is_new);
        let is_sure = !self.is_in_doubt && !self.is_unsure;
        let script = self.script.as_ref().filter(|_| is_between && is_sure)?;
        let mut picture = Picture::default();
        match self.is_new() {
            true => script.draw(&mut picture),
            false => script.draw_rest(&mut picture, &self.done),
        }
        let mut pen = Pen::default();
        self.open.keys().for_each(|step| pen.text(&step.0));
        pen.number(self.since);
        if let Some(record) = &self.record {
            script.draw_record(&mut pen, (record, &self.done), cluster);
        }
        picture.add(&pen.lift());
        Some(picture)
    }
}
