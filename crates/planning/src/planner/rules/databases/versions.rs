//! Refuses unsupported upgrades and downgrades.

use db_engine::cluster::{VolumeContent, version_numbers};
use db_engine::drivers::driver;
use db_engine::engine::UpgradeError;
use tsinfra_model::k8s::object::ANNOTATION_MEMBER;
use tsinfra_model::plan::rule::Rule;
use tsinfra_model::stack::Cluster;

use crate::model::cluster::ClusterModel;
use crate::model::pool::PoolModel;
use crate::planner::facts::databases::versions;
use crate::planner::facts::membership::retired_pools;
use crate::planner::findings::{Findings, RefusalDraft};
use crate::planner::input::PlanInput;

/// Checks an upgrade that restarts all members at once. The downtime requires consent, and no
/// members may be added or removed.
pub fn check(input: &PlanInput<'_>, cluster: &ClusterModel<'_>) -> Findings {
    let mut found = Findings::default();
    let is_newer = |(from, to): &(&str, &str)| version_numbers(to) >= version_numbers(from);
    let Some((from, to)) = versions::incompatible_versions(input, cluster.name).filter(is_newer)
    else {
        return found;
    };
    let address = &cluster.address;
    let title = cluster.pools.first().map_or("member", |pool| pool.title);
    // A member whose StatefulSet was deleted or scaled down does not join: it restarts with the
    // others.
    let changes_members = |pool: &PoolModel<'_>| {
        let live = input
            .observed
            .objects
            .get(&pool.stateful_set)
            .and_then(|live| live.as_set().replicas());
        let current = live.and_then(|replicas| u32::try_from(replicas).ok()).unwrap_or(0);
        let is_new = |ordinal| {
            let claim = input.stack.names.claim(&pool.stateful_set, VolumeContent::Data, ordinal);
            input
                .observed
                .objects
                .get(&claim)
                .is_none_or(|live| live.annotation(ANNOTATION_MEMBER).is_none())
        };
        current > pool.replicas() || (current..pool.replicas()).any(is_new)
    };
    if cluster.pools.iter().any(changes_members) || !retired_pools::pools(input, cluster).is_empty()
    {
        found.block(
            address,
            Rule::Upgrade,
            format!("cannot add or remove members during the upgrade from {from} to {to}"),
            "revert the pools and their `nodes` to match Kubernetes, and apply only the new \
             version. Change the pools after the upgrade",
        );
    }
    let downtime = format!(
        "{title}s of versions {from} and {to} are incompatible, so all members restart at once. \
         The database is down until a majority of the members are running again"
    );

    let help = format!(
        "confirm with --consent {address} during a maintenance window, or stay within the current \
         release series"
    );
    let refusal = RefusalDraft::new(format!("downtime: {downtime}"), help);
    if found.require_consent(input, &address.to_string(), address, Rule::Upgrade, refusal) {
        found.note(format!("Warning: downtime. In {address}, {downtime}."));
    }
    found
}

/// Refuses a downgrade of an unresponsive database, judged by the version in its pods' images. With
/// `--consent`, the user can revert from a version that never started successfully.
fn check_offline_downgrade(input: &PlanInput<'_>, found: &mut Findings, cluster: &Cluster) {
    let release = versions::release(input, cluster);
    let is_older = |ran: &&str| version_numbers(release) < version_numbers(ran);
    let Some(ran) = versions::newest_started(input, &cluster.name).filter(is_older) else { return };
    let address = input.stack.cluster_address(&cluster.name).to_string();

    let why = format!(
        "the members were started with version {ran} and do not respond. Version {release} may \
         not be able to read the data that they wrote"
    );
    let help = format!(
        "set version = \"{ran}\" or later. If {ran} never worked, confirm the downgrade with \
         --consent {address}"
    );
    let refusal = with_tag_help(input, cluster, RefusalDraft::new(why, help));
    found.require_consent(input, &address, &address, Rule::Downgrade, refusal);
}

/// Checks a cluster's version change. A downgrade is refused, because the older version may not
/// read the existing data.
pub fn check_version_changes(input: &PlanInput<'_>, model: &ClusterModel<'_>) -> Findings {
    let mut found = Findings::default();
    let cluster = model.declared;
    warn_tag_mismatch(input, &mut found, cluster);
    let Some(topology) = model.topology else {
        check_offline_downgrade(input, &mut found, cluster);
        return found;
    };
    let why = format!(
        "the cluster runs version {}, and version {} may not be able to read its data",
        topology.version,
        versions::release(input, cluster)
    );
    found.merge(refuse_older(input, cluster, &topology.version, why));
    found.merge(check_upgrade(input, cluster, &topology.version));
    found
}

/// Refuses an upgrade that cannot read the stored data. An upgrade that needs manual preparation
/// requires consent.
pub fn check_upgrade(input: &PlanInput<'_>, cluster: &Cluster, from: &str) -> Findings {
    let mut found = Findings::default();
    let to = versions::release(input, cluster);
    if version_numbers(to) <= version_numbers(from) {
        return found;
    }
    let address = input.stack.cluster_address(&cluster.name).to_string();
    match driver(cluster.engine).check_upgrade(from, to, input.observed.topology(&cluster.name)) {
        Ok(()) => {}
        Err(UpgradeError::Impossible(unsupported)) => {
            found.refuse(
                &address,
                Rule::Upgrade,
                with_tag_help(input, cluster, unsupported.into()),
            );
        }

        Err(UpgradeError::NeedsPreparation(unsupported)) => {
            let help = format!("{}. Then confirm with --consent {address}", unsupported.help);
            let refusal = RefusalDraft::new(unsupported.reason, help);
            found.require_consent(input, &address, &address, Rule::Upgrade, refusal);
        }
    }
    found
}

/// Refuses the cluster's version with the reason `why` if it is older than `than`.
pub fn refuse_older(input: &PlanInput<'_>, cluster: &Cluster, than: &str, why: String) -> Findings {
    let mut found = Findings::default();
    if version_numbers(versions::release(input, cluster)) < version_numbers(than) {
        let help = format!("set version = \"{than}\" or later");
        let refusal = with_tag_help(input, cluster, RefusalDraft::new(why, help));
        found.refuse(input.stack.cluster_address(&cluster.name), Rule::Downgrade, refusal);
    }
    found
}

/// Warns about an `image.tag` that contradicts `version`.
fn warn_tag_mismatch(input: &PlanInput<'_>, found: &mut Findings, cluster: &Cluster) {
    let Some(tagged) = versions::tagged_release(input, cluster) else { return };
    if tagged != versions::release(input, cluster) {
        found.use_consent(input, &versions::tag_consent(input, cluster));
        return;
    }
    found.note(format!(
        "Warning: `image.tag` in {} selects release {tagged}, but `version` is {}. The pods run \
         {tagged} with a configuration for {}. Set `image.tag` and `version` to the same release.",
        input.stack.cluster_address(&cluster.name),
        cluster.version,
        cluster.version,
    ));
}

/// If a refused release comes from `image.tag` rather than `version`, adds advice about that key to
/// the refusal's help text.
pub fn with_tag_help(
    input: &PlanInput<'_>,
    cluster: &Cluster,
    mut refusal: RefusalDraft,
) -> RefusalDraft {
    let release = versions::release(input, cluster);
    if release != cluster.version {
        let consent = versions::tag_consent(input, cluster);
        refusal.help = format!(
            "`image.tag` selects {release}, so correct that key first. Then {}. If {release} is \
             only your image's own version number and the image contains {}, confirm with \
             --consent {consent}",
            refusal.help, cluster.version
        );
        refusal.consents.push(consent);
    }
    refusal
}
