//! Checks that each backup and each `restore` key concerns a cluster whose engine supports backups.

use db_engine::drivers::driver;

use crate::stack::diagnostics::{StackError, quoted};
use crate::stack::findings::ErrorLog;
use crate::stack::model::{Cluster, Stack, is_within};
use crate::stack::names;
use crate::stack::nearest::nearest;

pub(super) fn check(stack: &Stack, findings: &mut ErrorLog) {
    for backup in stack.backups.values() {
        let path = |key| ["backup", backup.name.as_str(), key];
        if let Err(why) = names::dns_label(&backup.name) {
            let error =
                StackError::new(format!("invalid backup name {}: {why}", quoted(&backup.name)));
            let error = error.label(findings.key_span(&path("")[..2]), "invalid name");
            findings.report(error.help(names::DNS_LABEL_HELP));
        }
        let is_allowed = |it: &&String| {
            stack.paths.is_empty() || stack.paths.iter().any(|outer| is_within(outer, it))
        };
        if backup.drill_path.as_ref().is_some_and(|it| !is_allowed(&it))
            && findings.is_valid(&["stack", "paths"])
        {
            let error = StackError::new("`drill_path` is outside the stack's `paths`");
            let error = error.label(findings.value_span(&path("drill_path")), "not allowed");
            findings.report_conflict(
                error.help("choose a directory inside `paths`, or add the directory to `paths`"),
            );
        }
        if !findings.is_valid(&path("cluster")) || !findings.is_reachable(&["cluster"]) {
            continue;
        }
        let Some(cluster) = stack.clusters.get(&backup.cluster) else {
            let help = match nearest(&backup.cluster, stack.clusters.keys().map(String::as_str)) {
                Some(near) => format!("did you mean `{near}`?"),
                None => "name a cluster of this stack, or remove the backup. Removing it keeps the repository".to_owned(),
            };
            let error =
                StackError::new(format!("the stack has no cluster {}", quoted(&backup.cluster)));
            findings.report_conflict(
                error.label(findings.value_span(&path("cluster")), "unknown cluster").help(help),
            );
            continue;
        };
        check_cluster(cluster, &path("cluster"), findings);
    }
    for cluster in stack.clusters.values().filter(|it| it.restore.is_some()) {
        check_cluster(cluster, &["cluster", &cluster.name, "restore"], findings);
    }
}

fn check_cluster(cluster: &Cluster, path: &[&str], findings: &mut ErrorLog) {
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
