//! Views of the fields that all objects have, and of the kinds from which tsinfra reads only a few
//! fields.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::core::{Selector, SelectorExt};
use serde::Deserialize;
use serde_json::Value;

use super::ListItems;
use crate::k8s::object::Labels;

pub const MANAGED_FIELDS_PATH: &str = "/metadata/managedFields";
pub const RESOURCE_VERSION_PATH: &str = "/metadata/resourceVersion";

view! {
    /// The metadata and status conditions of any object or template.
    ObjectView {
        name: Option<&'a str> = "/metadata/name",
        namespace: Option<&'a str> = "/metadata/namespace",
        uid: Option<&'a str> = "/metadata/uid",
        resource_version: Option<&'a str> = RESOURCE_VERSION_PATH,
        generation: Option<i64> = "/metadata/generation",
        created_at: Option<&'a str> = "/metadata/creationTimestamp",
        deleted_at: Option<&'a Value> = "/metadata/deletionTimestamp",
        labels: Option<&'a Value> = "/metadata/labels",
        annotations: Option<&'a Value> = "/metadata/annotations",
        finalizers: ListItems<'a, &'a Value> = "/metadata/finalizers",
        owners: ListItems<'a, &'a Value> = "/metadata/ownerReferences",
        /// Returns the entries of a Secret or a ConfigMap.
        data: Option<&'a Value> = "/data",
    }
    diagnosed {
        conditions: ListItems<'a, &'a Value> = "/status/conditions",
    }
}

impl<'a> ObjectView<'a> {
    pub fn label(self, name: &str) -> Option<&'a str> {
        self.0.get("metadata")?.get("labels")?.get(name)?.as_str()
    }

    /// Returns the status condition of this type, whatever its status.
    pub(crate) fn condition(self, name: &str) -> Option<&'a Value> {
        self.conditions().find(|condition| condition["type"] == name)
    }
}

view! {
    NodeView {
        is_cordoned: bool = "/spec/unschedulable",
        taints: ListItems<'a, &'a Value> = "/spec/taints",
        allocatable_cpu: Option<&'a str> = "/status/allocatable/cpu",
        allocatable_memory: Option<&'a str> = "/status/allocatable/memory",
    }
}

view! {
    ServiceView {
        service_type: Option<&'a str> = "/spec/type",
        selector: Option<&'a Value> = "/spec/selector",
        /// Returns the `nodePort` of a Service's first port, which is the port for database
        /// clients.
        node_port: Option<i64> = "/spec/ports/0/nodePort",
        ports: ListItems<'a, ServicePortView<'a>> = "/spec/ports",
        load_balancer_ip: Option<&'a str> = "/status/loadBalancer/ingress/0/ip",
        load_balancer_host: Option<&'a str> = "/status/loadBalancer/ingress/0/hostname",
    }
}

view! {
    ServicePortView {
        port: Option<i64> = "/port",
        node_port: Option<i64> = "/nodePort",
    }
}

view! {
    DisruptionBudgetView {
        selector: Option<&'a Value> = "/spec/selector",
    }
}

view! {
    LeaseView {
        holder: Option<&'a str> = "/spec/holderIdentity",
        acquired_at: Option<&'a str> = "/spec/acquireTime",
        renewed_at: Option<&'a str> = "/spec/renewTime",
        transitions: Option<i64> = "/spec/leaseTransitions",
    }
}

view! {
    AccessReviewView {
        allowed: Option<bool> = "/status/allowed",
    }
}

view! {
    EventView {
        last_observed_time: Option<&'a str> = "/series/lastObservedTime",
        last_timestamp: Option<&'a str> = "/lastTimestamp",
        event_time: Option<&'a str> = "/eventTime",
    }
}

impl<'a> EventView<'a> {
    /// Returns when an event last occurred. Components write that time to different fields, so the
    /// latest value is used.
    pub fn last_seen(self) -> Option<&'a str> {
        let times = [self.last_observed_time(), self.last_timestamp(), self.event_time()];
        times.into_iter().flatten().chain(ObjectView(self.0).created_at()).max()
    }
}

/// True if a label selector matches `labels`. An empty selector matches everything, and an invalid
/// or null one matches nothing.
pub fn matches_selector(selector: &Value, labels: &Labels) -> bool {
    let selector = LabelSelector::deserialize(selector).ok();
    selector
        .and_then(|selector| Selector::try_from(selector).ok())
        .is_some_and(|selector| selector.matches(labels))
}
