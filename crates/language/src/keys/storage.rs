//! The keys of `[storage.TIER]`.

use tsinfra_model::stack::{PrepareMode, Reclaim, Recycle, VolumeBindingMode};

use super::key::{Key, ValueType, words};

/// The maximum number of a tier's volumes on one node. A higher number is probably a typo.
const PER_NODE_MAX: i64 = 100;

pub(crate) const RECLAIMS: [(&str, Reclaim); 2] =
    [("retain", Reclaim::Retain), ("delete", Reclaim::Delete)];

pub(crate) const PREPARE_MODES: [(&str, PrepareMode); 2] =
    [("create", PrepareMode::Create), ("expect", PrepareMode::Expect)];

pub(crate) const RECYCLE_MODES: [(&str, Recycle); 2] =
    [("manual", Recycle::Manual), ("scrub", Recycle::Scrub)];

pub(crate) const BINDINGS: [(&str, VolumeBindingMode); 2] = [
    ("wait-for-first-consumer", VolumeBindingMode::WaitForFirstConsumer),
    ("immediate", VolumeBindingMode::Immediate),
];

pub(super) const STORAGE: Key = Key::new(
    "storage",
    ValueType::Named("TIER", || TIER.into()),
    "Declares a storage tier, which defines how volumes are provisioned and whether they are \
     retained. Pools select a tier with `storage.tier`.",
);

const TIER: [Key; 15] = [
    Key::new(
        "kind",
        ValueType::Keyword(|| vec!["local", "csi"]),
        "The kind of volumes in the tier. `local` uses directories on Kubernetes nodes, and `csi` \
         uses volumes that a CSI driver provisions on demand.",
    )
    .required()
    .example("\"local\"")
    .error_example("\"csi\""),
    Key::new(
        "reclaim",
        ValueType::Keyword(|| words(&RECLAIMS)),
        "The reclaim policy. When a PVC is deleted, `retain` keeps its volume and data, and \
         `delete` deletes both. A `csi` tier must set `reclaim`. A `local` tier supports only \
         `retain`, because Kubernetes does not wipe directories. Changing the policy updates \
         existing volumes, and changing it to `delete` requires `--consent storage.TIER`.",
    )
    .default("`retain` for a `local` tier")
    .example("\"retain\"")
    // There is no default for `csi`, because tsinfra must not guess whether to delete data.
    .if_missing(
        "`reclaim = \"retain\"` to keep the data when its PVC is deleted, or `reclaim = \
         \"delete\"` to delete it",
    ),
    Key::new(
        "volumes",
        ValueType::List(&ValueType::Table(|| VOLUME.into())),
        "Lists the volumes of a `local` tier. Each entry becomes a PersistentVolume with node \
         affinity to its Kubernetes node.",
    )
    .example("[{ node = \"worker-1\", path = \"/mnt/ssd0\", capacity = \"200Gi\" }]"),
    Key::new(
        "nodes",
        ValueType::Pairs,
        "Selects the Kubernetes nodes (not database pods) of a `local` tier by label, as an \
         alternative to `volumes`. Every matching node provides the same directories, as set by \
         `path`, `per_node` and `capacity`.",
    )
    .example("{ disktype = \"ssd\" }"),
    Key::new(
        "path",
        ValueType::Text,
        "The directory of a local volume on each Kubernetes node that `nodes` selects. `{index}` \
         in the path is replaced with each number from 0 to `per_node` minus 1.",
    )
    .example("\"/mnt/disks/{index}\""),
    Key::new(
        "per_node",
        ValueType::Number(1, PER_NODE_MAX),
        "The number of local volumes on each Kubernetes node that `nodes` selects. If `per_node` \
         is greater than 1, `path` must contain `{index}`.",
    )
    .default("1")
    .example("4"),
    Key::new(
        "capacity",
        ValueType::Bytes,
        "The capacity of each local volume on the Kubernetes nodes that `nodes` selects.",
    )
    .example("\"200Gi\""),
    Key::new(
        "prepare",
        ValueType::Keyword(|| words(&PREPARE_MODES)),
        "Runs a Job for each directory of a `local` tier before its volume is created. `expect` \
         checks that the directory exists and is empty. `create` also creates a missing \
         directory, and requires `paths` in `[stack]`.",
    )
    .default("directories are neither created nor checked")
    .example("\"create\""),
    Key::new(
        "recycle",
        ValueType::Keyword(|| words(&RECYCLE_MODES)),
        "Controls how a released volume of a `local` tier is wiped before another member uses it. \
         With `manual`, you wipe the directory yourself. With `scrub`, a Job wipes the directory \
         after you confirm with `--consent`. `scrub` requires `paths` in `[stack]`.",
    )
    .default("`manual`")
    .example("\"scrub\""),
    Key::new(
        "provisioner",
        ValueType::Text,
        "The name of the CSI driver of a `csi` tier. tsinfra creates a StorageClass with this \
         provisioner.",
    )
    .example("\"ebs.csi.aws.com\"")
    .if_missing(
        "`provisioner = \"ebs.csi.aws.com\"`, or `class` with the name of an existing StorageClass",
    ),
    Key::new(
        "class",
        ValueType::Text,
        "The name of an existing StorageClass for a `csi` tier. `class` cannot be combined with \
         `provisioner`, `parameters`, `expandable`, `binding` or `patch`.",
    )
    .example("\"gp3\""),
    Key::new(
        "parameters",
        ValueType::Pairs,
        "The StorageClass parameters of a `csi` tier, which Kubernetes passes to the CSI driver.",
    )
    .example("{ type = \"gp3\" }"),
    Key::new(
        "expandable",
        ValueType::Bool,
        "If `true`, the StorageClass of a `csi` tier allows volume expansion \
         (`allowVolumeExpansion`), so that you can increase a pool's `size` later.",
    )
    .default("`false`")
    .example("true"),
    Key::new(
        "binding",
        ValueType::Keyword(|| words(&BINDINGS)),
        "The `volumeBindingMode` of a `csi` tier's StorageClass. `wait-for-first-consumer` \
         provisions a volume after its pod is scheduled, in a location that the pod can reach. \
         `immediate` provisions a volume as soon as the PVC exists, which suits drivers that are \
         not topology-aware.",
    )
    .default("`wait-for-first-consumer`")
    .example("\"immediate\""),
    super::patch::STORAGE_CLASS,
];

const VOLUME: [Key; 3] = [
    Key::new(
        "node",
        ValueType::Text,
        "The Kubernetes node that holds the volume, identified by its `kubernetes.io/hostname` \
         label.",
    )
    .required()
    .example("\"worker-1\""),
    Key::new("path", ValueType::Text, "The path of an empty directory on the Kubernetes node.")
        .required()
        .example("\"/mnt/ssd0\""),
    Key::new("capacity", ValueType::Bytes, "The capacity of the PersistentVolume.")
        .required()
        .example("\"200Gi\""),
];
