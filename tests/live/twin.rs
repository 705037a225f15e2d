//! The protocol twin of the databases: answers in the place of every fake pod that serves, as a real one would.
//!
//! It listens once for each database, at every pod's address; the address a caller came to says which pod was meant.
//! What a pod is, it learns from the API server, and from the pod's own environment, as the vendor's
//! image does. A simulated cluster lives as long as one of its members' claims: the data directory
//! is where a real one keeps its id and its list of nodes.

pub(crate) mod door;
mod grpc;
mod looks;
mod order;
mod pods;
mod postgres;
mod tls;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Instant;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use db_engine::cluster::{Branch, EngineKind};
use db_engine::drivers::driver;
use db_engine::kaiwudb::workload;
use db_engine::simulated::Simulated;
use db_engine::statement::{Answer, Mode, Statement};
use serde_json::Value;

use looks::Looks;
use pods::{Member, Seen};

/// Where each database listens for statements.
pub(crate) const PORTS: [(EngineKind, u16); 3] = [
    (EngineKind::Iotdb, 18080),
    (EngineKind::Tdengine, 6041),
    (EngineKind::Kaiwudb(Branch::Kwdb), workload::PORT),
];

/// A namespace and the cluster in it.
type Place = (String, String);

/// The twin; it stops when this is dropped.
pub(crate) struct Twin {
    shared: Arc<Shared>,
}

pub(crate) struct Shared {
    begun: Instant,
    stopped: AtomicBool,
    stands_still: AtomicBool,
    looks_seldom: AtomicBool,
    state: Mutex<State>,
    looks: Looks,
}

#[derive(Default)]
struct State {
    clusters: BTreeMap<Place, Cluster>,
    /// Ready members by the address their pod was given.
    members: BTreeMap<IpAddr, (Place, String)>,
    /// The `Authorization` header that is let in, where it is not the vendor's default.
    logins: BTreeMap<Place, String>,
    /// What the Secret holds that members with certificates are given, by their pods' addresses.
    certificates: BTreeMap<IpAddr, Value>,
    /// How often each statement that changes something was said, and where.
    changes: BTreeMap<Place, BTreeMap<String, usize>>,
}

struct Cluster {
    sim: Simulated,
    /// The pod that plays each member that is up, by the member's address.
    up: BTreeMap<String, String>,
    claims: BTreeSet<String>,
}

impl Twin {
    /// Starts to listen and to follow the API server of this kubeconfig, both in the network
    /// namespace of the calling thread.
    pub(crate) fn start(kubeconfig: &Path) -> Self {
        let shared = Arc::new(Shared::begun_now());
        let following = Arc::clone(&shared);
        let kubeconfig = kubeconfig.to_owned();
        thread::spawn(move || pods::follow(&kubeconfig, &following));
        for (engine, port) in PORTS {
            let listener = TcpListener::bind(("0.0.0.0", port)).expect("the twin's port is free");
            let listening = Arc::clone(&shared);
            thread::spawn(move || {
                for stream in listener.incoming().map_while(Result::ok) {
                    if listening.is_stopped() {
                        return;
                    }
                    let shared = Arc::clone(&listening);
                    thread::spawn(move || door::serve(&stream, engine, &shared));
                }
            });
        }
        Self { shared }
    }

    /// Follows the API server no more, and answers by the last look: for who counts the server's work while no pod changes.
    pub(crate) fn stand_still(&self) {
        self.shared.stands_still.store(true, Ordering::Relaxed);
    }

    /// Looks at the API server only now and then, and not for each question: a look lists all pods, which among hundreds is
    /// most of the server's work.
    pub(crate) fn look_seldom(&self) {
        self.shared.looks_seldom.store(true, Ordering::Relaxed);
    }

    /// Lets in this user alone at a cluster; the vendor's default otherwise.
    pub(crate) fn let_in(&self, namespace: &str, cluster: &str, user: &str, password: &str) {
        let place = (namespace.to_owned(), cluster.to_owned());
        self.shared.state().logins.insert(place, basic(user, password));
    }

    /// The statements that were to change something at a cluster, and how often each was said.
    pub(crate) fn changes(&self, namespace: &str, cluster: &str) -> BTreeMap<String, usize> {
        let place = (namespace.to_owned(), cluster.to_owned());
        self.shared.state().changes.get(&place).cloned().unwrap_or_default()
    }

