//! The API server's validation of names, labels and immutable fields.

use serde_json::Value;
use tsinfra_model::k8s::object::{Kind, ObjectKey};
use tsinfra_model::stack::quantity::parse_milli;

use crate::sandbox::api_server::errors::SimApiError;
use crate::sandbox::api_server::selectors::matches_selector;
use crate::sandbox::cluster::SimCluster;
use crate::sandbox::values::{at, remove_field, text};

pub(crate) fn validate(key: &ObjectKey, value: &Value) -> Result<(), SimApiError> {
    let limit = if key.kind == Kind::Service || key.kind == Kind::Namespace { 63 } else { 253 };
    let allows_dots = !matches!(key.kind, Kind::Service | Kind::Namespace);
    // The names of RBAC objects only have to be valid segments of a URL path.
    let is_rbac = key.kind.group() == "rbac.authorization.k8s.io" && !key.name.contains(['/', '%']);
    if !is_rbac && !is_dns_name(&key.name, limit, allows_dots) {
        return Err(invalid(
            key,
            &format!(
                "metadata.name: Invalid value: \"{}\": a lowercase RFC 1123 subdomain must consist of \
             lower case alphanumeric characters, '-' or '.', and must start and end with an \
             alphanumeric character",
                key.name
            ),
        ));
    }
    validate_labels(key, value, "/metadata/labels")?;
    match key.kind {
        Kind::StatefulSet => {
            let replicas = at(value, "/spec/replicas");
            if replicas.as_i64().and_then(|count| u32::try_from(count).ok()).is_none() {
                let message = "must be greater than or equal to 0";
                let message = format!("spec.replicas: Invalid value: {replicas}: {message}");
                return Err(invalid(key, &message));
            }
            validate_labels(key, value, "/spec/template/metadata/labels")?;
            let template = at(value, "/spec/template");
            if !matches_selector(at(value, "/spec/selector"), template) {
                return Err(invalid(
                    key,
                    &format!(
                        "spec.template.metadata.labels: Invalid value: {}: `selector` does not match \
                     template `labels`",
                        at(template, "/metadata/labels")
                    ),
                ));
            }
            if at(template, "/spec/containers").as_array().is_none_or(Vec::is_empty) {
                return Err(invalid(key, "spec.template.spec.containers: Required value"));
            }
            let rolling = at(value, "/spec/updateStrategy/rollingUpdate");
            if rolling.is_object() && text(value, "/spec/updateStrategy/type") == "OnDelete" {
                let message = "only allowed for updateStrategy 'RollingUpdate'";
                let field_path = "spec.updateStrategy.rollingUpdate";
                return Err(invalid(
                    key,
                    &format!("{field_path}: Invalid value: {rolling}: {message}"),
                ));
            }
        }
        Kind::StorageClass if text(value, "/provisioner").is_empty() => {
            return Err(invalid(key, "provisioner: Required value"));
        }
        Kind::PersistentVolume if parse_milli(text(value, "/spec/capacity/storage")).is_none() => {
            return Err(invalid(key, "spec.capacity: Required value"));
        }
        _ => {}
    }
    Ok(())
}

fn validate_labels(key: &ObjectKey, value: &Value, pointer: &str) -> Result<(), SimApiError> {
    let Some(labels) = at(value, pointer).as_object() else { return Ok(()) };
    let is_label_value = |text: &str| {
        let inner = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        let edge = |byte: Option<u8>| byte.is_none_or(|byte| byte.is_ascii_alphanumeric());
        text.len() <= 63
            && text.bytes().all(inner)
            && edge(text.bytes().next())
            && edge(text.bytes().next_back())
    };
    for (name, value) in labels {
        let (prefix, bare) = name.rsplit_once('/').unwrap_or(("a", name));
        if bare.is_empty() || !is_label_value(bare) || !is_dns_name(prefix, 253, true) {
            return Err(invalid(key, &format!("metadata.labels: Invalid value: \"{name}\"")));
        }
        if !value.as_str().is_some_and(is_label_value) {
            return Err(invalid(key, &format!("metadata.labels: Invalid value: {value}")));
        }
    }
    Ok(())
}

