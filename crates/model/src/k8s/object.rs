//! Keys that identify Kubernetes objects, and the labels and annotations that tsinfra uses.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use db_engine::cluster::VolumeContent;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

pub use super::kinds::Kind;

pub const FIELD_MANAGER: &str = "tsinfra";
pub const LABEL_STACK: &str = "tsinfra.dev/stack";
/// Label: the ID of the ApplySet (KEP-3659) that lists the object. Unlike [`LABEL_STACK`], it
/// distinguishes stacks with the same name in different namespaces.
pub const LABEL_PART_OF: &str = "applyset.kubernetes.io/part-of";
pub const LABEL_CLUSTER: &str = "tsinfra.dev/cluster";
pub const LABEL_POOL: &str = "tsinfra.dev/pool";
pub const LABEL_TIER: &str = "tsinfra.dev/tier";
/// Label: a node's hostname, which the node affinity of volumes and pods refers to.
pub const LABEL_HOSTNAME: &str = "kubernetes.io/hostname";
/// Label: the name of a Namespace. The API server sets it.
pub const LABEL_NAMESPACE_NAME: &str = "kubernetes.io/metadata.name";
pub const LABEL_ZONE: &str = "topology.kubernetes.io/zone";
/// Label on a helper Job and its pods: the Job's task, such as `prepare`.
pub const LABEL_TASK: &str = "tsinfra.dev/task";
/// Label that Kubernetes sets on a Job's pods: the Job's name. The label with the prefix
/// `batch.kubernetes.io` exists only from 1.27 on.
pub const LABEL_JOB: &str = "job-name";
/// Label: the voting group of a pod (`control`, `storing` or `compute`). PodDisruptionBudgets
/// select on it.
pub const LABEL_DOMAIN: &str = "tsinfra.dev/quorum-domain";
/// Label: `true` on the pods that the client Service selects.
pub const LABEL_SERVES: &str = "tsinfra.dev/serves-clients";
/// Label of a StatefulSet that `tsinfra stop` scales to zero: the number of members that
/// `tsinfra start` restores.
pub const LABEL_STOPPED: &str = "tsinfra.dev/stopped";
/// Marks a pod that another tool created, and that has not restarted since its import.
pub const LABEL_INHERITED: &str = "tsinfra.dev/inherited";
/// The engine's name.
pub const LABEL_ENGINE: &str = "app.kubernetes.io/name";
pub const LABEL_MANAGED_BY: &str = "app.kubernetes.io/managed-by";
/// Annotation: `true` while the cluster's data is protected from deletion.
pub const ANNOTATION_PROTECT: &str = "tsinfra.dev/protect";
/// Annotation: the current stack address of a cluster, pool or tier that was renamed after its
/// objects were created.
pub const ANNOTATION_CURRENT_ADDRESS: &str = "tsinfra.dev/called";

/// Returns the name of the StatefulSet annotation that records the new name of the storage tier of
/// a volume.
pub const fn tier_address_annotation(content: VolumeContent) -> &'static str {
    match content {
        VolumeContent::Data | VolumeContent::ExtraData(_) => "tsinfra.dev/tier-called",
        VolumeContent::Wal => "tsinfra.dev/wal-tier-called",
        VolumeContent::Logs => "tsinfra.dev/logs-tier-called",
    }
}

/// Annotation of a StatefulSet: the version of tsinfra's pod template format that produced it. The
/// default is 1.
pub const ANNOTATION_TEMPLATE_REVISION: &str = "tsinfra.dev/template-revision";
/// Annotation of a StatefulSet: the comma-separated controller revisions whose pods keep running
/// with an outdated template, because only a tsinfra upgrade changed the template.
pub const ANNOTATION_PENDING_RESTART: &str = "tsinfra.dev/pending-restart";
/// On a StatefulSet: the controller revisions that differ from the pod template only in settings
/// that change without a restart.
pub const ANNOTATION_ONLINE_REVISIONS: &str = "tsinfra.dev/no-restart";

