//! The state of a cluster as the database reports it.

mod member;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::cluster::Durability;
use crate::placement::replica_map::ReplicaMap;
use crate::statement::{Parameter, Statement};

pub use member::{MemberState, TopologyMember, Voter};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topology {
    /// The id that the engine assigned at bootstrap. A plan uses it to detect that a different
    /// database is responding. If the engine has no id, use a value that lasts as long as the data
    /// and changes with a new bootstrap, such as the creation time of the first table.
    pub cluster_id: String,
    pub version: String,
    /// The edition, if the engine has several (TDengine: `community` or another name).
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub edition: String,
    /// Members by the host name with which they registered.
    pub members: BTreeMap<String, TopologyMember>,
    /// The ids, by address, of members that were removed from the cluster but are running. They
    /// stay excluded unless their removal is cancelled (KaiwuDB: a decommissioned node that starts
    /// on its old data).
    #[serde(rename = "returned", default, skip_serializing_if = "BTreeMap::is_empty")]
    pub decommissioned: BTreeMap<String, i64>,
    /// The dead nodes that still hold replicas, by the address at which an empty node has joined
    /// in their place (KaiwuDB).
    #[serde(skip)]
    pub predecessors: BTreeMap<String, Predecessor>,
    /// The size of each live member's replicas by the database's own estimate, by address (KaiwuDB).
    #[serde(skip)]
    pub estimated_bytes: BTreeMap<String, u64>,
    /// The metadata voters by address (IoTDB: ConfigNodes; TDengine: mnodes). Empty if all members
    /// vote and no leader has to restart last (KaiwuDB).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub voters: BTreeMap<String, Voter>,
    /// The time (RFC 3339) at which the metadata quorum elected its leader, if the database reports
    /// it (TDengine).
    #[serde(skip)]
    pub leader_since: Option<String>,
    /// The addresses of compute nodes (IoTDB: ReadOnly DataNodes; TDengine: qnodes; KaiwuDB: nodes
    /// with the compute locality, once they receive no data).
    #[serde(rename = "queriers", default, skip_serializing_if = "BTreeSet::is_empty")]
    pub compute_members: BTreeSet<String>,
    /// The objects of the stream engine, or `None` if they are unknown (TDengine).
    #[serde(skip)]
    pub streams: Option<StreamObjects>,
    /// True if the database has a transaction that never ends. That transaction is not in `busy`,
    /// because restarts are safe, but it blocks membership changes (TDengine 3.3.8).
    #[serde(skip)]
    pub has_endless_transaction: bool,
    /// Databases by name, if each has its own replica count (TDengine, KaiwuDB).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub databases: BTreeMap<String, ObservedDatabase>,
    /// The durability of each database, if the engine configures durability per database
    /// (TDengine).
    #[serde(skip)]
    pub database_durability: BTreeMap<String, Durability>,
    /// The canonical option values of each user database, if the engine has an option table
    /// (TDengine, IoTDB).
    #[serde(skip)]
    pub database_options: BTreeMap<String, BTreeMap<String, String>>,
    /// The parts whose queries failed or timed out, each with the error. The fields of such a part
    /// are empty.
    #[serde(skip)]
    pub unknown: BTreeMap<TopologyPart, String>,
    /// The addresses of the members that hold each region group, if tsinfra can place replicas with
    /// statements (IoTDB: regions; TDengine: vgroups). Omits groups that are moving or have no
    /// leader.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub groups: BTreeMap<i64, BTreeSet<String>>,
    /// Data region groups with more than one replica, by id, if the engine can replicate
    /// asynchronously (IoTDB). Unlike `groups`, this includes groups that are moving or have no
    /// leader.
    #[serde(skip)]
    pub data_groups: Arc<BTreeMap<i64, DataGroup>>,
    /// The progress of each running follower, or `None` if it is not reported or was not
    /// requested (TDengine, KaiwuDB).
    #[serde(skip)]
    pub followers: Option<Arc<[FollowerProgress]>>,
    /// The running members that `followers` omits, by address, each with the error of its query.
    #[serde(skip)]
    pub unreadable_members: BTreeMap<String, String>,
    /// The number of data region groups that each database is configured to reach as data is
    /// written (IoTDB).
    #[serde(skip)]
    pub group_counts: BTreeMap<String, u64>,
    /// The highest replica count in KaiwuDB's zone configurations, which `databases` does not show.
    /// 0 for other engines.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub zone_replicas: u32,
    /// KaiwuDB's default replica count, used for data without its own setting. 0 for other engines.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub default_replicas: u32,
    /// The zone configurations that allow data on compute nodes (KaiwuDB).
    #[serde(skip)]
    pub open_zones: BTreeSet<String>,
    /// The databases that have placement constraints of their own, by name (KaiwuDB).
    #[serde(skip)]
    pub database_constraints: BTreeMap<String, DatabaseConstraints>,
    /// The locality of each member that has one, by address. The database spreads the replicas of
    /// a group evenly over the localities (KaiwuDB).
    #[serde(skip)]
    pub localities: BTreeMap<String, String>,
    /// The cluster-wide settings (KaiwuDB, TDengine).
    #[serde(skip)]
    pub settings: BTreeMap<String, String>,
    /// The size limit of region groups, if the database splits them automatically and reports the
    /// limit (KaiwuDB).
    #[serde(skip)]
    pub group_sizes: Option<GroupSizes>,
    /// The database's descriptions of its running operations that block all other changes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub busy: Vec<String>,
    /// Messages about replicas that are out of sync (IoTDB: stopped regions on running members;
    /// TDengine: vnodes that are catching up, or have not reported since their dnode restarted).
    #[serde(rename = "unsettled", default, skip_serializing_if = "Vec::is_empty")]
    pub out_of_sync: Vec<String>,
    /// The entries of `out_of_sync` that last until an offline member recovers (TDengine).
    #[serde(skip)]
    pub offline_replicas: BTreeSet<String>,
    /// The entries of `out_of_sync` for running replicas that have their data (TDengine).
    #[serde(skip)]
    pub catching_up: BTreeSet<String>,
    /// Messages about replica moves that do not block other changes (IoTDB: migration statements;
    /// KaiwuDB: automatic moves).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moving: Vec<String>,
    /// Messages about region groups that have no leader and so accept no writes (TDengine:
    /// vgroups).
    #[serde(rename = "unled", default, skip_serializing_if = "Vec::is_empty")]
    pub leaderless: Vec<String>,
    /// The addresses of departing members that are down. Their removal blocks all other changes
    /// until they recover (TDengine: `dropping*`).
    #[serde(rename = "awaited", default, skip_serializing_if = "BTreeSet::is_empty")]
    pub blocked_removals: BTreeSet<String>,
    /// Region groups whose only replica is on a member that is down, by address and database.
    /// Losing that member loses their data (TDengine).
    #[serde(rename = "only_there", default, skip_serializing_if = "BTreeMap::is_empty")]
    pub sole_replicas: BTreeMap<String, BTreeMap<String, Vec<i64>>>,
    /// The members that hold and lead each region group, or `None` if the list is unreadable or
    /// empty. The list is too large to save, so saved files have only the region counts in
    /// `members`.
    #[serde(skip)]
    pub replicas: Option<Arc<ReplicaMap>>,
    /// The password that the database accepted.
    #[serde(default, skip_serializing_if = "Login::is_declared")]
    pub login: Login,
}

