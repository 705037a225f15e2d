//! A member's command, environment, ports, probes and directories, described without Kubernetes
//! types.

pub mod variables;

use std::collections::BTreeMap;

use crate::cluster::{PoolSpec, VolumeContent};

/// The names of the database containers of all engines ([`Workload::container`]), used to
/// distinguish them from sidecars.
pub const MEMBER_CONTAINERS: [&str; 7] =
    ["confignode", "datanode", "taosd", "kwbase", "znbase", "cockroach", "bini"];

/// The environment variable with the zone of a member's node, if the engine takes that zone.
pub const ZONE_VARIABLE: &str = "POD_ZONE";

/// The environment variable with the name of a member's Kubernetes node.
pub const NODE_VARIABLE: &str = "TSINFRA_NODE";

/// The start of a locality that names a member's Kubernetes node.
pub const NODE_LOCALITY: &str = "node=";

/// The environment variable with the words `NODE=ZONE`, for a member whose pod has no zone label.
pub const NODE_ZONES_VARIABLE: &str = "TSINFRA_NODE_ZONES";

/// The environment variable with the name of a member's pool, if the database itself keeps data on
/// pools.
pub const POOL_VARIABLE: &str = "TSINFRA_POOL";

/// The environment variable with the mount paths of a member's data volumes after the first,
/// separated by spaces.
pub const DATA_VOLUMES_VARIABLE: &str = "TSINFRA_DATA_VOLUMES";

/// The process that every member of a pool runs. Only the member's name differs.
#[derive(Clone, Debug, PartialEq)]
pub struct Workload {
    /// The term for a member in output for users, e.g. `DataNode`.
    pub title: &'static str,
    /// The container's name, e.g. `datanode`.
    pub container: &'static str,
    pub image: VendorImage,
    pub command: Vec<String>,
    /// The environment in order. A value can refer to an earlier variable as `$(NAME)`.
    pub env: Vec<(String, EnvValue)>,
    pub ports: Vec<Port>,
    pub startup: Probe,
    pub readiness: Probe,
    pub liveness: Probe,
    pub persistent_dirs: Vec<PersistentDir>,
    /// Directories that start empty with each pod, as volume name and mount path.
    pub scratch_dirs: Vec<(&'static str, &'static str)>,
    /// The mount path of the TLS certificates for the database process and its first user. `None`
    /// if no certificates are used.
    pub certificates: Option<&'static str>,
    pub init_container: Option<InitContainer>,
    /// The preStop command, for images that do not forward the stop signal.
    pub pre_stop: Option<Vec<String>>,
    /// True if the container's process 1 would leave the ended scripts of a backup as zombies.
    pub needs_reaper: bool,
    /// The container's user and group id. `None` uses the image's default, which needs `root` and a
    /// writable root file system.
    pub user_id: Option<i64>,
    pub grace_seconds: i64,
    /// The names of the client ports, primary first. Empty if the pool serves no clients.
    pub client_ports: Vec<&'static str>,
    /// The port on which tsinfra queries the topology, if members of this pool serve it.
    pub topology_port: Option<u16>,
}

impl Workload {
    /// Moves ports to the numbers that an imported cluster uses, in the container's ports, probes
    /// and addresses.
    #[must_use]
    pub fn with_ports(mut self, numbers: &BTreeMap<u16, u16>) -> Self {
        let moved = |port: &mut u16| *port = numbers.get(port).copied().unwrap_or(*port);
        self.ports.iter_mut().for_each(|port| moved(&mut port.number));
        for probe in [&mut self.startup, &mut self.readiness, &mut self.liveness] {
            if let ProbeCheck::Tcp(port) | ProbeCheck::Http { port, .. } = &mut probe.check {
                moved(port);
            }
        }
        for (name, value) in &mut self.env {
            let EnvValue::Text(text) = value else { continue };
            let start = text.rfind(':').map_or(0, |colon| colon + 1);
            let is_port = name.ends_with("_port") || name.contains("_seed_");
            if let Some(number) =
                text[start..].parse().ok().and_then(|port| numbers.get(&port)).filter(|_| is_port)
            {
                text.replace_range(start.., &number.to_string());
            }
        }
        self
    }

    /// Puts the log directory on the pool's log volume, if the pool has one, instead of a scratch
    /// directory.
    pub(crate) fn with_log_volume(mut self, pool: &PoolSpec, mount_path: &'static str) -> Self {
        if pool.separate_volumes.contains(&VolumeContent::Logs) {
            self.scratch_dirs.retain(|(_, path)| *path != mount_path);
            self.persistent_dirs.push(PersistentDir {
                content: VolumeContent::Logs,
                sub_path: "logs",
                mount_path,
            });
        }
        self
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PersistentDir {
    /// The kind of data in the directory, which determines the volume that stores it.
    pub content: VolumeContent,
    /// The directory's path on the volume. Never the volume's root, where file systems keep their
    /// own entries.
    pub sub_path: &'static str,
    pub mount_path: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VendorImage {
    /// The image name with its registry, e.g. `docker.io/apache/iotdb`, because CRI-O 1.34+ refuses
    /// ambiguous short names.
    pub repository: &'static str,
    /// The image tag, e.g. `2.0.5-standalone`.
    pub tag: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EnvValue {
    /// A string, which can refer to an earlier variable as `$(NAME)`.
    Text(String),
    PodName,
    /// The password from the cluster's credentials Secret. The variable is omitted if the stack
    /// names no Secret.
    Password,
    /// The cluster's ID in the stack's state. The variable is unset until the state has the ID.
    ClusterId,
    /// The comma-separated addresses of some members of each pool, from the stack's state.
    PeerAddresses,
}

/// The variable for [`EnvValue::ClusterId`].
pub const CLUSTER_ID_VARIABLE: &str = "TSINFRA_CLUSTER_ID";

/// The variable for [`EnvValue::PeerAddresses`].
pub const PEERS_VARIABLE: &str = "TSINFRA_PEERS";

/// Escapes a value so that Kubernetes does not expand `$(NAME)` in it.
pub(crate) fn escape_env(value: &str) -> String {
    value.replace('$', "$$")
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Port {
    /// The port's name: at most 15 characters, lower case.
    pub name: &'static str,
    pub number: u16,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Probe {
    pub check: ProbeCheck,
    pub period_seconds: u32,
    pub timeout_seconds: u32,
    /// The number of consecutive failures after which the probe fails.
    pub failure_threshold: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProbeCheck {
    Tcp(u16),
    /// An HTTP GET that must return 200.
    Http {
        /// True if the probe uses TLS. The certificate is not verified.
        uses_tls: bool,
        port: u16,
        /// The URL path, starting with `/`.
        path: &'static str,
    },
    /// A command in the container that must exit with code 0.
    Exec(Vec<String>),
}

/// An init container that fills a scratch directory, using the member's image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitContainer {
    pub container: &'static str,
    pub command: Vec<String>,
    /// The name and mount path of the scratch volume.
    pub scratch_mount: (&'static str, &'static str),
    /// A directory on the member's volume that the init container reads.
    pub input_dir: Option<PersistentDir>,
}
