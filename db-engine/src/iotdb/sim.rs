//! A simulated IoTDB cluster: its membership and its responses. It is plain data and reads no
//! clock.
//!
//! The sandbox uses it directly, and the live tests use it behind a mock REST endpoint. Unless
//! noted, the behaviour was recorded from 2.0.1-beta, and member removal from 2.0.7. Each node has
//! the version of its process, which selects a few release differences. The cluster has no regions
//! until it is loaded. `rows` tracks the rows that a replica lacks.

mod census;
mod databases;
mod groups;
mod joining;
mod member;
mod nodes;
mod migration;
mod password;
mod process;
mod errors;
mod regions;
mod removal;
mod replication;
mod rows;
mod tables;

use std::collections::{BTreeMap, BTreeSet};

use errors::{
    no_quorum, refused, syntax_error, too_many_rows, unreadable_databases, wrong_endpoint,
};
use member::{EXIT_DELAY_MS, IotdbNode, REST_DELAY_MS};
pub use member::{MemberKind, Ports, StartParameters};
use password::RootPassword;
use regions::Regions;
pub use replication::UncopiedRows;
use serde::{Deserialize, Serialize};

use crate::admission::Admission;
use crate::engine::{self, Login, MemberState, Topology};
use crate::iotdb::compute::READ_ONLY;
use crate::iotdb::queries::VERSION;
use crate::iotdb::replication::WAL_FILE_SIZE;
pub use crate::placement::replica_map::Load;
use crate::statement::{Answer, Mode, SqlDialect, Statement};

/// The maximum number of rows in a response: the default of `rest_query_default_row_size_limit`.
const ROWS_MAX: usize = 10_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IotdbBootstrap {
    pub cluster_name: String,
    /// The cluster ID that the seed node assigns. Real IDs are random UUIDs.
    pub cluster_id: String,
    /// The release of a node whose process names no version.
    pub version: String,
    /// The build that every node reports.
    pub build_info: String,
    /// The address that new nodes contact to join. Only the ConfigNode at this address bootstraps
    /// the cluster.
    pub seed: String,
    pub schema_replication: u32,
    pub data_replication: u32,
}

/// A simulated IoTDB cluster. Times are milliseconds on any monotonic clock of the caller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IotdbSim {
    #[serde(default)]
    pub(crate) admission: Admission,
    #[serde(rename = "founding")]
    bootstrap: IotdbBootstrap,
    /// The next node ID, shared by both node types. IDs are never reused.
    next_id: i64,
    nodes: nodes::IotdbNodes,
    /// The running processes that have not joined the cluster yet, in order of arrival. Node IDs
    /// are assigned in the same order.
    #[serde(rename = "newcomers")]
    pending_joins: Vec<StartParameters>,
    databases: Vec<String>,
    /// The TTL of each database that has one, in milliseconds.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    ttls: BTreeMap<String, u64>,
    #[serde(default)]
    regions: Regions,
    #[serde(default)]
    rows: rows::ReplicationState,
    #[serde(default)]
    password: RootPassword,
    /// The target number of data region groups, by database name, as set with `ALTER DATABASE`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    group_counts: BTreeMap<String, u64>,
    /// The values set with `SET CONFIGURATION`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    configured: BTreeMap<String, String>,
    /// The exit time of each removed member whose process is still running, by address.
    #[serde(rename = "ending", default)]
    exiting: BTreeMap<String, u64>,
    /// The data directories of members that were removed while down. A process with one of these
    /// directories can never rejoin.
    #[serde(rename = "stale", default, skip_serializing_if = "BTreeSet::is_empty")]
    removed_data_dirs: BTreeSet<String>,
    /// The removal statements that are waiting for a ConfigNode quorum.
    #[serde(rename = "held", default, skip_serializing_if = "Vec::is_empty")]
    queued_removals: Vec<String>,
    /// The second cluster that a seed ConfigNode bootstrapped after losing its data.
    #[serde(rename = "apart", default, skip_serializing_if = "Option::is_none")]
    second_cluster: Option<Box<Self>>,
}

impl IotdbSim {
    /// Creates a cluster that has not been bootstrapped yet.
    pub fn new(bootstrap: IotdbBootstrap) -> Self {
        Self {
            admission: Admission::default(),
            bootstrap,
            next_id: 0,
            nodes: nodes::IotdbNodes::default(),
            pending_joins: Vec::new(),
            databases: Vec::new(),
            ttls: BTreeMap::new(),
            regions: Regions::default(),
            rows: rows::ReplicationState::default(),
            password: RootPassword::VendorDefault,
            group_counts: BTreeMap::new(),
            configured: BTreeMap::new(),
            exiting: BTreeMap::new(),
            removed_data_dirs: BTreeSet::new(),
            queued_removals: Vec::new(),
            second_cluster: None,
        }
    }

