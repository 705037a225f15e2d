//! Formats the steps of a plan as a numbered list in execution order.

use std::collections::{BTreeMap, BTreeSet};

use db_engine::drivers::driver;
use tsinfra_model::k8s::object::Kind;
use tsinfra_model::plan::Plan;
use tsinfra_model::plan::effect::{Reversibility, Risk};
use tsinfra_model::plan::region_impact::RegionMove;
use tsinfra_model::plan::step::{Action, Step, StepId, Until};
use tsinfra_model::wording::{bytes, count, format_thousands};

use crate::render::text::{paragraph, seconds};

/// The most consecutive replica moves that a plan lists one by one. A longer run becomes one entry,
/// except with `--full`.
const MAX_LISTED_MOVES: usize = 6;

/// The fewest consecutive, similar steps that become one entry.
const MIN_GROUPED: usize = 3;

/// The most members that such an entry names. More are counted.
const MAX_NAMED_MEMBERS: usize = 4;

/// Formats each step of a plan, with its dependencies and its timeout.
pub fn list(plan: &Plan) -> String {
    let Ok(order) = plan.order() else { return String::new() };
    if order.is_empty() {
        return String::new();
    }
    let mut text = format!("\n{}:\n\n", heading(plan));
    for entry in entries(plan, &order, true) {
        text.push_str(&entry.text());
    }
    text
}

pub(crate) fn heading(plan: &Plan) -> &'static str {
    if plan.refusals.is_empty() {
        "Steps, in execution order (`after` lists the steps that must finish first)"
    } else {
        "Steps that would run if the plan were not blocked"
    }
}

/// One entry in a plan's printed step list: a single step, or a run of similar steps.
pub(crate) struct StepEntry<'a> {
    /// The 1-based number of the first step that this list entry covers.
    pub(crate) first: usize,
    pub(crate) steps: &'a [&'a StepId],
    pub(crate) title: String,
    /// The sorted numbers of the steps that must finish first.
    pub(crate) after: Vec<usize>,
    /// The completion condition and timeout, as a clause that begins with "until". `None` if the
    /// step does not wait.
    pub(crate) until: Option<String>,
    /// A warning about the step's risk, such as a restart, downtime or data loss.
    pub(crate) warning: Option<String>,
}

/// Returns the entries of a plan's printed step list. A run of replica moves or of similar steps
/// becomes one entry, unless `is_full` is set.
pub(crate) fn entries<'a>(
    plan: &Plan,
    order: &'a [&'a StepId],
    is_full: bool,
) -> Vec<StepEntry<'a>> {
    let numbers = numbers(order);
    // The summary would hide the warning of a move that deletes data.
    let is_move = |id: &&&StepId| {
        let step = &plan.steps[**id];
        step.moved_group().is_some() && step.risk() != Risk::Deletes
    };
    let (mut entries, mut rest) = (Vec::new(), order);
    while !rest.is_empty() {
        let moves = if is_full { 0 } else { rest.iter().take_while(is_move).count() };
        let is_collapsed = moves > MAX_LISTED_MOVES;
        let similar = (!is_full && moves == 0).then(|| similar_steps(plan, rest)).flatten();
        let length =
            similar.as_ref().map_or(if is_collapsed { moves } else { 1 }, |run| run.length);
        let (these, others) = rest.split_at(length);
        entries.push(match similar {
            Some(run) => grouped_entry(plan, these, run.position, &numbers),
            None if is_collapsed => collapsed_entry(plan, these, &numbers),
            None => entry(plan, these, &numbers),
        });
        rest = others;
    }
    entries
}

fn entry<'a>(
    plan: &Plan,
    steps: &'a [&'a StepId],
    numbers: &BTreeMap<&StepId, usize>,
) -> StepEntry<'a> {
    let step = &plan.steps[steps[0]];
    let timeout = || seconds(step.timeout_seconds) + if steps.len() > 1 { " each" } else { "" };
    let until = || format!("until {} (timeout {})", until(&step.until), timeout());
    StepEntry {
        first: numbers[steps[0]],
        steps,
        title: step.title.clone(),
        after: dependencies(plan, steps, numbers),
        until: step.until.waits().then(until),
        warning: warning(step),
    }
}

