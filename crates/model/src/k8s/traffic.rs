//! Evaluates NetworkPolicies for connections between the pods of one namespace, as described in
//! <https://kubernetes.io/docs/concepts/services-networking/network-policies/>.

use serde_json::Value;

use super::pod_patch::items;
use crate::k8s::object::Labels;
use crate::k8s::views::matches_selector;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TrafficDirection {
    Ingress,
    Egress,
}

#[derive(Clone, Copy, Debug)]
pub struct TrafficPort<'a> {
    pub protocol: &'a str,
    pub number: u16,
    /// The name of the container port at the destination.
    pub name: &'a str,
}

/// A connection, seen from one of its pods.
#[derive(Clone, Copy, Debug)]
pub struct Traffic<'a> {
    pub direction: TrafficDirection,
    pub pod: &'a Labels,
    /// The labels of the namespace and of the pod at the other end. With `None`, any peer of a rule
    /// counts as a match.
    pub peer: Option<(&'a Labels, &'a Labels)>,
    pub port: TrafficPort<'a>,
}

impl Traffic<'_> {
    /// Returns the names of the policies that isolate the pod, or nothing if the connection may be
    /// allowed. Policies are additive, so one rule that allows the connection is enough.
    pub fn blocked_by<'p>(&self, policies: &[(&'p str, &Value)]) -> Vec<&'p str> {
        let (kind, rules, peers) = match self.direction {
            TrafficDirection::Ingress => ("Ingress", "ingress", "from"),
            TrafficDirection::Egress => ("Egress", "egress", "to"),
        };
        let isolates = |spec: &Value| {
            let has_type = match items(spec, "policyTypes") {
                [] => self.direction == TrafficDirection::Ingress || !items(spec, rules).is_empty(),
                types => types.iter().any(|listed| listed == kind),
            };
            has_type
                && (spec["podSelector"].is_null()
                    || matches_selector(&spec["podSelector"], self.pod))
        };
        let allows = |rule: &Value| {
            any_or_empty(items(rule, peers), |peer| self.matches_peer(peer))
                && any_or_empty(items(rule, "ports"), |port| self.matches_port(port))
        };
        let isolating = || policies.iter().filter(|(_, policy)| isolates(&policy["spec"]));
        if isolating().any(|(_, policy)| items(&policy["spec"], rules).iter().any(allows)) {
            Vec::new()
        } else {
            isolating().map(|(name, _)| *name).collect()
        }
    }

    /// An `ipBlock` has no selectors and counts as a match, because its effect on pod addresses
    /// depends on the network plugin.
    fn matches_peer(&self, peer: &Value) -> bool {
        let matches =
            |field: &str, labels| peer[field].is_null() || matches_selector(&peer[field], labels);
        self.peer.is_none_or(|(namespace, pod)| {
            matches("namespaceSelector", namespace) && matches("podSelector", pod)
        })
    }

    fn matches_port(&self, port: &Value) -> bool {
        let is_in_range = |first: u64| {
            (first..=port["endPort"].as_u64().unwrap_or(first)).contains(&self.port.number.into())
        };
        port["protocol"].as_str().unwrap_or("TCP") == self.port.protocol
            && (port["port"].is_null()
                || port["port"] == self.port.name
                || port["port"].as_u64().is_some_and(is_in_range))
    }
}

/// In a NetworkPolicy rule, an empty or missing list matches everything.
fn any_or_empty(list: &[Value], matches: impl Fn(&Value) -> bool) -> bool {
    list.is_empty() || list.iter().any(matches)
}
