//! Advice as data. Code that follows or combines advice matches on these types, never on a message.

use std::fmt;

use serde_json::json;

use super::actions::volume::node_affinity;
use super::invocation::{kubectl, quoted};
use super::{Connection, Refusal};
use crate::k8s::object::{Kind, LABEL_FORCE_REMOVED, LABEL_STACK, ObjectKey};
use crate::stack::addresses::ResourceAddress;
use crate::wording::summarize_names;

const UNBIND: &str = r#"'{"spec":{"claimRef":{"uid":null,"resourceVersion":null}}}'"#;

/// Stands for a node that only the user can identify. It is not a valid label value, so recent
/// versions of Kubernetes reject a command that still has it.
pub const HOSTNAME_PLACEHOLDER: &str = "<HOSTNAME>";

/// One thing for the user to do.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fix {
    Command(Subcommand),
    Kubectl(KubectlCall),
    Edit(StackChange),
    /// Adds these addresses to the next command with `--consent`.
    Consent(Vec<String>),
    /// Waits for a recovery, and then checks again.
    Wait,
    /// Brings back lost volumes with the storage system's own means.
    RestoreVolumes,
    /// Restarts the database's process in each of these pods, and keeps the pods.
    RestartProcesses(Vec<ObjectKey>),
    /// Adds a Kubernetes node to this zone.
    AddNode(String),
}

/// A tsinfra command. It is displayed with `STACK` in place of the stack file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subcommand {
    Apply,
    ApplyTarget(String),
    Plan,
    PlanDestroy,
    Adopt,
    Status,
    /// Holds an address or a member's name, or is empty for the whole stack.
    Restart(String),
    Replace(String),
    Repair,
    Start(String),
    /// Holds the `NAME` of `[backup.NAME]`, or is empty for all backups.
    Backup(String),
    Drill(String),
    CleanUpDrill(String),
    History,
    Resume,
    /// Ends an injected failure.
    SandboxRecover(String),
    SandboxDelete(ObjectKey),
    /// The command line that an earlier run has stored, without the program's name.
    Stored(String),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KubectlCall {
    Delete(ObjectKey),
    Describe(ObjectKey),
    /// Prints the log of a pod's last container that has ended.
    PreviousLog(String),
    Uncordon(String),
    /// Labels a PVC, so that the next replacement sends its member's removal.
    MarkFailed(ObjectKey),
    /// Lets a released volume bind to the next PVC with the name of its old one.
    Rebind(ObjectKey),
    /// Gives a `hostPath` volume a node affinity. The user replaces [`HOSTNAME_PLACEHOLDER`].
    Pin(ObjectKey),
    /// Restores the label that names an object's stack.
    SetOwner {
        object: ObjectKey,
        stack: String,
    },
    Scale {
        set: ObjectKey,
        replicas: u32,
    },
    /// The arguments of a call that no code needs to recognize.
    Other(String),
}

/// An edit of the stack file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StackChange {
    SetNodes {
        pool: ResourceAddress,
        nodes: u32,
    },
    /// Declares a removed pool again.
    RestorePool(ResourceAddress),
    /// Declares a removed pool again, and keeps the stack's seed pool. A cluster has one seed pool,
    /// so a former seed pool gets the role `storage`.
    RestoreBesideSeedPool(ResourceAddress),
    /// Undoes a migration of the seed pool, but keeps the members that the new pool already has.
    RestoreSeedPool {
        old: ResourceAddress,
        new: ResourceAddress,
    },
    /// Undoes a migration of the seed pool whose new pool runs no member.
    RevertSeedPool {
        old: ResourceAddress,
        new: ResourceAddress,
    },
    /// Adds volumes to a local tier.
    AddVolumes(ResourceAddress),
    SetReplicas {
        cluster: ResourceAddress,
        database: String,
        replicas: u32,
    },
    RemoveSpread(ResourceAddress),
    MigrateOnScaleOut(ResourceAddress),
}

impl Fix {
    pub fn delete(object: &ObjectKey) -> Self {
        Self::Kubectl(KubectlCall::Delete(object.clone()))
    }

