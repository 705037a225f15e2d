//! The dnode workload: taosd and taosAdapter in the vendor's image, under tsinfra's start script
//! ([`lifecycle`]).
//!
//! It relies on this behaviour of the image (paths and commits in taosdata/TDengine):
//! - `packaging/docker/Dockerfile` at 80e229ce: bash, coreutils and TDengine's binaries are on the
//!   path, and the user is root.
//! - Every image has `taos`, so the probes use it. For the images from 3.3.8.8 on, the vendor
//!   documents its probe script only from 3.4.1.0 (`packaging/docker/v3/tsdb/README.md` at
//!   a95b881a).
//! - taosd reads settings from environment variables ([`settings`](crate::tdengine::settings)),
//!   except for the global settings of an existing cluster ([`globals`]).

mod import;

use std::collections::BTreeMap;

use crate::cluster::{ClientProtocol, ClusterSpec, PoolSpec, Role, VolumeContent};
use crate::engine::{ClientAccess, ClientEndpoint};
use crate::tdengine::keeper::KEEPER;
use crate::tdengine::memory;
use crate::tdengine::queries::DNODE;
use crate::tdengine::settings::{RESERVED, SUPPORT_VNODES, check_setting_name, env_name};
use crate::tdengine::{Tdengine, globals, lifecycle, releases};
use crate::workload::{
    EnvValue, PersistentDir, Port, Probe, ProbeCheck, VendorImage, Workload, escape_env,
};

/// The port of taosAdapter's REST and WebSocket APIs.
pub const REST_PORT: u16 = 6041;
/// The port for traffic between dnodes and from native clients (`serverPort`).
pub const SERVER_PORT: u16 = 6030;

const PORTS: [Port; 2] =
    [Port { name: "client", number: REST_PORT }, Port { name: "native", number: SERVER_PORT }];

/// The environment variable for the seed node's endpoint (`firstEp`).
pub const FIRST_ENDPOINT: &str = "TAOS_FIRST_EP";

/// The environment variable for the ID of an existing cluster. If it is set, the start script never
/// bootstraps.
pub const CLUSTER_ID: &str = crate::workload::CLUSTER_ID_VARIABLE;

const MONITOR_HOST: &str = "monitorFqdn";

/// Each RPC thread holds several open files. By default, taosd sizes the pool by the cores of the
/// node, because it reads no CPU limit of cgroup v2. `numOfCores` does not affect that pool
/// (observed on 3.3.6.6).
const RPC_THREADS: &str = "numOfRpcThreads";

/// taosd's own default is never lower.
const RPC_THREADS_MIN: u64 = 2;

/// The setting that decides which parts of a client's queries run on qnodes.
pub(super) const QUERY_POLICY: &str = "queryPolicy";

const DATA_DIR: &str = "/var/lib/taos";
const LOG_DIR: &str = "/var/log/taos";

/// The pod's termination grace period in seconds. A recorded shutdown took up to 6 s with only a
/// few kilobytes of data.
const GRACE_SECONDS: i64 = 180;

pub fn workload(cluster: &ClusterSpec, pool: &PoolSpec) -> Workload {
    Workload {
        title: DNODE,
        container: "taosd",
        image: VendorImage {
            repository: releases::for_version(&cluster.version).repository,
            tag: cluster.version.clone(),
        },
        command: lifecycle::start_command(cluster.runs_collector),
        env: env(cluster, pool),
        ports: PORTS
            .into_iter()
            .chain(cluster.runs_collector.then(|| KEEPER.port.clone()))
            .collect(),
        // The script starts taosAdapter once taosd has replayed its write-ahead log. The vendor
        // allows an hour for that.
        startup: Probe {
            check: ProbeCheck::Tcp(REST_PORT),
            period_seconds: 2,
            timeout_seconds: 2,
            failure_threshold: 1800,
        },
        readiness: exec_probe(lifecycle::readiness_command(), 10, 3),
        liveness: exec_probe(lifecycle::liveness_command(), 20, 6),
        persistent_dirs: vec![PersistentDir {
            content: VolumeContent::Data,
            sub_path: "data",
            mount_path: DATA_DIR,
        }],
        scratch_dirs: vec![("logs", LOG_DIR)],
        certificates: None,
        init_container: None,
        pre_stop: None,
        needs_reaper: false,
        user_id: None,
        grace_seconds: GRACE_SECONDS,
        client_ports: if pool.role.serves_clients() {
            vec!["client", "native"]
        } else {
            Vec::new()
        },
        topology_port: Some(REST_PORT),
    }
    .with_log_volume(pool, LOG_DIR)
}

