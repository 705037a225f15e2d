//! The addresses of a cluster's users and databases, and the selection of their steps.
//!
//! The statements of a cluster run one at a time. Between two users, or two databases, that order is
//! not a dependency, so a partial plan can have one without the other.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use db_engine::database_change::DatabaseCondition;

use crate::plan::Plan;
use crate::plan::graph::StepGraph;
use crate::plan::step::{Step, StepId, Until};
use crate::stack::addresses::ResourceAddress;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ContentKind {
    User,
    Database,
}

impl ContentKind {
    const ALL: [Self; 2] = [Self::User, Self::Database];

    /// The key of the stack's table.
    pub fn word(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::Database => "database",
        }
    }
}

/// `cluster.NAME.user.USER` or `cluster.NAME.database.DATABASE`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ContentAddress {
    /// The cluster's current name.
    pub cluster: String,
    pub kind: ContentKind,
    pub name: String,
}

impl ContentAddress {
    pub fn new(cluster: &str, kind: ContentKind, name: &str) -> Self {
        Self { cluster: cluster.to_owned(), kind, name: name.to_owned() }
    }

    /// A database's name can contain dots, and can have the quotes of its TOML key.
    pub fn parse(text: &str) -> Option<Self> {
        for (position, _) in text.match_indices('.') {
            let Ok(ResourceAddress::Cluster(cluster)) = text[..position].parse() else { continue };

            let (word, name) = text[position + 1..].split_once('.')?;
            let kind = ContentKind::ALL.into_iter().find(|kind| kind.word() == word)?;
            let name = name.trim_matches('"');
            return (!name.is_empty()).then(|| Self::new(&cluster, kind, name));
        }
        None
    }
}

impl fmt::Display for ContentAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", ResourceAddress::cluster(&self.cluster), self.kind.word(), self.name)
    }
}

impl Plan {
    /// Returns the user or the database that a step's statement changes.
    pub fn content_of(&self, step: &Step) -> Option<ContentAddress> {
        let (cluster, kind, name) = match &step.until {
            Until::User { cluster, user, .. } => (cluster, ContentKind::User, user),
            Until::Database {
                cluster,
                fact:
                    DatabaseCondition::DatabaseReady { database, .. }
                    | DatabaseCondition::OptionsSet { database, .. }
                    | DatabaseCondition::DurabilitySet { database, .. }
                    | DatabaseCondition::PoolsExcluded { database, .. },
            } => (cluster, ContentKind::Database, database),
            _ => return None,
        };
        Some(ContentAddress::new(&self.called(cluster), kind, name))
    }
}

/// The user or the database of each step that has one.
pub(super) struct ContentSteps<'a>(pub(super) BTreeMap<&'a StepId, ContentAddress>);

impl ContentSteps<'_> {
    /// Returns the steps that `reach` finds from `roots`. The step of a user or a database does not
    /// count if only steps of its own kind lead to it.
    pub(super) fn closure(
        &self,
        roots: &BTreeSet<StepId>,
        reach: impl Fn(&BTreeSet<StepId>) -> BTreeSet<StepId>,
    ) -> BTreeSet<StepId> {
        let mut reached = reach(roots);

        for kind in ContentKind::ALL {
            let is_of_kind = |id: &StepId| self.0.get(id).is_some_and(|found| found.kind == kind);
            let (own, others): (BTreeSet<_>, BTreeSet<_>) =
                roots.iter().cloned().partition(is_of_kind);
            if own.is_empty() {
                continue;
            }

            // A user's statements need that user's Secret.
            let named = BTreeSet::from_iter(own.iter().filter_map(|id| self.0.get(id)));
            let through_others = reach(&others);
            reached.retain(|id| {
                !is_of_kind(id) || named.contains(&self.0[id]) || through_others.contains(id)
            });
        }
        reached
    }
}

/// Removes the steps that are not `kept`. A step that followed a removed one now follows that step's
/// dependencies.
pub(super) fn retain_steps(steps: &mut BTreeMap<StepId, Step>, kept: &BTreeSet<StepId>) {
    if kept.iter().any(|id| !steps[id].after.is_subset(kept)) {
        let order = StepGraph::new(steps).order().unwrap_or_default();

        for id in Vec::from_iter(order.into_iter().cloned()) {
            let (mut after, removed): (BTreeSet<_>, BTreeSet<_>) =
                steps[&id].after.iter().cloned().partition(|earlier| kept.contains(earlier));
            for earlier in removed.iter().filter_map(|earlier| steps.get(earlier)) {
                after.extend(earlier.after.iter().cloned());
            }
            steps.entry(id).and_modify(|step| step.after = after);
        }
    }
    steps.retain(|id, _| kept.contains(id));
}
