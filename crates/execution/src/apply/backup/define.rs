//! Creates the definitions of a restore, one stage at a time.
//!
//! The rows depend on the definitions that precede them, so a failure there is a gap in the
//! restore. Any other definition, such as a view, a constraint or a privilege, is only reported as
//! missing.

use db_engine::backup::{Definition, Definitions, RestoreStage};
use db_engine::cluster::DatabaseSpec;
use tsinfra_model::backup::request::{DataOperation, DataResponse, MemberHandle};
use tsinfra_model::backup::task::RestoreTarget;

use super::databases::{self, RowError};
use super::restore_progress::RestoreProgress;
use super::task_run::{TaskRun, failed};
use crate::apply::outcome::StepOutcome;

/// The number of statements between two checks of the lock.
const DEFINITIONS_PER_REQUEST: usize = 200;

/// The definitions that one database lacks.
struct Missing<'a> {
    /// The database's name, or `None` for the global definitions.
    database: Option<&'a str>,
    definitions: Vec<&'a Definition>,
}

/// Creates the definitions of one stage that `live` lacks, and checks that they exist. Returns the
/// definitions afterwards.
pub(super) async fn define(
    run: TaskRun<'_>,
    member: &MemberHandle,
    restore: &mut RestoreProgress,
    stage: RestoreStage,
    live: Definitions,
) -> Result<Definitions, StepOutcome> {
    let is_existing = restore.target == RestoreTarget::Existing;
    // An existing database keeps its TTL, which could otherwise delete rows that the backup does
    // not have.
    if stage == RestoreStage::Last && is_existing {
        return Ok(live);
    }
    let selected = restore.databases();
    let own = selected
        .iter()
        .map(|(_, target)| Missing::find(Some(&target.name), &target.definitions, &live, stage));
    let global = (stage == RestoreStage::First || restore.part.is_none())
        .then(|| Missing::find(None, &restore.manifest.definitions.global, &live, stage));
    let mut all: Vec<Missing<'_>> = own.chain(global).collect();
    if all.iter().all(|missing| missing.definitions.is_empty()) {
        return Ok(live);
    }
    let mut gaps = Vec::new();
    let mut not_restored = Vec::new();
    for missing in &mut all {
        let failures = if missing.is_required(stage) { &mut gaps } else { &mut not_restored };
        failures.extend(missing.create(run, member, restore.part.is_some()).await?);
    }
    let live = restore.live_definitions(run).await?;
    for missing in all.iter().filter(|missing| !is_existing || missing.database.is_none()) {
        for definition in missing.absent_from(&live) {
            let why = format!(
                "{} is missing, although the database accepted it",
                missing.name(definition)
            );
            if missing.is_required(stage) && missing.database.is_some() {
                gaps.push(why);
            } else {
                not_restored.push(why);
            }
        }
    }
    restore.gaps.extend(gaps);
    restore.not_restored.extend(not_restored);
    Ok(live)
}

/// Creates the databases that get several replicas, or options from the stack. Adding replicas later
/// would interrupt writes, and some options cannot change later. [`define`] creates any other
/// database with one replica and its recorded options.
pub(super) async fn create_as_declared(
    run: TaskRun<'_>,
    member: &MemberHandle,
    restore: &mut RestoreProgress,
    live: &Definitions,
) -> Result<(), StepOutcome> {
    let mut failures = Vec::new();
    let counts = restore.policy.replica_counts();
    for (_, database) in restore.databases() {
        let name = &database.name;
        let Some(recorded) = database.replicas else { continue };
        if live.database(name).is_some() {
            continue;
        }

        let declared = restore.policy.databases.get(name);
        let wanted = counts.of(name, recorded);
        // If the replicas do not fit, a single one still gets the declared options.
        let attempts = (wanted > 1).then_some(wanted).into_iter().chain(declared.map(|_| 1));
        for replicas in attempts {
            let spec = DatabaseSpec { replicas, ..declared.cloned().unwrap_or_default() };
            let create = DataOperation::CreateAsDeclared(&database, &spec);
            match databases::operate(run, &format!("creating {name}"), member, create).await {
                Ok(_) => break,
                Err(RowError::Unprocessed(why)) if replicas > 1 => {
                    failures.push(format!("{replicas} replicas of {name}: {why}"));
                }
                Err(RowError::Unprocessed(why)) => {
                    failures.push(format!("the declared options of {name}: {why}"));
                }
                Err(RowError::Fatal(outcome)) => return Err(outcome),
            }
        }
    }
    restore.not_restored.extend(failures);
    Ok(())
}

impl<'a> Missing<'a> {
    fn find(
        database: Option<&'a str>,
        wanted: &'a [Definition],
        live: &Definitions,
        stage: RestoreStage,
    ) -> Self {
        let definitions = wanted.iter().filter(|definition| definition.stage == stage).collect();
        let all = Self { database, definitions };
        Self { definitions: all.absent_from(live), ..all }
    }

    fn absent_from(&self, live: &Definitions) -> Vec<&'a Definition> {
        let found = match self.database {
            Some(name) => live.database(name).map_or(&[][..], |found| &found.definitions),
            None => &live.global,
        };
        Definition::missing(self.definitions.iter().copied(), found)
    }

    fn is_required(&self, stage: RestoreStage) -> bool {
        stage == RestoreStage::First || stage == RestoreStage::BeforeRows && self.database.is_some()
    }

    fn name(&self, definition: &Definition) -> String {
        let place = self.database.map(|name| format!(" in {name}")).unwrap_or_default();
        format!("`{}`{place}", definition.key)
    }

    /// Sends the definitions, and keeps only the accepted ones. Returns the reason for each other.
    async fn create(
        &mut self,
        run: TaskRun<'_>,
        member: &MemberHandle,
        has_clients: bool,
    ) -> Result<Vec<String>, StepOutcome> {
        let (mut done, mut reasons) = (0, Vec::new());
        let subject = self.database.unwrap_or("users and other global objects");
        // One request has one random password, and each user needs a different one.
        let size = if self.database.is_some() { DEFINITIONS_PER_REQUEST } else { 1 };
        while let Some(definitions) = self.definitions[done..].chunks(size).next() {
            let total = self.definitions.len();
            let what = format!("creating the definitions of {subject}: {done} of {total}");
            let operation =
                DataOperation::Define { database: self.database.unwrap_or_default(), definitions };
            match databases::operate(run, &what, member, operation).await? {
                DataResponse::Rejected { at, why } => {
                    done += at;
                    let rejected = self.definitions.remove(done);
                    reasons.push(format!("{}: {why}", self.name(rejected)));
                    if rejected.key == Definition::DATABASE {
                        // A client may have created a database with this name.
                        if has_clients {
                            return Err(failed(why));
                        }
                        self.definitions.truncate(done);
                    }
                }
                _ => done += definitions.len(),
            }
        }
        Ok(reasons)
    }
}
