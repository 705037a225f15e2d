//! Saves and deletes a stack's state ConfigMap.

use crate::inventory::Inventory;
use crate::k8s::object::ObjectKey;
use crate::k8s::views::ObjectView;
use crate::live::client::errors::ApiError;
use crate::live::client::request::{ApiClient, request_attributes};
use crate::live::write::perform::remove;
use crate::live::write::requests::{GracePeriod, WriteMode, apply};
use crate::live::write::restored::take_back_fields;
use crate::world::WriteError;

/// The maximum number of attempts to save a stack's state. Each attempt first reads the ConfigMap's current version.
const MAX_ATTEMPTS: u32 = 4;

/// Saves a stack's state to its ConfigMap, replacing any earlier state. Conflicts are forced, as only tsinfra owns the ConfigMap.
pub(crate) async fn save(api: &ApiClient, inventory: &Inventory) -> Result<(), WriteError> {
    let key = Inventory::key(&inventory.namespace, &inventory.stack);
    let operation = format!("saving the state of stack `{}` to {key}", inventory.stack);
    let mut result = write(api, &key, inventory).await;
    for attempt in 1..MAX_ATTEMPTS {
        match &result {
            Err(error) if error.is_outcome_unknown() || error.is_conflict() => {
                api.back_off(attempt - 1, &format!("{operation}: {}", error.message())).await;
                result = write(api, &key, inventory).await;
            }
            _ => break,
        }
    }
    let attributes = request_attributes("get,create,patch", key.kind, Some(&inventory.namespace));
    match result {
        Ok(()) => Ok(()),
        Err(error) if error.is_namespace_missing() => Err(WriteError::Denied(format!(
            "{operation}: namespace `{}` does not exist",
            inventory.namespace
        ))),
        Err(error) if error.is_outcome_unknown() => {
            Err(WriteError::Unknown(format!("{operation}: {}", error.explain(&attributes))))
        }
        Err(error) => Err(error.to_denied(&operation, &attributes)),
    }
}

/// Reads the state ConfigMap, and writes it with that UID and version as preconditions. A delayed request therefore cannot undo a
/// later write or restore a destroyed stack's state. Only the write that creates the ConfigMap has no precondition.
async fn write(api: &ApiClient, key: &ObjectKey, inventory: &Inventory) -> Result<(), ApiError> {
    let manifest = inventory.to_config_map();
    let request = match api.find(key).await? {
        Some(found) => {
            let found = take_back_fields(api, (key, &manifest), found).await?;
            let uid = found["metadata"]["uid"].as_str();
            apply(key, &manifest, uid, true, WriteMode::Real)
                .with_resource_version(&found["metadata"]["resourceVersion"])
        }
        None => apply(key, &manifest, None, true, WriteMode::Real),
    };
    api.send(&request).await.map(drop)
}

/// Deletes the state ConfigMap, if it exists.
pub(crate) async fn delete_inventory(
    api: &ApiClient,
    namespace: &str,
    stack: &str,
) -> Result<(), WriteError> {
    let key = Inventory::key(namespace, stack);
    let found = api.find(&key).await.map_err(|error| {
        error.to_denied(
            &format!("deleting {key}"),
            &request_attributes("get", key.kind, Some(namespace)),
        )
    })?;
    match found.as_ref().and_then(|config_map| ObjectView(config_map).uid()) {
        Some(uid) => remove(api, &key, uid, GracePeriod::Default).await,
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::live::client::scripted::ScriptedResponse::Respond;
    use crate::live::client::scripted::recording_server;

    /// Deleting the state ConfigMap has a UID precondition, so that a different ConfigMap with the same name is never deleted.
    #[tokio::test]
    async fn delete_has_uid_precondition() {
        let run = async {
            let found = json!({ "metadata": { "name": "x", "uid": "u" } });
            let (api, bodies) =
                recording_server(vec![Respond(200, found), Respond(200, json!({}))]).await;
            let deleted = delete_inventory(&api, "tsdb", "plant").await;
            (deleted, bodies.take())
        };
        let (deleted, bodies) = tokio::task::LocalSet::new().run_until(run).await;
        assert_eq!(deleted, Ok(()));
        assert_eq!(bodies[1]["preconditions"], json!({ "uid": "u" }));
    }

    /// Each write of the state ConfigMap has a version precondition, so that a delayed request changes nothing.
    #[tokio::test]
    async fn save_has_version_precondition() {
        let run = async {
            let found = |version: &str| {
                Respond(200, json!({ "metadata": { "uid": "u", "resourceVersion": version } }))
            };
            let changed = Respond(409, json!({ "kind": "Status", "message": "modified" }));
            let script = vec![found("1"), changed, found("2"), found("3")];
            let (api, bodies) = recording_server(script).await;
            (save(&api, &Inventory::new("plant", "tsdb")).await, bodies.take())
        };
        let (saved, bodies) = tokio::task::LocalSet::new().run_until(run).await;
        assert_eq!(saved, Ok(()));
        for (body, version) in [(&bodies[1], "1"), (&bodies[3], "2")] {
            assert_eq!(body["metadata"]["uid"], "u");
            assert_eq!(body["metadata"]["resourceVersion"], version);
        }
    }
}