/// Annotation of a pod: the value of its cluster's `spread` key.
pub const ANNOTATION_SPREAD: &str = "tsinfra.dev/spread";

/// Annotation of a pod: the digest of the `pod.patch` that its template includes.
pub const ANNOTATION_POD_PATCH: &str = "tsinfra.dev/pod-patch";

/// Annotation of a pod: the `start_flags` in its command. With this annotation, a change of the
/// flags is never mistaken for a change that a newer tsinfra made.
pub const ANNOTATION_START_FLAGS: &str = "tsinfra.dev/start-flags";

/// Annotation of a PVC, a PVC template or a Secret with a password: the comma-separated fields that
/// its `patch` has set.
pub const ANNOTATION_PATCHED_FIELDS: &str = "tsinfra.dev/patched-fields";

/// Annotation of a pod: the name of the database container, if it is not the engine's default
/// container name.
pub const ANNOTATION_CONTAINER: &str = "tsinfra.dev/container";

/// Annotation of a PVC: the ID of the database cluster that the PVC's member belongs to.
pub const ANNOTATION_DATABASE: &str = "tsinfra.dev/database-id";
/// Annotation of a PVC: the ID that the database assigned to the PVC's member.
pub const ANNOTATION_MEMBER: &str = "tsinfra.dev/member-id";
/// On a PVC that tsinfra re-created for a released volume: the volume's name. The PVC has data,
/// although it has no IDs yet.
pub const ANNOTATION_REBOUND: &str = "tsinfra.dev/rebound-to";

/// Marks a volume that only the consent `cluster.NAME.delete-volumes` may delete, although it is held
/// for deletion. The mark of an interrupted destroy must not let a later scale-in delete it.
pub const LABEL_RETAINED: &str = "tsinfra.dev/retained";

/// Label on a PVC while its data is copied to another directory. The value is the UID of the volume
/// that the move replaces. The released volume for the old directory has that UID in its `claimRef`.
pub const LABEL_MOVING: &str = "tsinfra.dev/moving";

/// The hostname of the node to which a member moved, on the released volume of its old directory.
pub const ANNOTATION_MOVED_TO: &str = "tsinfra.dev/moved-to";

/// Label on the PVC of a permanently lost member that must be replaced. The value is `true`, and
/// becomes `told-ID` after tsinfra has requested the forced removal of the member with that ID.
pub const LABEL_FORCE_REMOVED: &str = "tsinfra.dev/given-up";

/// Annotation of a Secret and of a pod template: a sequence number that increases each time
/// certificates are issued.
pub const ANNOTATION_CERTIFICATES: &str = "tsinfra.dev/certificates";
/// Annotation of a Secret: the sequence number of the oldest certificates that members may still
/// use. Older ones expire sooner.
pub const ANNOTATION_RENEWED: &str = "tsinfra.dev/certificates-renewed";
/// Annotation of a Secret: the comma-separated names that the certificates are valid for.
pub const ANNOTATION_NAMES: &str = "tsinfra.dev/certificate-names";

/// Annotation of a Secret whose password tsinfra generated: the database user.
pub const ANNOTATION_PASSWORD_FOR: &str = "tsinfra.dev/generated-password-for";

/// Annotation of an application user's generated Secret: the `HOST:PORT` for its data.
pub const ANNOTATION_ENDPOINT: &str = "tsinfra.dev/endpoint";

