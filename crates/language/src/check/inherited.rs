//! Checks that inherited object names do not collide with each other, or with the names of
//! tsinfra's own objects.

use std::collections::BTreeMap;

use tsinfra_model::stack::Stack;

use crate::diagnostics::StackError;
use crate::findings::ErrorLog;

pub(super) fn check(stack: &Stack, findings: &ErrorLog) {
    // The owner of each name, by kind and name. tsinfra's own names come first.
    let mut owners: BTreeMap<(&str, String), String> = BTreeMap::new();
    for cluster in stack.clusters.values() {
        owners.insert(
            ("Service", cluster.name.clone()),
            format!("the client Service of cluster `{}`", cluster.name),
        );
        for pool in cluster.pools.values().filter(|pool| pool.inherited.is_none()) {
            for kind in ["Service", "StatefulSet"] {
                owners.insert(
                    (kind, stack.names.set_name(&cluster.name, &pool.name)),
                    format!("pool `{}`", pool.name),
                );
            }
        }
    }
    for cluster in stack.clusters.values() {
        let at = |rest: &[&'static str]| [&["cluster", cluster.name.as_str()], rest].concat();
        let services =
            cluster.inherited.services.keys().map(|name| {
                ("Service", name, [at(&["inherited", "service"]), vec![name]].concat())
            });
        let sets = cluster.pools.values().filter_map(|pool| {
            let path = [at(&["pool"]), vec![&pool.name, "inherited", "stateful_set"]].concat();
            Some(("StatefulSet", &pool.inherited.as_ref()?.stateful_set, path))
        });
        for (kind, name, path) in services.chain(sets) {
            if let Some(other) =
                owners.insert((kind, name.clone()), format!("cluster `{}`", cluster.name))
            {
                let error =
                    StackError::new(format!("{other} already uses the {kind} name `{name}`"))
                        .label(findings.key_span(&path), "name in use")
                        .help(
                            "inherited names cannot change. Rename the cluster or the pool in the \
                             stack",
                        );
                findings.report_conflict(error);
            }
        }
    }
}