    /// Whether no database of a namespace is at something that time alone brings to its end.
    pub(crate) fn is_at_rest(&self, namespace: &str) -> bool {
        let now = self.shared.now();
        let mut state = self.shared.state();
        let mut here = state.clusters.iter_mut().filter(|((place, _), _)| place == namespace);
        here.all(|(_, cluster)| {
            cluster.sim.finish_due(now);
            !cluster.sim.has_work_under_way()
        })
    }
}

impl Drop for Twin {
    fn drop(&mut self) {
        self.shared.stopped.store(true, Ordering::Relaxed);
        // Wakes the listeners, which then see that it is over.
        for (_, port) in PORTS {
            let _ = TcpStream::connect(SocketAddr::from(([127, 0, 0, 1], port)));
        }
    }
}

impl Shared {
    fn begun_now() -> Self {
        let (stopped, stands_still, looks_seldom, state, looks) = Default::default();
        Self { begun: Instant::now(), stopped, stands_still, looks_seldom, state, looks }
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now(&self) -> u64 {
        u64::try_from(self.begun.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Whether a pod takes statements, as the API server shows it by now; `None` if no pod of ours has this address.
    pub(crate) fn serves(&self, at: IpAddr) -> Option<bool> {
        if !self.looks_seldom.load(Ordering::Relaxed) {
            self.looks.catch_up();
        }
        let state = self.state();
        let (place, address) = state.members.get(&at)?;
        Some(state.clusters.get(place)?.sim.serves(address, self.now()))
    }

    /// Whether a caller with this header is let in by the pod at this address.
    pub(crate) fn lets_in(&self, at: IpAddr, engine: EngineKind, header: &str) -> bool {
        let state = self.state();
        let Some((place, _)) = state.members.get(&at) else { return false };
        match state.logins.get(place) {
            Some(login) => login == header,
            None => {
                let (user, password) = driver(engine).default_login();
                let set = state.clusters.get(place).and_then(|cluster| cluster.sim.password());
                basic(user, set.unwrap_or(password)) == header
            }
        }
    }

    /// The certificates that the pod at this address was given, if any.
    pub(crate) fn certificates(&self, at: IpAddr) -> Option<Value> {
        self.state().certificates.get(&at).cloned()
    }

    /// What the pod at this address answers; `None` if nobody listens there.
    pub(crate) fn answer(&self, at: IpAddr, statement: &Statement) -> Option<Answer> {
        let now = self.now();
        let mut state = self.state();
        let (place, address) = state.members.get(&at)?.clone();
        if statement.mode != Mode::Read {
            let said = state.changes.entry(place.clone()).or_default();
            *said.entry(statement.text.clone()).or_default() += 1;
        }
        state.clusters.get_mut(&place)?.sim.answer(&address, statement, now)
    }

    /// Takes over what the API server shows now.
    pub(crate) fn update(&self, seen: &Seen) {
        let now = self.now();
        let mut state = self.state();
        state.members.clear();
        state.certificates.clear();
        for member in &seen.ready {
            let address = member.process.address.clone();
            state.members.insert(member.ip, (member.place.clone(), address));
            let certificates = member.certificates.iter().map(|it| (member.ip, it.clone()));
            state.certificates.extend(certificates);
        }
        for (place, cluster) in &mut state.clusters {
            let here = |member: &&Member| member.place == *place;
            let pod = |member: &Member| (member.process.address.clone(), member.uid.clone());
            let up: BTreeMap<String, String> = seen.ready.iter().filter(here).map(pod).collect();
            // Another pod of that name is a process that began anew.
            for (gone, _) in cluster.up.iter().filter(|(name, uid)| up.get(*name) != Some(uid)) {
                cluster.sim.member_down(gone, now);
            }
            cluster.up = up;
        }
        for member in &seen.ready {
            let cluster =
                state.clusters.entry(member.place.clone()).or_insert_with(|| Cluster::new(member));
            cluster.claims.extend(member.claims.iter().cloned());
            cluster.up.insert(member.process.address.clone(), member.uid.clone());
            cluster.sim.member_up(&member.process, now);
        }
        state.clusters.retain(|(namespace, _), cluster| {
            let kept = |name: &String| seen.claims.contains(&(namespace.clone(), name.clone()));
            !cluster.up.is_empty() || cluster.claims.iter().any(kept)
        });
    }
}

impl Cluster {
    fn new(first: &Member) -> Self {
        // Real ids are random; so is the uid of a pod.
        let sim = Simulated::new(&first.process, &first.uid, "twin");
        Self { sim, up: BTreeMap::new(), claims: BTreeSet::new() }
    }
}

fn basic(user: &str, password: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))
}
