//! The user's options for the pods of a pool.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::pod_patch::PodPatch;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodIdentity {
    /// The user, or `None` for the image's default user.
    pub user: Option<RunAsUser>,
    /// The group ID, which also owns the volumes. Defaults to the user ID.
    pub group: Option<i64>,
    /// The ServiceAccount, or `None` for the namespace's default.
    pub service_account: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunAsUser {
    Id(i64),
    /// No `runAsUser` is set, so the platform assigns the user ID, as OpenShift does from the
    /// namespace's ID range.
    Platform,
}

impl PodIdentity {
    /// Returns the user ID from the stack, falling back to `image_user`. Returns `None` if the
    /// platform assigns the ID.
    pub fn user_id(&self, image_user: Option<i64>) -> Option<i64> {
        match self.user {
            Some(RunAsUser::Id(id)) => Some(id),
            Some(RunAsUser::Platform) => None,
            None => image_user,
        }
    }
}

/// The user's options for pods. A pool's options are merged over its cluster's.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodOptions {
    pub node_selector: BTreeMap<String, String>,
    pub tolerations: Vec<Toleration>,
    pub priority_class: Option<String>,
    /// Extra labels of the pods.
    pub labels: BTreeMap<String, String>,
    /// Extra annotations of the pods. They do not apply to the StatefulSet, whose annotations
    /// tsinfra manages.
    pub annotations: BTreeMap<String, String>,
    pub identity: PodIdentity,
    /// Whether the pods request the `RuntimeDefault` seccomp profile. `None` means that they do.
    pub seccomp: Option<bool>,
    pub patch: PodPatch,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Toleration {
    /// The taint key, or `None` to match all keys.
    pub key: Option<String>,
    /// `Exists` or `Equal`.
    pub operator: Option<String>,
    /// Taint value for `Equal`.
    pub value: Option<String>,
    /// `NoSchedule`, `PreferNoSchedule` or `NoExecute`, or `None` to match all effects.
    pub effect: Option<String>,
    pub toleration_seconds: Option<i64>,
}

impl Toleration {
    pub fn to_json(&self) -> Value {
        let Self { key, operator, value, effect, toleration_seconds } = self;
        let texts = [("key", key), ("operator", operator), ("value", value), ("effect", effect)];
        let mut map: Map<String, Value> = texts
            .into_iter()
            .filter_map(|(name, value)| Some((name.to_owned(), json!(value.as_ref()?))))
            .collect();
        if let Some(seconds) = toleration_seconds {
            map.insert("tolerationSeconds".to_owned(), json!(seconds));
        }
        Value::Object(map)
    }
}
