//! Versions that cannot follow each other.

use db_engine::cluster::version_numbers;
use db_engine::drivers::driver;
use db_engine::engine::UnfitUpgrade;

use crate::desired::{DesiredCluster, DesiredPool};
use crate::observed::DatabaseView;
use crate::plan::rule::Rule;
use crate::planner::draft::PlanDraft;
use crate::planner::facts::{retired_pools, versions};
use crate::planner::input::PlanInput;
use crate::planner::refusal::Refusal;
use crate::stack::Cluster;

/// Refuses to take a database away without consent, and members that come or go meanwhile.
pub fn check(input: &PlanInput<'_>, plan: &mut PlanDraft, name: &str, cluster: &DesiredCluster) {
    let is_newer = |(from, to): &(&str, &str)| version_numbers(to) >= version_numbers(from);
    let Some((from, to)) = versions::work_apart(input, name).filter(is_newer) else { return };
    let address = input.stack.cluster_address(name);
    let title = cluster.pools.first().map_or("member", |pool| pool.title);
    let has_other_members = |pool: &DesiredPool| {
        let live = input.observed.objects.get(&pool.set);
        live.and_then(|live| live.number("/spec/replicas")) != Some(i64::from(pool.replicas()))
    };
    if cluster.pools.iter().any(has_other_members)
        || !retired_pools::pools(input, name, cluster).is_empty()
    {
        plan.block(
            &address,
            Rule::Upgrade,
            format!("members would join or leave while all others go from {from} to {to}"),
            "leave pools and `nodes` as they are, apply only the new version, then change them",
        );
    }
    let together = format!(
        "{title}s of {from} and {to} cannot work together: all restart at once, and the database is down \
         until most are back"
    );
    if input.consents.contains(&address.to_string()) {
        plan.note(format!("In {address} {together}."));
    } else {
        let help = format!(
            "agree with --consent {address} when nobody needs the database, or choose a version that differs \
             only in the last number"
        );
        let refusal = Refusal::new(together, help).offering([&address]);
        plan.refuse(&address, Rule::Upgrade, refusal);
    }
}

/// While a database does not answer, its pods tell which version has written its data. A version that never came up is taken
/// back by consent.
fn unheard(input: &PlanInput<'_>, plan: &mut PlanDraft, cluster: &Cluster) {
    let is_older = |ran: &&str| version_numbers(&cluster.version) < version_numbers(ran);
    let Some(ran) = versions::newest_started(input, &cluster.name).filter(is_older) else { return };
    let address = input.stack.cluster_address(&cluster.name).to_string();
    if input.consents.contains(&address) {
        plan.agreed.insert(address);
        return;
    }
    let why = format!(
        "its members have started with version {ran} and do not answer; {} may not be able to read what they wrote",
        cluster.version
    );
    let help = format!(
        "set version = \"{ran}\" or later; or, if {ran} never worked, go back with --consent {address}"
    );
    let refusal = Refusal::new(why, help).offering([&address]);
    plan.refuse(&address, Rule::Downgrade, refusal);
}

/// An older version than the one that runs may not read what that one wrote.
pub fn downgrades(input: &PlanInput<'_>, plan: &mut PlanDraft) {
    for cluster in input.stack.clusters.values() {
        let Some(DatabaseView::Seen(topology)) = input.observed.databases.get(&cluster.name) else {
            unheard(input, plan, cluster);
            continue;
        };
        let why = format!(
            "it runs version {}; {} may not be able to read its data",
            topology.version, cluster.version
        );
        refuse_older(input, plan, cluster, &topology.version, why);
        upgrade(input, plan, cluster, &topology.version);
    }
}

/// Refuses a later version that cannot read what is stored, and one before which something has to be done: that it was, the user
/// says by consent.
pub fn upgrade(input: &PlanInput<'_>, plan: &mut PlanDraft, cluster: &Cluster, from: &str) {
    let to = &cluster.version;
    if version_numbers(to) <= version_numbers(from) {
        return;
    }
    let address = input.stack.cluster_address(&cluster.name).to_string();
    match driver(cluster.engine).check_upgrade(from, to) {
        Ok(()) => {}
        Err(UnfitUpgrade::Never(unfit)) => {
            plan.block(&address, Rule::Upgrade, unfit.reason, unfit.help);
        }
        Err(UnfitUpgrade::Prepared(_)) if input.consents.contains(&address) => {
            plan.agreed.insert(address);
        }
        Err(UnfitUpgrade::Prepared(unfit)) => {
            let help = format!("{}; then say so with --consent {address}", unfit.help);
            let refusal = Refusal::new(unfit.reason, help).offering([&address]);
            plan.refuse(&address, Rule::Upgrade, refusal);
        }
    }
}

/// Refuses a cluster's version if it is older than this one, with the reason.
pub fn refuse_older(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    cluster: &Cluster,
    than: &str,
    why: String,
) {
    if version_numbers(&cluster.version) < version_numbers(than) {
        let help = format!("set version = \"{than}\" or later");
        plan.block(input.stack.cluster_address(&cluster.name), Rule::Downgrade, why, help);
    }
}
