//! Rule 16 for asynchronous replication: no action may put acknowledged rows at risk before they
//! are replicated.

use db_engine::cluster::EngineKind;
use db_engine::drivers::driver;
use db_engine::engine::LagSource;
use db_engine::replication::{UNDETECTED_STALLS, UNREPLICATED_AT_FULL_STOP};
use serde_json::Value;
use tsinfra_model::k8s::object::{Kind, LABEL_CLUSTER};
use tsinfra_model::observed::replication::variable;
use tsinfra_model::plan::Plan;
use tsinfra_model::plan::step::Action;

use super::state::{Actor, SafetyMonitor, StatedRisks};
use crate::sandbox::SimCluster;
use crate::sandbox::values::{is_ready, label};

fn has_metrics(pod: &Value) -> bool {
    let replication = driver(EngineKind::Iotdb).info().replication;
    replication
        .is_none_or(|engine| engine.lag_source(&|name| variable(pod, name)) != LagSource::Unmetered)
}

impl SafetyMonitor {
    /// Records the warnings of the plan that `holder` starts.
    pub(crate) fn read_stated_risks(&mut self, holder: &str, plan: &Plan) {
        let states = |risk: &str| plan.notes.iter().any(|note| note.text.contains(risk));
        let databases = plan.basis.databases.iter();
        let whole = databases.filter(|(_, known)| known.members.values().all(|is_up| *is_up));
        let risks = StatedRisks {
            undetected_stalls: states(UNDETECTED_STALLS),
            full_stop: states(UNREPLICATED_AT_FULL_STOP),
            whole_clusters: whole.map(|(name, _)| name.clone()).collect(),
        };
        self.stated_risks.insert(holder.to_owned(), risks);
    }

    /// True if a full stop cannot wait for the replicas, because a member is down or upgraded.
    fn is_past_sync(&self, known: &SimCluster, name: &str, risks: &StatedRisks) -> bool {
        let mut pods =
            known.of_kind(Kind::Pod).filter(|(_, pod)| label(pod, LABEL_CLUSTER) == name);
        let is_untouched = risks.whole_clusters.contains(name)
            && pods
                .all(|(key, pod)| is_ready(pod) && self.has_incompatible_version(known, key, pod));
        self.full_restarts.contains(name) && !is_untouched
    }

    /// Checks that an action endangers no unreplicated rows, judging by the cluster state that
    /// tsinfra last observed.
    pub(super) fn check_row_safety(
        &mut self,
        cluster: &SimCluster,
        actor: &Actor<'_>,
        action: &Action,
    ) {
        let known = actor.known(cluster);
        let sim = |name: &str| known.database(&self.namespace, name)?.replicating();
        match action {
            Action::Delete { object, .. } if object.kind == Kind::Pod => {
                let Some(pod) = known.get(object).filter(|pod| is_ready(pod)) else { return };
                let name = label(pod, LABEL_CLUSTER);
                let Some(uncopied) = sim(name).map(|sim| sim.uncopied_rows(&object.name)) else {
                    return;
                };
                let risks = actor.holder.and_then(|holder| self.stated_risks.get(holder));
                if risks
                    .is_some_and(|risks| risks.full_stop && self.is_past_sync(known, name, risks))
                {
                    return;
                }
                // Only metrics reveal a stall. Without them, the plan must have stated the risk.
                let was_announced = risks.is_some_and(|risks| risks.undetected_stalls);
                let is_accepted = was_announced && !has_metrics(pod);
                let rows = uncopied.sending + if is_accepted { 0 } else { uncopied.stalled };
                if rows > 0 && !self.deleting.contains(name) {
                    self.report(format!(
                        "rule 16: {object} stops while it holds {rows} rows that another replica \
                         lacks"
                    ));
                }
            }
            Action::Execute { database, statement, .. } if !actor.may_delete => {
                let rows =
                    sim(&database.cluster).map_or(0, |sim| sim.rows_endangered_by(statement));
                if rows > 0 {
                    self.report(format!(
                        "rule 16: `{}` deletes the only copy of {rows} rows",
                        statement.text
                    ));
                }
            }
            _ => {}
        }
    }
}
