//! The snode that streams need, and the preparation for the stream engine of 3.3.7.0.
//!
//! From 3.3.7.0, every stream needs an snode. Earlier releases need one for a stream on a database
//! with several replicas (`mndCheckForSnode` in `mndStreamUtil.c` at 80e229ce). `DROP SNODE`
//! deletes the snode's directory before it responds (`dmProcessDropNodeReq` in `dmEnv.c` at 80e229ce).

use std::collections::BTreeSet;

use super::backup::sql;
use super::releases::is_at_least;
use super::shows::{SNODES, STREAM_TASKS, STREAMS, TSMAS};
use crate::database_change::{DatabaseChange, DatabaseCondition};
use crate::engine::{ResponseError, Topology, Unsupported, UpgradeError, host};
use crate::rows::Rows;
use crate::statement::{Answer, QuerySpec, Recipient, Statement};
use crate::topology::{StreamObjects, TopologyPart, strip_port};

/// The first release of the new stream engine. It fails to start on the old engine's objects
/// ("Compatibility Notes" in `docs/en/14-reference/03-taos-sql/41-stream.md` at 0121d29b).
const NEW_ENGINE: &str = "3.3.7.0";

/// The first release that has `ins_tsmas`.
const FIRST_WITH_TSMAS: &str = "3.3.0.0";

/// The states of a task that does not run. The stream itself stays `ready` (recorded).
const STOPPED_STATES: [&str; 2] = ["stop", "uninit"];

/// The most statements that one refusal prints.
const PRINTED_MAX: usize = 10;

/// The part of the preparation that no query can check.
const CLEAN_UP: &str = "drop the result tables of all former streams, and delete \
                        /var/lib/taos/backup/checkpoint in every pod";

/// Returns the queries for the snodes, and in the old engine for the streams, TSMAs and tasks.
pub(super) fn queries(version: &str) -> &'static [QuerySpec] {
    if is_at_least(version, NEW_ENGINE) {
        &[SNODES]
    } else if is_at_least(version, FIRST_WITH_TSMAS) {
        &[SNODES, STREAMS, TSMAS, STREAM_TASKS]
    } else {
        &[SNODES, STREAMS]
    }
}

/// Parses the responses to [`queries`], in order.
pub(super) fn read(version: &str, responses: &[Answer]) -> Result<StreamObjects, ResponseError> {
    let rows = |at: usize| {
        queries(version).get(at).map(|query| Rows::new(*query, responses.get(at))).transpose()
    };
    let (mut drops, mut tsma_streams) = (Vec::new(), BTreeSet::new());
    if let Some(tsmas) = rows(2)? {
        let names = tsmas.strings("db_name")?.into_iter().zip(tsmas.strings("tsma_name")?);
        drops.extend(
            names.map(|(database, name)| format!("DROP TSMA {}", sql::path(database, name))),
        );
        tsma_streams.extend(tsmas.strings("stream_name")?);
    }
    if let Some(streams) = rows(1)? {
        // `DROP TSMA` also drops the stream that computes the TSMA.
        let names = streams.strings("stream_name")?.into_iter();
        let own = names.filter(|name| !tsma_streams.contains(name));
        drops.extend(own.map(|name| format!("DROP STREAM {}", sql::identifier(name))));
    }
    let snodes = Rows::new(SNODES, responses.first())?;
    let endpoints = snodes.strings("endpoint")?.into_iter();
    let snodes = endpoints.map(|endpoint| strip_port(endpoint).to_owned()).collect();

    let mut objects = StreamObjects { snodes, drops, ..StreamObjects::default() };
    if let Some(tasks) = rows(3)? {
        read_tasks(&tasks, &mut objects)?;
    }
    Ok(objects)
}

fn read_tasks(tasks: &Rows<'_>, objects: &mut StreamObjects) -> Result<(), ResponseError> {
    let names = tasks.strings("stream_name")?;
    let places = tasks.strings("node_type")?;
    let states = tasks.strings("status")?;

    for ((name, place), state) in names.into_iter().zip(places).zip(states) {
        let is_on_snode = place == "snode";
        if is_on_snode {
            objects.on_snode.insert(name.to_owned());
        }
        // The task of a dropped snode keeps its last state.
        if STOPPED_STATES.contains(&state) || is_on_snode && objects.snodes.is_empty() {
            objects.stopped.insert(name.to_owned());
        }
    }
    Ok(())
}

/// Checks that the removal of the member at `address` stops no stream.
///
/// A task does not move to another snode. Neither a restart, `RESUME STREAM` nor `RESET STREAM`
/// made such a stream compute again (recorded on 3.3.6.6).
pub(super) fn check_removal(topology: &Topology, address: &str) -> Result<(), Unsupported> {
    if let Some(error) = topology.unknown.get(&TopologyPart::Streams) {
        return Err(Unsupported::new(
            format!(
                "an snode must be dropped before its dnode, but the snodes are unknown: {error}"
            ),
            "fix the cause of the failed query, then plan again",
        ));
    }
    let Some(streams) = &topology.streams else { return Ok(()) };
    if !streams.snodes.contains(address) || streams.on_snode.is_empty() {
        return Ok(());
    }

    let names = streams.on_snode.iter().take(PRINTED_MAX).map(|name| sql::identifier(name));
    Err(Unsupported::new(
        format!(
            "{} has the snode, and these streams would stop permanently without it: {}",
            host(address),
            Vec::from_iter(names).join(", ")
        ),
        "save their definitions from `SHOW STREAMS`, and drop them. Create them again after the \
         next apply has created a new snode",
    ))
}

