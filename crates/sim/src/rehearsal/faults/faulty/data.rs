//! Injects faults into the requests of backups and restores. Each request is an effect, except for heartbeats and row queries.

use tsinfra_model::backup::request::{DataOperation, DataRequest, DataResponse};
use tsinfra_model::backup::worker::WorkerCommand;
use tsinfra_model::lock::REQUEST_TIMEOUT;

use super::FaultyWorld;
use crate::rehearsal::faults::fault::Fault;

const NO_RESPONSE: &str = "no response";

impl FaultyWorld<'_> {
    /// Numbers a request, and executes it with the fault for that number, if any.
    pub(super) async fn data_effect(
        &self,
        request: &DataRequest<'_>,
    ) -> Result<DataResponse, String> {
        let sandbox = &self.scene.sandbox;
        let Some(description) = describe(request) else { return sandbox.serve(request) };
        let number = self.effects.replace(self.effects.get() + 1);
        self.end_replay_at_fault(number);
        let fault = self.faults.get(&number).copied();
        // A replay has no frame for the request, which gives the same response in the same cluster.
        if self.replay_position.get().is_none() {
            self.record_checkpoint();
            let with = fault.map_or(String::new(), |fault| format!("  <- {fault}"));
            self.scene.log(&format!("{} {number}: {description}{with}", self.holder));
            sandbox.modify_cluster(|cluster| {
                self.scene.monitor.borrow_mut().check_data_request(cluster, &self.holder, request);
            });
        }
        match fault {
            Some(Fault::CrashBefore) => return self.die().await,
            Some(Fault::RequestLost) => return Err(NO_RESPONSE.to_owned()),
            Some(Fault::Refused) => return Err("request rejected (injected fault)".to_owned()),
            Some(Fault::Slow) => self.scene.advance(REQUEST_TIMEOUT / 2),
            Some(Fault::StaleLook) => *self.stale.borrow_mut() = Some(sandbox.snapshot()),
            Some(Fault::LookFails) => self.fail_next_read.set(true),
            Some(Fault::Paused) => self.pause().await,
            Some(Fault::Rival) => self.scene.rival_may_start.set(true),
            // A request uses a connection of its own, which the network can break but not duplicate.
            Some(Fault::CrashAfter | Fault::AnswerLost | Fault::Late | Fault::Twice) | None => {}
            Some(fault) => self.inject(fault),
        }
        sandbox.transfer(self, request).await;
        let response = sandbox.serve(request);
        match fault {
            Some(Fault::CrashAfter) => self.die().await,
            Some(Fault::AnswerLost | Fault::Late) => Err(NO_RESPONSE.to_owned()),
            _ => response,
        }
    }
}

/// Describes a request for the log, or returns `None` for a heartbeat or a row query.
fn describe(request: &DataRequest<'_>) -> Option<String> {
    match request {
        DataRequest::Worker(_, WorkerCommand::Heartbeat)
        | DataRequest::Query(..)
        | DataRequest::Command(..)
        | DataRequest::TimeBounds(..)
        | DataRequest::Fingerprint(..) => None,
        DataRequest::Definitions(scope) => {
            Some(format!("read the definitions of {}", scope.cluster))
        }
        DataRequest::Worker(pod, command) => {
            Some(format!("run `{}` in {pod}", command.arguments().0.first()?))
        }
        DataRequest::Operate(_, member, operation) => {
            let verb = match operation {
                DataOperation::BeforeExport => "flush",
                DataOperation::Export(..) => "export",
                DataOperation::Import(..) => "import",
                DataOperation::Define { .. } => "create definitions",
                DataOperation::DropExtras { .. } => "drop extra tables",
                DataOperation::DeleteRows(..) => "delete rows",
                DataOperation::Clean => "delete the staging files",
            };
            Some(format!("{verb} on {}", member.pod))
        }
    }
}
