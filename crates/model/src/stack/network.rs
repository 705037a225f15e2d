//! A cluster's `metrics` and `network_policy` options.

use serde::{Deserialize, Serialize};

use crate::k8s::object::Labels;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Metrics {
    pub discovery: Discovery,
    /// Extra labels of the PodMonitor, by which a Prometheus selects it.
    pub labels: Labels,
    /// True if the stack sets `keeper`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub runs_collector: bool,
}

/// How Prometheus finds the members. Using both methods would scrape each member twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Discovery {
    PodMonitor,
    Annotations,
}

impl Discovery {
    pub const ALL: [Self; 2] = [Self::PodMonitor, Self::Annotations];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::PodMonitor => "pod-monitor",
            Self::Annotations => "annotations",
        }
    }
}

/// The sources that may connect to a cluster, in addition to its own members and tsinfra's Jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AllowedSources {
    pub clients: Vec<TrafficSource>,
    pub scrapers: Vec<TrafficSource>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TrafficSource {
    /// The pods with these labels, in the namespaces with these labels. `None` means the stack's
    /// namespace.
    Pods { namespaces: Option<Labels>, labels: Labels },
    /// A range of IP addresses in CIDR notation.
    Addresses(String),
}
