//! Checks `metrics.keeper`, and declares the database that the collector needs.

use db_engine::drivers::driver;
use tsinfra_model::stack::Cluster;

use crate::reader::TomlTable;

/// The replica count of a database that tolerates one failure.
const REPLICATED: u32 = 3;

/// Call this after the cluster's pools, settings and databases are read.
pub(super) fn complete(metrics: &TomlTable<'_>, cluster: &mut Cluster) {
    let Some(value) = metrics.get("keeper") else { return };
    if driver(cluster.engine).info().monitoring.collector.is_none() {
        let message = format!(
            "`keeper` applies to engine `tdengine`, but this cluster uses `{}`",
            cluster.engine
        );
        return value.report_invalid(message, "for a different engine", "remove `keeper`");
    }
    let Some(collector) = cluster.collector() else { return };
    let pools = cluster.pools.values().flat_map(|pool| pool.settings.keys());
    for name in cluster.settings.keys().chain(pools) {
        if collector.settings.iter().any(|setting| setting.eq_ignore_ascii_case(name)) {
            let message = format!("`keeper` cannot be combined with the setting `{name}`");
            let help = format!(
                "remove `{name}`, so that each member reports to its own {}",
                collector.title
            );
            return value.report_invalid(message, "conflicts with a setting", help);
        }
    }
    let database = (collector.database_spec)(replicas(cluster));
    cluster.databases.entry(collector.database.to_owned()).or_insert(database);
}

/// The collector's database gets the most replicas that any other database has. Fewer would make a
/// restart cause downtime, and more would block a scale-in.
fn replicas(cluster: &Cluster) -> u32 {
    let storing = cluster.pools.values().filter(|pool| pool.role.stores_data());
    let members: u32 = storing.map(|pool| pool.nodes).sum();
    let declared = cluster.databases.values().map(|database| database.replicas).max();
    declared.unwrap_or(if members >= REPLICATED { REPLICATED } else { 1 })
}