    /// Copies the cluster ID and member IDs of an observed cluster into the simulation. Running
    /// removals start over at `now_ms`.
    pub fn adopt_topology(&mut self, observed: &Topology, now_ms: u64) {
        self.bootstrap.cluster_id.clone_from(&observed.cluster_id);
        self.adopt_databases(observed);
        self.password = match observed.login {
            Login::Declared => RootPassword::Declared,
            Login::Previous | Login::VendorDefault => RootPassword::VendorDefault,
        };
        let highest = observed.members.values().map(|member| member.id).max().unwrap_or(-1);
        self.next_id = self.next_id.max(highest + 1);
        for (_, mut node) in BTreeMap::from(std::mem::take(&mut self.nodes)) {
            let member = observed.members.get(&node.address);
            if member.is_some_and(|member| member.state == MemberState::Leaving) {
                node.removal_started_ms = Some(now_ms);
            }
            node.is_read_only =
                member.map_or(node.is_read_only, |member| member.status == READ_ONLY);
            let id = member.map_or(self.next_id, |member| member.id);
            self.next_id = self.next_id.max(id + 1);
            self.nodes.insert(id, node);
        }
    }

    pub fn has_joined(&self, address: &str, now_ms: u64) -> bool {
        self.nodes.values().any(|node| node.address == address && !node.is_removed(now_ms))
    }

    /// Returns whether a member is registered on `host`, a host name without its domain.
    pub fn lists_host(&self, host: &str, now_ms: u64) -> bool {
        let is_on = |node: &IotdbNode| engine::host(&node.address) == host;
        self.nodes.values().any(|node| is_on(node) && !node.is_removed(now_ms))
            // Ignore an empty second cluster, which a removed ConfigNode bootstraps when it
            // restarts.
            || self.second_cluster.as_ref().is_some_and(|second| {
                second.regions != Regions::default() && second.lists_host(host, now_ms)
            })
    }

    /// True if the process at `address` must exit now because its member was removed. If restarted,
    /// the process joins as a new member.
    pub fn should_exit(&self, address: &str, now_ms: u64) -> bool {
        let is_due = self.exiting.get(address).is_some_and(|at| now_ms >= *at);
        let departing = self.nodes.values().find(|node| node.address == address && node.up);
        is_due
            || departing
                .and_then(IotdbNode::removed_ms)
                .is_some_and(|removed_ms| now_ms >= removed_ms + EXIT_DELAY_MS)
    }

    /// Returns whether the DataNode at `address` has been removed but its process is still running.
    pub fn is_removed(&self, address: &str, now_ms: u64) -> bool {
        self.exiting.contains_key(address)
            || self.nodes.values().any(|node| node.address == address && node.is_removed(now_ms))
    }

    /// Returns whether a removal, process exit, migration or catch-up is waiting for time to pass.
    pub fn has_pending_work(&self) -> bool {
        !self.exiting.is_empty()
            || self.has_migrations()
            || self.is_catching_up()
            || self.nodes.departing().next().is_some()
    }

    /// Returns the host names of the members that are being removed or are about to exit.
    pub fn departing_hosts(&self) -> impl Iterator<Item = &str> {
        let departing = self.nodes.values().filter(|node| node.removal_started_ms.is_some());
        let addresses = self.exiting.keys().chain(departing.map(|node| &node.address));
        addresses.map(|address| engine::host(address))
    }

    /// Completes the operations that are due by `now_ms`, and admits the nodes that were waiting
    /// for a removal.
    pub fn finish_due(&mut self, now_ms: u64) {
        self.second_cluster.iter_mut().for_each(|second| second.finish_due(now_ms));
        self.finish_migrations(now_ms);
        self.advance_replication(now_ms);
        let failed = |node: &IotdbNode| node.removal_fails_ms.is_some_and(|at| now_ms >= at);
        let aborted = self.departing_ids(failed);
        self.abort_drain(&aborted);
        self.nodes.update(aborted, |node| {
            (node.removal_started_ms, node.removal_fails_ms) = (None, None)
        });
        self.copy_replicas(&self.departing_ids(|node| node.is_copied(now_ms)));
        let removed = self.departing_ids(|node| node.is_removed(now_ms));
        if removed.is_empty() {
            return;
        }
        self.finish_drain(&removed);
        for node in removed.iter().filter_map(|id| self.nodes.remove(*id)) {
            match node.removed_ms().filter(|_| node.up) {
                Some(removed_ms) => {
                    self.exiting.insert(node.address, removed_ms + EXIT_DELAY_MS);
                }
                None => {
                    self.removed_data_dirs.extend(Some(node.data).filter(|data| !data.is_empty()));
                }
            }
        }
        self.admit_waiting(now_ms);
    }