/// Annotation of a CronJob: the compressed stack that unattended runs use.
pub const ANNOTATION_STORED_STACK: &str = "tsinfra.dev/stored-stack";
/// Annotation of a CronJob: the SHA-256 of the stored stack.
pub const ANNOTATION_STACK_DIGEST: &str = "tsinfra.dev/stack-digest";
/// On the CronJob of unattended runs: the stack's `allow` list, so that a plan shows its changes.
pub const ANNOTATION_ALLOW: &str = "tsinfra.dev/allow";
/// Annotation of a CronJob: the stack's maintenance window, so that a plan shows its changes.
pub const ANNOTATION_WINDOW: &str = "tsinfra.dev/window";
/// Annotation of a CronJob: the stack's `replace_after`, so that a plan shows its changes.
pub const ANNOTATION_REPLACE_AFTER: &str = "tsinfra.dev/replace-after";
/// Annotation of a CronJob: the schedules of backups and drills with their time zone, so that a
/// plan shows their changes.
pub const ANNOTATION_SCHEDULES: &str = "tsinfra.dev/schedules";
/// Annotation of a CronJob: the tsinfra release that stored the stack.
pub const ANNOTATION_RELEASE: &str = "tsinfra.dev/release";

/// The pod labels that tsinfra and Kubernetes set and depend on.
const RESERVED_KEYS: [&str; 7] = [
    "app.kubernetes.io/name",
    "app.kubernetes.io/instance",
    "app.kubernetes.io/component",
    "app.kubernetes.io/managed-by",
    "controller-revision-hash",
    "statefulset.kubernetes.io/pod-name",
    "apps.kubernetes.io/pod-index",
];

/// The label and annotation key prefixes that users may not set: tsinfra's own and the Kubernetes
/// ApplySet prefix.
const RESERVED_PREFIXES: [&str; 2] = ["tsinfra.dev/", "applyset.kubernetes.io/"];

/// True for the key of a label or an annotation that users may not set.
pub fn is_reserved_key(key: &str) -> bool {
    RESERVED_KEYS.contains(&key) || RESERVED_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

/// The provisioner of StorageClasses whose volumes are provisioned statically.
pub const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";

/// Annotation of a PersistentVolume: the UID of its PVC. tsinfra deletes the volume's data after
/// that PVC is deleted.
pub const ANNOTATION_PURGE_WITH: &str = "tsinfra.dev/condemned-with";
/// Annotation of a pod template: the time of the last `kubectl rollout restart`. kubectl always
/// owns this field, and removing it would change the template's revision.
pub const ANNOTATION_RESTARTED: &str = "kubectl.kubernetes.io/restartedAt";

/// The largest map that [`at`] searches linearly. A pod's `spec` is within this limit.
const SMALL_MAP: usize = 24;

/// The kind, namespace and name of an object.
///
/// Printed and parsed as the address that users write: `StatefulSet/tsdb/history-hot`, or
/// `StorageClass/plant-ssd` for a cluster-scoped object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectKey {
    pub kind: Kind,
    pub namespace: Option<String>,
    pub name: String,
}

impl ObjectKey {
    /// Creates the key of a namespaced object. Panics if `kind` is cluster-scoped.
    pub fn namespaced(kind: Kind, namespace: &str, name: impl Into<String>) -> Self {
        assert!(kind.is_namespaced(), "{kind} is cluster-scoped");
        Self { kind, namespace: Some(namespace.to_owned()), name: name.into() }
    }

    /// Returns whether this key has the kind and namespace of `prefix`, and a name that starts with
    /// the prefix's name.
    pub fn starts_with(&self, prefix: &Self) -> bool {
        self.kind == prefix.kind
            && self.name.starts_with(&prefix.name)
            && self.namespace == prefix.namespace
    }

    /// Creates the key of a cluster-scoped object. Panics if `kind` is namespaced.
    pub fn cluster_scoped(kind: Kind, name: impl Into<String>) -> Self {
        assert!(!kind.is_namespaced(), "{kind} is namespaced");
        Self { kind, namespace: None, name: name.into() }
    }
}

impl fmt::Display for ObjectKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.namespace {
            Some(namespace) => write!(f, "{}/{namespace}/{}", self.kind, self.name),
            None => write!(f, "{}/{}", self.kind, self.name),
        }
    }
}

