//! The list of an open repository, and the copies of that list which plans read.

use std::collections::BTreeMap;

use tsinfra_model::backup::cache::{self, BackupCache};
use tsinfra_model::backup::catalog::Catalog;
use tsinfra_model::backup::summary::{BackupSummary, site};
use tsinfra_model::backup::task::BackupTask;
use tsinfra_model::backup::worker::WorkerCommand;
use tsinfra_model::k8s::object::{Kind, ObjectKey};
use tsinfra_model::observed::ReadScope;
use tsinfra_model::world::records::StackRecords;

use super::repository;
use super::task_run::{TaskRun, failed};
use crate::apply::outcome::StepOutcome;

#[derive(Default)]
pub(super) struct Listing {
    pub(super) site: String,
    /// `None` until the repository is open.
    pub(super) catalog: Option<Catalog>,
    /// The ID of the backup that a drill has just verified.
    pub(super) verified: Option<String>,
    /// The copies as they were before `catalog` was read, by the `NAME` of `[backup.NAME]`.
    copies: BTreeMap<String, BackupCache>,
}

impl Listing {
    /// Reads the site, and the copies that the plan refreshes from this repository.
    pub(super) async fn begin(run: TaskRun<'_>) -> Result<Self, StepOutcome> {
        let (plan, repository) = (run.context.plan, &run.action.repository);
        let names = plan.backup_actions().filter_map(|(_, action)| match &action.task {
            BackupTask::Close { name }
                if action.repository == *repository && action.database == run.action.database =>
            {
                name.as_ref()
            }
            _ => None,
        });
        let keys: BTreeMap<&String, ObjectKey> =
            names.map(|name| (name, cache::key(&plan.namespace, &plan.stack, name))).collect();
        let namespace = ObjectKey::cluster_scoped(Kind::Namespace, &plan.namespace);
        let gets = keys.values().cloned().chain([namespace]).collect();
        let observed =
            run.context.world.observe(&ReadScope { gets, ..ReadScope::default() }).await?;
        let copy = |key: &ObjectKey| BackupCache::parse(observed.objects.get(key), repository);
        Ok(Self {
            site: site(&observed, &plan.namespace),
            copies: keys.iter().map(|(name, key)| ((*name).clone(), copy(key))).collect(),
            ..Self::default()
        })
    }

    /// Opens and lists the repository. With `create`, initializes a missing repository.
    pub(super) async fn open(&mut self, run: TaskRun<'_>, create: bool) -> Result<(), StepOutcome> {
        let missing = repository::open(run).await?;
        self.catalog = Some(match missing {
            None => repository::list(run).await?,
            Some(_) => Catalog::default(),
        });
        // A new backup would hide a loss, so the loss is recorded first.
        self.record_losses(run).await?;
        match missing {
            None => Ok(()),
            Some(why) if !create => Err(failed(why)),
            // Concurrent `restic init` commands all succeed, and leave a repository that cannot be
            // opened.
            Some(_) => {
                let init = async |run: TaskRun<'_>| {
                    repository::command(
                        run,
                        "creating the repository",
                        WorkerCommand::Open { create },
                    )
                    .await
                };
                run.locked(init).await.map(drop)
            }
        }
    }

    async fn record_losses(&self, run: TaskRun<'_>) -> Result<(), StepOutcome> {
        let Some(catalog) = &self.catalog else { return Ok(()) };
        for (name, before) in &self.copies {
            let loss =
                before.loss(&backups_of(run, catalog, name), &self.site, run.context.world.now());
            if loss.is_some() {
                update(run, name, |copy| copy.problem.clone_from(&loss)).await?;
            }
        }
        Ok(())
    }

    /// Refreshes the copies, if the repository was opened.
    pub(super) async fn save(&self, run: TaskRun<'_>) -> Result<(), StepOutcome> {
        let Some(catalog) = &self.catalog else { return Ok(()) };
        let world = run.context.world;
        for (name, before) in &self.copies {
            let listed = backups_of(run, catalog, name);
            let refresh = |copy: &mut BackupCache| {
                copy.refresh(before, &listed, &self.site, world.now());
                self.verified.iter().for_each(|id| copy.note_verified(id, world.now()));
            };
            update(run, name, refresh).await?;
        }
        Ok(())
    }
}

/// Returns the backups of `[backup.NAME]`, at any site.
pub(super) fn backups_of(run: TaskRun<'_>, catalog: &Catalog, name: &str) -> Vec<BackupSummary> {
    let mut backups = catalog.backups();
    backups.retain(|backup| {
        backup.series.stack == run.context.plan.stack && backup.series.name == name
    });
    backups
}

async fn update(
    run: TaskRun<'_>,
    name: &str,
    change: impl Fn(&mut BackupCache),
) -> Result<(), StepOutcome> {
    let (world, plan) = (run.context.world, run.context.plan);
    let records = StackRecords { world, namespace: &plan.namespace, stack: &plan.stack };
    records
        .update_backups(name, &run.action.repository, &run.action.database.cluster, change)
        .await
        .map_err(failed)
}
