//! The migration of the seed pool from one saved plan, compared with that plan's bounds.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::Value;

use super::Run;
use crate::Error;
use crate::deployment::SAVED_PLAN;
use crate::stacks::NEW_SEED_POOL;

/// A single write can take this long on a busy cluster, without any interruption.
const SLOW_WRITE: Duration = Duration::from_secs(5);

const POD_POLL: Duration = Duration::from_secs(1);

/// The UIDs that each pod name has had.
type Incarnations = BTreeMap<String, BTreeSet<String>>;

impl Run<'_> {
    pub(super) async fn migrate_seed_pool(&mut self) -> Result<(), Error> {
        let old_pool = self.deployment.seed_pool();
        self.deployment.reshape(|shape| shape.has_new_seed_pool = true)?;
        self.deployment.tsinfra("plan").await?;
        let saved = self.deployment.quietly(&format!("plan --json --out {SAVED_PLAN}")).await?;
        let reviewed: Value = serde_json::from_str(&saved)?;

        let pods = RefCell::new(Incarnations::new());
        self.ledger.borrow_mut().longest_gap = Duration::ZERO;
        let finish = format!("apply {SAVED_PLAN} --finish --json");
        self.record_pods(&pods).await?;
        let events = tokio::select! {
            events = self.while_writing(&finish) => events?,
            error = self.watch_pods(&pods) => return Err(error),
        };
        self.record_pods(&pods).await?;

        let restarts = check_restarts(&reviewed, &pods.take())?;
        let bytes = check_bytes(&reviewed, &events)?;
        let gap = self.ledger.borrow().longest_gap;
        check_gap(&reviewed, gap)?;
        println!("{restarts} restarts, {bytes} bytes of moves, longest write gap {gap:.0?}");

        let remaining = self.deployment.members_of(old_pool).await?;
        if !remaining.is_empty() || self.deployment.members_of(NEW_SEED_POOL).await?.is_empty() {
            return Err("the members are not in the new pool".into());
        }
        self.deployment.check_health().await?;
        self.compare().await?;
        self.crash().await
    }

    async fn record_pods(&self, pods: &RefCell<Incarnations>) -> Result<(), Error> {
        for (key, pod) in self.deployment.members().await? {
            pods.borrow_mut().entry(key.name).or_default().insert(pod.uid().to_owned());
        }
        Ok(())
    }

    /// Returns only if the pods cannot be listed.
    async fn watch_pods(&self, pods: &RefCell<Incarnations>) -> Error {
        // The running command holds the sandbox's file, and its pods exist for no real time.
        if self.deployment.client().is_none() {
            return std::future::pending().await;
        }

        loop {
            if let Err(error) = self.record_pods(pods).await {
                return error;
            }
            tokio::time::sleep(POD_POLL).await;
        }
    }
}

/// Returns the number of pods that were deleted and created again.
fn check_restarts(reviewed: &Value, pods: &Incarnations) -> Result<u64, Error> {
    let mut total = 0;
    for (name, uids) in pods {
        let restarts = uids.len() as u64 - 1;
        let approved = reviewed["follow_up"]["bounds"]["restarts"][name].as_u64().unwrap_or(0);
        if restarts > approved {
            return Err(format!("{name} restarted {restarts} times, not {approved}").into());
        }
        total += restarts;
    }
    Ok(total)
}

/// Returns the bytes that the applied stages have moved, by the sizes that the database reported.
fn check_bytes(reviewed: &Value, events: &str) -> Result<u64, Error> {
    let events = Vec::from_iter(events.lines().flat_map(serde_json::from_str::<Value>));
    let stages = events.iter().map(|event| &event["plan"]);
    let sizes = Vec::from_iter(stages.filter_map(|plan| plan["impact"]["bytes_moved"].as_u64()));
    if sizes.len() < 2 {
        return Err("the migration has not run in stages".into());
    }

    let moved = sizes.iter().sum();
    match reviewed["follow_up"]["bounds"]["bytes_moved"].as_u64() {
        Some(limit) if moved > limit => Err(format!("{moved} bytes moved, not {limit}").into()),
        Some(_) | None => Ok(moved),
    }
}

fn check_gap(reviewed: &Value, gap: Duration) -> Result<(), Error> {
    let total = &reviewed["follow_up"]["estimate"]["total"];
    let interruptions = ["interrupting_restarts", "interrupting_moves"];
    let is_announced = interruptions.iter().any(|field| total[field].as_u64() > Some(0));

    if gap > SLOW_WRITE && !is_announced {
        return Err(format!("no write succeeded for {gap:.0?}, without a warning: {total}").into());
    }
    Ok(())
}
