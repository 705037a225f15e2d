//! Formats `status`: each member's state in Kubernetes and in the database, side by side.

pub mod history;
pub mod tolerance;
pub mod unattended;

use std::collections::BTreeSet;

use comfy_table::{Table, presets};
use db_engine::cluster::VolumeContent;
use db_engine::drivers::driver;
use db_engine::engine::{EngineTerms, Topology, host};
use serde_json::{Value, json};
use tsinfra_execution::apply::pods;
use tsinfra_model::k8s::object::{Kind, LABEL_STACK, ObjectKey};
use tsinfra_model::lock::StackLock;
use tsinfra_model::names;
use tsinfra_model::observed::shutdown::Shutdown;
use tsinfra_model::observed::{
    DatabaseView, LiveObject, Observed, {self},
};
use tsinfra_model::plan::colocation;
use tsinfra_model::plan::region_impact::leaders::LeaderCounts;
use tsinfra_model::stack::Stack;
use tsinfra_model::wording::{capitalized, count};
use tsinfra_planning::desired::{Desired, DesiredCluster, DesiredPool, interference_warnings};

use super::outcome::held_by;
use super::replication;
use super::sections::leaders;
use super::text::{MAX_DISPLAYED_CHARS, escape_untrusted, truncate, wrap};
use crate::advice::replication::health;
use crate::advice::tolerance::deployment::Deployment;
use crate::advice::{
    Advice, {self},
};

/// The JSON value of `pod` for a member without a pod. Scripts compare it, so it must not change.
const NO_POD: &str = "not there";

/// The maximum width of the POD column in the `status` table. A longer pod status is printed below the table.
const POD_WIDTH: usize = 20;

/// The maximum number of characters in a table cell, equal to the length limit of an RFC 1123 label.
const CELL_MAX: usize = 63;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberRow {
    pub name: String,
    /// The member's type, such as `DataNode`.
    pub title: String,
    /// `ready`, or the reason why the pod is not ready.
    pub pod: String,
    pub node: String,
    /// The phase and the size of the member's PVCs.
    pub claim: String,
    /// The member's ID and status in the database, such as `3 Running`.
    pub database: String,
    /// The number of region replicas on the member.
    pub regions: String,
}

/// Returns a `status` row for each database node of a cluster: first by pool, then the nodes that no declared pool covers.
pub fn members(stack: &Stack, cluster: &DesiredCluster, observed: &Observed) -> Vec<MemberRow> {
    let mut members: Vec<MemberRow> =
        cluster.pools.iter().flat_map(|pool| pool_rows(cluster, pool, observed)).collect();
    let name = &cluster.database.cluster;
    let pods = observed
        .objects
        .of_cluster(name)
        .filter(|(key, pod)| key.kind == Kind::Pod && pod.label(LABEL_STACK) == Some(&stack.name));
    let mut others: BTreeSet<String> = pods.map(|(key, _)| key.name.clone()).collect();
    let topology = match observed.databases.get(name) {
        Some(DatabaseView::Available(topology)) => Some(topology),
        _ => None,
    };
    let listed = topology.into_iter().flat_map(|topology| topology.members.keys());
    others.extend(listed.map(|address| host(address).to_owned()));
    for member in &members {
        others.remove(&member.name);
    }
    let kind = |name: &str| Some(topology?.on_host(name)?.1.kind.clone());
    members.extend(others.into_iter().map(|pod| {
        let title = kind(&pod).unwrap_or_else(|| "-".to_owned());
        pod_row(cluster, ObjectKey::namespaced(Kind::Pod, &stack.namespace, pod), title, observed)
    }));
    members
}

/// Returns a `status` row for each pod that a pool declares, and for each existing pod beyond the declared number.
fn pool_rows(cluster: &DesiredCluster, pool: &DesiredPool, observed: &Observed) -> Vec<MemberRow> {
    let existing = observed.pods_of(&pool.stateful_set).filter_map(|(key, _)| names::ordinal(key));
    // Do not iterate up to the highest ordinal, because a stray pod may have any number.
    let ordinals: BTreeSet<u32> = existing.chain(0..pool.replicas()).collect();
    ordinals.into_iter().map(|n| member(cluster, pool, n, observed)).collect()
}

