//! The subcommands and the global options. Each command's own options are in its file.

use clap::{ArgAction, Parser, Subcommand};

use super::commands::unattended::{history, pause};
use super::commands::{
    apply, backup, connect, destroy, eject, graph, import, load, maintenance, ownership, plan,
    rehearse, repair, replace, restart, restore, sandbox, status, unattended, unlock,
};
use super::input::verbosity::Verbosity;
use super::offline::{
    completions, docs, explain, format, images, init, monitoring, rbac, schema, show, validate,
    version,
};
use super::options::{ColorChoice, TargetOptions};

/// Plan, apply and destroy time-series databases on Kubernetes from one TOML file.
///
/// A stack file declares database clusters, their pools and their storage. A member is one database
/// pod and its volumes. tsinfra queries both Kubernetes and each database, and orders changes to
/// preserve data and quorum.
#[derive(Debug, Parser)]
#[command(
    name = "tsinfra",
    version,
    propagate_version = false,
    disable_help_subcommand = true,
    max_term_width = 100,
    after_help = EXIT_CODES
)]
pub(super) struct Arguments {
    /// The command to run.
    #[command(subcommand)]
    pub(super) command: CliCommand,
    /// When to use color; `auto` uses color on a terminal unless NO_COLOR is set
    #[arg(long, global = true, value_name = "WHEN", default_value = "auto")]
    pub(super) color: ColorChoice,
    /// Log requests to Kubernetes and databases, with secrets redacted. Use -vv (or `debug`, 7) to
    /// add headers, and -vvv (or `trace`, 8) to add bodies
    #[arg(long, short, global = true, value_name = "LEVEL", env = "TSINFRA_LOG")]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "more")]
    #[arg(action = ArgAction::Append, hide_env_values = true)]
    pub(super) verbose: Vec<Verbosity>,
    /// Overrides for the stack's target.
    #[command(flatten)]
    pub(super) target: TargetOptions,
}

const EXIT_CODES: &str = "\
Exit codes:
  0    Success, or nothing to do
  1    Error, such as invalid input or a failed read
  2    plan --detailed-exitcode: there are changes (with --refresh-only: there is drift)
       status --detailed-exitcode: the stack needs attention
       plan --allow, apply --allow: a step needs approval
       unattended: the stack needs attention
       fmt --check: a file is not formatted
       images --check: an image is missing
  3    The plan is stale, the apply stopped partway, or the window is closed. Run `apply` again
       backup: the backup lacks the rows of a table
  4    Refused by a safety rule, or not yet supported by this version
  5    A step timed out (run `apply` again to continue), or members are down (run `status`)
  130  Interrupted";

