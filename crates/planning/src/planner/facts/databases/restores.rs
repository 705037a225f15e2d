//! Determines whether a cluster is to be restored from a backup.

use tsinfra_model::backup::task::RestoreTarget;
use tsinfra_model::stack::RestoreSource;

use crate::desired::services;
use crate::model::cluster::ClusterModel;
use crate::planner::input::PlanInput;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterRestore<'a> {
    None,
    Due(&'a RestoreSource, RestoreTarget),
    /// A restore was interrupted, and the stack no longer has the `restore` key.
    Abandoned {
        is_confirmed: bool,
    },
}

/// True if the state records an unfinished restore of this database, or of the whole cluster for an
/// empty name.
pub fn is_recorded(input: &PlanInput<'_>, cluster: &str, database: &str) -> bool {
    let state = input.cluster_state(cluster);
    state.is_some_and(|state| state.restoring.contains(database))
}

/// The consent that admits clients to a cluster whose restore is incomplete.
pub fn skip_consent(input: &PlanInput<'_>, cluster: &str) -> String {
    format!("{}.incomplete-restore", input.stack.cluster_address(cluster))
}

pub fn cluster_restore<'a>(
    input: &PlanInput<'_>,
    cluster: &ClusterModel<'a>,
) -> ClusterRestore<'a> {
    let ClusterModel { name, declared, .. } = *cluster;
    let observed = input.observed;
    let is_new = || {
        observed.sets_of(name).next().is_none()
            && cluster.sets().all(|set| observed.claims_of(set).next().is_none())
    };
    match (&declared.restore, is_recorded(input, name, "")) {
        (None, false) => ClusterRestore::None,
        _ if observed.objects.contains_key(&services::client_key(input.stack, declared)) => {
            ClusterRestore::None
        }
        (Some(source), _) if is_new() => ClusterRestore::Due(source, RestoreTarget::New),
        (Some(source), true) => ClusterRestore::Due(source, RestoreTarget::Resumed),
        (None, true) if !is_new() => {
            ClusterRestore::Abandoned { is_confirmed: input.has_consent(skip_consent(input, name)) }
        }
        _ => ClusterRestore::None,
    }
}
