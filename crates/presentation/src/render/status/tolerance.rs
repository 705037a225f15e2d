//! The lines and JSON fields of `status` about failure tolerance, and the report of
//! `status --without`.

use db_engine::engine::EngineTerms;
use serde_json::{Value, json};
use tsinfra_model::stack::Spread;
use tsinfra_model::wording::{capitalized, summarize_names};
use tsinfra_planning::cluster_model::tolerance::SEPARATE_POOLS;
use tsinfra_planning::cluster_model::tolerance::deployment::{Deployment, PlacedGroup};
use tsinfra_planning::cluster_model::tolerance::loss::LossImpact;
use tsinfra_planning::cluster_model::tolerance::outage::AssumedOutage;
use tsinfra_planning::cluster_model::tolerance::{
    FailureTolerance, Survival, describe_spread_edit,
};

use crate::render::text::{escape_untrusted, wrap};

/// Returns the largest failure that a cluster is known to survive, as a JSON value and in words.
fn headline(tolerance: &FailureTolerance<'_>) -> (&'static str, &'static str) {
    match (tolerance.node.is_tolerated(), tolerance.zone.is_tolerated()) {
        (Some(true), Some(true)) => ("zone", "any one zone"),
        (Some(true), _) => ("node", "any one node"),
        (Some(false), _) => ("nothing", "none"),
        (None, _) => ("unknown", "unknown"),
    }
}

/// Explains in sentences why a loss is not known to be safe. `None` if it is safe.
fn reason(survival: &Survival<'_>, terms: &EngineTerms) -> Option<String> {
    Some(match survival {
        Survival::Survives => return None,
        Survival::LagUnknown(why) => format!("Writes would continue, but rows may be lost: {why}."),
        Survival::Unknown(why) => format!("Cannot be checked: {why}."),
        Survival::Fails { critical, impact } => match critical.split_first() {
            None => format!("{}.", capitalized(&impact.summary(terms))),
            Some((first, [])) => format!("Without {first}, {}.", impact.summary(terms)),
            Some((first, more)) => format!(
                "Without {first}, {}. Also unsafe to lose: {}. `status --without` shows why.",
                impact.summary(terms),
                summarize_names(more)
            ),
        },
    })
}

/// Formats the failure tolerance that `status` prints below a cluster's table.
pub(super) fn text(deployment: &Deployment<'_>, spread: Option<Spread>) -> String {
    let tolerance = FailureTolerance::of(deployment);
    let (label, survival) = match &tolerance.node {
        Survival::Survives => ("Zone failure: ", &tolerance.zone),
        Survival::Fails { critical, .. } if critical.is_empty() => ("Now: ", &tolerance.node),
        node => ("Node failure: ", node),
    };
    let is_empty = deployment.groups.is_empty() && deployment.doubt.is_none();
    let empty =
        if is_empty { format!(" (no {}s yet)", deployment.terms.group) } else { String::new() };
    let mut text = format!("  Failure tolerance: {}{empty}\n", headline(&tolerance).1);
    text.extend(reason(survival, deployment.terms).map(|why| detail(&format!("{label}{why}"))));
    let kind = if tolerance.node == Survival::Survives { Spread::Zone } else { Spread::Node };
    if let Survival::Fails { impact, .. } = survival
        && deployment.is_colocated(impact)
    {
        let domain = kind.as_str();
        if kind == Spread::Node && deployment.has_colocated_pools(impact) {
            text += &detail(&format!("Members of different pools share a node. {SEPARATE_POOLS}."));
        } else if spread.is_none() {
            let edit = describe_spread_edit(deployment, kind);
            text += &detail(&format!(
                "Replicas or voters share a {domain}. To keep them apart, {edit}."
            ));
        }
    }
    text + &already_down(deployment)
}

fn already_down(deployment: &Deployment<'_>) -> String {
    match deployment.down().as_slice() {
        [] => String::new(),
        down => detail(&format!("Down already, and counted as lost: {}", summarize_names(down))),
    }
}

fn detail(line: &str) -> String {
    wrap(&escape_untrusted(line), "    ", "      ") + "\n"
}

