//! Performs one action of a plan, with safe retries. If it is unknown whether a request took effect, the object is read and
//! checked before the request is sent again.

mod attempts;
mod create;
#[cfg(test)]
mod scripted_tests;
mod remove;
mod update;

use create::create_object;
pub(crate) use remove::remove;
use remove::{delete_finished_job, stop_foreign_pod};
use serde_json::Value;
use update::Update;

use crate::live::client::request::ApiClient;
use crate::live::database;
use crate::live::exec::exec;
use crate::live::write::identify::identify;
use crate::live::write::merge_patch::{IfMissing, MergePatch};
use crate::live::write::orphan::{delete_empty_stateful_set, orphan};
use crate::live::write::requests::GracePeriod;
use crate::plan::actions::update::PlannedUpdate;
use crate::plan::actions::{expansion, job, labels, scale, takeover, volume};
use crate::plan::step::Action;
use crate::world::{StepOutput, WriteError};

pub(crate) async fn perform(
    api: &ApiClient,
    action: &Action,
) -> Result<Option<StepOutput>, WriteError> {
    let performed = match action {
        Action::Create { object, manifest } => create_object(api, object, manifest).await,
        Action::Update { object, uid, digest, manifest, force } => {
            let change = PlannedUpdate { object, uid, digest, manifest };
            Update { api, change, force: *force }.run().await
        }
        Action::Delete { object, uid, shutdown: None } => {
            remove(api, object, uid, GracePeriod::Default).await
        }
        Action::Delete { object, uid, shutdown: Some(shutdown) } => {
            stop_foreign_pod(api, (object, uid), shutdown).await
        }
        Action::TakeOver { object: key, uid, patch } => {
            let compute_patch = |live: &Value| takeover::takeover_patch(key, live, uid, patch);
            MergePatch { api, key, compute_patch }
                .run(&format!("taking over {key}"), IfMissing::Stale)
                .await
        }
        Action::Hold { volume: key, uid, claim, labels } => {
            let compute_patch = |live: &Value| volume::hold_patch(key, live, uid, claim, labels);
            MergePatch { api, key, compute_patch }
                .run(&format!("retaining {key}"), IfMissing::Stale)
                .await
        }
        Action::SetReclaim { volume: key, uid, claim, policy } => {
            let compute_patch =
                |live: &Value| volume::reclaim_patch(key, live, (uid, claim), policy);
            MergePatch { api, key, compute_patch }
                .run(&format!("updating {key}"), IfMissing::Stale)
                .await
        }
        Action::Reserve { volume: key, uid, claim } => {
            let compute_patch = |live: &Value| volume::reserve_patch(key, live, uid, claim);
            MergePatch { api, key, compute_patch }
                .run(&format!("reserving {key}"), IfMissing::Stale)
                .await
        }
        Action::Purge { volume: key, uid, claim } => {
            let compute_patch = |live: &Value| volume::purge_patch(key, live, uid, claim);
            MergePatch { api, key, compute_patch }
                .run(&format!("deleting {key}"), IfMissing::Succeed)
                .await
        }
        Action::Relabel { object: key, uid, labels } => {
            let compute_patch = |live: &Value| labels::relabel_patch(key, live, uid, labels);
            MergePatch { api, key, compute_patch }
                .run(&format!("labeling {key}"), IfMissing::Stale)
                .await
        }
        Action::Execute { member, database, statement } => {
            return database::execute(api, database, &member.name, statement).await.map(Some);
        }
        Action::ResumeJob { job: key, labels } => {
            let compute_patch = |live: &Value| job::resume_patch(key, live, labels);
            MergePatch { api, key, compute_patch }
                .run(&format!("starting {key}"), IfMissing::Stale)
                .await
        }
        Action::DeleteCompletedJob { job, labels } => delete_finished_job(api, job, labels).await,
        Action::Expand { claim: key, uid, volume, to, .. } => {
            let compute_patch = |live: &Value| expansion::expand_patch(key, live, uid, volume, to);
            MergePatch { api, key, compute_patch }
                .run(&format!("expanding {key}"), IfMissing::Stale)
                .await
        }
        Action::Scale { object: key, uid, from, to } => {
            let compute_patch = |live: &Value| scale::scale_patch(key, live, uid, (*from, *to));
            MergePatch { api, key, compute_patch }
                .run(&format!("scaling {key}"), IfMissing::Stale)
                .await
        }
        Action::Identify { stack, database, cluster_id, claims, .. } => {
            identify(api, stack, (database, cluster_id), claims).await
        }
        Action::Restart { pod, uid, container, command } => {
            exec(api, (pod, uid), container, command).await
        }
        Action::ForceDeletePod { pod, uid } => remove(api, pod, uid, GracePeriod::None).await,
        Action::DeleteEmptySet { object, uid } => delete_empty_stateful_set(api, object, uid).await,
        Action::Orphan { object, uid, generation } => orphan(api, object, uid, *generation).await,
        // The executor runs a backup task through other requests.
        Action::Backup(_) | Action::Await => Ok(()),
    };
    performed.map(|()| None)
}
