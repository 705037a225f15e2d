//! Rule 16 for asynchronous replication: no action may put acknowledged rows at risk before they
//! are replicated.

use db_engine::cluster::EngineKind;
use db_engine::drivers::driver;
use db_engine::engine::LagSource;
use serde_json::Value;
use tsinfra_model::k8s::object::{Kind, LABEL_CLUSTER};
use tsinfra_model::observed::replication::variable;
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
                // Only metrics reveal a stall. The plan and `docs/replication.md` state that limit.
                let rows = uncopied.sending + if has_metrics(pod) { uncopied.stalled } else { 0 };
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
