//! What a plan is made from.

use std::collections::{BTreeMap, BTreeSet};

use crate::desired::Desired;
use crate::desired::naming::Naming;
use crate::object::ObjectKey;
use crate::observed::Observed;
use crate::plan::{Basis, Purpose};
use crate::stack::Stack;
use crate::world::Preview;

/// Everything a plan is made from. Same input, same plan, byte for byte.
#[derive(Clone, Copy, Debug)]
pub struct PlanInput<'a> {
    /// The stack, its parts under the names they were made with.
    pub stack: &'a Stack,
    /// What they were called, and are called by now.
    pub naming: &'a Naming,
    /// What it asks for.
    pub desired: &'a Desired,
    /// What is there.
    pub observed: &'a Observed,
    /// What Kubernetes would make of each of the [`drafts`].
    pub previews: &'a BTreeMap<ObjectKey, Previewed>,
    /// What the plan is for.
    pub purpose: Purpose,
    /// What the plan is pinned to.
    pub basis: &'a Basis,
    /// Addresses the user consents to (`cluster.NAME`, or an object whose fields are taken).
    pub consents: &'a BTreeSet<String>,
}

/// What Kubernetes said of one draft.
#[derive(Clone, Debug, PartialEq)]
pub struct Previewed {
    /// Fields of others the draft sets otherwise: manager and path.
    pub conflicts: Vec<(String, String)>,
    /// What it would store, with those fields taken if they may be.
    pub result: Preview,
    /// What it warned of.
    pub warnings: Vec<String>,
}

impl Previewed {
    /// An answer without a word more.
    pub fn of(result: Preview) -> Self {
        Self { conflicts: Vec::new(), result, warnings: Vec::new() }
    }
}