fn is_dns_name(name: &str, limit: usize, allows_dots: bool) -> bool {
    let label = |label: &str| {
        let inner = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        !label.is_empty()
            && label.bytes().all(inner)
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    name.len() <= limit && if allows_dots { name.split('.').all(label) } else { label(name) }
}

pub(crate) fn validate_update(
    cluster: &SimCluster,
    key: &ObjectKey,
    old: &Value,
    new: &Value,
) -> Result<(), SimApiError> {
    match key.kind {
        Kind::StatefulSet => validate_stateful_set_update(key, old, new),
        Kind::StorageClass => validate_storage_class_update(key, old, new),
        Kind::PersistentVolume => validate_volume_update(key, old, new),
        Kind::PersistentVolumeClaim => validate_claim_update(cluster, key, old, new),
        Kind::Service => {
            let (old_ip, new_ip) = (text(old, "/spec/clusterIP"), text(new, "/spec/clusterIP"));
            if old_ip != new_ip && (old_ip == "None" || new_ip == "None" || !new_ip.is_empty()) {
                return Err(invalid(
                    key,
                    &format!(
                        "spec.clusterIPs[0]: Invalid value: [\"{new_ip}\"]: may not change once set"
                    ),
                ));
            }
            let ranges = at(new, "/spec/loadBalancerSourceRanges");
            if !ranges.is_null() && text(new, "/spec/type") != "LoadBalancer" {
                let message = "spec.LoadBalancerSourceRanges: Forbidden: may only be used when `type` is 'LoadBalancer'";
                return Err(invalid(key, message));
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

fn spec_without(value: &Value, fields: &[&str]) -> Value {
    let mut spec = at(value, "/spec").clone();
    for field in fields {
        remove_field(&mut spec, &[field]);
    }
    spec
}

fn validate_stateful_set_update(
    key: &ObjectKey,
    old: &Value,
    new: &Value,
) -> Result<(), SimApiError> {
    const MUTABLE: [&str; 7] = [
        "replicas",
        "ordinals",
        "template",
        "updateStrategy",
        "revisionHistoryLimit",
        "persistentVolumeClaimRetentionPolicy",
        "minReadySeconds",
    ];
    if spec_without(old, &MUTABLE) == spec_without(new, &MUTABLE) {
        return Ok(());
    }
    Err(invalid(
        key,
        "spec: Forbidden: updates to statefulset spec for fields other than 'replicas', 'ordinals', \
         'template', 'updateStrategy', 'revisionHistoryLimit', \
         'persistentVolumeClaimRetentionPolicy' and 'minReadySeconds' are forbidden",
    ))
}

fn validate_storage_class_update(
    key: &ObjectKey,
    old: &Value,
    new: &Value,
) -> Result<(), SimApiError> {
    for field in ["provisioner", "parameters", "reclaimPolicy"] {
        if old.get(field) != new.get(field) {
            let message = format!("{field}: Forbidden: updates to {field} are forbidden.");
            return Err(invalid(key, &message));
        }
    }
    if old.get("volumeBindingMode") != new.get("volumeBindingMode") {
        let mode = at(new, "/volumeBindingMode");
        let message = format!("volumeBindingMode: Invalid value: {mode}: field is immutable");
        return Err(invalid(key, &message));
    }
    Ok(())
}

fn validate_volume_update(key: &ObjectKey, old: &Value, new: &Value) -> Result<(), SimApiError> {
    for source in ["local", "csi", "hostPath", "nfs"] {
        if at(old, "/spec").get(source) != at(new, "/spec").get(source) {
            return Err(invalid(
                key,
                "spec.persistentvolumesource: Forbidden: spec.persistentvolumesource is immutable \
                 after creation",
            ));
        }
    }
    let affinity = at(old, "/spec/nodeAffinity");
    if !affinity.is_null() && affinity != at(new, "/spec/nodeAffinity") {
        return Err(invalid(key, "spec.nodeAffinity: Invalid value: field is immutable"));
    }
    Ok(())
}

fn validate_claim_update(
    cluster: &SimCluster,
    key: &ObjectKey,
    old: &Value,
    new: &Value,
) -> Result<(), SimApiError> {
    if spec_without(old, &["resources"]) != spec_without(new, &["resources"]) {
        return Err(invalid(
            key,
            "spec: Forbidden: spec is immutable after creation except resources.requests and \
             volumeAttributesClassName for bound claims",
        ));
    }
    let requested = |value: &Value| parse_milli(text(value, "/spec/resources/requests/storage"));
    if requested(new) < requested(old)
        && requested(new) < parse_milli(text(old, "/status/capacity/storage"))
    {
        return Err(invalid(
            key,
            "spec.resources.requests.storage: Forbidden: field can not be less than status.capacity",
        ));
    }
    let class = ObjectKey::cluster_scoped(Kind::StorageClass, text(new, "/spec/storageClassName"));
    let allows_expansion =
        cluster.get(&class).is_some_and(|class| at(class, "/allowVolumeExpansion") == true);
    if requested(new) > requested(old) && !allows_expansion {
        return Err(SimApiError::Invalid(format!(
            "persistentvolumeclaims \"{}\" is forbidden: only dynamically provisioned pvc can be \
             resized and the storageclass that provisions the pvc must support resize",
            key.name
        )));
    }
    Ok(())
}

/// Returns a validation error in the API server's format.
pub(crate) fn invalid(key: &ObjectKey, message: &str) -> SimApiError {
    let api = key.kind.api_version();
    let group = api.split_once('/').map(|(group, _)| format!(".{group}")).unwrap_or_default();
    SimApiError::Invalid(format!("{}{group} \"{}\" is invalid: {message}", key.kind, key.name))
}