    fn can_share_call(&self, other: &Self) -> bool {
        let (Self::Kubectl(first), Self::Kubectl(second)) = (self, other) else { return false };
        matches!(
            (first, second),
            (KubectlCall::Delete(_), KubectlCall::Delete(_))
                | (KubectlCall::Rebind(_), KubectlCall::Rebind(_))
        )
    }

    /// Returns a command line, or else an imperative clause. A kubectl command names the stack's
    /// context, because the user's current one may be a different cluster.
    pub fn render(&self, connection: &Connection, namespace: &str) -> String {
        match self {
            Self::Command(command) => command.to_string(),
            Self::Kubectl(call) => kubectl(connection, namespace, &call.arguments()),
            Self::Edit(change) => change.to_string(),
            Self::Consent(addresses) => consent_flags(addresses),
            Self::Wait => Subcommand::Status.to_string(),
            Self::AddNode(zone) => format!("add a Kubernetes node in {zone}"),
            Self::RestoreVolumes => "restore the lost volumes".to_owned(),
            Self::RestartProcesses(pods) => {
                let names = Vec::from_iter(pods.iter().map(|pod| pod.name.as_str()));
                format!(
                    "restart the database's process inside {}, one pod at a time, without \
                     deleting a pod",
                    summarize_names(&names)
                )
            }
        }
    }
}

/// Returns an imperative clause for each step of a fix. A refusal's help contains these clauses, so
/// a person reads the same steps that code follows.
pub fn clauses(fixes: &[Fix], connection: &Connection, namespace: &str) -> Vec<String> {
    let mut clauses = Vec::new();

    // kubectl waits for a PVC's deletion, which ends only after the deletion of its pod. One call
    // for several objects avoids that, and is shorter.
    for step in fixes.chunk_by(Fix::can_share_call) {
        match step {
            // Only the refusal's own text can say what to wait for, or which volumes to restore.
            [Fix::Wait | Fix::RestoreVolumes] => {}
            [fix @ (Fix::Command(_) | Fix::Kubectl(_))] => {
                clauses.push(format!("run `{}`", fix.render(connection, namespace)));
            }
            [fix] => clauses.push(fix.render(connection, namespace)),
            calls => {
                let command = kubectl(connection, namespace, &shared_arguments(calls));
                clauses.push(format!("run `{command}`"));
            }
        }
    }
    clauses
}

/// Returns the arguments of one kubectl call that does the work of several deletions or patches.
fn shared_arguments(calls: &[Fix]) -> String {
    let mut names = Vec::new();
    for call in calls {
        if let Fix::Kubectl(KubectlCall::Delete(key) | KubectlCall::Rebind(key)) = call {
            names.push(resource(key).replacen(' ', "/", 1));
        }
    }

    match calls.first() {
        Some(Fix::Kubectl(KubectlCall::Rebind(_))) => {
            format!("patch {} -p {UNBIND}", names.join(" "))
        }
        _ => format!("delete {}", names.join(" ")),
    }
}

impl Refusal {
    /// Returns a step that code follows, but that the help does not show to a person.
    pub fn unprinted_step(&self, connection: &Connection, namespace: &str) -> Option<String> {
        // A long list of consents is shortened.
        let consent = self.consents.first().cloned();
        let mut steps = clauses(&self.fixes, connection, namespace).into_iter().chain(consent);
        steps.find(|step| !self.help.contains(step.trim_start_matches("run ")))
    }
}

impl From<Subcommand> for Fix {
    fn from(command: Subcommand) -> Self {
        Self::Command(command)
    }
}

impl From<KubectlCall> for Fix {
    fn from(call: KubectlCall) -> Self {
        Self::Kubectl(call)
    }
}

impl From<StackChange> for Fix {
    fn from(change: StackChange) -> Self {
        Self::Edit(change)
    }
}

pub fn consent_flags(addresses: &[String]) -> String {
    Vec::from_iter(addresses.iter().map(|address| format!("--consent {address}"))).join(" ")
}

