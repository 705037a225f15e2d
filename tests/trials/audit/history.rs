//! One generated history: a stack, and rounds of failures, edits and a command.

use std::path::Path;

use tsinfra::k8s::object::Kind;
use tsinfra::sandbox::{Sandbox, SimCluster};

use super::choices::{Choices, StoredHistory};
use super::dice::Dice;
use super::failures::Failure;
use super::recovery::Engineer;
use super::site::{Audit, Command, Site};
use super::stacks::{self, names};
use super::{edits, failures};

const ROUNDS: usize = 2;

/// The numbers from which a history picks.
#[derive(Clone, Copy)]
pub(super) struct Mix {
    clusters: &'static [usize],
    failures_per_round: &'static [u32],
}

impl Mix {
    pub(super) const BROAD: Self =
        Self { clusters: &[1, 1, 2, 2, 2, 3], failures_per_round: &[0, 0, 1, 1, 2] };
    /// All failures and edits meet in one cluster, where they can block each other's fixes.
    pub(super) const DENSE: Self = Self { clusters: &[1], failures_per_round: &[1, 1, 2, 2] };

    pub(super) fn stack(self, dice: &mut Dice) -> serde_json::Value {
        let clusters = *dice.pick(self.clusters);
        stacks::random(dice, clusters)
    }
}

/// Returns the first false statement, with the history that led to it.
pub(super) fn run(history: StoredHistory, mix: Mix) -> Audit {
    let choices = &mut Choices::new(history);
    let mut site = Site::new(choices.next(|dice| mix.stack(dice)));
    let result = rounds(choices, &mut site, mix);
    let stored = serde_json::to_string(&choices.history).unwrap();
    if let Some(folder) = std::env::var_os("TSINFRA_KEEP") {
        keep(&site, Path::new(&folder));
        std::fs::write(Path::new(&folder).join("history.jsonl"), stored + "\n").unwrap();
    }
    result.map_err(|finding| site.report(&finding))
}

/// Saves the stack and the sandbox, so that `tsinfra status stack.toml --sandbox` shows the end of
/// the history.
fn keep(site: &Site, folder: &Path) {
    let kept = Sandbox::open(&folder.join(".tsinfra")).unwrap();
    kept.modify_cluster(|world| *world = site.sandbox.snapshot());
    std::fs::write(folder.join("stack.toml"), toml::to_string(&site.document).unwrap()).unwrap();
}

fn rounds(choices: &mut Choices, site: &mut Site, mix: Mix) -> Audit {
    // The planner refuses some valid stacks, such as one with local volumes in too few zones.
    while !site.run(&Command::Apply, &[])?.is_success {
        choices.discard();
        *site = Site::new(choices.next(|dice| mix.stack(dice)));
    }
    site.load(choices.next(|dice| dice.pick([2, 4, 6])), 1 << 30);
    let mut wiped = Vec::new();
    let mut wiped_stores = Vec::new();
    let mut has_lost_data = false;
    let mut versions = Vec::new();
    for _ in 0..ROUNDS {
        let declared = site.document.clone();
        let before = site.sandbox.snapshot();
        for _ in 0..choices.next(|dice| *dice.pick(mix.failures_per_round)) {
            let failure = site.sandbox.modify_cluster(|world| {
                choices.next(|dice| Failure::random(dice, world))?.inject(world)
            });
            site.log.extend(failure);
        }
        site.pass(choices.next(|dice| dice.pick([90, 400])));
        let newly_wiped = failures::wiped_members(&before, &site.sandbox.snapshot());
        wiped_stores.extend(failures::stores_of(&before, &newly_wiped));
        wiped.extend(newly_wiped);
        site.deleted_claims.extend(failures::deleted_claims(&before, &site.sandbox.snapshot()));
        has_lost_data |= failures::destroys_data(&before, &wiped);
        site.audit_tolerance()?;
        let mut command = choices.next(|dice| random_command(dice, site));
        let is_apply = matches!(command, Command::Apply | Command::Target(_) | Command::Exclude(_));
        let counts: &[u32] = if is_apply { &[0, 1, 1, 2, 3] } else { &[0, 0, 0, 1] };
        for _ in 0..choices.next(|dice| *dice.pick(counts)) {
            let patch = choices.next(|dice| edits::random(dice, &site.document));
            edits::apply(&mut site.document, &patch);
            site.log.push(format!("edit: {patch}"));
        }
        // An edit may have removed or repointed the backup.
        if matches!(&command, Command::Backup(name) if site.document["backup"][name]["cluster"] != **name)
        {
            command = Command::Apply;
        }
        let mut run = site.run(&command, &[])?;
        let consents = run.consents();
        if !consents.is_empty() && is_apply {
            run.has_applied |= site.run(&command, &consents)?.has_applied;
        }
        if !run.has_applied {
            site.document = declared;
        } else if site.document != declared {
            versions.push(declared);
        }
        site.sandbox.modify_cluster(SimCluster::clear_faults);
        site.log.push("the temporary failures end".to_owned());
        site.pass(400);
    }
    site.audit_tolerance()?;
    let world = site.sandbox.snapshot();
    if has_lost_data
        || failures::leaves_one_vnode(&world, &wiped)
        || failures::loses_a_range(&world, &wiped_stores)
    {
        return Ok(());
    }
    Engineer { site, versions }.recover()
}

fn random_command(dice: &mut Dice, site: &Site) -> Command {
    let name = dice.pick(names(&site.document["cluster"]));
    let cluster = format!("cluster.{name}");
    let pool =
        format!("{cluster}.pool.{}", dice.pick(names(&site.document["cluster"][&name]["pool"])));
    let world = site.sandbox.snapshot();
    let pods = world.keys_of(Kind::Pod);
    let Some(member) = dice.any(&pods) else { return Command::Apply };
    let failed = dice.any(pods.iter().filter(|pod| !world.is_serving(pod))).unwrap_or(member);
    match dice.below(16) {
        0..=5 => Command::Apply,
        6 | 7 => Command::Target(dice.pick([cluster, pool])),
        8 | 9 => Command::Exclude(cluster),
        10 | 11 => Command::Restart(dice.pick([cluster, pool, member.name.clone()])),
        12 => Command::Replace(failed.name.clone()),
        13 | 14 => Command::Backup(name),
        _ => dice.pick([Command::Stop(cluster.clone()), Command::Destroy(cluster)]),
    }
}
