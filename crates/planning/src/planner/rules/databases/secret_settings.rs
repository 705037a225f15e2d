//! The statements that set cluster-wide settings from Secrets.

use db_engine::database_change::{DatabaseChange, DatabaseCondition};
use db_engine::drivers::driver;
use db_engine::engine::{Topology, Unsupported};
use db_engine::statement::Statement;
use tsinfra_model::stack::Cluster;

use crate::desired::secret_settings;

/// Returns a change for each setting that differs from its Secret.
///
/// # Errors
///
/// Fails if the running release does not have one of the settings.
pub fn pending_changes(
    cluster: &Cluster,
    topology: &Topology,
) -> Result<Vec<DatabaseChange>, Vec<Unsupported>> {
    let mut changes = Vec::new();
    for (name, secret) in secret_settings::for_statements(cluster) {
        let current =
            topology.settings.iter().find(|(setting, _)| setting.eq_ignore_ascii_case(&name));
        if current.is_none() && !topology.version.is_empty() && !topology.settings.is_empty() {
            let reason =
                format!("{} {} has no setting `{name}`", cluster.engine.title(), topology.version);
            return Err(vec![Unsupported::new(
                reason,
                "correct the setting's name, or remove the setting",
            )]);
        }
        let (name, value) = (current.map_or(&name, |(name, _)| name), secret.to_string());
        let start = driver(cluster.engine).setting_statement(&cluster.version, name);
        let Some(start) = start.filter(|_| current.is_none_or(|(_, current)| *current != value))
        else {
            continue;
        };
        changes.push(DatabaseChange {
            name: format!("setting/{name}"),
            title: format!(
                "set `{name}` to the value of key `{}` in Secret `{}`",
                secret.key, secret.secret
            ),
            reason: "its value differs from the Secret, or the Secret cannot be read".to_owned(),
            member: None,
            statement: Some(Statement::change(start).secret(&secret)),
            condition: DatabaseCondition::SettingApplied { setting: name.clone(), value },
        });
    }
    Ok(changes)
}
