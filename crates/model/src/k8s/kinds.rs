//! The table of Kubernetes kinds that tsinfra uses. It drives reads, stale-plan checks, deletion
//! order, `forget` and RBAC.

use std::fmt;

use kube::core::{ApiResource, GroupVersionKind};

use self::KindListing::{IfPermitted, Labeled, Never};
use super::rbac::PermissionRow;
use super::rbac::RuleCondition::*;

/// How tsinfra reads, owns and deletes the objects of one Kubernetes kind.
#[derive(Clone, Copy, Debug)]
pub struct KindInfo {
    /// The value of the `kind` field in manifests.
    pub name: &'static str,
    pub api_version: &'static str,
    /// The resource name in API paths.
    pub plural: &'static str,
    pub is_namespaced: bool,
    pub phase: KindPhase,
    pub lifecycle: KindLifecycle,
    /// True if the API server may lack the kind, as with a custom resource. Listing a missing kind
    /// returns no objects.
    pub is_optional: bool,
    pub listing: KindListing,
    /// True if objects of the kind are listed only for stacks that have a local storage tier.
    pub needs_local_tier: bool,
    /// True if tsinfra reads the objects' `managedFields`. They are not needed for kinds that
    /// tsinfra never applies.
    pub tracks_managers: bool,
    /// Whether a controller reports `status.observedGeneration`.
    pub has_observed_generation: bool,
    /// True if a takeover finds the objects by their pod selector, and the next plan replaces them
    /// with tsinfra's own.
    pub is_replaced_on_import: bool,
    pub rbac: &'static [PermissionRow],
    /// The sort key of the kind's rules in generated RBAC roles. Kinds with equal values stay in
    /// declaration order.
    pub rbac_section: u8,
}

/// The purpose of a Kubernetes kind in a stack, which determines when a destroy deletes its
/// objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KindPhase {
    /// Objects that exist before the rest of the stack and outlast it, such as the Namespace.
    Environment,
    /// Objects that provide volumes. They are deleted after the PVCs that use them.
    Storage,
    /// Objects that members depend on, such as Services. They are deleted after the members have
    /// stopped.
    Support,
    /// StatefulSets, pods and PVCs, which make up a cluster's members. Each of these kinds has its
    /// own deletion steps.
    Members,
    /// The CronJob of unattended runs, and its permissions. They belong to no cluster.
    Automation,
}

/// The relationship between a stack and the objects of a kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KindLifecycle {
    /// The stack never owns the objects.
    External,
    /// The objects belong to a controller or to a single run, so neither plans nor the state record
    /// them.
    Transient,
    /// tsinfra itself changes the objects during a run, so they never make a plan stale.
    State,
    /// The stack owns the objects. An outside change to one makes a plan stale, and `forget` stops
    /// managing them.
    Managed,
}

/// Which objects of a Kubernetes kind tsinfra lists before planning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KindListing {
    /// Objects of the kind are only read by name. The roles from `tsinfra rbac` do not allow a plan
    /// to list them.
    Never,
    /// The stack's objects are read by name. All others are listed for warnings, but only if the
    /// user may list them, because roles that predate the kind must keep working.
    IfPermitted,
    /// The objects with the stack's label.
    Labeled,
    /// All objects of the kind, because an object outside the stack may have a name that the stack
    /// needs.
    All,
}

/// The verbs to create or update an object, which a dry run also needs.
const WRITES: &[&str] = &["create", "patch"];

/// Declares [`Kind`] and its table. An entry is `Name(apiVersion, resource, phase, lifecycle) {
/// other fields } [RBAC]`.
macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident($version:literal, $plural:literal, $phase:ident, $lifecycle:ident)
        { $($field:ident: $value:expr),* } [$($row:expr,)+])*) => {
        /// The object kinds that tsinfra reads or writes, in creation order.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Kind {
            $($(#[$doc])* $kind,)*
        }

        impl Kind {
            /// All kinds, in creation order.
            pub const ALL: [Self; TABLE.len()] = [$(Self::$kind),*];
        }

        const TABLE: &[KindInfo] = &[$(KindInfo {
            $($field: $value,)*
            ..KindInfo {
                name: stringify!($kind),
                api_version: $version,
                plural: $plural,
                is_namespaced: true,
                phase: KindPhase::$phase,
                lifecycle: KindLifecycle::$lifecycle,
                is_optional: false,
                listing: KindListing::All,
                needs_local_tier: false,
                tracks_managers: true,
                has_observed_generation: false,
                is_replaced_on_import: false,
                rbac: &[$($row),+],
                rbac_section: 1,
            }
        }),*];
    };
}