/// Returns the sorted numbers of the earlier steps that must finish before one of `steps`.
fn dependencies(plan: &Plan, steps: &[&StepId], numbers: &BTreeMap<&StepId, usize>) -> Vec<usize> {
    let all = steps.iter().flat_map(|id| &plan.steps[*id].after).filter_map(|id| numbers.get(id));
    let earlier = all.copied().filter(|number| *number < numbers[steps[0]]);
    BTreeSet::from_iter(earlier).into_iter().collect()
}

/// Consecutive steps that differ only in one word of their titles, such as a member's name.
struct SimilarSteps {
    length: usize,
    /// The index of the word that differs.
    position: usize,
}

/// Returns the similar steps at the start of `steps`, if there are enough to group them.
fn similar_steps(plan: &Plan, steps: &[&StepId]) -> Option<SimilarSteps> {
    let first = &plan.steps[steps[0]];
    let words: Vec<&str> = first.title.split(' ').collect();
    let details = |step: &Step| (until(&step.until), step.timeout_seconds, step.risk());
    let differing_word = |id: &&StepId| {
        let step = &plan.steps[*id];
        let others: Vec<&str> = step.title.split(' ').collect();
        let mut differing = (0..words.len()).filter(|at| others.get(*at) != Some(&words[*at]));
        let is_alike = others.len() == words.len() && details(step) == details(first);
        differing.next().filter(|_| is_alike && differing.next().is_none())
    };
    let position = differing_word(steps.get(1)?)?;
    let length =
        1 + steps[1..].iter().take_while(|id| differing_word(id) == Some(position)).count();
    (length >= MIN_GROUPED).then_some(SimilarSteps { length, position })
}

fn grouped_entry<'a>(
    plan: &Plan,
    steps: &'a [&'a StepId],
    position: usize,
    numbers: &BTreeMap<&StepId, usize>,
) -> StepEntry<'a> {
    let words = |id: &StepId| plan.steps[id].title.split(' ');
    let name =
        |id: &&StepId| words(id).nth(position).unwrap_or_default().trim_end_matches([',', ':']);
    let names: Vec<&str> = steps.iter().map(name).collect();
    let names = name_list(&names);
    let word = |(at, word): (usize, &str)| {
        if at == position { word.replacen(name(&steps[0]), &names, 1) } else { word.to_owned() }
    };
    let mut title = Vec::from_iter(words(steps[0]).enumerate().map(word)).join(" ");
    if steps.windows(2).all(|pair| plan.steps[pair[1]].after.contains(pair[0])) {
        title.push_str(", one at a time");
    }
    StepEntry { title, ..entry(plan, steps, numbers) }
}

/// Joins names, and replaces the middle of a long list with its count.
pub(super) fn name_list(names: &[&str]) -> String {
    match names {
        [] => String::new(),
        [only] => (*only).to_owned(),
        [first, .., last] if names.len() > MAX_NAMED_MEMBERS => {
            format!("{first}, {} others and {last}", names.len() - 2)
        }
        [others @ .., last] => format!("{} and {last}", others.join(", ")),
    }
}