/// Returns an exec probe. Each run starts a client process, so it needs a longer timeout than a TCP
/// probe.
fn exec_probe(command: Vec<String>, period_seconds: u32, failure_threshold: u32) -> Probe {
    Probe {
        check: ProbeCheck::Exec(command),
        period_seconds,
        timeout_seconds: 10,
        failure_threshold,
    }
}

/// Returns a dnode's environment variables: `POD_NAME` first, because the dnode's address refers to
/// it, then the rest by name. Reserved and invalid setting names are skipped; validation has
/// already rejected them.
fn env(cluster: &ClusterSpec, pool: &PoolSpec) -> Vec<(String, EnvValue)> {
    let mut settings: BTreeMap<&str, String> = defaults();
    let queue_bytes = memory::queue_bytes(pool.memory_bytes);
    settings.extend(memory::QUEUE_SETTINGS.map(|name| (name, queue_bytes.to_string())));
    // The vendor's image has the name of its build host here, which never resolves.
    settings.insert(MONITOR_HOST, "localhost".to_owned());
    let rpc_threads = pool.cpu_milli.div_ceil(1000).max(RPC_THREADS_MIN);
    settings.insert(RPC_THREADS, rpc_threads.to_string());
    if pool.role == Role::Compute {
        // Policies 2 and 3 use the qnodes. They did not lower the storage members' CPU time, and
        // fail queries while any qnode is down (observed on 3.3.6.6).
        settings.insert(QUERY_POLICY, "1".to_owned());
    }

    let reserved = |name: &str| RESERVED.iter().any(|&(reserved, _)| reserved == name);
    let in_template =
        |(name, _): &(&String, &String)| !globals::is_set_by_statement(&cluster.version, name);
    for (name, value) in cluster.settings.iter().filter(in_template).chain(&pool.settings) {
        if check_setting_name(name).is_ok() && !reserved(name) {
            // taosd ignores the case of a name, but each spelling has its own variable.
            settings
                .retain(|other, _| !is_later_default(other) || !other.eq_ignore_ascii_case(name));
            settings.insert(name, escape_env(value));
        }
    }
    settings.extend(identity(cluster, pool));
    // The container's time zone, which taosd also uses.
    let zone = settings.get("timezone").cloned().unwrap_or_else(|| "UTC".to_owned());
    let mut env: BTreeMap<String, EnvValue> =
        settings.into_iter().map(|(name, value)| (env_name(name), EnvValue::Text(value))).collect();
    env.insert("TZ".to_owned(), EnvValue::Text(zone));
    env.insert(env_name("rootPassword"), EnvValue::Password);
    let cluster_id = (CLUSTER_ID.to_owned(), EnvValue::ClusterId);
    let pod_name = ("POD_NAME".to_owned(), EnvValue::PodName);
    std::iter::once(pod_name).chain(env).chain([cluster_id]).collect()
}

/// True if tsinfra versions differ on whether the pod template has this environment variable.
/// Examples are the switches of the vendor's entrypoint, and the global settings that tsinfra now
/// sets with an SQL statement.
pub(super) fn is_revised_variable(name: &str) -> bool {
    let setting = name.strip_prefix("TAOS_").unwrap_or_default().replace('_', "");
    ["TAOS_DISABLE_KEEPER", "TAOS_DISABLE_EXPLORER"].contains(&name)
        || is_later_default(&setting)
        || globals::effect(&setting).is_some_and(globals::AlterEffect::is_alterable)
}

