//! The dependency graph of a plan's steps. An edge leads from each step to the steps that depend on
//! it.

use std::collections::{BTreeMap, BTreeSet};

use petgraph::Direction::Outgoing;
use petgraph::algo::tarjan_scc;
use petgraph::graph::{DiGraph, NodeIndex};
use petgraph::visit::{Dfs, GraphRef, IntoNeighbors, Reversed, Visitable};

use super::step::{Step, StepId};

pub struct StepGraph<'a> {
    steps: &'a BTreeMap<StepId, Step>,
    graph: DiGraph<&'a StepId, ()>,
    indices: BTreeMap<&'a StepId, NodeIndex>,
}

impl<'a> StepGraph<'a> {
    pub fn new(steps: &'a BTreeMap<StepId, Step>) -> Self {
        let mut graph = DiGraph::new();
        let indices: BTreeMap<&StepId, NodeIndex> =
            steps.keys().map(|id| (id, graph.add_node(id))).collect();
        for (id, step) in steps {
            for before in step.after.iter().filter_map(|before| indices.get(before)) {
                graph.add_edge(*before, indices[id], ());
            }
        }
        Self { steps, graph, indices }
    }

    /// Returns the steps in topological order. Ties are broken by the priority of each step's
    /// action, then by step ID.
    ///
    /// # Errors
    /// Returns [`DependencyCycle`] if some steps can never start.
    pub fn order(self) -> Result<Vec<&'a StepId>, DependencyCycle> {
        let mut schedule = Schedule::new(self);
        let mut order = Vec::with_capacity(schedule.graph.steps.len());
        while let Some(next) = schedule.start_next() {
            schedule.finish(next);
            order.push(next);
        }
        if order.len() == schedule.graph.steps.len() {
            Ok(order)
        } else {
            Err(schedule.graph.cycle(&order))
        }
    }

    /// Returns the steps of a dependency cycle or, if there is none, a step that depends on a
    /// missing step.
    fn cycle(&self, started: &[&StepId]) -> DependencyCycle {
        let cycles = tarjan_scc(&self.graph).into_iter();
        let mut cycles = cycles.filter(|component| {
            component.len() > 1 || self.graph.contains_edge(component[0], component[0])
        });
        let mut names: Vec<StepId> = match cycles.next() {
            Some(cycle) => cycle.iter().map(|node| self.graph[*node].clone()).collect(),
            None => {
                self.steps.keys().find(|id| !started.contains(id)).cloned().into_iter().collect()
            }
        };
        names.sort();
        DependencyCycle(names)
    }

    /// Returns the given steps and all their transitive dependents.
    pub fn with_dependents<'i>(
        &self,
        roots: impl IntoIterator<Item = &'i StepId>,
    ) -> BTreeSet<StepId> {
        self.reachable(&self.graph, roots)
    }

    /// Returns the given steps and all their transitive dependencies.
    pub fn with_dependencies<'i>(
        &self,
        roots: impl IntoIterator<Item = &'i StepId>,
    ) -> BTreeSet<StepId> {
        self.reachable(Reversed(&self.graph), roots)
    }

    fn reachable<'i, G>(
        &self,
        graph: G,
        roots: impl IntoIterator<Item = &'i StepId>,
    ) -> BTreeSet<StepId>
    where
        G: GraphRef + IntoNeighbors<NodeId = NodeIndex> + Visitable<NodeId = NodeIndex>,
    {
        let mut search = Dfs::empty(graph);
        let mut reachable = BTreeSet::new();
        for node in roots.into_iter().filter_map(|id| self.indices.get(id)) {
            search.move_to(*node);
            while let Some(node) = search.next(graph) {
                reachable.insert(self.graph[node].clone());
            }
        }
        reachable
    }

    /// Returns the edges as `(dependency, dependent)` pairs.
    pub fn edges(&self) -> impl Iterator<Item = (&'a StepId, &'a StepId)> {
        self.steps.iter().flat_map(|(id, step)| step.after.iter().map(move |before| (before, id)))
    }
}

/// An error from a planner bug: steps that can never start, because they depend on each other or an
/// unknown step, or share an ID.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{} can never start because of a dependency cycle, an unknown dependency or a duplicate ID. \
     This is a bug in tsinfra; please report it",
    format_steps(.0)
)]
pub struct DependencyCycle(pub Vec<StepId>);

fn format_steps(steps: &[StepId]) -> String {
    let names: Vec<String> = steps.iter().map(|id| format!("`{id}`")).collect();
    format!("steps {}", names.join(", "))
}

/// A scheduler that tracks which steps may start as other steps finish.
pub struct Schedule<'a> {
    graph: StepGraph<'a>,
    /// The number of unfinished dependencies of each step, by node index.
    pending_dependencies: Vec<usize>,
    /// The unstarted steps whose dependencies have finished, in start order.
    ready: BTreeSet<(i32, &'a StepId)>,
}

impl<'a> Schedule<'a> {
    pub fn new(graph: StepGraph<'a>) -> Self {
        let pending_dependencies = graph.steps.values().map(|step| step.after.len()).collect();
        let free = graph.steps.iter().filter(|(_, step)| step.after.is_empty());
        let ready = free.map(|(id, step)| (step.action.rank(), id)).collect();
        Self { graph, pending_dependencies, ready }
    }

    /// Returns the steps that may start now, in start order.
    pub fn ready(&self) -> impl Iterator<Item = &'a StepId> {
        self.ready.iter().map(|(_, id)| *id)
    }

    /// Marks the first ready step as started and returns it.
    pub fn start_next(&mut self) -> Option<&'a StepId> {
        self.ready.pop_first().map(|(_, id)| id)
    }

    pub fn start(&mut self, started: &StepId) {
        self.ready.retain(|(_, id)| *id != started);
    }

    /// Marks a step as finished, which may make its dependents ready.
    pub fn finish(&mut self, done: &StepId) {
        let Some(node) = self.graph.indices.get(done) else { return };
        for dependent in self.graph.graph.neighbors_directed(*node, Outgoing) {
            self.pending_dependencies[dependent.index()] -= 1;
            if self.pending_dependencies[dependent.index()] == 0 {
                let id = self.graph.graph[dependent];
                self.ready.insert((self.graph.steps[id].action.rank(), id));
            }
        }
    }
}
