//! Rejects `metrics` if a setting prevents Prometheus from scraping the members.

use tsinfra_model::stack::Stack;

use crate::diagnostics::StackError;
use crate::findings::ErrorLog;

pub(super) fn check(stack: &Stack, findings: &mut ErrorLog) {
    for cluster in stack.clusters.values().filter(|cluster| cluster.metrics.is_some()) {
        let Some(why) = cluster.pools.values().find_map(|pool| cluster.exporter(pool).err()) else {
            continue;
        };
        let span = findings.key_span(&["cluster", &cluster.name, "metrics"]);
        let error = StackError::new(format!("`metrics` cannot work, because {}", why.reason));
        findings.report_conflict(error.label(span, "conflicts with a setting").help(why.help));
    }
}