fn member(
    cluster: &DesiredCluster,
    pool: &DesiredPool,
    ordinal: u32,
    observed: &Observed,
) -> MemberRow {
    pod_row(cluster, names::pod(&pool.stateful_set, ordinal), pool.title.to_owned(), observed)
}

fn pod_row(
    cluster: &DesiredCluster,
    key: ObjectKey,
    title: String,
    observed: &Observed,
) -> MemberRow {
    let name = key.name.clone();
    let live = observed.objects.get(&key);
    let pod = match live {
        None => NO_POD.to_owned(),
        Some(pod) => match pods::why_pod_not_ready(&key, pod, observed) {
            None => "ready".to_owned(),
            Some((_, why)) => {
                why.trim_start_matches(&name).trim_start_matches([':', ' ']).to_owned()
            }
        },
    };
    let node = live.and_then(|pod| pod.as_pod().node_name()).unwrap_or("-").to_owned();
    let (database, regions) = database_cells(cluster, &name, observed);
    let member = names::set_of_pod(&key).zip(names::ordinal(&key));
    let member = member.map(|(set, ordinal)| observed.member(&cluster.database.cluster, &set, ordinal));
    let claim = claims(observed, member.as_ref());
    MemberRow { claim, name, title, pod, node, database, regions }
}

/// Formats the phase and size of a member's PVCs. The phase of an additional PVC is shown only if it differs from the
/// data PVC's.
fn claims(observed: &Observed, member: Option<&observed::Member<'_>>) -> String {
    let Some(member) = member else { return "-".to_owned() };
    let names = observed.names();
    let find_claim = |content| {
        let mut claims = member.claims.iter();
        let found = claims.find(|(claim, _)| names.content_of_claim(claim) == Some(content));
        found.map(|(_, live)| *live)
    };
    let phase = |claim: &LiveObject| {
        if claim.is_terminating() || observed.terminating_volume(claim).is_some() {
            "Terminating".to_owned()
        } else {
            claim.as_claim().phase().unwrap_or("?").to_owned()
        }
    };
    let size = |claim: &LiveObject| claim.as_claim().request().unwrap_or("?").to_owned();
    let data = find_claim(VolumeContent::Data);
    let data_cell =
        data.map_or("-".to_owned(), |claim| format!("{} {}", phase(claim), size(claim)));
    let additional = VolumeContent::SEPARABLE
        .into_iter()
        .filter_map(|content| Some((content, find_claim(content)?)));
    let additional = additional.map(|(content, claim)| {
        if data.map(phase) == Some(phase(claim)) {
            format!(", {} {}", content.as_str(), size(claim))
        } else {
            format!(", {} {} {}", content.as_str(), phase(claim), size(claim))
        }
    });
    std::iter::once(data_cell).chain(additional).collect()
}

fn database_cells(cluster: &DesiredCluster, pod: &str, observed: &Observed) -> (String, String) {
    let unknown = || ("?".to_owned(), "?".to_owned());
    match observed.databases.get(&cluster.database.cluster) {
        Some(DatabaseView::Available(topology)) => match topology.on_host(pod) {
            Some((_, member)) => {
                (format!("{} {}", member.id, member.status), member.regions.to_string())
            }
            None => ("not listed".to_owned(), "-".to_owned()),
        },
        _ => unknown(),
    }
}

fn id_in_state<'a>(cluster: &str, observed: &'a Observed) -> Option<&'a str> {
    let cluster_state = observed.inventory.as_ref()?.clusters.get(cluster)?;
    (!cluster_state.cluster_id.is_empty()).then_some(cluster_state.cluster_id.as_str())
}