    fn departing_ids(&self, predicate: impl Fn(&IotdbNode) -> bool) -> Vec<i64> {
        self.nodes.departing().filter(|(_, node)| predicate(node)).map(|(id, _)| id).collect()
    }

    /// Returns whether the process at `address` has opened its readiness port. A DataNode uses the
    /// client port. A ConfigNode uses its internal port, which opens once it has joined and the
    /// ConfigNodes have a leader.
    pub fn is_port_open(&self, address: &str, now_ms: u64) -> bool {
        self.nodes.find_by_address(address).is_some_and(|(id, node)| match node.kind {
            MemberKind::ConfigNode => node.is_running() && !node.is_removed(now_ms),
            MemberKind::DataNode => node.accepts_clients(id, now_ms),
        })
    }

    /// Returns whether the DataNode at `address` serves REST requests. REST starts some time after
    /// the client port.
    pub fn is_serving(&self, address: &str, now_ms: u64) -> bool {
        let before = now_ms.saturating_sub(REST_DELAY_MS);
        self.nodes.find_by_address(address).is_some_and(|(id, node)| {
            node.kind == MemberKind::DataNode
                && node.accepts_clients(id, now_ms)
                && node.accepts_clients(id, before)
        })
    }

    /// Returns the response of the DataNode at `recipient`, or `None` if it does not respond.
    pub fn respond(
        &mut self,
        recipient: &str,
        statement: &Statement,
        now_ms: u64,
    ) -> Option<Answer> {
        self.finish_due(now_ms);
        if !self.is_serving(recipient, now_ms) {
            return self.second_cluster.as_mut()?.respond(recipient, statement, now_ms);
        }
        let text = statement.text.trim().trim_end_matches(';').trim_end();
        let words: Vec<&str> = text.split_whitespace().collect();
        if let Some(response) = self.run_on_files(recipient, &words) {
            return Some(response);
        }
        let version = self.version_at(recipient).to_owned();
        let upper = words.join(" ").to_uppercase();
        let dialect = statement.dialect;
        let is_query = tables::is_query(dialect, &upper);
        let is_mutation = is_change(&upper) || databases::is_change(&upper);
        Some(match statement.mode {
            Mode::Read if is_mutation => wrong_endpoint(),
            Mode::Change | Mode::LongRunning if is_query => wrong_endpoint(),
            _ if is_mutation && upper.starts_with("REMOVE") => return self.remove(text, now_ms),
            _ if upper == "SHOW CLUSTERID" && version == "1.3.0" => syntax_error(text, &words),
            // A DataNode answers these two locally (recorded).
            _ if !self.has_quorum() && !matches!(&*upper, "SHOW VERSION" | "SHOW CLUSTERID") => {
                no_quorum(&upper)
            }
            Mode::Read
                if upper.starts_with("SHOW DATABASES")
                    && !self.can_list_databases(&version, now_ms) =>
            {
                unreadable_databases()
            }
            Mode::Read if upper == VERSION.text => {
                Answer::ResultTable(tables::version(self, &version))
            }
            Mode::Read => match tables::table(self, dialect, &upper, now_ms) {
                // Table-dialect requests set a higher row limit.
                Some(table) if dialect.is_default() && table.rows.len() > ROWS_MAX => {
                    too_many_rows(ROWS_MAX)
                }
                Some(table) => Answer::ResultTable(table),
                None => syntax_error(text, &words),
            },
            _ if databases::is_change(&upper) => {
                self.define_database(dialect, &words).unwrap_or_else(|| syntax_error(text, &words))
            }
            _ if is_mutation && upper.starts_with("ALTER USER") => self.set_password(text),
            _ if is_mutation && upper.starts_with("MIGRATE") => self.migrate(&words, now_ms),
            _ if is_mutation && upper.starts_with("ALTER") => {
                self.set_group_count(&version, &words)
            }
            _ if is_mutation && upper.starts_with("SET SYSTEM") => {
                self.set_status(recipient, &upper)
            }
            _ if is_mutation && upper.starts_with("SET") => self.configure(text, now_ms),
            _ if is_mutation => self.change(dialect, &words),
            _ => syntax_error(text, &words),
        })
    }

