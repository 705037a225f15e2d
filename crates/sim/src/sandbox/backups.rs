//! Simulated backups: serves the requests of backups and restores.
//!
//! A request takes effect at once, after the time of its transfer has passed. A killed process
//! therefore leaves no partial transfer.

pub(super) mod state;
pub(super) mod workers;
mod rows;
mod cluster_files;
mod restic;

use std::slice;
use std::time::Duration;

use db_engine::engine::CommandOutput;
use tsinfra_model::backup::request::{DataOperation, DataRequest, DataResponse};
use tsinfra_model::observed::ReadScope;
use tsinfra_model::world::World;

use super::databases::SimDataError;
use super::{Sandbox, databases};

impl Sandbox {
    /// Waits in `world` for as long as the request transfers files. `world` is this sandbox, or
    /// wraps it.
    pub(crate) async fn transfer(&self, world: &dyn World, request: &DataRequest<'_>) {
        let DataRequest::Worker(pod, command) = request else { return };
        let time = restic::begin_transfer(&mut self.cluster.borrow_mut(), pod, command);
        let end = self.elapsed() + time;
        while self.elapsed() < end {
            // A longer wait would keep the caller from sending its heartbeats.
            let time = end.saturating_sub(self.elapsed()).min(Duration::from_secs(1));
            world.wait_for_change(&ReadScope::default(), time).await;
        }
    }

    /// Executes a request whose transfer is complete.
    pub(crate) fn serve(&self, request: &DataRequest<'_>) -> Result<DataResponse, SimDataError> {
        let query = |scope, pod, statement| {
            let mut responses =
                databases::query(&self.cluster(), scope, pod, slice::from_ref(statement))?;
            responses.pop().map(DataResponse::Query).ok_or(SimDataError::NoResponse)
        };
        match *request {
            DataRequest::Query(scope, statement) => return query(scope, None, statement),
            DataRequest::Command(scope, pod, statement) => {
                return query(scope, Some(pod), statement);
            }
            _ => {}
        }
        if self.is_read_only {
            return Err(SimDataError::ReadOnly);
        }
        let mut cluster = self.cluster.borrow_mut();
        let before = cluster.backups.clone();
        let response = match *request {
            DataRequest::Worker(pod, command) => {
                restic::run(&mut cluster, pod, command).map(DataResponse::Worker)
            }
            // The simulated nodes have no SELinux.
            DataRequest::ProcessLabel(..) => Ok(DataResponse::Worker(CommandOutput {
                exit_code: 1,
                stdout: String::new(),
                stderr: String::new(),
            })),
            DataRequest::Operate(scope, member, DataOperation::Files(task)) => {
                let view = self.views.view(&cluster, scope);
                cluster_files::run(&mut cluster, scope, &view, member, task)
                    .map(DataResponse::Operate)
            }
            DataRequest::Query(scope, _)
            | DataRequest::FileDefinitions(scope)
            | DataRequest::Command(scope, ..)
            | DataRequest::Definitions(scope, _)
            | DataRequest::TimeBounds(scope, _)
            | DataRequest::TestRows(scope, _)
            | DataRequest::Windows(scope, _)
            | DataRequest::Summaries(scope, ..)
            | DataRequest::TableCensus(scope, ..)
            | DataRequest::Fingerprint(scope, ..)
            | DataRequest::Operate(scope, ..) => {
                let view = self.views.view(&cluster, scope);
                rows::serve(&mut cluster, scope, &view, request)
            }
        };
        let has_changed = cluster.backups != before || matches!(request, DataRequest::Operate(..));
        drop(cluster);
        if has_changed {
            self.save_or_defer_error();
        }
        response
    }
}
