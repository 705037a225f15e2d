//! Compares a plan's selection and impact with the record of its run.

use std::collections::BTreeSet;
use std::time::Duration;

use tsinfra::k8s::object::{Kind, ObjectKey};
use tsinfra::plan::impact::Impact;
use tsinfra::sandbox::SimCluster;

use super::site::{Applied, Audit, Command};
use super::stacks::NAMESPACE;

/// Schema regions and empty vgroups have a few kilobytes, which the databases do not always report.
const NEGLIGIBLE_BYTES: u64 = 16 << 20;

fn cluster_name(database: &str) -> &str {
    database.rsplit('/').next().unwrap()
}

pub(super) fn audit_writes(command: &Command, applied: &Applied) -> Audit {
    for (database, activity) in &applied.activity {
        let Some(write) = activity.writes.first() else { continue };
        let is_tier_change = matches!(command, Command::Target(address) if address.starts_with("storage."))
            && activity.writes.iter().all(|write| write.starts_with("PersistentVolume/"));
        if !command.names(cluster_name(database)) && !is_tier_change {
            return Err(format!("an unselected cluster got a write: {write}"));
        }
        if applied.halt.as_ref().is_some_and(|text| text.contains("Not applied")) {
            return Err(format!("\"Not applied\" follows a write: {write}"));
        }
    }
    Ok(())
}

pub(super) fn audit_plan(applied: &Applied) -> Audit {
    audit(&applied.plan.impact(), std::slice::from_ref(applied))
        .map_err(|finding| format!("the impact {finding}"))
}

/// Audits the first plan's estimate for the whole command.
pub(super) fn audit_estimate(all: &[Applied]) -> Audit {
    let estimate = all.first().and_then(|first| first.plan.follow_up.as_ref()?.estimate.as_ref());
    let Some(estimate) = estimate else { return Ok(()) };
    audit(&estimate.total, all).map_err(|finding| format!("the estimate {finding}"))
}

fn audit(impact: &Impact, all: &[Applied]) -> Audit {
    let mut restarted = Vec::new();
    let mut copied = 0;
    let mut deleted = BTreeSet::new();
    for Applied { plan, before, after, activity, .. } in all {
        deleted.extend(&volumes_with_data(before) - &existing_data(after));
        // A database without a write can only have continued its own work.
        for (database, activity) in
            activity.iter().filter(|(_, activity)| !activity.writes.is_empty())
        {
            let name = cluster_name(database);
            // A removed member exits, and the kubelet starts it again until its pod is deleted.
            let is_removed = |pod: &str| {
                let key = ObjectKey::namespaced(Kind::Pod, NAMESPACE, pod);
                let drain = format!("drain/{key}");
                // `vacate` gives a drained member's name to a new member, which has a new PVC.
                let claim = ObjectKey::namespaced(
                    Kind::PersistentVolumeClaim,
                    NAMESPACE,
                    format!("data-{pod}"),
                );
                let [old, new] =
                    [before, after].map(|world| Some(&world.get(&claim)?["metadata"]["uid"]));
                let has_left = after.get(&key).is_none() || old != new;
                has_left && plan.steps.keys().any(|id| id.to_string() == drain)
            };
            restarted.extend(
                activity.starts.iter().filter(|pod| is_ready(before, pod) && !is_removed(pod)),
            );
            // A new cluster has no clients and no data yet.
            if !before.databases.contains_key(database) {
                continue;
            }
            let has_downtime =
                impact.stopped.contains(name) || impact.downtime_seconds.contains_key(name);
            let service = ObjectKey::namespaced(Kind::Service, NAMESPACE, name);
            let has_lost_service = is_running(before, name)
                && before.get(&service).is_some()
                && after.get(&service).is_none();
            if (activity.had_outage && is_running(before, name) || has_lost_service)
                && !has_downtime
            {
                return Err(format!("omits an outage: {name}"));
            }
            let interrupts =
                has_downtime || impact.interrupting_restarts + impact.interrupting_moves > 0;
            if activity.had_write_gap && is_running(before, name) && !interrupts {
                return Err(format!("omits a write gap: {name}"));
            }
            if activity.rows_lost > 0 && impact.irreversible.is_none() {
                return Err(format!("omits lost rows: {name}"));
            }
            copied += activity.bytes_copied;
        }
    }
    if restarted.len() > impact.restarts {
        return Err(format!("omits restarts: {} reported, but {restarted:?}", impact.restarts));
    }
    if deleted.len() > impact.volumes_deleted {
        return Err(format!("omits deleted volumes: {deleted:?}"));
    }
    let margin = copied / 4 + NEGLIGIBLE_BYTES;
    let is_too_low = !impact.moves_more
        && impact.bytes_moved + margin < copied
        && !all.iter().any(copies_by_itself);
    let is_too_high =
        all.iter().all(|applied| applied.halt.is_none()) && impact.bytes_moved > copied + margin;
    if is_too_low || is_too_high {
        return Err(format!(
            "has wrong bytes: {} MiB reported, {} MiB copied",
            impact.bytes_moved >> 20,
            copied >> 20
        ));
    }
    Ok(())
}

/// True if a database would have copied data in the same time without the plan.
fn copies_by_itself(Applied { before, after, .. }: &Applied) -> bool {
    let mut control = before.clone();
    control.advance(Duration::from_millis(after.clock_ms - before.clock_ms));
    control.take_activity().values().any(|activity| activity.bytes_copied > 0)
}

pub(super) fn is_ready(world: &SimCluster, pod: &str) -> bool {
    let pod = world.get(&ObjectKey::namespaced(Kind::Pod, NAMESPACE, pod));
    pod.is_some_and(|pod| {
        pod["status"]["containerStatuses"][0]["ready"] == true
            && pod["metadata"]["deletionTimestamp"].is_null()
    })
}

pub(super) fn is_running(world: &SimCluster, cluster: &str) -> bool {
    world
        .databases
        .get(&format!("{NAMESPACE}/{cluster}"))
        .is_some_and(|database| database.census().is_available)
}

/// Returns the CSI volumes that a PVC has used.
fn volumes_with_data(world: &SimCluster) -> BTreeSet<String> {
    let volumes = world.of_kind(Kind::PersistentVolume);
    let used = volumes.filter(|(_, volume)| {
        volume["spec"]["csi"].is_object() && volume["status"]["phase"] != "Available"
    });
    used.map(|(key, _)| key.name.clone()).collect()
}

fn existing_data(world: &SimCluster) -> BTreeSet<String> {
    world.keys_of(Kind::PersistentVolume).into_iter().map(|key| key.name).collect()
}
