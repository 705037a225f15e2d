//! The short list of a plan's steps: one line for each kind of step, without waits, statements,
//! dependencies and timeouts.

use std::collections::BTreeMap;

use tsinfra_model::k8s::object::{Kind, ObjectKey};
use tsinfra_model::plan::Plan;
use tsinfra_model::plan::effect::Risk;
use tsinfra_model::plan::step::{Action, Step, StepId};

use super::steps::{move_summary, name_list, ranges, warning};
use crate::render::text::paragraph;

/// Steps whose titles differ only in one word, such as a member's name, or the moves of a cluster.
struct StepGroup<'a> {
    numbers: Vec<usize>,
    steps: Vec<&'a StepId>,
    /// The index of the word that differs, once the group has two steps.
    position: Option<usize>,
}

/// What the steps of a group have in common.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum GroupKey<'a> {
    Moves {
        cluster: Option<&'a str>,
    },
    Scaling {
        set: &'a ObjectKey,
        is_down: bool,
    },
    Title {
        before: Vec<&'a str>,
        after: Vec<&'a str>,
        warning: Option<String>,
        deleted: Option<Kind>,
    },
}

/// Returns the groups of a plan's steps, in the order of their first steps.
fn groups(plan: &Plan) -> Vec<StepGroup<'_>> {
    let only_waits = plan.steps.values().all(Step::is_passive);
    let mut groups: Vec<StepGroup<'_>> = Vec::new();
    let mut by_key: BTreeMap<GroupKey<'_>, usize> = BTreeMap::new();

    for (id, number) in plan.order().unwrap_or_default().into_iter().zip(1..) {
        let step = &plan.steps[id];
        if step.is_passive() && !only_waits {
            continue;
        }

        let keys = keys(step);
        let joined = keys.iter().find_map(|(position, key)| {
            let index = *by_key.get(key)?;
            let fits = groups[index].position.is_none_or(|known| known == *position);
            fits.then_some((index, *position))
        });
        match joined {
            Some((index, position)) => {
                let group = &mut groups[index];
                group.numbers.push(number);
                group.steps.push(id);
                group.position = Some(position);
            }
            None => {
                by_key.extend(keys.into_iter().map(|(_, key)| (key, groups.len())));
                groups.push(StepGroup { numbers: vec![number], steps: vec![id], position: None });
            }
        }
    }
    groups
}

/// Returns each key under which a step can join a group, with the index of the word that may differ.
fn keys(step: &Step) -> Vec<(usize, GroupKey<'_>)> {
    if is_plain_move(step) {
        return vec![(0, GroupKey::Moves { cluster: step.database() })];
    }

    if let Action::Scale { object, from, to, .. } = &step.action {
        return vec![(0, GroupKey::Scaling { set: object, is_down: to < from })];
    }

    // The first word is the verb, which makes the kind.
    let words = Vec::from_iter(short_title(step).split(' '));
    // A long list loses its middle, which must not hide a StatefulSet among PVCs.
    let deleted = match &step.action {
        Action::Delete { object, .. } | Action::DeleteEmptySet { object, .. } => Some(object.kind),
        _ => None,
    };
    let key = |position: usize| GroupKey::Title {
        before: words[..position].to_vec(),
        after: words[position + 1..].to_vec(),
        warning: warning(step),
        deleted,
    };
    (1..words.len()).map(|position| (position, key(position))).collect()
}

/// A summary would hide the warning of a move that deletes data.
fn is_plain_move(step: &Step) -> bool {
    step.moved_group().is_some() && step.risk() != Risk::Deletes
}

/// Returns a step's title without the statement at its end.
fn short_title(step: &Step) -> &str {
    let Some((title, rest)) = step.title.split_once(": ") else { return &step.title };

    // Every statement starts with a keyword in upper case.
    let keyword = rest.trim_start_matches('`').split([' ', '`']).next().unwrap_or_default();
    let is_statement = keyword.len() > 2 && keyword.chars().all(|c| c.is_ascii_uppercase());
    if is_statement { title } else { &step.title }
}