/// A part of a [`Topology`] that has its own queries, and that can be unknown while the rest is
/// known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TopologyPart {
    /// `database_options` and `group_counts`.
    Databases,
    /// `groups`, `data_groups` and `replicas`. `out_of_sync` then has the error too, so that no
    /// step disturbs a member.
    Regions,
    Settings,
    /// `followers`.
    Followers,
    Streams,
}

/// The member that ran at an address before its volume was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Predecessor {
    pub id: i64,
    pub replicas: u64,
}

/// What exists of a cluster's stream engine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamObjects {
    /// The addresses of the members that have an snode.
    pub snodes: BTreeSet<String>,
    /// The statements that drop the streams and TSMAs that an upgrade cannot keep.
    pub drops: Vec<String>,
    /// The names of the streams that are not paused, but compute no results.
    pub stopped: BTreeSet<String>,
    /// The names of the streams that have a task on the snode.
    pub on_snode: BTreeSet<String>,
}

fn is_zero(number: &u32) -> bool {
    *number == 0
}

impl Topology {
    /// True if the zone of some database excludes a pool (KaiwuDB).
    pub fn has_excluded_pools(&self) -> bool {
        self.database_constraints.values().any(|constraints| !constraints.excluded.is_empty())
    }

    /// Returns the value that was read for a part. After an error, records the part as unknown and
    /// returns an empty value.
    pub(crate) fn or_unknown<T: Default>(
        &mut self,
        part: TopologyPart,
        read: Result<T, impl ToString>,
    ) -> T {
        read.unwrap_or_else(|error| {
            self.unknown.insert(part, error.to_string());
            T::default()
        })
    }

    /// Adds the result of the separate queries for the followers' progress.
    pub fn set_followers(&mut self, read: Result<FollowerReading, impl ToString>) {
        if let Some(reading) = self.or_unknown(TopologyPart::Followers, read.map(Some)) {
            self.followers = Some(reading.followers.into());
            self.unreadable_members = reading.unreadable_members;
        }
    }

