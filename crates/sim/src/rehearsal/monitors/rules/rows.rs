//! Rule 16 for asynchronous replication: no action may put acknowledged rows at risk before they
//! are replicated.

use db_engine::cluster::EngineKind;
use db_engine::drivers::driver;
use db_engine::engine::LagSource;
use db_engine::replication::UNDETECTED_STALLS;
use serde_json::Value;
use tsinfra_model::k8s::object::{Kind, LABEL_CLUSTER};
use tsinfra_model::observed::replication::variable;
use tsinfra_model::plan::Plan;
use tsinfra_model::plan::step::Action;

use super::state::{Actor, SafetyMonitor};
use crate::sandbox::SimCluster;
use crate::sandbox::values::{is_ready, label};

fn has_metrics(pod: &Value) -> bool {
    let replication = driver(EngineKind::Iotdb).info().replication;
    replication
        .is_none_or(|engine| engine.lag_source(&|name| variable(pod, name)) != LagSource::Unmetered)
}

impl SafetyMonitor {
    /// Records whether the plan that `holder` starts has stated that it cannot detect a stall.
    pub(crate) fn read_stall_warning(&mut self, holder: &str, plan: &Plan) {
        if plan.notes.iter().any(|note| note.contains(UNDETECTED_STALLS)) {
            self.warned_of_stalls.insert(holder.to_owned());
        } else {
            self.warned_of_stalls.remove(holder);
        }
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
                // Only metrics reveal a stall. Without them, the plan must have stated the risk.
                let was_announced =
                    actor.holder.is_some_and(|holder| self.warned_of_stalls.contains(holder));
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