/// Describes several replica moves of one cluster in one title.
pub(super) fn move_summary(plan: &Plan, steps: &[&StepId]) -> String {
    let all = || steps.iter().map(|id| &plan.steps[*id]);
    let groups: BTreeSet<i64> = all().filter_map(Step::moved_group).collect();
    let cluster = all().find_map(|step| match &step.until {
        Until::Database { cluster, .. } => Some(cluster.as_str()),
        _ => None,
    });
    let impact = cluster.and_then(|cluster| {
        plan.impacts.iter().find(|impact| impact.cluster == plan.called(cluster))
    });
    let moves: Vec<&RegionMove> = impact
        .and_then(|impact| impact.moving.as_ref())
        .into_iter()
        .flat_map(|moving| &moving.moves)
        .filter(|replica| groups.contains(&replica.region))
        .collect();
    let word = impact.map_or("region replica", |impact| driver(impact.engine).info().terms.replica);
    // The moves that rebuild a stuck replica are in no summary.
    if moves.is_empty() {
        return format!("move {}", count(steps.len(), word));
    }

    let size = moves.iter().fold(0_u64, |sum, replica| sum.saturating_add(replica.bytes));
    let size = if size > 0 { format!(" ({})", bytes(size)) } else { String::new() };
    let members = |endpoint: fn(&RegionMove) -> &str| {
        names_or_count(moves.iter().map(|replica| endpoint(replica)).collect())
    };
    let (from, to) = (members(|replica| &replica.from), members(|replica| &replica.to));
    let number = format_thousands(u64::try_from(moves.len()).unwrap_or(u64::MAX));
    format!("move {number} {word}s{size} from {from} to {to}")
}

/// Returns a single step list entry that summarizes consecutive replica moves.
fn collapsed_entry<'a>(
    plan: &Plan,
    steps: &'a [&'a StepId],
    numbers: &BTreeMap<&StepId, usize>,
) -> StepEntry<'a> {
    let all = || steps.iter().map(|id| &plan.steps[*id]);
    let title = move_summary(plan, steps);
    let timeout = seconds(all().map(|step| step.timeout_seconds).max().unwrap_or(0));
    let until = format!(
        "until each replica has moved and its replica group has a leader (timeout {timeout} \
         each); use `--full` to list each replica"
    );
    StepEntry {
        first: numbers[steps[0]],
        steps,
        title,
        after: dependencies(plan, steps, numbers),
        until: Some(until),
        warning: None,
    }
}

/// Lists a few members by name, or counts them if there are many.
fn names_or_count(names: BTreeSet<&str>) -> String {
    let names: Vec<&str> = names.into_iter().collect();
    match names.split_last() {
        Some((last, [])) => (*last).to_owned(),
        Some((last, others)) if names.len() <= MAX_NAMED_MEMBERS => {
            format!("{} and {last}", others.join(", "))
        }
        _ => count(names.len(), "member"),
    }
}

impl StepEntry<'_> {
    /// Returns the step number to print, or a range such as `3-9` for an entry that covers several
    /// steps.
    pub(crate) fn number(&self) -> String {
        match self.steps.len() {
            1 => self.first.to_string(),
            steps => format!("{}-{}", self.first, self.first + steps - 1),
        }
    }

    fn text(&self) -> String {
        let number = self.number();
        let first = match self.steps.len() {
            1 => format!("  {number:>3}  "),
            _ => format!("{number:>5}  "),
        };
        let mut text = paragraph(&self.title, &first, "       ");
        let after = (!self.after.is_empty()).then(|| format!("after {}", ranges(&self.after)));
        let details: Vec<&str> = after.iter().chain(&self.until).map(String::as_str).collect();
        let details = (!details.is_empty()).then(|| details.join("; "));
        for line in details.iter().chain(&self.warning) {
            text.push_str(&paragraph(line, "       ", "       "));
        }
        text
    }
}

pub fn numbers<'a>(order: &[&'a StepId]) -> BTreeMap<&'a StepId, usize> {
    order.iter().enumerate().map(|(index, id)| (*id, index + 1)).collect()
}

/// Formats sorted numbers as ranges, such as `1-4, 7`.
pub fn ranges(numbers: &[usize]) -> String {
    let mut parts: Vec<(usize, usize)> = Vec::new();
    for number in numbers {
        match parts.last_mut() {
            Some((_, last)) if *last + 1 == *number => *last = *number,
            _ => parts.push((*number, *number)),
        }
    }
    let shown = |(first, last): &(usize, usize)| match last - first {
        0 => first.to_string(),
        1 => format!("{first}, {last}"),
        _ => format!("{first}-{last}"),
    };
    parts.iter().map(shown).collect::<Vec<String>>().join(", ")
}

