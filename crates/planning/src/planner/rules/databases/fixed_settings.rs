//! Settings that cannot change after a cluster's first start. Members that start on retained data
//! need the original values.

use std::collections::BTreeMap;

use db_engine::drivers::driver;
use tsinfra_model::inventory::ClusterState;
use tsinfra_model::plan::rule::Rule;

use crate::model::cluster::ClusterModel;
use crate::model::pool::PoolModel;
use crate::planner::facts::databases::versions;
use crate::planner::findings::Findings;
use crate::planner::input::PlanInput;

/// The state records the DNS domain among the settings, because the data has the members' addresses.
const DOMAIN: &str = "cluster_domain";

/// Returns the DNS domain in the addresses that a cluster's data has, according to the state.
pub fn recorded_domain<'a>(cluster: &ClusterModel<'a>) -> Option<&'a String> {
    cluster.state?.immutable_settings.values().find_map(|settings| settings.get(DOMAIN))
}

pub fn check_fixed_settings(
    earlier: &Findings,
    cluster: &ClusterModel<'_>,
    pool: &PoolModel<'_>,
) -> Findings {
    let mut found = Findings::default();
    let now = fixed_settings(pool);
    let Some(before) = cluster.state.and_then(|state| state.immutable_settings.get(&pool.name))
    else {
        return found;
    };
    // Adding or removing a volume also changes derived settings, and already has its own refusal.
    let address = pool.address.to_string();
    let has_other_volumes = earlier
        .refusals
        .iter()
        .any(|refusal| refusal.rule == Rule::KeptClaims && refusal.address == address);
    let is_set_in_stack = |setting: &str| {
        pool.cluster.settings.contains_key(setting) || pool.declared.settings.contains_key(setting)
    };
    for (setting, reason) in cluster.engine.info().fixed_settings {
        let (old, new) = (before.get(*setting), now.get(*setting));
        if old.is_none() && cluster.engine.is_newly_fixed(setting) {
            continue;
        }
        let [old, new] = [old, new].map(|value| value.filter(|value| !value.is_empty()));
        if new.is_none() && !cluster.engine.is_read_by(setting, pool.role) {
            continue;
        }
        if old == new || has_other_volumes && !is_set_in_stack(setting) {
            continue;
        }
        let value = |value: Option<&String>| match value {
            Some(value) => format!("`{value}`"),
            None => "unset".to_owned(),
        };
        found.block(
            &cluster.address,
            Rule::Immutable,
            format!(
                "`{setting}` was {} when the retained data was written, but is now {}. The \
                 setting cannot change: {reason}",
                value(old),
                value(new)
            ),
            "revert the setting, or declare a new cluster and migrate the data",
        );
    }
    found
}

/// Returns a pool's values for the settings that cannot change after the first start. Skips values
/// that are not literals, such as those derived from the pod name, because they do not come from
/// the stack.
fn fixed_settings(pool: &PoolModel<'_>) -> BTreeMap<String, String> {
    let container = pool.template().main_container();
    let is_fixed = |name: &str| {
        driver(pool.cluster.engine)
            .info()
            .fixed_settings
            .iter()
            .any(|(setting, _)| *setting == name)
    };
    // An empty value records that the setting is unset. Older states have no entry in either case.
    let names = pool.engine().info().fixed_settings.iter().map(|(name, _)| *name);
    let unset = names.filter(|name| {
        pool.engine().is_newly_fixed(name) && pool.engine().is_read_by(name, pool.role)
    });
    unset
        .map(|name| (name, ""))
        .chain(container.into_iter().flat_map(|container| container.literal_env()))
        .filter(|(name, _)| is_fixed(name))
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

/// Saves a cluster's version, engine and immutable settings in the state, to check a later apply
/// that reuses retained data.
pub fn store_in_inventory(input: &PlanInput<'_>, name: &str, entry: &mut ClusterState) {
    let Some(cluster) = input.model.cluster(name) else { return };
    versions::release(input, cluster.declared).clone_into(&mut entry.version);
    entry.engine = Some(cluster.declared.engine);
    entry.deleted_members.clear();
    for pool in &cluster.pools {
        let mut settings = fixed_settings(pool);
        let domain = input.naming.domain.as_ref().unwrap_or(&input.stack.cluster_domain);
        settings.insert(DOMAIN.to_owned(), domain.clone());
        entry.immutable_settings.insert(pool.name.clone(), settings);
    }
}