impl StepGroup<'_> {
    /// True if no other step lies between the steps of the group.
    fn is_run(&self) -> bool {
        self.numbers.windows(2).all(|pair| pair[0] + 1 == pair[1])
    }

    fn title(&self, plan: &Plan) -> String {
        let first = &plan.steps[self.steps[0]];
        let Some(position) = self.position else { return short_title(first).to_owned() };
        if is_plain_move(first) {
            return move_summary(plan, &self.steps);
        }

        let last = &plan.steps[self.steps[self.steps.len() - 1]];
        if let (Action::Scale { object, from, .. }, Action::Scale { to, .. }) =
            (&first.action, &last.action)
        {
            return format!(
                "scale {object} from {from} to {to} members, in {} steps",
                self.steps.len()
            );
        }

        let words = |id: &StepId| short_title(&plan.steps[id]).split(' ');
        let mut names =
            Vec::from_iter(self.steps.iter().map(|id| {
                words(id).nth(position).unwrap_or_default().trim_end_matches([',', ':'])
            }));
        names.dedup();

        // The first address shows the kind and the namespace of the following ones.
        let prefix = names[0].rfind('/').map_or("", |at| &names[0][..=at]);
        if names.iter().all(|name| name.starts_with(prefix)) {
            names.iter_mut().skip(1).for_each(|name| *name = &name[prefix.len()..]);
        }

        let mut title = Vec::from_iter(words(self.steps[0]).map(str::to_owned));
        title[position] = title[position].replacen(names[0], &name_list(&names), 1);

        let is_chain =
            self.steps.windows(2).all(|pair| plan.steps[pair[1]].after.contains(pair[0]));
        let pace =
            if is_chain && first.restarted_member().is_some() { ", one at a time" } else { "" };
        title.join(" ") + pace
    }
}

/// Returns one title for each kind of step, or with `is_full` for each step.
pub(crate) fn titles(plan: &Plan, is_full: bool) -> Vec<String> {
    if is_full {
        let order = plan.order().unwrap_or_default();
        return order.into_iter().map(|id| plan.steps[id].title.clone()).collect();
    }
    groups(plan).iter().map(|group| group.title(plan)).collect()
}

/// Formats the numbered list, if the plan has steps.
pub(crate) fn list(plan: &Plan) -> String {
    let groups = groups(plan);
    if groups.is_empty() {
        return String::new();
    }

    let subject = match (plan.refusals.is_empty(), plan.follow_up.is_some()) {
        (false, _) => "Steps that would run if the plan were not blocked".to_owned(),
        (true, true) => format!("Steps of stage {}", plan.stage_number()),
        (true, false) => "Steps".to_owned(),
    };
    let legend = match groups.iter().find(|group| !group.is_run()) {
        Some(group) => {
            let first = group.numbers[0];
            format!("`{first}+` is step {first} and similar later steps; `--full` lists each step")
        }
        None => "`--full` lists each step, with waits and timeouts".to_owned(),
    };
    let heading = format!("{subject} ({legend}):");
    let mut text = format!("\n{}", paragraph(&heading, "", "  "));

    for group in &groups {
        // The numbers of a kind that alternates with others would not fit in front of the title.
        let numbers = ranges(&group.numbers).replace(", ", "-");
        let label = if group.is_run() { numbers } else { format!("{}+", group.numbers[0]) };
        text.push_str(&paragraph(&group.title(plan), &format!("{label:>5}  "), "       "));

        // The impact already describes the moves.
        let first = &plan.steps[group.steps[0]];
        let warning = warning(first).filter(|_| first.risk() != Risk::Moves);
        text.extend(warning.map(|warning| paragraph(&warning, "       ", "       ")));
    }
    text
}