kinds! {
    /// A Kubernetes node. tsinfra only reads Nodes.
    Node("v1", "nodes", Environment, External)
    { is_namespaced: false, needs_local_tier: true, tracks_managers: false } [
        Always.to("detect nodes that are down, and check where volumes and pods can be placed").read(&["list"]),
    ]
    /// The stack's namespace. tsinfra creates it if it is missing, and never deletes it.
    Namespace("v1", "namespaces", Environment, External) { is_namespaced: false, listing: Never, rbac_section: 0 } [
        Always.to("check whether the stack's namespace exists").read(&["get"]),
    ]
    /// The StorageClass of a storage tier.
    StorageClass("storage.k8s.io/v1", "storageclasses", Storage, Managed) { is_namespaced: false, listing: Labeled } [
        Always.to("read the StorageClasses of the tiers").read(&["get", "list"]),
        CreatesStorageClass.to("manage the StorageClasses that the stack creates")
            .dry_run(WRITES).apply(&["watch", "delete"]),
    ]
    /// A Job that prepares a directory on a node. The same apply creates and deletes the Job.
    Job("batch/v1", "jobs", Storage, Transient) { listing: Labeled, needs_local_tier: true, rbac_section: 2 } [
        HasLocalTier.to("run Jobs that prepare, copy or wipe directories").read(&["list"])
            .apply(&["get", "watch", "create", "patch", "delete"]),
        HasBackups.to("run restic").apply(&["get", "create", "delete"]),
        IsUnattended.to("delete the Job of an unattended run that cannot start").apply(&["delete"]),
    ]
    /// A volume. tsinfra creates volumes only for local tiers. All volumes are listed, because
    /// provisioned volumes lack the stack's label, and any volume may already use a node's
    /// directory.
    PersistentVolume("v1", "persistentvolumes", Storage, Managed) { is_namespaced: false } [
        Always.to("read the volumes that hold the members' data").read(&["get", "list"]),
        HasLocalTier.to("manage local volumes").dry_run(WRITES).apply(&["watch", "delete"]),
        DeletesVolumes.to("delete a member's data only after the member has been removed").apply(&["watch", "patch"]),
        RetainsVolumes.to("set the reclaim policy of existing volumes to `Retain`").apply(&["patch"]),
    ]
    /// The ConfigMap that stores the stack's state.
    ConfigMap("v1", "configmaps", Environment, State) { listing: Never, rbac_section: 2 } [
        Always.to("store the stack's state").read(&["get"]).apply(&["create", "patch", "delete"]),
        Always.to("keep the history of runs").read(&["get"]).apply(&["create", "update"]),
        HasBackups.to("keep a copy of the list of backups").read(&["get"]).apply(&["create", "update"]),
    ]
    /// The Lease that locks the stack during an apply.
    Lease("coordination.k8s.io/v1", "leases", Environment, State) { listing: Never, rbac_section: 2 } [
        Always.to("lock the stack").read(&["get"]).apply(&["list", "watch", "create", "update", "delete"]),
    ]
    /// The Secret that holds a cluster's TLS certificates or its generated password.
    Secret("v1", "secrets", Support, Managed) { listing: Never, rbac_section: 3 } [
        ReadsSecrets.to("read the database credentials and secret settings").on("secrets").read(&["get"]),
        GeneratesPasswords.to("create the Secret with a generated password").read(&["get"]).dry_run(WRITES).apply(&["delete"]),
        IssuesCertificates.to("manage the TLS certificates, which grant `root` access to the \
             database")
            .read(&["get"]).dry_run(WRITES).apply(&["delete"]),
    ]
    /// The identity of unattended runs.
    ServiceAccount("v1", "serviceaccounts", Automation, Managed)
    { listing: Never, rbac_section: 4 } [
        IsUnattended.to("give unattended runs an identity").read(&["get"]).dry_run(WRITES).apply(&["delete"]),
    ]
    /// The permissions of unattended runs in the stack's namespace.
    Role("rbac.authorization.k8s.io/v1", "roles", Automation, Managed)
    { listing: Never, rbac_section: 4 } [
        IsUnattended.to("grant permissions to unattended runs").read(&["get"]).dry_run(WRITES).apply(&["delete"]),
    ]
    RoleBinding("rbac.authorization.k8s.io/v1", "rolebindings", Automation, Managed)
    { listing: Never, rbac_section: 4 } [
        IsUnattended.to("grant permissions to unattended runs").read(&["get"]).dry_run(WRITES).apply(&["delete"]),
    ]
    /// The permissions of unattended runs for nodes and storage.
    ClusterRole("rbac.authorization.k8s.io/v1", "clusterroles", Automation, Managed)
    { is_namespaced: false, listing: Never, rbac_section: 4 } [
        IsUnattended.to("grant permissions to unattended runs").read(&["get"]).dry_run(WRITES).apply(&["delete"]),
    ]
    ClusterRoleBinding("rbac.authorization.k8s.io/v1", "clusterrolebindings", Automation, Managed)
    { is_namespaced: false, listing: Never, rbac_section: 4 } [
        IsUnattended.to("grant permissions to unattended runs").read(&["get"]).dry_run(WRITES).apply(&["delete"]),
    ]
    /// The schedule of unattended runs, and the stack that they use.
    CronJob("batch/v1", "cronjobs", Automation, Managed)
    { listing: Never, rbac_section: 4 } [
        IsUnattended.to("schedule unattended runs").read(&["get"]).dry_run(WRITES).apply(&["delete"]),
    ]
    /// A governing (headless) Service or a client Service.
    Service("v1", "services", Support, Managed) {} [
        Always.to("manage the Services for the members and for database clients")
            .read(&["list"]).dry_run(WRITES).apply(&["get", "watch", "delete"]),
    ]
    /// The PodDisruptionBudget for a cluster's control, storage or compute members.
    PodDisruptionBudget("policy/v1", "poddisruptionbudgets", Support, Managed)
    { has_observed_generation: true, is_replaced_on_import: true } [
        Always.to("limit how many members can be unavailable")
            .read(&["list"]).dry_run(WRITES).apply(&["get", "watch", "delete"]),
    ]
    /// The NetworkPolicy of a cluster with `network_policy`.
    NetworkPolicy("networking.k8s.io/v1", "networkpolicies", Support, Managed) { listing: IfPermitted } [
        Always.to("warn about NetworkPolicies that block the members").read(&["list"]),
        HasNetworkPolicy.to("restrict connections to the members").read(&["get"]).dry_run(WRITES).apply(&["delete"]),
    ]
    /// Prometheus Operator's description of how to scrape a cluster's members.
    PodMonitor("monitoring.coreos.com/v1", "podmonitors", Support, Managed) { listing: Never, is_optional: true } [
        HasPodMonitor.to("let Prometheus discover the members").read(&["get"]).dry_run(WRITES).apply(&["delete"]),
    ]
    /// The StatefulSet that runs one pool of database members.
    StatefulSet("apps/v1", "statefulsets", Members, Managed) { has_observed_generation: true } [
        Always.to("manage the pools").read(&["list"]).dry_run(WRITES).apply(&["get", "watch", "delete"]),
    ]
    /// A member's PVC, created by the StatefulSet.
    PersistentVolumeClaim("v1", "persistentvolumeclaims", Members, Managed) {} [
        Always.to("label, expand, rebind and delete the members' PVCs")
            .read(&["list"]).apply(&["get", "watch", "create", "patch", "delete"]),
        Always.to("dry-run one PVC per volume of a pool to check that Kubernetes admits it").dry_run(&["create"]),
    ]
    /// A member's pod, created by the StatefulSet.
    Pod("v1", "pods", Members, Transient) { tracks_managers: false } [
        Always.to("monitor the members, and restart them by deleting their pods")
            .read(&["list"]).apply(&["get", "watch", "delete"]),
        Repairs.to("optional: withdraw a stopping DataNode from DNS, which shortens its restart").apply(&["patch"]),
        Always.to("dry-run one pod per pool to check that Kubernetes admits it").dry_run(&["create"]),
        UsesPortForward.to("connect to the database").on("pods/portforward").read(&["get", "create"]),
        RunsCommands.to("run operations that only the database's CLI supports")
            .on("pods/exec").read(&["get", "create"]),
        RestartsProcesses.to("restart the database process without deleting its pod")
            .on("pods/exec").apply(&["get", "create"]),
        HasBackups.to("export data and run restic inside pods").on("pods/exec").apply(&["get", "create"]),
        ExpandsVolumes.to("measure how full the volumes are").on("pods/exec").apply(&["get", "create"]),
        Repairs.to("compare and repair replicas inside pods").on("pods/exec").apply(&["get", "create"]),
    ]
}