/// Describes the condition that completes a step, as a clause to print after "until".
pub fn until(until: &Until) -> String {
    match until {
        Until::Accepted => "the request is accepted".to_owned(),
        Until::Elapsed { seconds: time } => format!("{} has elapsed", seconds(*time)),
        Until::RolledOut { replicas: 0, .. } => "the StatefulSet has no pods left".to_owned(),
        Until::RolledOut { replicas: 1, .. } => "the StatefulSet's pod is ready".to_owned(),
        Until::RolledOut { replicas, .. } => format!("all {replicas} pods are ready"),
        Until::ContainersRunning { .. } => "the container of each pod is running".to_owned(),
        Until::Started { replicas: 1, .. } => "the StatefulSet's pod has started".to_owned(),
        Until::Started { replicas, .. } => format!("all {replicas} pods have started"),
        Until::ControllerSynced { .. } => {
            "the StatefulSet controller has observed the change".to_owned()
        }
        Until::Gone { .. } | Until::UidGone { .. } => "the object no longer exists".to_owned(),
        Until::Recreated { .. } => "the pod is re-created from the latest template".to_owned(),
        Until::JobRunning { .. } => "the Job's pod is running".to_owned(),
        Until::JobCompleted { .. } => "the Job has completed".to_owned(),
        Until::PodsGone { object } if object.kind == Kind::Job => {
            "the Job and its pods are deleted".to_owned()
        }
        Until::PodsGone { .. } => "all pods of the StatefulSet have stopped".to_owned(),
        Until::Released { .. } => "the PVC is deleted and its volume is Released".to_owned(),
        Until::MemberRemoved { .. } => "the database no longer lists the member".to_owned(),
        Until::MemberRejoined { .. } => {
            "the member runs again, with its replicas in sync".to_owned()
        }
        Until::Restarted { .. } => "the same pod is ready again".to_owned(),
        Until::Database { fact, .. } => fact.describe(),
        Until::User { condition, .. } => condition.describe().to_owned(),
        Until::Expanded { size, .. } => {
            format!("the volume and its file system are expanded to {size}")
        }
        Until::Joined { addresses, .. } => match addresses.len() {
            1 => "the database reports the member as running".to_owned(),
            n => format!("the database reports all {n} members as running"),
        },
    }
}

pub(super) fn warning(step: &Step) -> Option<String> {
    match step.risk() {
        Risk::None if step.effect.locks_out_clients() => {
            Some("lock-out: clients that depend on the old access fail".to_owned())
        }
        Risk::None => None,
        // The title already mentions the restart.
        Risk::Restarts if step.action.object().is_some_and(|key| key.kind == Kind::Pod) => None,
        Risk::Moves
            if step.moved_group().is_some()
                || step.effect.reversibility == Reversibility::GroupSplit =>
        {
            match &step.action {
                Action::Execute { database, .. } => {
                    Some(driver(database.engine).info().move_description.to_owned())
                }
                _ => None,
            }
        }
        Risk::Moves if step.removes_failed_member() => None,
        Risk::Moves if matches!(step.until, Until::MemberRemoved { .. }) => {
            Some("moves the member's data to the other members".to_owned())
        }
        Risk::Moves => Some("the database copies data between its members".to_owned()),
        Risk::Restarts => {
            Some("rolling restart: each pod restarts after the previous pod is ready".to_owned())
        }
        Risk::Stops if matches!(step.action, Action::Scale { .. }) => {
            Some("downtime: the database is unavailable until you start it".to_owned())
        }
        Risk::Stops => {
            Some("downtime: the database is unavailable until this restart is complete".to_owned())
        }
        Risk::Deletes if step.effect.deletes_drained_volume() => {
            Some("permanent, but the remaining members have every row".to_owned())
        }
        Risk::Deletes => Some("data loss: permanently deletes data".to_owned()),
        Risk::Exposes => Some("exposes the database outside the Kubernetes cluster".to_owned()),
    }
}
