//! Database changes that delete data or replicas. Each requires its own consent.

use db_engine::cluster::EngineKind;
use db_engine::database_change::{DatabaseChange, DatabaseCondition};
use db_engine::drivers::driver;
use db_engine::engine::Topology;
use db_engine::engine::database_option::{TTL, format_period, ttl_ms};
use tsinfra_model::plan::rule::Rule;
use tsinfra_model::stack::Cluster;

use crate::planner::facts::membership::forced_removal;
use crate::planner::facts::objects::ownership;
use crate::planner::findings::{Findings, RefusalDraft};
use crate::planner::input::PlanInput;

/// Refuses to shorten a database's retention or reduce its replicas without `--consent`. Include in
/// `changes` those deferred to the next plan, because `apply` runs that plan with the same
/// consents.
pub fn check(
    input: &PlanInput<'_>,
    cluster: &Cluster,
    topology: &Topology,
    changes: &[DatabaseChange],
) -> Findings {
    let mut found = Findings::default();
    for change in changes {
        if let Some((database, current, ttl)) = shorter_ttl(topology, &change.condition) {
            let address = forced_removal::database_consent(input.stack, &cluster.name, database);
            let (current, ttl) = (format_period(current), format_period(ttl));
            let loss = format!(
                "this plan shortens the TTL from {current} to {ttl}, so older data that the TTL \
                 covers is permanently deleted"
            );
            require_consent(input, &mut found, cluster, &address, TTL, &loss);
        }
        let DatabaseCondition::DatabaseReady { database, replicas, retention_days: keep_days } =
            &change.condition
        else {
            continue;
        };
        let Some(current) = topology.databases.get(database) else { continue };
        let address = forced_removal::database_consent(input.stack, &cluster.name, database);
        if *replicas < current.replicas {
            check_fewer_replicas(
                input,
                &mut found,
                &address,
                database,
                current.replicas,
                *replicas,
            );
        }
        if let Some(days) =
            keep_days.filter(|_| deletes_rows(cluster.engine, topology, &change.condition))
        {
            let was =
                current.keep_days.map(|days| format!(". The current retention is {days} days"));
            let loss = format!(
                "this plan permanently deletes data older than {days} days{}",
                was.unwrap_or_default()
            );
            require_consent(input, &mut found, cluster, &address, "keep", &loss);
        }
    }
    found
}

/// True if a database change shortens the retention period and so deletes existing rows.
pub fn deletes_rows(
    engine: EngineKind,
    topology: &Topology,
    condition: &DatabaseCondition,
) -> bool {
    if shorter_ttl(topology, condition).is_some() {
        return true;
    }
    if !driver(engine).info().database_keys.retention_is_retroactive {
        return false;
    }
    let DatabaseCondition::DatabaseReady { database, retention_days: Some(days), .. } = condition
    else {
        return false;
    };
    let current = topology.databases.get(database);
    current.is_some_and(|current| current.keep_days.is_none_or(|was| was > *days))
}

/// Returns the database and its current and new TTL in milliseconds, if a change shortens the TTL
/// of an existing database.
fn shorter_ttl<'a>(
    topology: &Topology,
    condition: &'a DatabaseCondition,
) -> Option<(&'a str, u64, u64)> {
    let DatabaseCondition::OptionsSet { database, options } = condition else { return None };
    let (current, ttl) = (ttl_ms(topology.database_options.get(database)?)?, ttl_ms(options)?);
    (ttl < current).then_some((database.as_str(), current, ttl))
}

/// Refuses the data loss that a change of `key` causes, unless the user has confirmed it.
fn require_consent(
    input: &PlanInput<'_>,
    found: &mut Findings,
    cluster: &Cluster,
    address: &str,
    key: &str,
    loss: &str,
) {
    // While a failed member has the only replica of a vgroup, the database's address confirms that
    // loss and nothing else.
    let specific = format!("{address}.{key}");
    let is_taken = forced_removal::is_data_loss_consent(input, address);
    let consent = if is_taken || input.has_consent(&specific) { &specific } else { address };

    let is_protected = ownership::is_protected(input, &cluster.name);
    let rule = if is_protected { Rule::Protected } else { Rule::Consent };
    let refusal = RefusalDraft::new(
        format!("data loss: {loss}"),
        format!("revert `{key}`, or confirm with --consent {consent}"),
    );
    found.require_consent(input, consent, address, rule, refusal);
}

fn check_fewer_replicas(
    input: &PlanInput<'_>,
    found: &mut Findings,
    address: &str,
    database: &str,
    from: u32,
    to: u32,
) {
    let consent = format!("{address}.replicas");
    let risk = match to {
        1 => "A single volume failure then causes data loss",
        _ => "The database then tolerates fewer failures",
    };
    let reason =
        format!("this plan reduces database `{database}` from {from} replicas to {to}. {risk}");

    let help = format!("revert the number of replicas, or confirm with --consent {consent}");
    if found.require_consent(
        input,
        &consent,
        address,
        Rule::Consent,
        RefusalDraft::new(&reason, help),
    ) {
        found.note(format!("Warning: {reason}."));
    }
}
