//! Checks that each backup and each `restore` key concerns a cluster whose engine supports backups.

use db_engine::backup::ExportMethod;
use db_engine::drivers::driver;
use tsinfra_model::stack::backup::BackupMethod;
use tsinfra_model::stack::nearest::nearest;
use tsinfra_model::stack::{Cluster, Stack, Tier, TierKind, is_within};

use crate::diagnostics::{StackError, quoted};
use crate::findings::ErrorLog;
use crate::names;

pub(super) fn check(stack: &Stack, findings: &ErrorLog) {
    for backup in stack.backups.values() {
        let path = |key| ["backup", backup.name.as_str(), key];
        if let Err(why) = names::dns_label(&backup.name) {
            let error =
                StackError::new(format!("invalid backup name {}: {why}", quoted(&backup.name)));
            let error = error.label(findings.key_span(&path("")[..2]), "invalid name");
            findings.report(error.help(names::DNS_LABEL.help));
        }
        let is_allowed = |directory: &&String| {
            stack.paths.is_empty() || stack.paths.iter().any(|outer| is_within(outer, directory))
        };
        if backup.drill_path.as_ref().is_some_and(|directory| !is_allowed(&directory))
            && findings.is_valid(&["stack", "paths"])
        {
            let error = StackError::new("`drill_path` is outside the stack's `paths`");
            let error = error.label(findings.value_span(&path("drill_path")), "not allowed");
            findings.report_conflict(
                error.help("choose a directory inside `paths`, or add the directory to `paths`"),
            );
        }
        if let Some(volume) =
            backup.drill_path.as_ref().and_then(|directory| volume_around(stack, directory))
        {
            let error =
                StackError::new(format!("`drill_path` is inside the volume {}", quoted(&volume)));
            let error =
                error.label(findings.value_span(&path("drill_path")), "holds a member's data");
            findings.report_conflict(error.help("choose a directory that no storage tier uses"));
        }
        if !findings.is_valid(&path("cluster")) || !findings.is_reachable(&["cluster"]) {
            continue;
        }
        let Some(cluster) = stack.clusters.get(&backup.cluster) else {
            let help = match nearest(&backup.cluster, stack.clusters.keys().map(String::as_str)) {
                Some(near) => format!("did you mean `{near}`?"),
                None => "name a cluster of this stack, or remove the backup. Removing it keeps \
                         the repository"
                    .to_owned(),
            };
            let error =
                StackError::new(format!("the stack has no cluster {}", quoted(&backup.cluster)));
            findings.report_conflict(
                error.label(findings.value_span(&path("cluster")), "unknown cluster").help(help),
            );
            continue;
        };
        check_cluster(cluster, &path("cluster"), findings);
        if let Some(method) = backup.method
            && findings.is_valid(&["cluster", &cluster.name, "engine"])
        {
            check_method(cluster, method, &path("method"), findings);
        }
        if backup.recheck_percent.is_some()
            && findings.is_valid(&["cluster", &cluster.name, "engine"])
        {
            check_recheck(cluster, &path("recheck_percent"), findings);
        }
    }
    for cluster in stack.clusters.values().filter(|cluster| cluster.restore.is_some()) {
        let path = ["cluster", &cluster.name, "restore"];
        check_cluster(cluster, &path, findings);
        let made_by = cluster.restore.as_ref().and_then(|restore| restore.made_by.as_ref());
        let source =
            made_by.and_then(|origin| stack.clusters.get(&stack.backups.get(&origin.1)?.cluster));
        let has_engine =
            |cluster: &Cluster| findings.is_valid(&["cluster", &cluster.name, "engine"]);
        if let Some(source) = source.filter(|source| {
            source.engine != cluster.engine && has_engine(source) && has_engine(cluster)
        }) {
            let (from, to) = (source.engine.title(), cluster.engine.title());
            let error = StackError::new(format!("{to} cannot restore a backup of {from}"));
            let error = error.label(findings.value_span(&path), "a different engine");
            findings.report_conflict(
                error.help("use the engine of the cluster that the backup is from"),
            );
        }
    }
}

/// Returns the directory of a local volume that contains `path`.
fn volume_around(stack: &Stack, path: &str) -> Option<String> {
    let directories = |tier: &Tier| match &tier.kind {
        TierKind::Local(volumes) => volumes.iter().map(|volume| volume.path.clone()).collect(),
        TierKind::LocalOnNodes { path, per_node, .. } => {
            (0..*per_node).map(|index| path.replace("{index}", &index.to_string())).collect()
        }
        TierKind::Csi { .. } | TierKind::CsiClass { .. } => Vec::new(),
    };
    stack.storage.values().flat_map(directories).find(|directory| is_within(directory, path))
}

fn check_cluster(cluster: &Cluster, path: &[&str], findings: &ErrorLog) {
    let (message, help) = if driver(cluster.engine).info().backups.is_none() {
        (
            format!("tsinfra cannot back up or restore {}", cluster.engine.title()),
            "use the database's own tools",
        )
    } else if cluster.url.is_some() {
        let message =
            "backups and restores address individual members, which `connect.url` prevents";
        (message.to_owned(), "remove `connect` from the cluster")
    } else {
        return;
    };
    findings.report_conflict(
        StackError::new(message).label(findings.key_span(path), "not supported").help(help),
    );
}

fn check_method(cluster: &Cluster, method: BackupMethod, path: &[&str], findings: &ErrorLog) {
    let Some(engine) = driver(cluster.engine).info().backups else { return };
    let only = match (engine.export_method(), method) {
        (ExportMethod::Files(_), BackupMethod::Slices) => "files",
        (ExportMethod::Slices(_), BackupMethod::Files) if engine.cluster_files().is_none() => {
            "slices"
        }
        _ => return,
    };
    let error =
        StackError::new(format!("{} has only the backup method `{only}`", cluster.engine.title()));
    findings.report_conflict(
        error.label(findings.value_span(path), "not supported").help("remove `method`"),
    );
}

fn check_recheck(cluster: &Cluster, path: &[&str], findings: &ErrorLog) {
    let engine = driver(cluster.engine).info().backups;
    if engine.is_some_and(|engine| engine.partition_files().is_none()) {
        let error = StackError::new("`recheck_percent` applies only to backups of KaiwuDB");
        findings.report_conflict(
            error.label(findings.key_span(path), "not supported").help("remove `recheck_percent`"),
        );
    }
}
