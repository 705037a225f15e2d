//! The command, environment, ports and probes of a KaiwuDB node in the vendor's image.
//!
//! Arguments and ports are from `en/deployment/cluster-deployment/docker-deployment.md` of
//! KWDB/docs at 0a39416a. That page also uses `--privileged` and unlimited locked memory. These
//! pods have neither, and it is untested whether time series need them. The layout of the
//! certificate directory is from `pkg/security/certificate_loader.go` of KWDB/KWDB at a5c90efc.

mod import;

use crate::cluster::{ClientProtocol, ClusterSpec, PoolSpec, Role, VolumeContent};
use crate::engine::{ClientAccess, ClientEndpoint};
use crate::kaiwudb::compute::LOCALITY;
use crate::kaiwudb::dialect::{KaiwudbDialect, ServerBinary};
use crate::kaiwudb::pools::ATTRIBUTE_PREFIX;
use crate::kaiwudb::queries::NODE;
use crate::kaiwudb::{Kaiwudb, start_flags};
use crate::process::ProcessKind;
use crate::workload::{
    EnvValue, PEERS_VARIABLE, POOL_VARIABLE, PersistentDir, Port, Probe, ProbeCheck, VendorImage,
    Workload, escape_env,
};

/// The port for SQL and for traffic between nodes.
pub const PORT: u16 = 26257;
/// The port for health checks and the Admin UI.
pub const HTTP_PORT: u16 = 8080;
/// The termination grace period, as in cockroachdb/helm-charts at a26cc90. A stopping node needs
/// time to transfer its leases.
const GRACE_SECONDS: i64 = 300;

/// The limit for the query before a stop, which does not return without a quorum.
const LEASE_TIMEOUT_SECONDS: u32 = 30;

/// The options that each get [`MEMORY_SHARE`] of the container's memory limit, unless
/// `start_flags` sets them.
const MEMORY_OPTIONS: [&str; 2] = ["cache", "max-sql-memory"];
const MEMORY_SHARE: &str = "25%";

/// The mount path of the log volume. Without that volume, the logs are in the store.
pub(super) const LOG_DIR: &str = "/var/log/database";

/// The number of `--join` addresses that work without the stack's state.
const SEED_COUNT: u32 = 3;

pub fn workload(
    dialect: &'static KaiwudbDialect,
    cluster: &ClusterSpec,
    pool: &PoolSpec,
) -> Workload {
    let program = &dialect.program;
    // The binary does not read this variable; its arguments refer to it.
    let host = ProcessKind::Node(dialect.variant).address_variable();
    let is_secured = !cluster.is_insecure;
    let health = |path, period_seconds, failure_threshold| Probe {
        check: ProbeCheck::Http { uses_tls: is_secured, port: HTTP_PORT, path },
        period_seconds,
        timeout_seconds: 5,
        failure_threshold,
    };
    let ports = [Port { name: "client", number: PORT }, Port { name: "http", number: HTTP_PORT }];
    let brpc = program.brpc_port.map(|number| Port { name: "brpc", number });
    Workload {
        title: NODE,
        container: program.container,
        image: VendorImage {
            repository: program.repository,
            tag: format!("{}{}", program.tag_prefix, cluster.version),
        },
        command: command(program, host, cluster, pool),
        env: environment(program, host, cluster, pool),
        ports: ports.into_iter().chain(brpc).collect(),
        // `/health` responds as soon as the process starts, even before bootstrap.
        startup: health("/health", 5, 120),
        readiness: health("/health?ready=1", 5, 2),
        liveness: health("/health", 10, 6),
        persistent_dirs: vec![PersistentDir {
            content: VolumeContent::Data,
            sub_path: "data",
            mount_path: program.store,
        }],
        scratch_dirs: Vec::new(),
        certificates: is_secured.then_some(program.certificates),
        init_container: None,
        pre_stop: dialect.variant.is_default().then(|| renew_leases(program, cluster)),
        needs_reaper: dialect.variant.is_default(),
        user_id: None,
        grace_seconds: GRACE_SECONDS,
        client_ports: if pool.role.serves_clients() { vec!["client", "http"] } else { Vec::new() },
        topology_port: Some(PORT),
    }
    .with_log_volume(pool, LOG_DIR)
}

/// The command that gives every range a lease before a node stops. After a different node has
/// failed, idle ranges have none, and the node would wait for them until its grace period ends.
fn renew_leases(program: &ServerBinary, cluster: &ClusterSpec) -> Vec<String> {
    let script = format!(
        "timeout {LEASE_TIMEOUT_SECONDS} {} sql {} --host=localhost:{PORT} --execute='SELECT \
         count(lease_holder) FROM kwdb_internal.ranges' || true",
        program.path,
        security_argument(program, cluster)
    );
    vec!["/bin/sh".to_owned(), "-c".to_owned(), script]
}

fn security_argument(program: &ServerBinary, cluster: &ClusterSpec) -> String {
    if cluster.is_insecure {
        "--insecure".to_owned()
    } else {
        format!("--certs-dir={}", program.certificates)
    }
}

