//! The lines and JSON fields of `status` about replication and pending restarts.

use db_engine::topology::{FollowerProgress, host};
use serde_json::{Value, json};
use tsinfra_model::diagnosis::replica::ReplicaDiagnosis;
use tsinfra_model::wording::summarize_names;
use tsinfra_planning::advice::replication::{Lag, ReplicationHealth};

use super::text::{escape_untrusted, paragraph};

/// Formats the replication lag, unclean stops and pending restarts that `status` prints below a
/// cluster's table.
pub(super) fn text(health: &ReplicationHealth<'_>) -> String {
    let mut lines: Vec<String> = health.lag.iter().flat_map(lag).collect();
    if !health.unclean_stops.is_empty() {
        lines.push(format!(
            "May be missing rows until repaired: {}",
            health.unclean_stops.join(", ")
        ));
    }
    if !health.pending_restart.is_empty() {
        let names = summarize_names(&health.pending_restart);
        lines.push(format!(
            "Pending restart: {names} (run `tsinfra restart` to roll out the new pod template)"
        ));
    }
    lines.iter().map(|line| paragraph(&escape_untrusted(line), "  ", "    ")).collect()
}

fn lag(lag: &Lag) -> Vec<String> {
    let unmetered: Vec<&str> = lag.unmetered.iter().map(String::as_str).collect();
    let mut parts: Vec<String> = lag.unknown.first().cloned().into_iter().collect();
    if !unmetered.is_empty() {
        parts.push(format!("unknown (no metrics from {})", summarize_names(&unmetered)));
    }
    match &lag.largest {
        Some((0, _)) if parts.is_empty() => parts.push("none".to_owned()),
        Some((0, _)) | None => {}
        Some((_, link)) => parts.insert(0, link.clone()),
    }
    let stalled = lag.stalled.first().map(|link| format!("Replication is stalled: {link}"));
    let scope = if lag.omits_member { " between the running members" } else { "" };
    [format!("Replication lag{scope}: {}", parts.join("; "))].into_iter().chain(stalled).collect()
}

/// Returns a cluster's `replication` JSON field. `max_lag` is null unless the lag of every
/// replication link is known.
pub(super) fn json(lag: Option<&Lag>) -> Value {
    json!(lag.map(|lag| {
        let is_known = lag.unknown.is_empty() && lag.unmetered.is_empty();
        json!({
            "max_lag": lag.largest.as_ref().filter(|_| is_known).map(|(requests, _)| requests),
            "stalled": lag.stalled,
            "unknown": lag.unknown,
            "without_metrics": lag.unmetered,
        })
    }))
}

/// Formats the progress of a cluster's followers. `term` is the engine's word for a group.
pub(super) fn followers_text(diagnosis: ReplicaDiagnosis<'_>, term: &str) -> String {
    let state = match diagnosis {
        ReplicaDiagnosis::NoFollowers => return String::new(),
        ReplicaDiagnosis::Unchecked => {
            "unchecked (tsinfra reads no log indexes from this release)".to_owned()
        }
        ReplicaDiagnosis::Current => "all running followers are current".to_owned(),
        ReplicaDiagnosis::Lagging(lagging) => {
            summarize_names(&Vec::from_iter(lagging.describe(term).iter().map(String::as_str)))
        }
    };
    paragraph(&escape_untrusted(&format!("Replica progress: {state}")), "  ", "    ")
}

/// Returns a cluster's `followers` JSON field, which is null unless their progress was checked.
pub(super) fn followers_json(diagnosis: ReplicaDiagnosis<'_>) -> Value {
    let entry = |follower: &FollowerProgress| {
        json!({
            "group": follower.group,
            "member": host(&follower.address),
            "index": follower.index,
            "leader_index": follower.leader_index,
        })
    };
    match diagnosis {
        ReplicaDiagnosis::NoFollowers | ReplicaDiagnosis::Unchecked => Value::Null,
        ReplicaDiagnosis::Current => json!({ "stuck": [], "catching_up": [] }),
        ReplicaDiagnosis::Lagging(lagging) => json!({
            "stuck": Value::from_iter(lagging.stuck.iter().map(entry)),
            "catching_up": Value::from_iter(lagging.catching_up.iter().map(entry)),
        }),
    }
}
