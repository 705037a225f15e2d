//! The model of `[jobs]`: the settings that all Jobs of a stack and its CronJob share.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Toleration;
use super::quantity::Quantity;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct JobOptions {
    pub labels: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,
    pub node_selector: BTreeMap<String, String>,
    pub tolerations: Vec<Toleration>,
    pub priority_class: Option<String>,
    /// The ServiceAccount of the Jobs that run restic.
    pub service_account: Option<String>,
    /// The amounts by resource name.
    pub requests: BTreeMap<String, Quantity>,
    pub limits: BTreeMap<String, Quantity>,
}

/// Whether a Job's task determines its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobNode {
    Any,
    Fixed,
}

impl JobOptions {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Applies the settings to a Job, or to the `jobTemplate` of a CronJob.
    pub fn apply(&self, job: &mut Value, node: JobNode) {
        let template = &mut job["spec"]["template"];
        for (field, pairs) in [("labels", &self.labels), ("annotations", &self.annotations)] {
            pairs.iter().for_each(|(name, value)| template["metadata"][field][name] = json!(value));
        }
        let spec = &mut template["spec"];
        // A Job on a fixed node tolerates every taint.
        if node == JobNode::Any && !self.node_selector.is_empty() {
            spec["nodeSelector"] = json!(self.node_selector);
        }
        if node == JobNode::Any && !self.tolerations.is_empty() {
            let inherited = spec["tolerations"].as_array().cloned().unwrap_or_default();
            spec["tolerations"] = inherited
                .into_iter()
                .chain(self.tolerations.iter().map(Toleration::to_json))
                .collect();
        }
        if let Some(class) = &self.priority_class {
            spec["priorityClassName"] = json!(class);
        }
        let resources = &mut spec["containers"][0]["resources"];
        for name in ["cpu", "memory"] {
            let default = |bound: &str| resources[bound][name].as_str()?.parse::<Quantity>().ok();
            // A default never contradicts a declared amount.
            let (request, limit) =
                match (self.requests.get(name).copied(), self.limits.get(name).copied()) {
                    (None, None) => continue,
                    (Some(request), limit) => {
                        (request, limit.or(default("limits").max(Some(request))).unwrap_or(request))
                    }
                    (None, Some(limit)) => {
                        (default("requests").map_or(limit, |request| request.min(limit)), limit)
                    }
                };
            resources["requests"][name] = json!(request.to_string());
            resources["limits"][name] = json!(limit.to_string());
        }
    }
}