/// Summarizes a database's version and ID in one line, or explains why they are unknown.
pub fn database_line(cluster: &DesiredCluster, observed: &Observed) -> String {
    match observed.databases.get(&cluster.database.cluster) {
        _ if shutdown(cluster, observed) == Some(Shutdown::Complete) => {
            "stopped. To start the cluster, run `tsinfra start`".to_owned()
        }
        _ if shutdown(cluster, observed).is_some() => "partly stopped".to_owned(),
        Some(DatabaseView::Available(topology)) => {
            let line = format!("version {}, id {}", topology.version, topology.cluster_id);
            match id_in_state(&cluster.database.cluster, observed) {
                Some(id) if id != topology.cluster_id => {
                    format!(
                        "{line}, but the expected id is {id}: a different database is responding"
                    )
                }
                _ => line,
            }
        }
        Some(DatabaseView::Unreachable { why }) => {
            let is_stuck = observed
                .is_leader_hung(&cluster.database, cluster.pools.iter().map(|pool| &pool.stateful_set));
            let more = if is_stuck {
                ". The leader appears to be hung; run `tsinfra apply` to restart it"
            } else {
                ""
            };
            format!("the database does not respond: {why}{more}")
        }
        Some(DatabaseView::Absent) | None => "no ready member to query".to_owned(),
    }
}

fn shutdown(cluster: &DesiredCluster, observed: &Observed) -> Option<Shutdown> {
    observed.shutdown(cluster.database.labels.get(LABEL_STACK)?, &cluster.database.cluster)
}

fn lock(stack: &Stack, observed: &Observed) -> Option<StackLock> {
    StackLock::from_lease(observed.objects.get(&StackLock::key(&stack.namespace, &stack.name))?)
}

/// Formats the `status` lines about a database's quorum members, query nodes, leaders per node and operations in progress.
fn topology_lines(topology: &Topology, words: &EngineTerms) -> String {
    let voters = topology.voters.iter();
    let voters: Vec<String> =
        voters.map(|(address, voter)| format!("{} is {}", host(address), voter.status)).collect();
    let queriers: Vec<&str> =
        topology.compute_members.iter().map(|address| host(address)).collect();
    let all = [
        (words.voter, voters.join("; ")),
        (words.compute_member.unwrap_or_default(), queriers.join(", ")),
    ];
    let roles = all.into_iter().filter(|(_, names)| !names.is_empty());
    let roles = roles.map(|(what, names)| format!("{}s: {names}", capitalized(what)));
    let reasons = topology.busy.len()
        + topology.moving.len()
        + topology.out_of_sync.len()
        + topology.leaderless.len();
    let more = if reasons > 1 { format!(" (and {} more)", reasons - 1) } else { String::new() };
    let lines = roles
        .chain(
            LeaderCounts::from_topology(topology)
                .map(|counts| leaders::line(&counts, &capitalized(words.id_prefix))),
        )
        .chain(topology.busy_reason().map(|why| format!("Not stable: {why}{more}")));
    lines.map(|line| wrap(&escape_untrusted(&line), "  ", "    ") + "\n").collect()
}

/// Formats warnings about replica groups that have all replicas on one Kubernetes node or all replicas in one zone.
fn colocated(counts: [usize; 2], words: &EngineTerms) -> String {
    let places = counts.into_iter().zip(["on one Kubernetes node", "in one zone"]);
    let lines = places.filter(|(groups, _)| *groups > 0).map(|(groups, place)| {
        let (groups, have) = (count(groups, words.group), if groups == 1 { "has" } else { "have" });
        format!("Warning: risk of downtime or data loss. {groups} {have} all replicas {place}.")
    });
    lines.map(|line| wrap(&line, "  ", "    ") + "\n").collect()
}

/// Formats the next command that `status` recommends, with the reason. The command has its own line for easy copying.
pub fn next(advice: &Advice) -> String {
    let Advice { why, command } = advice;
    let command = escape_untrusted(&truncate(command, MAX_DISPLAYED_CHARS));
    format!("\n{}\n  {command}\n", wrap(why, "Next: ", "      "))
}

pub fn next_json(advice: Option<&Advice>) -> Value {
    json!(advice.map(|advice| json!({ "why": advice.why, "command": advice.command })))
}

