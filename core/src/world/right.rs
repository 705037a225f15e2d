//! What somebody may ask of Kubernetes, in the words of its access rules.

use std::collections::{BTreeMap, BTreeSet};

use crate::object::Kind;

/// One request on one kind of objects.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Right {
    /// Where; `None` for what lives outside namespaces.
    pub namespace: Option<String>,
    /// The API group; empty for the core one.
    pub group: &'static str,
    /// e.g. `statefulsets`, `pods/exec`.
    pub resource: &'static str,
    /// e.g. `list`.
    pub verb: &'static str,
}

/// Rights, each with the names of the objects it is needed for; without names it is needed for any.
pub type Rights = BTreeMap<Right, BTreeSet<String>>;

impl Right {
    /// A request on objects of a kind.
    pub fn of(verb: &'static str, kind: Kind, namespace: Option<&str>) -> Self {
        let namespace = namespace.map(str::to_owned);
        Self { namespace, group: kind.group(), resource: kind.plural(), verb }
    }

    /// A request on what is in a namespace and no [`Kind`], of the core group.
    pub fn within(verb: &'static str, resource: &'static str, namespace: &str) -> Self {
        Self { namespace: Some(namespace.to_owned()), group: "", resource, verb }
    }
}
