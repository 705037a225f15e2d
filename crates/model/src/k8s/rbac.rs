//! The RBAC verbs that tsinfra needs for a kind, and the stacks that need them.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RuleCondition {
    Always,
    CreatesStorageClass,
    HasLocalTier,
    /// The stack has a tier whose volumes are deleted with their PVCs.
    DeletesVolumes,
    /// The stack has a CSI tier that retains its volumes.
    RetainsVolumes,
    /// The stack has a tier whose directories are prepared or wiped.
    HasNetworkPolicy,
    HasPodMonitor,
    UsesPortForward,
    /// The stack has a cluster with `credentials`, or with a setting that tsinfra reads from a
    /// Secret.
    ReadsSecrets,
    GeneratesPasswords,
    IssuesCertificates,
    /// The stack has a database that tsinfra manages by running the database's CLI inside a pod.
    RunsCommands,
    /// The stack has a database whose process may need a restart without deleting its pod.
    RestartsProcesses,
    /// The stack has a cluster with asynchronous replication, whose replicas tsinfra compares
    /// before a move, and repairs.
    Repairs,
    /// The stack has a `[backup.NAME]` or a `restore` key.
    HasBackups,
    IsUnattended,
    /// The stack has a volume with `max_size`.
    ExpandsVolumes,
}

/// The RBAC verbs that tsinfra needs on one resource for one purpose.
#[derive(Clone, Copy, Debug)]
pub struct PermissionRow {
    /// The core API resource that the verbs apply to, such as `pods/exec`. `None` means the
    /// resource of the row's kind.
    pub core_resource: Option<&'static str>,
    pub when: RuleCondition,
    /// Why tsinfra needs the permission, in one line for the administrator who grants it.
    pub why: &'static str,
    /// The read verbs that `plan` and `status` need.
    pub read: &'static [&'static str],
    /// The write verbs that `plan` needs for server-side dry runs, and that `apply` needs for the
    /// real writes.
    pub dry_run: &'static [&'static str],
    /// The verbs that only `apply` and `destroy` need.
    pub apply: &'static [&'static str],
}

/// The permission to list and create events. It is declared separately because `Kind` has no
/// variant for events.
pub const EVENTS: PermissionRow = RuleCondition::Always
    .to("report why a step is still waiting, and record each run")
    .on("events")
    .read(&["list"])
    .apply(&["create"]);

impl RuleCondition {
    /// Starts a permission table row with this condition and the purpose `why`. The row has no
    /// verbs yet.
    pub(super) const fn to(self, why: &'static str) -> PermissionRow {
        PermissionRow { core_resource: None, when: self, why, read: &[], dry_run: &[], apply: &[] }
    }
}

impl PermissionRow {
    pub(super) const fn on(self, resource: &'static str) -> Self {
        Self { core_resource: Some(resource), ..self }
    }

    pub(super) const fn read(self, read: &'static [&'static str]) -> Self {
        Self { read, ..self }
    }

    pub(super) const fn dry_run(self, dry_run: &'static [&'static str]) -> Self {
        Self { dry_run, ..self }
    }

    pub(super) const fn apply(self, apply: &'static [&'static str]) -> Self {
        Self { apply, ..self }
    }
}
