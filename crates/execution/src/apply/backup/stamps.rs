//! Reads the stamps of windows from all members, and waits for the members' checkpoints.

use std::collections::BTreeMap;
use std::time::Duration;

use db_engine::backup::partitions::{Checkpoints, PartitionListing};
use db_engine::engine::host;
use futures_util::future::join_all;
use tsinfra_model::backup::request::{DataOperation, DataRequest, DataResponse, MemberIdentity};
use tsinfra_model::backup::stamps::Stamp;
use tsinfra_model::observed::ReadScope;

use super::databases::{self, RowError};
use super::export::{ByWindow, DatabaseWindow, SliceUploader};
use super::task_run::out_of_order;
use crate::apply::outcome::StepOutcome;
use crate::apply::wait_loop::{self, Polled};

/// By default, two checkpoints start within 2 minutes.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_secs(3);

impl SliceUploader<'_> {
    /// A window without rows or files has no stamp.
    pub(super) async fn read_stamps(
        &self,
        windows: &ByWindow<DatabaseWindow<'_>>,
    ) -> Result<ByWindow<Stamp>, RowError> {
        let run = self.run;
        let (topology, _) = databases::observe(run).await?;
        for (address, member) in &topology.members {
            if member.regions > 0 && run.worker_beside(host(address)).is_none() {
                return Err(RowError::Unprocessed(format!(
                    "the files of {} cannot be listed",
                    host(address)
                )));
            }
        }
        let mut stamps = ByWindow::new();
        let windows = Vec::from_iter(windows);
        for group in windows.chunk_by(|(_, one), (_, next)| one.database.name == next.database.name)
        {
            let database = &group[0].1.database.readable();
            let ranges = Vec::from_iter(group.iter().map(|(_, window)| window.range));
            let request = databases::request(
                run,
                DataRequest::Summaries(&run.action.database, database, &ranges),
            );
            let DataResponse::Summaries(summaries) = run.watch("reading the tags", request).await?
            else {
                return Err(out_of_order().into());
            };
            if summaries.windows.is_empty() {
                continue;
            }
            let listings = self.list_files(summaries.database_id).await?;
            stamps.extend(group.iter().filter_map(|&(position, window)| {
                let summary = summaries.windows.get(&window.range)?;
                Some((*position, Stamp::new(database, window.range, summary, &listings)?))
            }));
        }
        Ok(stamps)
    }

    async fn list_files(
        &self,
        database_id: u64,
    ) -> Result<BTreeMap<String, PartitionListing>, RowError> {
        let outputs = self
            .on_all_members("listing the data files", DataOperation::ListPartitions(database_id))
            .await?;
        let mut listings = BTreeMap::new();
        for (member, lines) in self.members.iter().zip(outputs) {
            let MemberIdentity { id, version } =
                member.identity.as_ref().ok_or_else(out_of_order)?;
            let unknown = || {
                RowError::Unprocessed(format!(
                    "{} has an unknown partition directory",
                    member.pod.name
                ))
            };
            listings.insert(
                format!("{id} {version}"),
                PartitionListing::parse(lines).ok_or_else(unknown)?,
            );
        }
        Ok(listings)
    }

    pub(super) async fn read_checkpoints(&self) -> Result<Vec<Checkpoints>, RowError> {
        let outputs = self
            .on_all_members("waiting for two checkpoints", DataOperation::ReadCheckpoints)
            .await?;
        Ok(outputs.into_iter().map(Checkpoints).collect())
    }

    /// Waits until the files have every row that was acknowledged before `earlier` was read.
    pub(super) async fn await_flush(&self, earlier: &[Checkpoints]) -> Result<(), RowError> {
        let poll = async |is_last: bool| -> Result<_, StepOutcome> {
            let later = match self.read_checkpoints().await {
                Ok(later) => later,
                Err(error) => return Ok(Polled::Ready(Err(error))),
            };
            let Some(late) =
                later.iter().zip(earlier).position(|(later, earlier)| !later.have_flushed(earlier))
            else {
                return Ok(Polled::Ready(Ok(())));
            };
            let name = &self.members[late].pod.name;
            if is_last {
                let why = format!(
                    "{name} did not start two checkpoints within {} seconds",
                    CHECKPOINT_TIMEOUT.as_secs()
                );
                return Ok(Polled::Ready(Err(RowError::Unprocessed(why))));
            }
            Ok(Polled::Pending {
                why: "waiting for two checkpoints".to_owned(),
                interval: POLL_INTERVAL,
            })
        };
        wait_loop::until(self.run.context, CHECKPOINT_TIMEOUT, &ReadScope::default(), poll).await?
    }

    async fn on_all_members(
        &self,
        what: &str,
        operation: DataOperation<'_>,
    ) -> Result<Vec<Vec<String>>, RowError> {
        let run = self.run;
        let requests = self.members.iter().map(|member| databases::output(run, member, operation));
        run.watch(what, async { join_all(requests).await.into_iter().collect() }).await
    }
}