fn environment(
    program: &ServerBinary,
    host: &str,
    cluster: &ClusterSpec,
    pool: &PoolSpec,
) -> Vec<(String, EnvValue)> {
    let mut variables = vec![
        ("POD_NAME".to_owned(), EnvValue::PodName),
        (host.to_owned(), EnvValue::Text(format!("$(POD_NAME).{}", pool.domain))),
        (PEERS_VARIABLE.to_owned(), EnvValue::PeerAddresses),
    ];
    if pool.role == Role::Compute {
        variables.push((program.locality_variable.to_owned(), EnvValue::Text(LOCALITY.to_owned())));
    }
    if has_pool_attribute(cluster, pool) {
        variables.push((POOL_VARIABLE.to_owned(), EnvValue::Text(pool.name.clone())));
    }
    if !cluster.is_insecure {
        // The binary rejects group-readable keys, but Kubernetes makes them readable by the pod's
        // group.
        let is_skipped = EnvValue::Text("true".to_owned());
        variables.push((program.skip_key_check_variable.to_owned(), is_skipped));
    }
    variables
}

fn command(
    program: &ServerBinary,
    host: &str,
    cluster: &ClusterSpec,
    pool: &PoolSpec,
) -> Vec<String> {
    // The peers let a node join while the whole seed pool is down. Without the variable, the
    // reference stays as a name that does not resolve, and the node skips it.
    let peers = format!("$({PEERS_VARIABLE})");
    let join = seeds(&cluster.seed_host).map(|host| format!("{host}:{PORT}")).chain([peers]);
    let begin = [
        security_argument(program, cluster),
        format!("--listen-addr=0.0.0.0:{PORT}"),
        format!("--advertise-addr=$({host}):{PORT}"),
    ];
    let brpc = program.brpc_port.map(|port| format!("--brpc-addr=:{port}"));
    let logs = pool
        .separate_volumes
        .contains(&VolumeContent::Logs)
        .then(|| format!("--log-dir={LOG_DIR}"));
    let mut end =
        vec![format!("--http-addr=0.0.0.0:{HTTP_PORT}"), format!("--store={}", program.store)];
    for option in MEMORY_OPTIONS {
        if !cluster.start_flags.iter().any(|flag| start_flags::name_of(flag) == option) {
            end.push(format!("--{option}={MEMORY_SHARE}"));
        }
    }
    // The seed node needs `--join` too. Without it, a node that lost its data would bootstrap a new
    // cluster.
    end.push(format!("--join={}", join.collect::<Vec<String>>().join(",")));

    // Other KWDB nodes keep the default locality `region=NODE<id>`, which users rely on to place
    // table partitions.
    let locality = pool.role == Role::Compute;
    let locality = locality.then(|| format!("--locality=$({})", program.locality_variable));
    let start = [program.path, "start"].map(str::to_owned).into_iter();
    let mut command = Vec::from_iter(start.chain(begin).chain(brpc).chain(logs).chain(end));
    command.extend(locality);

    // A locality would make the database spread each range over the pools. An attribute does not.
    if has_pool_attribute(cluster, pool) {
        command.push(format!("--attrs={ATTRIBUTE_PREFIX}$({POOL_VARIABLE})"));
    }

    // Kubernetes expands `$(NAME)` in a command, as it does in a variable.
    command.extend(cluster.start_flags.iter().map(|flag| escape_env(flag)));
    command
}

/// The attribute costs a restart, so only a cluster that uses `pools` gets it.
fn has_pool_attribute(cluster: &ClusterSpec, pool: &PoolSpec) -> bool {
    pool.role.stores_data() && cluster.databases.values().any(|database| !database.pools.is_empty())
}

/// The fixed `--join` addresses: the first three pods of the seed pool, derived from pod 0's address.
/// Listing a pod that does not exist is harmless.
fn seeds(first: &str) -> impl Iterator<Item = String> {
    let (name, domain) = first.split_once('.').unwrap_or((first, ""));
    let pool = name.trim_end_matches(|character: char| character.is_ascii_digit()).to_owned();
    let domain = domain.to_owned();
    (0..SEED_COUNT).map(move |ordinal| format!("{pool}{ordinal}.{domain}"))
}

impl ClientAccess for Kaiwudb {
    fn client_protocols(&self) -> &'static [(ClientProtocol, Port)] {
        &[
            (ClientProtocol::Native, Port { name: "client", number: PORT }),
            (ClientProtocol::Ui, Port { name: "http", number: HTTP_PORT }),
        ]
    }

    fn client_command(&self, protocol: ClientProtocol, to: &ClientEndpoint<'_>) -> Option<String> {
        let ClientEndpoint { host, port, user, password, .. } = to;
        // The certificates do not name the nodes or the load balancer.
        let mode = if to.is_inside { "verify-full" } else { "verify-ca" };
        let tls = to.certificates.map_or_else(
            || "sslmode=disable".to_owned(),
            |dir| format!("sslmode={mode} sslrootcert={dir}/ca.crt"),
        );
        let server = format!("host={host} port={port}");
        let command = if password.is_empty() {
            let identity = to
                .certificates
                .map(|dir| format!(" sslcert={dir}/client.root.crt sslkey={dir}/client.root.key"));
            let identity = identity.unwrap_or_default();
            format!("psql \"{server} user={user} dbname=defaultdb {tls}{identity}\"")
        } else {
            format!("PGPASSWORD={password} psql -U {user} \"{server} dbname=defaultdb {tls}\"")
        };
        (protocol == ClientProtocol::Native).then_some(command)
    }
}
