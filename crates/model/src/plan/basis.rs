//! The inputs of a plan: the stack, the objects, and each database's identity and members. An apply
//! checks that they have not changed.

use std::collections::{BTreeMap, BTreeSet};

use db_engine::engine::database_option::{MINUTE_MS, ttl_ms};
use db_engine::engine::{Topology, TopologyMember, host};
use serde::{Deserialize, Serialize};

use super::snapshot::ObjectSnapshot;
use crate::k8s::object::{Kind, ObjectKey};

/// The inputs from which a plan was computed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PlanBasis {
    /// The target Kubernetes cluster: `sandbox`, or the API server's address.
    pub target: String,
    /// How tsinfra connected to the Kubernetes cluster when it made the plan.
    pub connection: Connection,
    /// SHA-256 of the stack's text, in hex.
    pub stack_digest: String,
    /// The path of the stack file as the user gave it, if known.
    #[serde(default)]
    pub stack_file: Option<String>,
    /// The SHA-256 of every file that the stack was built from, by its path. An environment
    /// variable is listed as `$NAME`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub sources: BTreeMap<String, String>,
    pub tsinfra: String,
    /// The identity and members of each database that responded, by cluster.
    #[serde(default)]
    pub databases: BTreeMap<String, MembershipSnapshot>,
    /// The database cluster IDs that the state held at planning time, by cluster. The plan may drop
    /// a deleted cluster's ID.
    #[serde(default)]
    pub ids: BTreeMap<String, String>,
    /// A snapshot of every object that the plan depends on.
    #[serde(default)]
    pub objects: BTreeMap<ObjectKey, ObjectSnapshot>,
}

impl PlanBasis {
    /// True if the stack's namespace existed at planning time.
    pub fn has_namespace(&self) -> bool {
        self.objects.keys().any(|key| key.kind == Kind::Namespace)
    }
}

/// The identity and members of a database, which a plan depends on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MembershipSnapshot {
    pub cluster_id: String,
    /// Whether each member was running, by address.
    pub members: BTreeMap<String, bool>,
    /// The replica count and the retention in days of each database, if the engine sets them per
    /// database. An IoTDB database is listed only if it has a TTL, with no replicas and the TTL in
    /// minutes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub databases: BTreeMap<String, (u32, Option<u32>)>,
}

impl MembershipSnapshot {
    pub fn from_topology(topology: &Topology) -> Self {
        let running = |member: &TopologyMember| member.is_active();
        let members = topology.members.iter();
        let databases = topology.databases.iter();
        let ttls = topology.database_options.iter().filter_map(|(name, options)| {
            let minutes = u32::try_from(ttl_ms(options)? / MINUTE_MS).ok()?;
            Some((name.clone(), (0, Some(minutes))))
        });
        Self {
            databases: databases
                .map(|(name, database)| (name.clone(), (database.replicas, database.keep_days)))
                .chain(ttls)
                .collect(),
            cluster_id: topology.cluster_id.clone(),
            members: members.map(|(address, one)| (address.clone(), running(one))).collect(),
        }
    }

    #[must_use]
    pub fn all_running(&self) -> Self {
        let members = self.members.keys().map(|address| (address.clone(), true)).collect();
        Self { members, ..self.clone() }
    }

    #[must_use]
    pub fn without(&self, addresses: &BTreeSet<String>) -> Self {
        let mut rest = self.clone();
        rest.members.retain(|address, _| !addresses.contains(address));
        rest
    }

    /// Describes, as a clause, how a database has changed in `current`: its cluster ID or settings
    /// differ, or a member joined, left or went down. Members that recovered and new members in
    /// `expected` are ignored.
    pub fn describe_difference(
        &self,
        current: &Self,
        expected: &BTreeSet<String>,
    ) -> Option<String> {
        if self.cluster_id != current.cluster_id {
            let (was, is) = (&self.cluster_id, &current.cluster_id);
            return Some(format!("reports cluster ID {is} instead of {was}"));
        }
        let has_changed = |(name, was): &(&String, &(u32, Option<u32>))| {
            // If a TTL was removed, a plan that extends it would delete data without consent.
            current.databases.get(*name).map_or(was.0 == 0, |is| is != *was)
        };
        if let Some((name, _)) = self.databases.iter().find(has_changed) {
            return Some(format!(
                "now has different replication or retention settings for database `{name}`"
            ));
        }
        let mut new = current.members.keys().filter(|address| !self.members.contains_key(*address));
        let new = new.find(|address| !expected.contains(*address));
        if let Some(address) = new {
            return Some(format!("has a new member, {}", host(address)));
        }
        self.members.iter().find_map(|(address, was)| match current.members.get(address) {
            None => Some(format!("no longer lists {}", host(address))),
            Some(false) if *was => {
                Some(format!("reports that {} is no longer running", host(address)))
            }
            Some(_) => None,
        })
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Connection {
    /// The simulated cluster.
    #[default]
    Sandbox,
    Kubernetes {
        /// The kubeconfig file, or `None` for the default locations.
        kubeconfig: Option<String>,
        /// The context, or `None` for the current context.
        context: Option<String>,
    },
}