/// Returns the change that gives a cluster without an snode one on the seed node, which no
/// scale-in removes.
///
/// A change waits for an idle cluster. While a member is down, the snode is therefore created only
/// along with other changes, so that it never delays a repair.
pub(super) fn pending_change(
    seed: &str,
    topology: &Topology,
    has_other_changes: bool,
) -> Option<DatabaseChange> {
    let is_missing = topology.streams.as_ref()?.snodes.is_empty();
    let can_create =
        topology.running(seed).is_ok() && (has_other_changes || topology.all_running());
    let reason = "the cluster has no snode, and `CREATE STREAM` needs one";
    (is_missing && can_create).then(|| create_snode(seed, reason.to_owned()))
}

/// Returns the changes that drop the snode of the member at `address`, if it has one.
pub(super) fn vacate_snode(
    seed: &str,
    topology: &Topology,
    address: &str,
    reason: String,
) -> Vec<DatabaseChange> {
    let Some(StreamObjects { snodes, .. }) = &topology.streams else { return Vec::new() };
    if !snodes.contains(address) {
        return Vec::new();
    }

    // The new engine's streams need an snode at all times. The old engine allows only one
    // (`mndProcessCreateSnodeReq` in `mndSnode.c` at 80e229ce), so the next plan creates it.
    let mut changes = Vec::new();
    if is_at_least(&topology.version, NEW_ENGINE) && snodes.len() == 1 {
        let reason = format!("{} has the only snode, and is being removed", host(address));
        changes.push(create_snode(seed, reason));
    }
    changes.push(drop_snode(address, reason));
    changes
}

fn create_snode(address: &str, reason: String) -> DatabaseChange {
    let name = host(address);
    DatabaseChange {
        name: format!("snode/{name}"),
        title: format!("create an snode on dnode {name}: `CREATE SNODE ON DNODE`"),
        reason,
        member: Some(address.to_owned()),
        statement: Some(on_own_dnode("CREATE SNODE ON DNODE ", address)),
        condition: DatabaseCondition::HasSnode { address: address.to_owned() },
    }
}

fn drop_snode(address: &str, reason: String) -> DatabaseChange {
    let name = host(address);
    DatabaseChange {
        name: format!("snode/{name}/drop"),
        title: format!("drop the snode on dnode {name}: `DROP SNODE ON DNODE`"),
        reason,
        member: Some(address.to_owned()),
        statement: Some(on_own_dnode("DROP SNODE ON DNODE ", address)),
        condition: DatabaseCondition::NoSnode { address: address.to_owned() },
    }
}

/// Builds a statement that the dnode itself receives, because a cluster may have no other.
fn on_own_dnode(text: &str, address: &str) -> Statement {
    Statement { recipient: Recipient::Subject, ..Statement::long_running(text).member_id(address) }
}

fn replaces_engine(from: &str, to: &str) -> bool {
    !from.is_empty() && !is_at_least(from, NEW_ENGINE) && is_at_least(to, NEW_ENGINE)
}

/// Returns the changes that drop the old engine's snodes before an upgrade to the new engine.
pub(super) fn upgrade_preparation(to: &str, topology: &Topology) -> Vec<DatabaseChange> {
    let streams = topology.streams.iter().filter(|_| replaces_engine(&topology.version, to));
    let reason = format!("TDengine {to} fails to start with an snode of {}", topology.version);
    let snodes = streams.flat_map(|streams| &streams.snodes);
    snodes.map(|address| drop_snode(address, reason.clone())).collect()
}

/// Checks that an upgrade to the new stream engine finds no streams or TSMAs of the old engine.
pub(super) fn check_upgrade(
    from: &str,
    to: &str,
    topology: Option<&Topology>,
) -> Result<(), UpgradeError> {
    if !replaces_engine(from, to) {
        return Ok(());
    }
    let hazard =
        format!("TDengine {to} fails to start if a stream, a TSMA or an snode of {from} exists");
    let Some(topology) = topology else {
        return Err(UpgradeError::NeedsPreparation(Unsupported::new(
            format!("{hazard}, and tsinfra cannot query the database for them"),
            format!("start the cluster with version {from} first, and upgrade while it responds"),
        )));
    };
    let Some(StreamObjects { drops, .. }) = &topology.streams else {
        let error = topology.unknown.get(&TopologyPart::Streams);
        return Err(UpgradeError::Impossible(Unsupported::new(
            format!("{hazard}, and {}", error.map_or("they are unknown", String::as_str)),
            "fix the cause of the failed query, then plan again",
        )));
    };
    if drops.is_empty() {
        return Ok(());
    }
    let printed = drops[..drops.len().min(PRINTED_MAX)].join("; ");
    let rest = if drops.len() > PRINTED_MAX { " The next plan lists more." } else { "" };
    Err(UpgradeError::Impossible(Unsupported::new(
        format!("{hazard}, and the cluster still has streams or TSMAs"),
        format!(
            "save the definitions of any streams and TSMAs, which you must create again after the \
             upgrade. Run these statements: {printed};{rest} Then {CLEAN_UP}, and plan again"
        ),
    )))
}

/// Warns about the rest of the preparation, once [`check_upgrade`] passes.
pub(super) fn upgrade_warning(to: &str, topology: &Topology) -> Option<String> {
    let is_clear = topology.streams.as_ref()?.drops.is_empty();
    (is_clear && replaces_engine(&topology.version, to)).then(|| {
        format!(
            "TDengine {NEW_ENGINE} replaces the stream engine. The cluster has no streams or \
             TSMAs, and must get none before the upgrade. If it ever had any, first {CLEAN_UP}. \
             Otherwise taosd fails to start."
        )
    })
}
