//! Polls the API server for the pods and PVCs that the twin simulates.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use db_engine::simulated::{DatabaseProcess, ProcessKind, environment};
use hyper::Request;
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Client, Config};
use serde_json::Value;

use super::Shared;
use super::order::NewPods;

const PERIOD: Duration = Duration::from_millis(250);
/// See `Twin::poll_slowly`.
const LONG_PERIOD: Duration = Duration::from_secs(2);
const CLUSTER: &str = "tsinfra.dev/cluster";

/// A map keyed by namespace and name.
type ByName<T> = BTreeMap<(String, String), T>;

#[derive(Default)]
pub(crate) struct TwinObservation {
    /// Members whose process would be running.
    pub(crate) ready: Vec<TwinMember>,
    /// The namespace and name of every PVC.
    pub(crate) claims: BTreeSet<(String, String)>,
}

/// A database process in a pod.
pub(crate) struct TwinMember {
    pub(crate) cluster_key: (String, String),
    pub(crate) ip: IpAddr,
    pub(crate) uid: String,
    pub(crate) process: DatabaseProcess,
    /// The data of the mounted certificate Secret.
    pub(crate) certificates: Option<Value>,
    pub(crate) claims: Vec<String>,
}

/// Polls until the twin stops. If the API server does not respond, the last state remains, as real processes would keep running.
pub(crate) fn poll(kubeconfig: &Path, shared: &Shared) {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let client = client(kubeconfig).await;
        let mut new_pods = NewPods::default();
        while !shared.is_stopped() {
            let number = shared.polls.begin();
            if !shared.is_paused.load(Ordering::Relaxed)
                && let Some(observed) = observe(&client, &mut new_pods).await
            {
                shared.update(&observed);
            }
            shared.polls.end(number);
            let period =
                if shared.polls_slowly.load(Ordering::Relaxed) { LONG_PERIOD } else { PERIOD };
            let _ = tokio::time::timeout(period, shared.polls.requested()).await;
        }
    });
}

async fn client(kubeconfig: &Path) -> Client {
    let file = Kubeconfig::read_from(kubeconfig).expect("the control plane's kubeconfig");
    let config = Config::from_custom_kubeconfig(file, &KubeConfigOptions::default()).await;
    Client::try_from(config.expect("a configuration")).expect("a client")
}

async fn observe(client: &Client, new_pods: &mut NewPods) -> Option<TwinObservation> {
    let mut observed = TwinObservation::default();
    let (mut uid_of, mut secrets) = (BTreeMap::new(), BTreeMap::new());
    for secret in items(client, "/api/v1/secrets?resourceVersion=0").await? {
        let text = |name: &str| secret["metadata"][name].as_str().unwrap_or_default().to_owned();
        secrets.insert((text("namespace"), text("name")), secret["data"].clone());
    }
    for claim in items(client, "/api/v1/persistentvolumeclaims?resourceVersion=0").await? {
        let text = |name: &str| claim["metadata"][name].as_str().unwrap_or_default().to_owned();
        let name = (text("namespace"), text("name"));
        observed.claims.insert(name.clone());
        uid_of.insert(name, text("uid"));
    }
    let pods = format!("/api/v1/pods?resourceVersion=0&labelSelector={CLUSTER}");
    let pods = items(client, &pods).await?;
    new_pods.update(&pods);
    let runs = |pod: &Value| member(pod, (&uid_of, &secrets)).is_some();
    let in_turn = pods.iter().filter(|pod| !new_pods.must_wait(pod, &pods, runs));
    observed.ready.extend(in_turn.filter_map(|pod| member(pod, (&uid_of, &secrets))));
    observed.ready.iter().for_each(|member| new_pods.mark_started(&member.uid));
    Some(observed)
}

async fn items(client: &Client, path: &str) -> Option<Vec<Value>> {
    let request = Request::get(path).body(Vec::new()).ok()?;
    let mut list: Value = client.request(request).await.ok()?;
    serde_json::from_value(list["items"].take()).ok()
}

/// Builds the member for a pod, once its process would be running. `uid_of` contains the PVC UIDs, and `secrets` resolves
/// references in the environment.
fn member(pod: &Value, (uid_of, secrets): (&ByName<String>, &ByName<Value>)) -> Option<TwinMember> {
    let conditions = pod["status"]["conditions"].as_array()?;
    let ready = conditions.iter().any(|it| it["type"] == "Ready" && it["status"] == "True");
    let metadata = &pod["metadata"];
    if !ready || !metadata["deletionTimestamp"].is_null() {
        return None;
    }
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let container = tsinfra::k8s::views::PodView(pod).main_container()?.0;
    let variables = container["env"].as_array().into_iter().flatten().map(|variable| {
        let own_name = variable.pointer("/valueFrom/fieldRef/fieldPath");
        let secret = variable.pointer("/valueFrom/secretKeyRef");
        let value = match (own_name.and_then(Value::as_str), secret) {
            (Some("metadata.name"), _) => text(&metadata["name"]),
            (_, Some(secret)) => {
                let secret_key = (text(&metadata["namespace"]), text(&secret["name"]));
                let encoded =
                    secrets.get(&secret_key).and_then(|data| data[text(&secret["key"])].as_str());
                let plain = encoded.and_then(|encoded| STANDARD.decode(encoded).ok());
                plain.and_then(|plain| String::from_utf8(plain).ok()).unwrap_or_default()
            }
            _ => text(&variable["value"]),
        };
        (text(&variable["name"]), value)
    });
    let env = environment(variables);
    let runs = ProcessKind::detect(|name| env.contains_key(name))?;
    let namespace = text(&metadata["namespace"]);
    let volumes = pod["spec"]["volumes"].as_array();
    let mut mounted = volumes.into_iter().flatten().filter_map(|it| it["secret"].as_object());
    let certificates = mounted.next().map(|secret| {
        let secret_key = (namespace.clone(), text(&secret["secretName"]));
        secrets.get(&secret_key).cloned().unwrap_or_default()
    });
    let claims = volumes.into_iter().flatten();
    let claims = claims.filter_map(|it| it["persistentVolumeClaim"]["claimName"].as_str());
    let claims: Vec<String> = claims.map(str::to_owned).collect();
    let uid = text(&metadata["uid"]);
    // The data PVC sorts before the WAL PVC, in whatever order Kubernetes lists them.
    let data = match claims.iter().min() {
        // An unknown PVC was created after the PVCs were listed. The next poll picks up its pod.
        Some(name) => uid_of.get(&(namespace.clone(), name.clone()))?.clone(),
        None => uid.clone(),
    };
    let address = env.get(runs.address_variable())?.clone();
    Some(TwinMember {
        cluster_key: (namespace, text(&metadata["labels"][CLUSTER])),
        ip: pod["status"]["podIP"].as_str()?.parse().ok()?,
        process: DatabaseProcess {
            kind: runs,
            address,
            data,
            image: text(&container["image"]),
            env,
        },
        certificates,
        uid,
        claims,
    })
}