/// The subcommands of `tsinfra`.
#[derive(Debug, Subcommand)]
pub(super) enum CliCommand {
    /// Create a starter stack file for a database engine and a volume type
    #[command(after_help = init::EXAMPLES)]
    Init(init::InitOptions),
    /// Check a stack file for errors, without contacting a cluster
    #[command(after_help = validate::EXAMPLES)]
    Validate(validate::ValidateOptions),
    /// Reformat stack and module files in the standard style
    #[command(after_help = format::EXAMPLES)]
    Fmt(format::FormatOptions),
    /// Describe a configuration key, a topic, a resource address, or an error or refusal code
    #[command(after_help = explain::EXAMPLES)]
    Explain(explain::ExplainOptions),
    /// Print the JSON Schema for stack files, for editor completion and validation
    #[command(after_help = schema::EXAMPLES)]
    Schema(schema::SchemaOptions),
    /// Generate Markdown documentation for a module, including its inputs and outputs
    #[command(after_help = docs::EXAMPLES)]
    Docs(docs::DocsOptions),
    /// Show the changes and steps that `apply` would perform, without changing anything
    #[command(after_help = plan::EXAMPLES)]
    Plan(plan::PlanOptions),
    /// Create or update objects to match the stack, or apply a saved plan
    #[command(after_help = apply::EXAMPLES)]
    Apply(apply::ApplyOptions),
    /// Delete the objects that the stack manages, keeping or deleting volumes according to each
    /// tier's `reclaim`
    #[command(after_help = destroy::EXAMPLES)]
    Destroy(destroy::DestroyOptions),
    /// Start managing existing objects that match the stack (changes only labels)
    #[command(after_help = ownership::ADOPT_EXAMPLES)]
    Adopt(ownership::AdoptOptions),
    /// Stop managing objects that the stack no longer declares (changes only labels)
    #[command(after_help = ownership::FORGET_EXAMPLES)]
    Forget(ownership::ForgetOptions),
    /// Write a stack that describes a database that Helm, an operator or plain manifests run
    #[command(after_help = import::EXAMPLES)]
    Import(import::ImportOptions),
    /// Write plain manifests and stop managing the whole stack, leaving the databases running
    #[command(after_help = eject::EXAMPLES)]
    Eject(eject::EjectOptions),
    /// Perform a rolling restart, waiting for replication after each member
    #[command(after_help = restart::EXAMPLES)]
    Restart(restart::RestartOptions),
    /// Shut clusters down cleanly, keeping their volumes
    #[command(after_help = maintenance::STOP_EXAMPLES)]
    Stop(maintenance::StopOptions),
    /// Start stopped clusters, and wait until they serve
    #[command(after_help = maintenance::START_EXAMPLES)]
    Start(maintenance::StartOptions),
    /// Move all members off a Kubernetes node, so that the node can be taken away
    #[command(after_help = maintenance::VACATE_EXAMPLES)]
    Vacate(maintenance::VacateOptions),
    /// Back up clusters while they serve clients, and delete expired backups
    #[command(after_help = backup::BACKUP_EXAMPLES)]
    Backup(backup::BackupOptions),
    /// List the backups in the stack's repositories
    #[command(after_help = backup::LIST_EXAMPLES)]
    Backups(backup::ListOptions),
    /// Verify a backup by restoring it into a temporary cluster
    #[command(after_help = backup::DRILL_EXAMPLES)]
    Drill(backup::DrillOptions),
    /// Restore one database or one time range from a backup, beside the live data
    #[command(after_help = restore::EXAMPLES)]
    Restore(restore::RestoreOptions),
    /// Repair a replica that is missing rows (IoTDB) or is stuck (TDengine)
    #[command(after_help = repair::EXAMPLES)]
    Repair(repair::RepairOptions),
    /// Replace a member whose node or disk has permanently failed with an empty member
    #[command(after_help = replace::EXAMPLES)]
    Replace(replace::ReplaceOptions),
    /// List who or what applied which plan, or show one of those plans
    #[command(after_help = history::EXAMPLES)]
    History(history::HistoryOptions),
    /// Switch off scheduled backups and unattended repairs
    #[command(after_help = pause::PAUSE_EXAMPLES)]
    Pause(pause::PauseOptions),
    /// Switch scheduled backups and unattended repairs on again
    #[command(after_help = pause::RESUME_EXAMPLES)]
    Resume(pause::ResumeOptions),
    /// Take the due backups and make the allowed repairs once, as the CronJob of `[unattended]`
    /// does
    #[command(after_help = unattended::EXAMPLES)]
    Unattended(unattended::UnattendedOptions),
    /// Show a saved plan, or a stack with all defaults filled in
    #[command(after_help = show::EXAMPLES)]
    Show(show::ShowOptions),
    /// Test the plan on a simulated copy of the cluster, with and without faults
    #[command(after_help = rehearse::EXAMPLES)]
    Rehearse(rehearse::RehearseOptions),
    /// Show each member's pod, PVCs and database status
    #[command(after_help = status::EXAMPLES)]
    Status(status::StatusOptions),
    /// Forward local ports to a database cluster
    #[command(after_help = connect::EXAMPLES)]
    Connect(connect::ConnectOptions),
    /// Release the lock held by a stuck apply (check `status` first)
    #[command(after_help = unlock::EXAMPLES)]
    Unlock(unlock::UnlockOptions),
    /// Load simulated data into a sandbox database, to see how it affects plans
    #[command(after_help = load::EXAMPLES)]
    Load(load::LoadOptions),
    /// Inject or clear failures in the sandbox, to practice on-call procedures
    #[command(after_help = sandbox::EXAMPLES)]
    Sandbox(sandbox::SandboxOptions),
    /// List the container images of a stack, or check that their registries have them
    #[command(after_help = images::EXAMPLES)]
    Images(images::ImagesOptions),
    /// Print a least-privilege Role and ClusterRole for a stack as YAML
    #[command(after_help = rbac::EXAMPLES)]
    Rbac(rbac::RbacOptions),
    /// Print Prometheus alerting rules for the stack's clusters
    #[command(after_help = monitoring::ALERTS_EXAMPLES)]
    Alerts(monitoring::AlertsOptions),
    /// Print a Grafana dashboard for a database engine
    #[command(after_help = monitoring::DASHBOARD_EXAMPLES)]
    Dashboard(monitoring::DashboardOptions),
    /// Print the steps of a plan as a Graphviz DOT graph
    #[command(after_help = graph::EXAMPLES)]
    Graph(graph::GraphOptions),
    /// Print the version
    Version(version::VersionOptions),
    /// Generate a shell completion script
    #[command(after_help = completions::EXAMPLES)]
    Completions(completions::CompletionOptions),
}

impl CliCommand {
    /// Returns whether the command was given `--json`.
    pub(super) fn json(&self) -> bool {
        match self {
            Self::Validate(options) => options.json,
            Self::Images(options) => options.json,
            Self::Plan(options) => options.json,
            Self::Apply(options) => options.json,
            Self::Destroy(options) => options.json,
            Self::Adopt(options) => options.run.json,
            Self::Forget(options) => options.run.json,
            Self::Eject(options) => options.run.json,
            Self::Restart(options) => options.run.json,
            Self::Stop(options) => options.shared.run.json,
            Self::Start(options) => options.run.json,
            Self::Vacate(options) => options.run.json,
            Self::Backup(options) => options.run.json,
            Self::Backups(options) => options.json,
            Self::Drill(options) => options.shared.run.json,
            Self::Restore(options) => options.run.json,
            Self::Repair(options) => options.run.json,
            Self::Replace(options) => options.run.json,
            Self::History(options) => options.json,
            Self::Pause(options) => options.shared.json,
            Self::Resume(options) => options.json,
            Self::Unattended(options) => options.json,
            Self::Show(options) => options.json,
            Self::Rehearse(options) => options.json,
            Self::Status(options) => options.json,
            Self::Version(options) => options.json,
            Self::Import(options) => options.json,
            Self::Explain(options) => options.json,
            Self::Unlock(options) => options.json,
            Self::Graph(_)
            | Self::Init(_)
            | Self::Fmt(_)
            | Self::Schema(_)
            | Self::Docs(_)
            | Self::Completions(_)
            | Self::Connect(_)
            | Self::Load(_)
            | Self::Sandbox(_)
            | Self::Alerts(_)
            | Self::Dashboard(_)
            | Self::Rbac(_) => false,
        }
    }
}
