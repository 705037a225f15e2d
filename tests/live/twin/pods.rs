//! What the twin knows of pods and claims, read from the API server a few times a second.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use db_engine::simulated::{Process, ProcessKind, environment};
use hyper::Request;
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Client, Config};
use serde_json::Value;

use super::Shared;
use super::order::Newcomers;

const PERIOD: Duration = Duration::from_millis(250);
/// See `Twin::look_seldom`.
const LONG_PERIOD: Duration = Duration::from_secs(2);
const CLUSTER: &str = "tsinfra.dev/cluster";

/// Something of each object, by namespace and name.
type ByName<T> = BTreeMap<(String, String), T>;

/// What the API server shows.
#[derive(Default)]
pub(crate) struct Seen {
    /// Members whose process would run.
    pub(crate) ready: Vec<Member>,
    /// Namespace and name of every claim.
    pub(crate) claims: BTreeSet<(String, String)>,
}

/// A database's process in a pod.
pub(crate) struct Member {
    /// Namespace and cluster.
    pub(crate) place: (String, String),
    pub(crate) ip: IpAddr,
    pub(crate) uid: String,
    pub(crate) process: Process,
    /// What the Secret holds from which it has its certificates, if it has any.
    pub(crate) certificates: Option<Value>,
    pub(crate) claims: Vec<String>,
}

/// Reads pods and claims until the twin is stopped. An API server that does not answer changes
/// nothing: the processes it knew of would go on running.
pub(crate) fn follow(kubeconfig: &Path, shared: &Shared) {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let client = client(kubeconfig).await;
        let mut newcomers = Newcomers::default();
        while !shared.is_stopped() {
            let number = shared.looks.begin();
            if !shared.stands_still.load(Ordering::Relaxed)
                && let Some(seen) = look(&client, &mut newcomers).await
            {
                shared.update(&seen);
            }
            shared.looks.end(number);
            let period =
                if shared.looks_seldom.load(Ordering::Relaxed) { LONG_PERIOD } else { PERIOD };
            let _ = tokio::time::timeout(period, shared.looks.asked()).await;
        }
    });
}

async fn client(kubeconfig: &Path) -> Client {
    let file = Kubeconfig::read_from(kubeconfig).expect("the bed's kubeconfig");
    let config = Config::from_custom_kubeconfig(file, &KubeConfigOptions::default()).await;
    Client::try_from(config.expect("a configuration")).expect("a client")
}

async fn look(client: &Client, newcomers: &mut Newcomers) -> Option<Seen> {
    let mut seen = Seen::default();
    let (mut uid_of, mut secrets) = (BTreeMap::new(), BTreeMap::new());
    for secret in items(client, "/api/v1/secrets?resourceVersion=0").await? {
        let text = |name: &str| secret["metadata"][name].as_str().unwrap_or_default().to_owned();
        secrets.insert((text("namespace"), text("name")), secret["data"].clone());
    }
    for claim in items(client, "/api/v1/persistentvolumeclaims?resourceVersion=0").await? {
        let text = |name: &str| claim["metadata"][name].as_str().unwrap_or_default().to_owned();
        let name = (text("namespace"), text("name"));
        seen.claims.insert(name.clone());
        uid_of.insert(name, text("uid"));
    }
    let pods = format!("/api/v1/pods?resourceVersion=0&labelSelector={CLUSTER}");
    let pods = items(client, &pods).await?;
    newcomers.meet(&pods);
    let runs = |pod: &Value| member(pod, (&uid_of, &secrets)).is_some();
    let in_turn = pods.iter().filter(|pod| !newcomers.is_early(pod, &pods, runs));
    seen.ready.extend(in_turn.filter_map(|pod| member(pod, (&uid_of, &secrets))));
    seen.ready.iter().for_each(|member| newcomers.started(&member.uid));
    Some(seen)
}

async fn items(client: &Client, path: &str) -> Option<Vec<Value>> {
    let request = Request::get(path).body(Vec::new()).ok()?;
    let mut list: Value = client.request(request).await.ok()?;
    serde_json::from_value(list["items"].take()).ok()
}

/// The member a pod is, once its process would run; its data are on the first of its claims by name, whose uid `uid_of` tells, and
/// its environment may name `secrets`.
fn member(pod: &Value, (uid_of, secrets): (&ByName<String>, &ByName<Value>)) -> Option<Member> {
    let conditions = pod["status"]["conditions"].as_array()?;
    let ready = conditions.iter().any(|it| it["type"] == "Ready" && it["status"] == "True");
    let metadata = &pod["metadata"];
    if !ready || !metadata["deletionTimestamp"].is_null() {
        return None;
    }
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let container = pod["spec"]["containers"].get(0)?;
    let variables = container["env"].as_array().into_iter().flatten().map(|variable| {
        let own_name = variable.pointer("/valueFrom/fieldRef/fieldPath");
        let secret = variable.pointer("/valueFrom/secretKeyRef");
        let value = match (own_name.and_then(Value::as_str), secret) {
            (Some("metadata.name"), _) => text(&metadata["name"]),
            (_, Some(secret)) => {
                let place = (text(&metadata["namespace"]), text(&secret["name"]));
                let held = secrets.get(&place).and_then(|data| data[text(&secret["key"])].as_str());
                let plain = held.and_then(|held| STANDARD.decode(held).ok());
                plain.and_then(|plain| String::from_utf8(plain).ok()).unwrap_or_default()
            }
            _ => text(&variable["value"]),
        };
        (text(&variable["name"]), value)
    });
    let env = environment(variables);
    let runs = ProcessKind::told_by(|name| env.contains_key(name))?;
    let namespace = text(&metadata["namespace"]);
    let volumes = pod["spec"]["volumes"].as_array();
    let mut mounted = volumes.into_iter().flatten().filter_map(|it| it["secret"].as_object());
    let certificates = mounted.next().map(|secret| {
        let place = (namespace.clone(), text(&secret["secretName"]));
        secrets.get(&place).cloned().unwrap_or_default()
    });
    let claims = volumes.into_iter().flatten();
    let claims = claims.filter_map(|it| it["persistentVolumeClaim"]["claimName"].as_str());
    let claims: Vec<String> = claims.map(str::to_owned).collect();
    let uid = text(&metadata["uid"]);
    // In whatever order Kubernetes names them: its data come before its log.
    let data = match claims.iter().min() {
        // One that is not known yet was made since: its pod is met at the next look.
        Some(name) => uid_of.get(&(namespace.clone(), name.clone()))?.clone(),
        None => uid.clone(),
    };
    let address = env.get(runs.variable())?.clone();
    Some(Member {
        place: (namespace, text(&metadata["labels"][CLUSTER])),
        ip: pod["status"]["podIP"].as_str()?.parse().ok()?,
        process: Process { runs, address, data, image: text(&container["image"]), env },
        certificates,
        uid,
        claims,
    })
}