/// Returns a cluster's `failure_tolerance` JSON field.
pub(super) fn json(deployment: &Deployment<'_>, spread: Option<Spread>) -> Value {
    let tolerance = FailureTolerance::of(deployment);
    let survival = |survival: &Survival<'_>| {
        let critical = match survival {
            Survival::Fails { critical, .. } => critical.as_slice(),
            _ => &[],
        };
        let why = reason(survival, deployment.terms);
        json!({ "tolerated": survival.is_tolerated(), "critical": critical, "why": why })
    };
    json!({
        "can_lose": headline(&tolerance).0,
        "node": survival(&tolerance.node),
        "zone": survival(&tolerance.zone),
        "down": deployment.down(),
        "promise": spread.map(Spread::as_str),
        "promise_kept": spread.and_then(|spread| tolerance.promised(spread).is_tolerated()),
    })
}

/// Formats what `status --without` predicts for one cluster.
pub fn outage_text(cluster: &str, deployment: &Deployment<'_>, outage: &AssumedOutage) -> String {
    let (impact, terms) = (outage.impact(deployment), deployment.terms);
    let writes = match impact.serves_writes() {
        Some(true) => "writes continue",
        Some(false) if impact.lost_quorum.is_some() || impact.stops_clients => "writes stop",
        Some(false) => "some writes stop",
        None => "writes may stop",
    };
    let data = match impact.loses_data() {
        Some(true) => "data is lost",
        Some(false) if impact.may_lose_latest_writes => "only the latest writes can be lost",
        Some(false) => "no data is lost",
        None => "data may be lost",
    };
    let head =
        format!("Cluster `{cluster}` without {}: {writes}, and {data}.", outage.names().join(", "));
    let members = if impact.members.is_empty() {
        "none".to_owned()
    } else {
        summarize_names(&impact.members)
    };
    let mut text = format!("\n{}\n", wrap(&escape_untrusted(&head), "", "  "));
    text += &detail(&format!("Members that fail: {members}"));
    text += &already_down(deployment);
    text.extend(
        impact.stopped(terms).iter().map(|stopped| detail(&format!("Downtime: {stopped}"))),
    );
    let lost = impact.lost(terms).into_iter();
    text.extend(
        lost.map(|loss| detail(&format!("Data loss, unless the volumes are recovered: {loss}"))),
    );
    let unknown = impact.doubt.iter().chain(&impact.unknown_lag);
    text.extend(unknown.map(|why| detail(&format!("Unknown: {why}"))));
    text
}

/// Returns a cluster's `without` JSON field.
pub fn outage_json(deployment: &Deployment<'_>, outage: &AssumedOutage) -> Value {
    let impact: LossImpact<'_> = outage.impact(deployment);
    let groups = |groups: &[&PlacedGroup<'_>]| -> Vec<Value> {
        let database =
            |group: &PlacedGroup<'_>| json!((!group.database.is_empty()).then_some(group.database));
        groups.iter().map(|group| json!({ "id": group.id, "database": database(group) })).collect()
    };
    let is_measured = impact.doubt.is_none() && impact.unknown_lag.is_none();
    json!({
        "nodes": outage.nodes,
        "zones": outage.zones,
        "members": impact.members,
        "serves_writes": impact.serves_writes(),
        "loses_data": impact.loses_data(),
        "may_lose_latest_writes": impact.may_lose_latest_writes,
        "stops": {
            "metadata_quorum": impact.lost_quorum.is_some(),
            "client_service": impact.stops_clients,
            "groups_without_write_quorum": groups(&impact.unwritable),
            "groups_without_replica": groups(&impact.without_replica),
        },
        "loses": {
            "metadata": impact.loses_metadata(),
            "groups": groups(&impact.without_replica),
            "lagging_groups": groups(&impact.lagging),
            "unreplicated_writes": is_measured.then_some(impact.unreplicated_writes),
        },
        "unknown": Vec::from_iter(impact.doubt.iter().chain(&impact.unknown_lag)),
    })
}