impl Kind {
    pub fn info(self) -> &'static KindInfo {
        &TABLE[self as usize]
    }

    pub fn api_version(self) -> &'static str {
        self.info().api_version
    }

    /// Returns the API group, which is empty for the core group.
    pub fn group(self) -> &'static str {
        self.api_version().split_once('/').map_or("", |(group, _)| group)
    }

    pub fn as_str(self) -> &'static str {
        self.info().name
    }

    pub fn plural(self) -> &'static str {
        self.info().plural
    }

    pub fn api_resource(self) -> ApiResource {
        let version = self.api_version().rsplit('/').next().unwrap_or_default();
        let kind = GroupVersionKind::gvk(self.group(), version, self.as_str());
        ApiResource::from_gvk_with_plural(&kind, self.plural())
    }

    pub fn is_namespaced(self) -> bool {
        self.info().is_namespaced
    }

    /// Returns whether a stack can own objects of this kind.
    pub fn is_ownable(self) -> bool {
        matches!(self.info().lifecycle, KindLifecycle::Managed | KindLifecycle::State)
    }

    pub fn is_managed(self) -> bool {
        self.info().lifecycle == KindLifecycle::Managed
    }

    pub fn is_listable(self) -> bool {
        !matches!(self.info().listing, Never | IfPermitted)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