/// Returns the entries of one kind, without scanning the whole map.
pub fn of_kind<V>(
    all: &BTreeMap<ObjectKey, V>,
    kind: Kind,
) -> impl Iterator<Item = (&ObjectKey, &V)> {
    let first = ObjectKey { kind, namespace: None, name: String::new() };
    all.range(first..).take_while(move |(key, _)| key.kind == kind)
}

/// Returns the entries whose keys start with `prefix`, without scanning the whole map.
pub fn with_prefix<V>(
    all: &BTreeMap<ObjectKey, V>,
    prefix: ObjectKey,
) -> impl Iterator<Item = (&ObjectKey, &V)> {
    all.range(&prefix..).take_while(move |(key, _)| key.starts_with(&prefix))
}

/// True if a label's name indicates that it identifies a single node, such as
/// `topology.topolvm.io/node` or `openebs.io/nodeid`.
pub fn is_node_label(label: &str) -> bool {
    let name = label.rsplit('/').next().unwrap_or_default().replace(['-', '_'], "");
    ["host", "hostname", "node", "nodeid", "nodename"].contains(&name.to_lowercase().as_str())
}

pub fn annotation<'a>(object: &'a Value, name: &str) -> Option<&'a str> {
    object.get("metadata")?.get("annotations")?.get(name)?.as_str()
}

/// The error for a string that is not a valid object address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid object address `{0}`: use `Kind/namespace/name`, or `Kind/name` for cluster-scoped \
     objects"
)]
pub struct InvalidAddress(pub String);

impl FromStr for ObjectKey {
    type Err = InvalidAddress;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let bad = || InvalidAddress(text.to_owned());
        let mut parts = text.split('/');
        let word = parts.next().ok_or_else(bad)?;
        let kind = Kind::ALL.into_iter().find(|kind| kind.as_str() == word).ok_or_else(bad)?;
        let rest: Vec<&str> = parts.collect();
        if rest.iter().any(|part| part.is_empty()) {
            return Err(bad());
        }
        match (kind.is_namespaced(), rest.as_slice()) {
            (true, [namespace, name]) => Ok(Self::namespaced(kind, namespace, *name)),
            (false, [name]) => Ok(Self::cluster_scoped(kind, *name)),
            _ => Err(bad()),
        }
    }
}

impl Serialize for ObjectKey {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for ObjectKey {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

pub fn claim_templates(set: &Value) -> &[Value] {
    let templates = at(set, "/spec/volumeClaimTemplates").and_then(Value::as_array);
    templates.map_or(&[], Vec::as_slice)
}

pub type Labels = BTreeMap<String, String>;

/// Returns the value at a JSON pointer such as `/metadata/uid`. Keys that contain `/` or `~` are
/// not supported.
///
/// Unlike [`Value::pointer`], this does not allocate. Simulations call it several hundred thousand
/// times per second.
pub fn at<'a>(value: &'a Value, pointer: &str) -> Option<&'a Value> {
    let mut value = value;
    let mut rest = pointer.strip_prefix('/')?;
    loop {
        let end = rest.bytes().position(|byte| byte == b'/').unwrap_or(rest.len());
        let name = rest.get(..end)?;
        value = match value {
            // A linear search skips keys of a different length without reading them, which halves
            // the time on large stacks.
            Value::Object(map) if map.len() <= SMALL_MAP => {
                map.iter().find(|entry| entry.0 == name)?.1
            }
            Value::Object(map) => map.get(name)?,
            Value::Array(list) => list.get(name.parse::<usize>().ok()?)?,
            _ => return None,
        };
        match rest.get(end + 1..) {
            Some(remainder) => rest = remainder,
            None => return Some(value),
        }
    }
}

/// Returns the string fields of a JSON object, such as an object's labels.
pub fn text_map(object: Option<&Value>) -> Labels {
    let fields = object.and_then(Value::as_object).into_iter().flatten();
    fields.filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned()))).collect()
}
