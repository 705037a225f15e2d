//! Polls the API server for the pods and PVCs that the twin simulates.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use db_engine::simulated::{DatabaseProcess, ProcessKind};
use hyper::Request;
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Client, Config};
use serde_json::Value;

use super::Shared;
use super::environment::{self, Sources};
use super::order::NewPods;

/// The pause between two polls of all namespaces.
const PERIOD: Duration = Duration::from_millis(250);
/// See `Twin::poll_slowly`.
const LONG_PERIOD: Duration = Duration::from_secs(2);
const CLUSTER: &str = "tsinfra.dev/cluster";

/// A map keyed by namespace and name.
pub(super) type ByName<T> = BTreeMap<(String, String), T>;

#[derive(Default)]
pub(crate) struct TwinObservation {
    /// Members whose process would be running.
    pub(crate) ready: Vec<TwinMember>,
    /// The namespace and name of every PVC.
    pub(crate) claims: BTreeSet<(String, String)>,
}

impl TwinObservation {
    /// The namespaces of the members with these IPs. `None` unless each IP belongs to exactly one member, because IPs are reused.
    fn namespaces(&self, ips: &BTreeSet<IpAddr>) -> Option<BTreeSet<String>> {
        let namespace = |ip: &IpAddr| {
            let mut members = self.ready.iter().filter(|member| member.ip == *ip);
            let first = members.next().filter(|_| members.next().is_none())?;
            Some(first.cluster_key.0.clone())
        };
        ips.iter().map(namespace).collect()
    }

    fn replace(&mut self, namespace: &str, newer: Self) {
        self.ready.retain(|member| member.cluster_key.0 != namespace);
        self.ready.extend(newer.ready);
        self.claims.retain(|(it, _)| it != namespace);
        self.claims.extend(newer.claims);
    }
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
        let (mut observed, mut new_pods) = (TwinObservation::default(), NewPods::default());
        let mut next_full_poll = Instant::now();
        while !shared.is_stopped() {
            let (number, queried) = shared.polls.begin();
            let is_paused = shared.is_paused.load(Ordering::Relaxed);
            let is_enough = Instant::now() < next_full_poll
                && (is_paused
                    || refresh(&client, &mut new_pods, &mut observed, &queried).await.is_some());
            if !is_enough {
                if !is_paused && let Some(all) = observe(&client, &mut new_pods, "/api/v1").await {
                    observed = all;
                }
                let is_slow = shared.polls_slowly.load(Ordering::Relaxed);
                next_full_poll = Instant::now() + if is_slow { LONG_PERIOD } else { PERIOD };
            }
            if !is_paused {
                shared.update(&observed);
            }
            shared.polls.end(number);
            let _ = tokio::time::timeout_at(next_full_poll.into(), shared.polls.requested()).await;
        }
    });
}

/// Reads only the namespaces of the queried pods, because the tests share the control plane. Returns `None` if a pod may be in
/// another namespace.
async fn refresh(
    client: &Client,
    new_pods: &mut NewPods,
    observed: &mut TwinObservation,
    queried: &BTreeSet<IpAddr>,
) -> Option<()> {
    let namespaces = observed.namespaces(queried)?;
    for namespace in &namespaces {
        let scope = format!("/api/v1/namespaces/{namespace}");
        observed.replace(namespace, observe(client, new_pods, &scope).await?);
    }
    (observed.namespaces(queried)? == namespaces).then_some(())
}

async fn client(kubeconfig: &Path) -> Client {
    let file = Kubeconfig::read_from(kubeconfig).expect("the control plane's kubeconfig");
    let config = Config::from_custom_kubeconfig(file, &KubeConfigOptions::default()).await;
    Client::try_from(config.expect("a configuration")).expect("a client")
}

/// `scope` is the API path of one namespace or of all.
async fn observe(client: &Client, new_pods: &mut NewPods, scope: &str) -> Option<TwinObservation> {
    let mut observed = TwinObservation::default();
    let (mut uid_of, mut sources) = (BTreeMap::new(), Sources::default());
    for secret in items(client, &format!("{scope}/secrets?resourceVersion=0")).await? {
        let text = |name: &str| secret["metadata"][name].as_str().unwrap_or_default().to_owned();
        sources.secrets.insert((text("namespace"), text("name")), secret["data"].clone());
    }
    for claim in items(client, &format!("{scope}/persistentvolumeclaims?resourceVersion=0")).await?
    {
        let text = |name: &str| claim["metadata"][name].as_str().unwrap_or_default().to_owned();
        let name = (text("namespace"), text("name"));
        observed.claims.insert(name.clone());
        uid_of.insert(name, text("uid"));
    }
    let pods = items(client, &format!("{scope}/pods?resourceVersion=0")).await?;
    // Stacks keep their state in large ConfigMaps, so list only those that a pod reads.
    for (namespace, name) in pods.iter().flat_map(environment::config_maps).collect::<BTreeSet<_>>()
    {
        let query = format!("resourceVersion=0&fieldSelector=metadata.name={name}");
        let path = format!("/api/v1/namespaces/{namespace}/configmaps?{query}");
        if let Some(map) = items(client, &path).await?.first() {
            sources.config_maps.insert((namespace, name), map["data"].clone());
        }
    }
    new_pods.update(&pods);
    let runs = |pod: &Value| member(pod, &uid_of, &sources).is_some();
    let in_turn = pods.iter().filter(|pod| !new_pods.must_wait(pod, &pods, runs));
    observed.ready.extend(in_turn.filter_map(|pod| member(pod, &uid_of, &sources)));
    observed.ready.iter().for_each(|member| new_pods.mark_started(&member.uid));
    Some(observed)
}

async fn items(client: &Client, path: &str) -> Option<Vec<Value>> {
    let request = Request::get(path).body(Vec::new()).ok()?;
    // `parse` runs serde_json's optimized code. `Client::request` would instantiate the parser in this unoptimized crate.
    let mut list: Value = client.request_text(request).await.ok()?.parse().ok()?;
    list["items"].as_array_mut().map(std::mem::take)
}

/// Builds the member for a pod, once its process would be running. `uid_of` contains the PVC UIDs, and `sources` resolves
/// references in the environment.
fn member(pod: &Value, uid_of: &ByName<String>, sources: &Sources) -> Option<TwinMember> {
    let conditions = pod["status"]["conditions"].as_array()?;
    let ready = conditions.iter().any(|it| it["type"] == "Ready" && it["status"] == "True");
    let metadata = &pod["metadata"];
    if !ready || !metadata["deletionTimestamp"].is_null() {
        return None;
    }
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let container = tsinfra::k8s::views::PodView(pod).main_container()?.0;
    let env = environment::of_container(pod, container, sources);
    let runs = ProcessKind::detect(|name| env.contains_key(name))?;
    let namespace = text(&metadata["namespace"]);
    let volumes = pod["spec"]["volumes"].as_array();
    let mut mounted = volumes.into_iter().flatten().filter_map(|it| it["secret"].as_object());
    let certificates = mounted.next().map(|secret| {
        let secret_key = (namespace.clone(), text(&secret["secretName"]));
        sources.secrets.get(&secret_key).cloned().unwrap_or_default()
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
    // The pods of another tool get the name that `tsinfra import` gives their cluster.
    let cluster = metadata["labels"][CLUSTER].as_str().unwrap_or(runs.engine().as_str());
    Some(TwinMember {
        cluster_key: (namespace, cluster.to_owned()),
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
