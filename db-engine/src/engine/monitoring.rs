//! An engine's Prometheus exporter, and the alerts and dashboard panels that use its metrics.

use crate::cluster::{DatabaseSpec, Role};
use crate::engine::{Setting, Unsupported};
use crate::workload::Port;

/// The placeholder in a PromQL query for the label matchers that select one cluster's members.
pub const MEMBERS: &str = "MEMBERS";

/// The placeholder in an alert's query for a member's memory limit in bytes. Such a query is
/// repeated for each pool.
pub const MEMORY_LIMIT: &str = "MEMORY_LIMIT";

pub struct Monitoring {
    /// Returns the exporter of a member with this role and these settings, or the setting that
    /// prevents a scrape.
    pub exporter: fn(Role, Setting<'_>) -> Result<Exporter, Unsupported>,
    /// What is wrong with the members' own exporter, and the fix.
    pub limitation: Option<&'static str>,
    /// The alerts, in addition to those on Prometheus's own `up` metric, which every engine gets.
    pub alerts: &'static [Alert],
    pub panels: &'static [Panel],
    /// The vendor's program that can replace the members' own exporter.
    pub collector: Option<&'static Collector>,
}

/// An exporter in every member's container, which a stack can choose instead of the members' own
/// (TDengine's taosKeeper). It stores the members' reports in a database of the cluster, so every
/// member exports the metrics of the whole cluster.
pub struct Collector {
    pub title: &'static str,
    pub port: Port,
    pub path: &'static str,
    pub database: &'static str,
    /// Returns the defaults of that database, for a replica count.
    pub database_spec: fn(u32) -> DatabaseSpec,
    /// The settings that decide whether and where the members report.
    pub settings: &'static [&'static str],
    pub alerts: &'static [Alert],
    pub panels: &'static [Panel],
}

impl Collector {
    pub fn exporter(&self) -> Exporter {
        Exporter {
            port: self.port.number,
            path: self.path,
            uses_certificates: false,
            settings: Vec::new(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exporter {
    pub port: u16,
    pub path: &'static str,
    /// True if the exporter uses HTTPS when the cluster has certificates.
    pub uses_certificates: bool,
    /// The settings that switch the exporter on.
    pub settings: Vec<(&'static str, String)>,
}

#[derive(Clone, Copy, Debug)]
pub struct Alert {
    pub name: &'static str,
    /// A PromQL query that contains [`MEMBERS`].
    pub query: &'static str,
    /// How long the query must return a result before the alert fires.
    pub minutes: u32,
    pub is_critical: bool,
    /// The problem and the action. May use Prometheus's template variables.
    pub description: &'static str,
}

#[derive(Clone, Copy, Debug)]
pub struct Panel {
    pub title: &'static str,
    /// A PromQL query that contains [`MEMBERS`].
    pub query: &'static str,
    /// The series name, in Grafana's `{{label}}` syntax.
    pub legend: &'static str,
    /// Grafana's ID of the unit.
    pub unit: &'static str,
}

impl Panel {
    pub const fn new(
        title: &'static str,
        query: &'static str,
        legend: &'static str,
        unit: &'static str,
    ) -> Self {
        Self { title, query, legend, unit }
    }
}
