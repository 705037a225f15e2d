//! The precondition check for updating an object in place. Callers make the write conditional on
//! the checked `resourceVersion`.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{ObjectChanged, check_uid};
use crate::k8s::fields;
use crate::k8s::object::ObjectKey;

#[derive(Clone, Copy, Debug)]
pub struct PlannedUpdate<'a> {
    pub object: &'a ObjectKey,
    pub uid: &'a str,
    /// The digest that the fields to be updated had at planning time; see [`fields::digest`].
    pub digest: &'a str,
    pub manifest: &'a Value,
}

impl PlannedUpdate<'_> {
    /// Returns whether an object still needs its planned update. Fails if the object was replaced
    /// or modified since planning, so that a process that resumes after a pause cannot undo another
    /// writer's change.
    pub fn is_needed(&self, live: &Value, owned: &BTreeSet<String>) -> Result<bool, ObjectChanged> {
        let Self { object, uid, digest, manifest } = self;
        check_uid(object, live, uid)?;
        if fields::changed_fields(manifest, live, owned).is_empty() {
            return Ok(false);
        }
        if fields::digest(manifest, live) != *digest {
            return Err(ObjectChanged::new(
                object,
                "was modified in fields that the plan also changes",
            ));
        }
        Ok(true)
    }
}
