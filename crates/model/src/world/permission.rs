//! Kubernetes RBAC permissions.

use std::collections::{BTreeMap, BTreeSet};

use crate::k8s::object::Kind;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Permission {
    /// The namespace, or `None` for cluster scope.
    pub namespace: Option<String>,
    /// The API group, which is empty for the core group.
    pub group: &'static str,
    /// The resource, such as `statefulsets` or `pods/exec`.
    pub resource: &'static str,
    pub verb: &'static str,
}

/// Maps each RBAC permission to the names of the objects that require it. An empty set of names means all objects.
pub type Permissions = BTreeMap<Permission, BTreeSet<String>>;

impl Permission {
    pub fn for_kind(verb: &'static str, kind: Kind, namespace: Option<&str>) -> Self {
        let namespace = namespace.map(str::to_owned);
        Self { namespace, group: kind.group(), resource: kind.plural(), verb }
    }

    /// Creates a permission for a namespaced resource of the core group that has no [`Kind`].
    pub fn for_core_resource(verb: &'static str, resource: &'static str, namespace: &str) -> Self {
        Self { namespace: Some(namespace.to_owned()), group: "", resource, verb }
    }
}