/// True for a setting that sends parts of each query to the qnodes.
pub(super) fn uses_qnodes(setting: &str, value: &str) -> bool {
    setting.eq_ignore_ascii_case(QUERY_POLICY) && ["2", "3"].contains(&value)
}

/// Warns about a policy that needs a qnode, in a cluster without one (recorded on 3.3.6.6).
pub(super) fn query_policy_warning(cluster: &ClusterSpec) -> Option<String> {
    let (_, policy) = cluster.settings.iter().find(|(name, value)| uses_qnodes(name, value))?;
    cluster.compute_members.is_empty().then(|| {
        format!(
            "queries fail with `{QUERY_POLICY} = {policy}`, because the cluster has no compute \
             member. Set it in the `settings` of a compute pool instead."
        )
    })
}

/// True for a default that earlier releases of tsinfra did not set, or did not let a stack change.
fn is_later_default(setting: &str) -> bool {
    let mut names =
        memory::QUEUE_SETTINGS.into_iter().chain([MONITOR_HOST, RPC_THREADS, QUERY_POLICY]);
    names.any(|name| name.eq_ignore_ascii_case(setting))
}

/// Returns the taosd defaults that a user may override. Reports to the vendor are off. The disk ID
/// check is off too, because a volume may be reattached as a different device.
fn defaults() -> BTreeMap<&'static str, String> {
    ["telemetryReporting", "crashReporting", "diskIDCheckEnabled"]
        .map(|name| (name, "0".to_owned()))
        .into()
}

/// Returns the settings that identify a member and its cluster, and those that follow from its
/// role.
fn identity(cluster: &ClusterSpec, pool: &PoolSpec) -> Vec<(&'static str, String)> {
    let mut all = vec![
        ("fqdn", format!("$(POD_NAME).{}", pool.domain)),
        ("firstEp", format!("{}:{SERVER_PORT}", cluster.seed_host)),
        ("serverPort", SERVER_PORT.to_string()),
    ];
    if releases::for_version(&cluster.version).forces_read_config {
        all.push(("forceReadConfig", "1".to_owned()));
    }
    if !pool.role.stores_data() {
        all.push((SUPPORT_VNODES, "0".to_owned()));
    }
    all
}

/// Returns the minimum memory limit for a role, in bytes. taosd and taosAdapter used 200 MB with a
/// few small vnodes (measured). Under writes, each vnode uses another 256 MiB (its database's
/// `BUFFER`).
pub fn min_memory_bytes(role: Role) -> u64 {
    if role.stores_data() { 1 << 30 } else { 512 << 20 }
}

impl ClientAccess for Tdengine {
    fn client_protocols(&self) -> &'static [(ClientProtocol, Port)] {
        &[
            (ClientProtocol::Rest, Port { name: "client", number: REST_PORT }),
            (ClientProtocol::Native, Port { name: "native", number: SERVER_PORT }),
        ]
    }

    fn client_command(&self, protocol: ClientProtocol, to: &ClientEndpoint<'_>) -> Option<String> {
        let ClientEndpoint { host, port, user, password, .. } = to;
        match protocol {
            ClientProtocol::Rest => Some(format!(
                "curl -u {user}:{password} -d 'SHOW DATABASES' http://{host}:{port}/rest/sql"
            )),
            ClientProtocol::Native if to.is_inside => {
                Some(format!("taos -h {host} -P {port} -u {user} -p{password}"))
            }
            ClientProtocol::Native | ClientProtocol::Mqtt | ClientProtocol::Ui => None,
        }
    }

    fn outside_advice(&self, protocol: ClientProtocol) -> Option<&'static str> {
        (protocol == ClientProtocol::Native).then_some(
            "Clients outside Kubernetes must use REST or WebSocket (the `rest` port). The \
             `native` port redirects clients to the dnodes' DNS names, which resolve only inside \
             Kubernetes.",
        )
    }
}
