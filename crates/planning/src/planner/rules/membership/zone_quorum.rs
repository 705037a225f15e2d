//! Warns if the loss of one zone would cost a cluster its metadata quorum.

use std::collections::BTreeMap;

use db_engine::topology::is_majority;
use tsinfra_model::k8s::object::{Kind, LABEL_ZONE};
use tsinfra_model::observed::Observed;
use tsinfra_model::wording::count;

use crate::model::cluster::ClusterModel;
use crate::model::member::MemberModel;
use crate::planner::findings::Findings;
use crate::planner::input::PlanInput;

/// True if only the Nodes can show the zones of some cluster's voters. Kubernetes copies the zone
/// label to pods since 1.35.
pub fn needs_nodes(observed: &Observed) -> bool {
    let has_voters = |cluster: &String| {
        observed.topology(cluster).is_some_and(|topology| !topology.voters.is_empty())
    };
    observed.databases.keys().filter(|cluster| has_voters(cluster)).any(|cluster| {
        let mut pods =
            observed.objects.of_cluster(cluster).filter(|(key, _)| key.kind == Kind::Pod);
        pods.any(|(_, pod)| pod.label(LABEL_ZONE).is_none())
    })
}

pub fn warn(input: &PlanInput<'_>, cluster: &ClusterModel<'_>) -> Findings {
    let mut found = Findings::default();
    let Some(topology) = cluster.topology else { return found };
    let mut zones: BTreeMap<&str, usize> = BTreeMap::new();
    for address in topology.voters.keys() {
        let member = MemberModel::named(input.observed, &cluster.database, address);
        if let Some(zone) = member.zone().or_else(|| member.pod?.label(LABEL_ZONE)) {
            *zones.entry(zone).or_default() += 1;
        }
    }
    let total = topology.voters.len();
    // An apply is about to add the missing voters.
    if total < cluster.declared.voters as usize {
        return found;
    }
    if let Some((zone, held)) =
        zones.into_iter().find(|(_, held)| !is_majority(total - held, total))
    {
        let text = format!(
            "Warning: downtime if {zone} fails. The zone holds {held} of {} of {}, so the others \
             have no quorum. Run three or more in three zones, with `spread = \"zone\"`.",
            count(total, cluster.engine.info().terms.voter),
            cluster.address
        );
        found.note_for(cluster.sets(), text);
    }
    found
}
