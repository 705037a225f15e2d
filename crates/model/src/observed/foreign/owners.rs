//! Detects the tools that manage a foreign object: Helm, an operator, Argo CD, Flux or KubeBlocks.

use std::collections::BTreeSet;

use db_engine::engine::Unsupported;
use serde_json::{Value, json};

use super::has_image_word;
use crate::k8s::object::{FIELD_MANAGER, Kind, LABEL_MANAGED_BY, Labels, ObjectKey};
use crate::observed::{ListRequest, LiveObject, Observed};

const HELM_RELEASE: &str = "meta.helm.sh/release-name";
const HELM_NAMESPACE: &str = "meta.helm.sh/release-namespace";

/// The label by which Helm finds the records of its releases.
const RECORD_OWNER: &str = "owner";

const ARGO_MARKS: [&str; 2] = ["argocd.argoproj.io/tracking-id", "argocd.argoproj.io/instance"];
const FLUX_MARKS: [(&str, &str); 2] = [
    ("helm.toolkit.fluxcd.io/name", "helmrelease"),
    ("kustomize.toolkit.fluxcd.io/name", "kustomization"),
];

/// A tool that could delete or change an object after the takeover, and that the takeover disarms.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PreviousOwner {
    Helm {
        release: String,
        namespace: String,
    },
    /// The custom resource in an owner reference.
    Operator {
        kind: String,
        name: String,
    },
}

impl PreviousOwner {
    pub fn of(live: &LiveObject) -> BTreeSet<Self> {
        let helm = live.annotation(HELM_RELEASE).map(|release| Self::Helm {
            release: release.to_owned(),
            namespace: live
                .annotation(HELM_NAMESPACE)
                .or(live.metadata().namespace())
                .unwrap_or_default()
                .to_owned(),
        });
        let references = live.metadata().owners().filter(|owner| {
            owner["kind"] != Kind::StatefulSet.as_str() && owner["kind"] != Kind::Pod.as_str()
        });
        let operator = |owner: &Value| {
            Some(Self::Operator {
                kind: owner["kind"].as_str()?.to_owned(),
                name: owner["name"].as_str()?.to_owned(),
            })
        };
        helm.into_iter().chain(references.filter_map(operator)).collect()
    }

    /// Returns the address for `--consent`.
    pub fn address(&self) -> String {
        match self {
            Self::Helm { release, .. } => format!("helm/{release}"),
            Self::Operator { name, .. } => format!("operator/{name}"),
        }
    }

    /// Returns the requests for a Helm release's records, which are Secrets or ConfigMaps depending
    /// on Helm's storage driver.
    pub fn record_lists(&self) -> Vec<ListRequest> {
        let Self::Helm { release, namespace } = self else { return Vec::new() };
        let labels: Labels =
            [(RECORD_OWNER.to_owned(), "helm".to_owned()), ("name".to_owned(), release.clone())]
                .into();
        [Kind::Secret, Kind::ConfigMap]
            .map(|kind| ListRequest {
                kind,
                namespace: Some(namespace.clone()),
                labels: labels.clone(),
            })
            .into()
    }

    pub fn records<'a>(&self, observed: &'a Observed) -> Vec<(&'a ObjectKey, &'a LiveObject)> {
        let matching = |list: ListRequest| {
            observed.of_kind(list.kind).filter(move |(key, live)| {
                key.namespace == list.namespace && live.has_labels(&list.labels)
            })
        };
        self.record_lists().into_iter().flat_map(matching).collect()
    }
}

/// Returns the merge patch that hides a release record from Helm. The record keeps its name and
/// content.
pub fn hide_record() -> Value {
    json!({ "metadata": { "labels": { RECORD_OWNER: FIELD_MANAGER } } })
}

/// Returns the merge patch that sets `labels` and removes Helm's marks, without which
/// `helm upgrade --install` refuses the object.
pub fn relabel(live: &LiveObject, labels: &Labels) -> Value {
    let mut patch = json!({ "metadata": { "labels": labels } });
    for mark in
        [HELM_RELEASE, HELM_NAMESPACE].into_iter().filter(|mark| live.annotation(mark).is_some())
    {
        patch["metadata"]["annotations"][mark] = Value::Null;
    }
    patch["metadata"]["labels"][LABEL_MANAGED_BY] = json!(FIELD_MANAGER);
    patch
}

/// Returns the tool that would revert the takeover of an object, and how to switch the tool off.
/// `kubectl` completes the arguments of a command.
pub fn continuous_delivery(
    key: &ObjectKey,
    live: &LiveObject,
    kubectl: impl Fn(String) -> String,
) -> Option<Unsupported> {
    let object = format!("{} {}", key.kind.as_str().to_lowercase(), key.name);
    let unmark = |mark: &str| {
        let verb =
            live.annotation(mark).map(|_| "annotate").or(live.label(mark).map(|_| "label"))?;
        Some(format!("`{}`", kubectl(format!("{verb} {object} {mark}-"))))
    };
    let by_manager = live.managers.keys().any(|manager| manager.starts_with("argocd"));
    let patch =
        format!(r#"patch {object} --type=merge -p '{{"metadata":{{"managedFields":[{{}}]}}}}'"#);
    let by_manager = by_manager.then(|| format!("`{}`", kubectl(patch)));
    if let Some(command) = ARGO_MARKS.iter().find_map(|mark| unmark(mark)).or(by_manager) {
        let help = format!(
            "delete the Application without its objects: `argocd app delete NAME \
             --cascade=false`. Then run {command}"
        );
        return Some(Unsupported::new(
            "Argo CD manages the object, and would revert the takeover",
            help,
        ));
    }
    FLUX_MARKS.iter().find_map(|(mark, kind)| {
        let (name, command) = (live.label(mark)?, unmark(mark)?);
        let namespace =
            live.label(&mark.replace("/name", "/namespace")).map(|name| format!(" -n {name}"));
        let namespace = namespace.unwrap_or_default();
        let help = format!(
            "run `flux suspend {kind} {name}{namespace}`, and delete the {kind} while it is \
             suspended. Then run {command}"
        );
        Some(Unsupported::new("Flux manages the object, and would revert the takeover", help))
    })
}

/// Returns a pod that appears to run an operator for the engine with these `image_words`, or for
/// the custom resource `kind`.
pub fn running_operator<'a>(
    observed: &'a Observed,
    words: &[&str],
    kind: &str,
) -> Option<&'a ObjectKey> {
    let kind = kind.to_lowercase();
    let words = [words, &[kind.as_str()]].concat();
    let is_operator = |key: &ObjectKey, pod: &LiveObject| {
        let images = pod.as_pod().containers().filter_map(|container| container.image());
        images.chain([key.name.as_str()]).any(|name| {
            has_image_word(name, &words) && has_image_word(name, &["operator", "controller"])
        })
    };
    let is_finished = |pod: &LiveObject| {
        matches!(pod.value["status"]["phase"].as_str(), Some("Succeeded" | "Failed"))
    };
    observed
        .of_kind(Kind::Pod)
        .find(|(key, pod)| !is_finished(pod) && is_operator(key, pod))
        .map(|(key, _)| key)
}

/// True if KubeBlocks runs a pod. Its pods belong to an InstanceSet, which tsinfra cannot replace
/// without a restart.
pub fn is_kubeblocks(pod: &LiveObject) -> bool {
    pod.label(LABEL_MANAGED_BY) == Some("kubeblocks")
        || pod.metadata().owners().any(|owner| owner["kind"] == "InstanceSet")
}
