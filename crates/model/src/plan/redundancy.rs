//! Finds the parts of a change that add no information, which a plan shows only with `--full`.

use super::policy::{STORED_KEY, UNLISTED_KEYS};
use super::{Change, ChangeOperation, FieldChange};
use crate::k8s::fields::path::{covers, item_of_key};
use crate::k8s::object::{ANNOTATION_STACK_DIGEST, Kind};

impl Change {
    /// True if an update only passes a change of the stack on to unattended runs. The object's
    /// summary is then the same as before.
    pub fn is_routine_update(&self, kind: Kind) -> bool {
        let is_routine = |field: &FieldChange| match kind {
            Kind::CronJob => match field.stored_key() {
                Some(UNLISTED_KEYS) => false,
                Some(key) => !key.starts_with("unattended."),
                None => field.is_stack_digest(),
            },
            Kind::Role => field.path.ends_with(".resourceNames"),
            _ => false,
        };
        self.operation == ChangeOperation::Update && self.fields.iter().all(is_routine)
    }

    /// True if the change's other fields imply `field`. The changed keys of the stored stack imply
    /// its digest, and the path of any field of a list item shows the item's key.
    pub fn is_redundant(&self, field: &FieldChange) -> bool {
        let mut others = self.fields.iter().filter(|other| other.path != field.path);
        if field.is_stack_digest() {
            return others.any(|other| other.stored_key().is_some());
        }
        let Some(item) = item_of_key(&field.path) else { return false };
        others.any(|other| covers(item, &other.path))
    }
}

impl FieldChange {
    fn stored_key(&self) -> Option<&str> {
        self.path.strip_prefix(STORED_KEY)
    }

    fn is_stack_digest(&self) -> bool {
        self.annotation() == Some(ANNOTATION_STACK_DIGEST)
    }
}