    /// Runs `FLUSH` or `DELETE DATABASE root.x`. Table-dialect names have no `root` prefix.
    fn change(&mut self, dialect: SqlDialect, words: &[&str]) -> Answer {
        let Some(&path) = words.get(2) else {
            return Answer::Accepted;
        };
        if dialect == SqlDialect::Standard && !path.starts_with("root.") {
            return refused(700, format!("line 1:16 mismatched input '{path}' expecting ROOT"));
        }
        let at = self.databases.iter().position(|database| database == path);
        let Some(at) = at else { return refused(508, format!("Path [{path}] does not exist")) };
        self.databases.remove(at);
        Answer::Accepted
    }

    /// Runs `SET SYSTEM TO READONLY` or `RUNNING` on all DataNodes, or with `ON LOCAL` only on
    /// `recipient`.
    fn set_status(&mut self, recipient: &str, upper: &str) -> Answer {
        let (is_read_only, is_local) = (upper.contains("READONLY"), upper.ends_with(" ON LOCAL"));
        let targets = self.nodes.iter().filter(|(_, node)| {
            node.kind == MemberKind::DataNode && (!is_local || node.address == recipient)
        });
        let ids: Vec<i64> = targets.map(|(id, _)| *id).collect();
        self.nodes.update(ids, |node| node.is_read_only = is_read_only);
        Answer::Accepted
    }

    /// Runs `SET CONFIGURATION "name"="value"` on all members, or with `ON id` on one. If a member
    /// is down, the statement fails but still applies to the others.
    fn configure(&mut self, text: &str, now_ms: u64) -> Answer {
        let mut quoted = text.split('"').skip(1).step_by(2);
        let (Some(name), Some(value)) = (quoted.next(), quoted.next()) else {
            return refused(700, "line 1:18 mismatched input expecting STRING_LITERAL".to_owned());
        };
        let target_id = text.rsplit_once("\" ON ").and_then(|(_, id)| id.parse::<i64>().ok());
        if (name, value) == (WAL_FILE_SIZE, "1") {
            self.roll_wal(target_id, now_ms);
        }
        self.configured.insert(name.to_owned(), value.to_owned());
        while let (Some(name), Some(value)) = (quoted.next(), quoted.next()) {
            self.configured.insert(name.to_owned(), value.to_owned());
        }
        match self
            .nodes
            .iter()
            .find(|(id, node)| !node.up && target_id.is_none_or(|target| target == **id))
        {
            None => Answer::Accepted,
            Some((id, node)) => {
                let kind =
                    if node.kind == MemberKind::DataNode { "DataNode" } else { "ConfigNode" };
                refused(
                    301,
                    format!(
                        "[TSStatus(code:301, message:Failed to SET_CONFIGURATION on {kind}: \
                         {{id={id}}}, exception: Connection refused)]"
                    ),
                )
            }
        }
    }

    /// Returns the values that `SET CONFIGURATION` has set since the members started, by setting
    /// name.
    pub fn configured(&self) -> &BTreeMap<String, String> {
        &self.configured
    }

    fn has_quorum(&self) -> bool {
        let up = self.nodes.config_nodes().filter(|(_, node)| node.up).count();
        up * 2 > self.nodes.config_nodes().count()
    }
}

fn is_change(upper: &str) -> bool {
    let mut words = upper.split(' ');
    let first_four = [words.next(), words.next(), words.next(), words.next()];
    matches!(
        first_four,
        [Some("FLUSH"), _, None, _]
            | [Some("DELETE"), Some("DATABASE"), Some(_), None]
            | [Some("REMOVE"), Some("DATANODE" | "CONFIGNODE"), ..]
            | [Some("ALTER"), Some("USER"), Some("ROOT"), Some("SET")]
            | [Some("MIGRATE"), Some("REGION"), ..]
            | [Some("ALTER"), Some("DATABASE"), Some(_), Some("WITH" | "SET")]
            | [Some("SET"), Some("SYSTEM"), Some("TO"), Some("READONLY" | "RUNNING")]
            | [Some("SET"), Some("CONFIGURATION"), Some(_), _]
    )
}
