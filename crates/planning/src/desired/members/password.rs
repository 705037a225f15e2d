//! The Secret with a generated password.
//!
//! The manifest has no data: the password is generated when the manifest is written, so no plan
//! contains it. The Secret is desired only while it does not exist. tsinfra therefore never updates
//! it, and users can rotate the password in it.

use db_engine::drivers::driver;
use serde_json::{Value, json};
use tsinfra_model::k8s::object::{ANNOTATION_PASSWORD_FOR, Kind, ObjectKey, annotation};
use tsinfra_model::observed::Observed;
use tsinfra_model::stack::{Cluster, Stack};

use crate::desired::labels;
use crate::desired::object::{DesiredObject, manifest_of};

/// Returns the key of a cluster's `credentials` Secret, if the stack sets `generate`.
pub fn key(stack: &Stack, cluster: &Cluster) -> Option<ObjectKey> {
    let name = cluster.credentials.as_ref().filter(|_| cluster.generates_password)?;
    Some(ObjectKey::namespaced(Kind::Secret, &stack.namespace, name))
}

/// Returns the Secret to create, if any.
pub fn object(
    stack: &Stack,
    observed: &Observed,
    cluster: &Cluster,
) -> Option<(ObjectKey, DesiredObject)> {
    let key = key(stack, cluster).filter(|key| !observed.objects.contains_key(key))?;
    let (user, _) = driver(cluster.engine).info().default_login;
    let fields = json!({
        "type": "Opaque",
        "metadata": {
            "annotations": { ANNOTATION_PASSWORD_FOR: user },
        },
    });
    let manifest = manifest_of(&key, labels::for_cluster(stack, cluster), fields);
    Some((key, DesiredObject::new(manifest, format!("a random password for `{user}`"))))
}

/// Returns the user for whom a Secret or its manifest has a generated password. `None` for any
/// other object.
pub fn generated_for(object: &Value) -> Option<&str> {
    annotation(object, ANNOTATION_PASSWORD_FOR).filter(|_| object["kind"] == Kind::Secret.as_str())
}