    /// Returns why the progress of some followers is unknown, apart from those on the member with
    /// the address `except`.
    pub fn follower_error(&self, except: Option<&String>) -> Option<&String> {
        let mut others =
            self.unreadable_members.iter().filter(|(address, _)| Some(*address) != except);
        self.unknown.get(&TopologyPart::Followers).or(others.next().map(|(_, error)| error))
    }

    /// The reason not to change a member now: another operation is running, or replicas are out of
    /// sync or moving.
    pub fn busy_reason(&self) -> Option<String> {
        self.busy_reason_ignoring_moves().or_else(|| self.moving.first().cloned())
    }

    /// Like [`Self::busy_reason`], but only for the reasons that end without help. No wait gives a
    /// leader to a group whose other members are down.
    pub fn temporary_busy_reason(&self) -> Option<String> {
        if self.members.values().all(|member| member.is_reachable()) {
            return self.busy_reason();
        }
        let syncing =
            self.out_of_sync.iter().filter(|entry| !self.offline_replicas.contains(*entry));
        self.busy.iter().chain(syncing).chain(&self.moving).next().cloned()
    }

    /// True if the database has a zone for the member at `address`.
    pub fn has_zone(&self, address: &str) -> bool {
        self.localities.get(address).is_some_and(|locality| locality.starts_with("zone="))
    }

    /// Like [`Self::busy_reason`], but ignores replica moves. Use it for changes that can start
    /// while region groups move.
    pub fn busy_reason_ignoring_moves(&self) -> Option<String> {
        let busy = self.busy.first();
        let busy = busy.map(|operation| {
            format!(
                "the database is busy with `{operation}` and accepts no other change until that \
                 finishes"
            )
        });
        busy.or_else(|| self.out_of_sync.iter().chain(&self.leaderless).next().cloned())
    }

    /// The highest replica count of any database, or 0 if no database has its own replica count.
    pub fn max_replicas(&self) -> u32 {
        self.databases.values().map(|database| database.replicas).max().unwrap_or(0)
    }

    /// Fills a statement's [`Parameter::MemberId`] placeholders with the members' current ids.
    ///
    /// # Errors
    /// The first member that the database does not list.
    pub fn with_ids(&self, statement: &Statement) -> Result<Statement, UnlistedMember> {
        let id = |parameter: &Parameter| match parameter {
            Parameter::MemberId(address) => Some(self.members.get(address)?.id.to_string()),
            Parameter::Secret(_) | Parameter::Password(_) | Parameter::Sensitive => None,
        };
        let filled = statement.filled(id);
        let unlisted = filled.parameters().find_map(|parameter| match parameter {
            Parameter::MemberId(address) => Some(UnlistedMember { address: address.clone() }),
            Parameter::Secret(_) | Parameter::Password(_) | Parameter::Sensitive => None,
        });
        unlisted.map_or(Ok(filled), Err)
    }

    /// The member at this address, if it is running. A read-only compute node counts as running,
    /// even if it holds replicas.
    ///
    /// # Errors
    /// The member is not listed, or is not running.
    pub fn running(&self, address: &str) -> Result<&TopologyMember, MemberUnavailable> {
        match self.members.get(address) {
            None => Err(UnlistedMember { address: address.to_owned() }.into()),
            Some(member) if member.state == MemberState::Running => Ok(member),
            Some(member)
                if member.state == MemberState::ReadOnly
                    && self.compute_members.contains(address) =>
            {
                Ok(member)
            }
            Some(member) => Err(MemberUnavailable::NotRunning {
                address: address.to_owned(),
                status: member.status.clone(),
            }),
        }
    }

    /// True if the cluster has a database of this name, ignoring case.
    pub fn has_database(&self, name: &str) -> bool {
        self.databases
            .keys()
            .chain(self.database_options.keys())
            .any(|other| other.eq_ignore_ascii_case(name))
    }

    pub fn all_running(&self) -> bool {
        self.members.values().all(|member| member.state == MemberState::Running)
    }

    /// True if the member at `address` is unreachable, or if it is running but the metadata voter
    /// at `address` is unreachable.
    pub fn is_unreachable(&self, address: &str) -> bool {
        let is_voter_reachable =
            self.voters.get(address).is_none_or(|voter| voter.state != MemberState::Unknown);
        self.members.get(address).is_some_and(|member| match member.state {
            MemberState::Unknown => true,
            MemberState::Running => !is_voter_reachable,
            MemberState::ReadOnly | MemberState::Leaving => false,
        })
    }