pub fn text(stack: &Stack, desired: &Desired, observed: &Observed) -> String {
    let mut text = format!("Stack `{}` in namespace `{}`\n", stack.name, stack.namespace);
    text.push_str(&lock(stack, observed).map_or_else(String::new, |lock| held_by(&lock)));
    for (name, cluster) in &desired.clusters {
        let engine = cluster.database.engine;
        let current_address = stack.cluster_address(name);
        let (name, line) = (current_address.name(), database_line(cluster, observed));
        let line = format!("Cluster `{name}` ({engine}): {line}");
        text.push_str(&format!("\n{}\n\n", wrap(&line, "", "  ")));
        let held = format!("{}S", driver(engine).info().terms.shard.to_uppercase());
        let mut table = Table::new();
        table.load_style(presets::NOTHING);
        table.set_header(["MEMBER", "ROLE", "POD", "NODE", "PVC", "DATABASE", &held]);
        let mut reasons = String::new();
        let absent = if shutdown(cluster, observed).is_some() { "stopped" } else { "missing" };
        for member in members(stack, cluster, observed) {
            let MemberRow { name, title, pod, node, claim, database, regions } = member;
            let pod = if pod == NO_POD {
                absent.to_owned()
            } else if pod.chars().count() > POD_WIDTH {
                reasons.push_str(&wrap(&format!("{name}: {pod}"), "  ", "    "));
                reasons.push('\n');
                "see below".to_owned()
            } else {
                pod
            };
            let row = [name, title, pod, node, claim, database, regions];
            table.add_row(row.map(|cell| escape_untrusted(&truncate(&cell, CELL_MAX))));
        }
        for line in table.lines() {
            text.push_str(line.trim_end());
            text.push('\n');
        }
        if let Some(DatabaseView::Available(topology)) =
            observed.databases.get(&cluster.database.cluster)
        {
            reasons.push_str(&topology_lines(topology, driver(engine).info().terms));
            let counts = colocation::colocated_groups(observed, &stack.namespace, topology);
            reasons.push_str(&colocated(counts, driver(engine).info().terms));
        }
        reasons.push_str(&replication::text(&health(desired, cluster, observed)));
        let spread = stack.clusters.get(&cluster.database.cluster).and_then(|declared| declared.spread);
        let deployment = Deployment::observe(observed, &cluster.database);
        reasons.extend(deployment.map(|deployment| tolerance::text(&deployment, spread)));
        reasons.push_str(&super::backups::status(stack, observed, &cluster.database.cluster));
        if !reasons.is_empty() {
            text.push('\n');
            text.push_str(&reasons);
        }
    }
    for warning in advice::warnings(stack, observed) {
        text.push_str(&format!("\n{}\n", wrap(&warning, "Warning: ", "      ")));
    }
    text + &notes(&interference_warnings(stack, desired, observed))
}

pub fn notes(notes: &[String]) -> String {
    notes.iter().map(|note| ["\n", &wrap(note, "Note: ", "      "), "\n"].concat()).collect()
}

pub fn json(stack: &Stack, desired: &Desired, observed: &Observed) -> Value {
    let clusters = desired.clusters.iter().map(|(name, cluster)| {
        let members: Vec<Value> = members(stack, cluster, observed)
            .into_iter()
            .map(|member| {
                json!({
                    "name": member.name,
                    "runs": member.title,
                    "pod": member.pod,
                    "node": member.node,
                    "claim": member.claim,
                    "database": member.database,
                    "regions": member.regions,
                })
            })
            .collect();
        let (view, health) = (observed.databases.get(name), health(desired, cluster, observed));
        let spread = stack.clusters.get(name).and_then(|declared| declared.spread);
        let deployment = Deployment::observe(observed, &cluster.database);
        (
            stack.cluster_address(name).name().to_owned(),
            json!({
                "members": members, "database": view, "id_on_record": id_in_state(name, observed),
                "replication": replication::json(health.lag.as_ref()),
                "shutdown": shutdown(cluster, observed),
                "unclean_stops": health.unclean_stops,
                "pending_restart": health.pending_restart,
                "failure_tolerance": deployment.map(|deployment| tolerance::json(&deployment, spread)),
            }),
        )
    });
    json!({
        "format_version": super::json::FORMAT_VERSION,
        "stack": stack.name,
        "namespace": stack.namespace,
        "lock": lock(stack, observed).as_ref().map(super::json::lock),
        "clusters": clusters.collect::<serde_json::Map<String, Value>>(),
        "notes": interference_warnings(stack, desired, observed),
        "backups": super::backups::status_json(stack, observed),
        "warnings": advice::warnings(stack, observed),
    })
}