impl Subcommand {
    /// Returns the command line without the program's name.
    pub fn arguments(&self) -> String {
        let line = |name: &str, rest: &str| format!("{name} STACK {rest}").trim_end().to_owned();
        match self {
            Self::Apply => line("apply", ""),
            Self::ApplyTarget(address) => line("apply", &format!("--target {address}")),
            Self::Plan => line("plan", ""),
            Self::PlanDestroy => line("plan", "--destroy"),
            Self::Adopt => line("adopt", ""),
            Self::Status => line("status", ""),
            Self::Restart(address) => line("restart", address),
            Self::Replace(member) => line("replace", member),
            Self::Repair => line("repair", ""),
            Self::Start(address) => line("start", address),
            Self::Backup(name) => line("backup", name),
            Self::Drill(name) => line("drill", name),
            Self::CleanUpDrill(name) => line("drill", &format!("{name} --clean-up")),
            Self::History => line("history", ""),
            Self::Resume => line("resume", ""),
            Self::SandboxRecover(failure) => format!("sandbox recover {failure}"),
            Self::SandboxDelete(object) => format!("sandbox delete {object}"),
            Self::Stored(arguments) => arguments.clone(),
        }
    }
}

impl fmt::Display for Subcommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "tsinfra {}", self.arguments())
    }
}

impl KubectlCall {
    pub fn delete_pod(namespace: &str, name: &str) -> Self {
        Self::Delete(ObjectKey::namespaced(Kind::Pod, namespace, name))
    }

    pub fn render(self, connection: &Connection, namespace: &str) -> String {
        Fix::Kubectl(self).render(connection, namespace)
    }

    fn arguments(&self) -> String {
        match self {
            Self::Delete(key) => format!("delete {}", resource(key)),
            Self::Describe(key) => format!("describe {}", resource(key)),
            Self::PreviousLog(pod) => format!("logs {} --previous", quoted(pod)),
            Self::Uncordon(node) => format!("uncordon {}", quoted(node)),
            Self::SetOwner { object, stack } => {
                format!("label --overwrite {} {LABEL_STACK}={}", resource(object), quoted(stack))
            }
            Self::MarkFailed(key) => {
                format!("label --overwrite {} {LABEL_FORCE_REMOVED}=true", resource(key))
            }
            Self::Rebind(key) => format!("patch {} -p {UNBIND}", resource(key)),
            Self::Pin(key) => {
                // The spaces let a terminal wrap the patch between its tokens.
                let patch =
                    json!({ "spec": { "nodeAffinity": node_affinity(HOSTNAME_PLACEHOLDER) } });
                let patch = patch.to_string().replace(':', ": ").replace(',', ", ");
                format!("patch {} -p '{patch}'", resource(key))
            }
            Self::Scale { set, replicas } => {
                format!("scale {} --replicas={replicas}", resource(set))
            }
            Self::Other(arguments) => arguments.clone(),
        }
    }
}

fn resource(key: &ObjectKey) -> String {
    let kind = match key.kind {
        Kind::PersistentVolume => "pv",
        Kind::PersistentVolumeClaim => "pvc",
        kind => kind.as_str(),
    };
    format!("{} {}", kind.to_lowercase(), quoted(&key.name))
}

impl fmt::Display for StackChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SetNodes { nodes, .. } => write!(f, "set nodes = {nodes}"),
            Self::RestorePool(pool) => write!(f, "put [{pool}] back into the stack"),
            Self::RestoreBesideSeedPool(pool) => write!(
                f,
                "put [{pool}] back into the stack, with the role `storage` if it was the seed pool"
            ),
            Self::RestoreSeedPool { old, new } => {
                write!(f, "give [{new}] the role `storage`, put [{old}] back into the stack")
            }
            Self::RevertSeedPool { old, new } => {
                write!(f, "put [{old}] back into the stack in place of [{new}]")
            }
            Self::AddVolumes(tier) => write!(f, "add volumes to {tier}"),
            // A stack cannot have a table with a module's address.
            Self::SetReplicas { cluster, database, replicas } if cluster.is_in_module() => write!(
                f,
                "set `replica = {replicas}` for the database `{database}` of {cluster}, in the \
                 module's inputs or its source"
            ),
            Self::SetReplicas { cluster, database, replicas } => {
                write!(f, "set `replica = {replicas}` in [{cluster}.database.{database}]")
            }
            Self::MigrateOnScaleOut(pool) => write!(f, "set `scale_out = \"migrate\"` in [{pool}]"),
            Self::RemoveSpread(cluster) => write!(f, "remove `spread` from {cluster}"),
        }
    }
}