    /// Returns the address of another member that prevents the forced removal of the member at
    /// `lost`. That member is being removed, or it is down and may share a region group with `lost`.
    pub fn unavailable_peer(&self, lost: &str) -> Option<&String> {
        let member = self.members.get(lost)?;
        let may_share_group = |other: &str| {
            let Some(map) = &self.replicas else { return true };
            let groups = map.groups_on(lost);
            let is_complete = groups.len() as u64 >= member.regions;
            !is_complete || !groups.is_disjoint(&map.groups_on(other))
        };
        let is_obstacle = |address: &str, other: &TopologyMember| match other.state {
            MemberState::Running => false,
            MemberState::Leaving => true,
            MemberState::ReadOnly | MemberState::Unknown => {
                other.regions > 0 && may_share_group(address)
            }
        };
        let peer = self.members.iter().find(|(address, other)| {
            *address != lost && other.kind == member.kind && is_obstacle(address, other)
        });
        peer.map(|(address, _)| address)
    }

    /// Whether a member is listed under this short host name.
    pub fn lists_host(&self, name: &str) -> bool {
        self.on_host(name).is_some()
    }

    /// The address and the member that are listed under this short host name.
    pub fn on_host(&self, name: &str) -> Option<(&String, &TopologyMember)> {
        let qualified = || self.members.range(format!("{name}.")..).next();
        let found = self.members.get_key_value(name).or_else(qualified);
        found.filter(|(address, _)| host(address) == name)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} is not listed by the database", host(address))]
pub struct UnlistedMember {
    pub address: String,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MemberUnavailable {
    #[error(transparent)]
    Unlisted(#[from] UnlistedMember),
    #[error("{} is {status}", host(address))]
    NotRunning { address: String, status: String },
}

/// The short host name of a member's address. In Kubernetes, this is the pod name.
pub fn host(address: &str) -> &str {
    address.split('.').next().unwrap_or(address)
}

pub(crate) fn strip_port(endpoint: &str) -> &str {
    endpoint.rsplit_once(':').map_or(endpoint, |(address, _)| address)
}

/// The password with which tsinfra logged in. Unless it is `Declared`, the database's password
/// still has to be changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Login {
    /// The password that the stack specifies.
    #[default]
    Declared,
    /// The password from before the last password change, which the credentials Secret keeps.
    Previous,
    /// The vendor's default password, although the stack specifies another.
    #[serde(rename = "vendors")]
    VendorDefault,
}

impl Login {
    fn is_declared(&self) -> bool {
        *self == Self::Declared
    }
}

/// True if `some` of `all` voters or replicas form a quorum.
pub fn is_majority(some: usize, all: usize) -> bool {
    2 * some > all
}

/// How much of its group's log a follower and the leader have committed. Each reports its own index,
/// at a different moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FollowerProgress {
    pub group: i64,
    /// The address of the follower's member.
    pub address: String,
    pub index: i64,
    pub leader_index: i64,
    /// True if the database reports that the follower is still loading its data. Its index may
    /// stand still meanwhile (TDengine).
    pub is_restoring: bool,
    /// The address of the leader's member, if that leader does not serve yet. It first needs a
    /// follower to take its log (TDengine).
    pub waiting_leader: Option<String>,
}

/// The result of one query to each member for the progress of its replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FollowerReading {
    pub followers: Vec<FollowerProgress>,
    /// See [`Topology::unreadable_members`].
    pub unreadable_members: BTreeMap<String, String>,
}

/// A data region group and the members that hold a complete replica of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DataGroup {
    pub database: String,
    /// The addresses of the members that hold the group. Omits a member that is still receiving its
    /// first copy.
    pub holders: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObservedDatabase {
    pub replicas: u32,
    /// The number of region groups, or 0 if it is not reported.
    pub groups: u32,
    pub keep_days: Option<u32>,
    pub is_ready: bool,
    /// True if the database inherits the cluster's default replica count (KaiwuDB).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub inherits_replicas: bool,
    /// True for a relational database, false for a time-series database (KaiwuDB).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_relational: bool,
}

/// The zone constraints of one database (KaiwuDB).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DatabaseConstraints {
    /// The names of the pools that must hold none of the database's replicas.
    pub excluded: BTreeSet<String>,
    /// A zone of the database, or of one of its tables, with constraints that tsinfra did not set.
    pub foreign_zone: Option<String>,
    /// The number of the database's replicas on each member, by address. Read only if some database
    /// excludes a pool.
    pub holders: BTreeMap<String, u64>,
}

impl DatabaseConstraints {
    pub fn replicas_on(&self, addresses: &BTreeSet<String>) -> u64 {
        addresses.iter().filter_map(|address| self.holders.get(address)).sum()
    }
}

/// The sizes that determine when the database splits region groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupSizes {
    /// The default size in bytes above which a group is split.
    pub largest: u64,
    /// The total bytes of all replicas.
    pub stored: u64,
}
