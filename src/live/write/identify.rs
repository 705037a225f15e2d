//! Annotates each PVC with the ID that the database reports for the member (database pod) that uses the PVC.

use serde_json::Value;

use crate::live::client::request::ApiClient;
use crate::live::database;
use crate::live::write::merge_patch::{IfMissing, MergePatch};
use crate::observed::{DatabaseScope, DatabaseView};
use crate::plan::identity::{
    ClaimOwners, {self},
};
use crate::world::WriteError;

/// Queries the database for its member IDs, and annotates each member's PVCs with the ID. Does nothing if the database is
/// unreachable or has a different cluster ID; the next plan then detects the missing annotations.
pub(crate) async fn identify(
    api: &ApiClient,
    stack: &str,
    (scope, cluster_id): (&DatabaseScope, &str),
    claims: &ClaimOwners,
) -> Result<(), WriteError> {
    let Ok(DatabaseView::Available(topology)) = database::view(api, scope).await else {
        return Ok(());
    };
    for (key, ids) in identity::annotations_by_claim(&topology, cluster_id, claims) {
        let compute_patch = |live: &Value| identity::annotate_patch(key, live, stack, &ids);
        MergePatch { api, key, compute_patch }
            .run(&format!("labeling {key}"), IfMissing::Succeed)
            .await?;
    }
    Ok(())
}
