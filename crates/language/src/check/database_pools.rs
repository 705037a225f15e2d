//! Checks that the `pools` of each database exist, store data, and have a member for each replica.

use db_engine::cluster::DatabaseSpec;
use db_engine::drivers::driver;
use tsinfra_model::stack::nearest::nearest;
use tsinfra_model::stack::{Cluster, Stack};
use tsinfra_model::wording::{count, escape_untrusted, summarize_names};

use crate::diagnostics::StackError;
use crate::findings::ErrorLog;

pub(super) fn check(stack: &Stack, findings: &ErrorLog) {
    for cluster in stack.clusters.values() {
        if !findings.is_reachable(&["cluster", &cluster.name, "pool"]) {
            continue;
        }

        for (name, database) in &cluster.databases {
            let path = ["cluster", &cluster.name, "database", name, "pools"];
            if database.pools.is_empty() || !findings.is_valid(&path) {
                continue;
            }
            if let Some(Problem { message, label, help }) =
                find_problem(cluster, name, database, findings)
            {
                let error = StackError::new(message).label(findings.value_span(&path), label);
                findings.report_conflict(error.help(help));
            }
        }
    }
}

struct Problem {
    message: String,
    label: &'static str,
    help: String,
}

fn find_problem(
    cluster: &Cluster,
    name: &str,
    database: &DatabaseSpec,
    findings: &ErrorLog,
) -> Option<Problem> {
    let storing = cluster.pools.values().filter(|pool| pool.role.stores_data());
    let storing = Vec::from_iter(storing.map(|pool| pool.name.as_str()));
    let choices = format!("the storage pools are {}", summarize_names(&storing));

    let mut members = 0;
    for pool_name in &database.pools {
        let Some(pool) = cluster.pools.get(pool_name) else {
            let near = nearest(pool_name, storing.iter().copied());
            return Some(Problem {
                message: format!(
                    "cluster `{}` has no pool `{}`",
                    cluster.name,
                    escape_untrusted(pool_name)
                ),
                label: "unknown pool",
                help: near.map_or(choices, |near| format!("did you mean `{near}`?")),
            });
        };

        // An invalid key has its own error, and its default would mislead here.
        let is_valid = |key| findings.is_valid(&["cluster", &cluster.name, "pool", pool_name, key]);
        if !is_valid("role") || !is_valid("nodes") {
            return None;
        }

        if !pool.role.stores_data() {
            return Some(Problem {
                message: format!(
                    "pool `{pool_name}` is a `{}` pool, which stores no data",
                    pool.role
                ),
                label: "cannot hold the database",
                help: choices,
            });
        }
        members += pool.nodes;
    }

    // The replication check reports a cluster that has too few members altogether.
    let replicas = cluster.replicas_of(database);
    let all: u32 = storing.iter().map(|pool| cluster.pools[*pool].nodes).sum();
    let noun = driver(cluster.engine).info().terms.group;
    (members < replicas && replicas <= all).then(|| Problem {
        message: format!(
            "database `{name}` has {replicas} replicas, but its `pools` have only {}",
            count(members as usize, "member")
        ),
        label: "too few members",
        help: format!(
            "each replica of a {noun} needs its own member. Increase `nodes`, or add a pool to \
             the list"
        ),
    })
}
