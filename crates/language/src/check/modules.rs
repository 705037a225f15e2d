//! Limits the total number of members that modules declare.

use tsinfra_model::stack::Stack;

use crate::diagnostics::StackError;
use crate::findings::ErrorLog;

/// The most database pods that all modules together may declare, because a few lines of `for_each` can multiply pods by accident.
/// Pods that the stack file declares directly do not count.
const MEMBERS_MAX: u64 = 10_000;

/// Reports an error at the pool that takes the total number of pods in modules over [`MEMBERS_MAX`].
pub(super) fn check(stack: &Stack, findings: &mut ErrorLog) {
    let is_in_module = |name: &str| {
        name.rsplit_once('.').is_some_and(|(module, _)| stack.modules.contains(module))
    };
    let (mut members, mut exceeded_at) = (0, None);
    for cluster in stack.clusters.values().filter(|cluster| is_in_module(&cluster.name)) {
        for pool in cluster.pools.values() {
            members += u64::from(pool.nodes);
            if members > MEMBERS_MAX && exceeded_at.is_none() {
                exceeded_at = Some(findings.value_span(&[
                    "cluster",
                    &cluster.name,
                    "pool",
                    &pool.name,
                    "nodes",
                ]));
            }
        }
    }
    if let Some(span) = exceeded_at {
        let message =
            format!("the modules declare {members} members in total (the limit is {MEMBERS_MAX})");
        let error = StackError::new(message).label(span, "limit exceeded here");
        findings.report_module_error(error.help("split the stack into smaller stacks"));
    }
}
