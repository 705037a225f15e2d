//! What a change of members means for the data, as text: a few lines, however much there is.

use std::fmt::Write as _;

use db_engine::drivers::driver;

use super::leaders;
use super::text::{bytes, count, fold};
use crate::plan::Plan;
use crate::plan::region_impact::{Comes, Moving, RegionImpact};
use crate::wording::{capitalized, grouped, permille, span};

/// Members that are named at most.
const NAMED: usize = 3;

/// All impacts of a plan, in short.
pub fn section(plan: &Plan) -> String {
    plan.impacts.iter().map(|impact| one(plan, impact, false)).collect()
}

/// The same with all that was reckoned.
pub fn section_in_full(plan: &Plan) -> String {
    plan.impacts.iter().map(|impact| one(plan, impact, true)).collect()
}

/// One impact, in short or with all that was reckoned.
pub(super) fn one(plan: &Plan, impact: &RegionImpact, is_full: bool) -> String {
    let (mut text, evens_out) = ("\n".to_owned(), plan.evens_out(impact));
    let RegionImpact { cluster, groups, replicas, members, joining, leaving, .. } = impact;
    let words = driver(impact.engine).words();
    let size = impact.bytes.map(|it| format!(", {}", bytes(it))).unwrap_or_default();
    let come = match joining {
        0 => None,
        1 => Some("1 joins".to_owned()),
        more => Some(format!("{} join", grouped(*more))),
    };
    let go = match leaving.split_at(leaving.len().min(NAMED)) {
        ([], _) => None,
        ([one], []) => Some(format!("{one} leaves")),
        (named, []) => Some(format!("{} leave", named.join(", "))),
        (named, more) => {
            let more = grouped(more.len() as u64);
            Some(format!("{} and {more} more leave", named.join(", ")))
        }
    };
    let change: Vec<String> = come.into_iter().chain(go).collect();
    let change = match change.is_empty() {
        true => "some hold much more than others".to_owned(),
        false => change.join("; "),
    };
    let head = format!(
        "{} of cluster.{cluster}: {} members hold {} replicas of {} {}s{size}; {change}.",
        capitalized(&format!("{}s", words.held)),
        grouped(*members),
        grouped(*replicas),
        grouped(*groups),
        words.group,
    );
    say(&mut text, &head, "", "  ");
    for (number, place) in
        [(impact.on_one_machine, "on one machine"), (impact.in_one_zone, "in one zone")]
    {
        if number > 0 {
            let groups = count(usize::try_from(number).unwrap_or(usize::MAX), words.group);
            let have = if number == 1 { "has" } else { "have" };
            let line = format!(
                "{groups} {have} all replicas {place}, and cannot be used while that is down."
            );
            say(&mut text, &line, "  ", "  ");
        }
    }
    if let Some(comes) = &impact.comes {
        by_itself(&mut text, comes, *joining);
    }
    if let Some(moving) = &impact.moving {
        let later = match plan.adds_groups(impact) {
            true => " once new series have filled the new ones",
            false => "",
        };
        moves(&mut text, (impact, moving), evens_out, later);
    }
    if is_full {
        if let Some(counts) = &impact.leaders {
            let line = leaders::line(counts, &format!("{}s now", words.numbered));
            say(&mut text, &format!("{line}."), "  ", "  ");
        }
        impact.comes.iter().for_each(|comes| over_time(&mut text, comes));
        impact.moving.iter().for_each(|it| reckoned(&mut text, impact, it, evens_out));
    }
    text
}

fn newcomers(joining: u64) -> &'static str {
    if joining == 1 { "the new member" } else { "the new members" }
}

/// What new members take of what is written from now on, and how long it takes until all hold as much.
fn by_itself(text: &mut String, comes: &Comes, joining: u64) {
    let (new, s) = (newcomers(joining), if joining == 1 { "s" } else { "" });
    let share = percent(comes.of_new.into());
    let line = format!("Existing data stays where it is; {new} store{s} {share} of new data.");
    say(text, &line, "  ", "  ");
    let kept =
        comes.kept.map(|kept| format!(", kept for {}", span(kept.saturating_mul(comes.interval))));
    let rate = format!(
        "{} of new data per {}{}",
        bytes(comes.partition_bytes),
        span(comes.interval).trim_start_matches("1 "),
        kept.unwrap_or_default()
    );
    let line = match comes.even_after {
        Some(partitions) => format!(
            "At {rate}, all members hold about the same amount after {}.",
            span(partitions.saturating_mul(comes.interval))
        ),
        None => format!("At {rate}, {new} never hold{s} about as much as the others."),
    };
    say(text, &line, "  ", "  ");
}

/// The same over time, as a table.
fn over_time(text: &mut String, comes: &Comes) {
    let heading = "The share of all data that is on new members, and how much the fullest and the emptiest \
                   member hold of the average:";
    say(text, heading, "  ", "  ");
    for after in &comes.after {
        let when = match after.partitions {
            0 => "now".to_owned(),
            partitions => format!("after {}", span(partitions.saturating_mul(comes.interval))),
        };
        let _ = writeln!(
            text,
            "    {when:>16}  {:>8}  {:>8}  {:>8}",
            permille(after.of_new.into()),
            permille(after.fullest),
            permille(after.emptiest),
        );
    }
}

/// What steps move, or that none do.
fn moves(
    text: &mut String,
    (impact, moving): (&RegionImpact, &Moving),
    evens_out: bool,
    later: &str,
) {
    let is_left = !impact.leaving.is_empty();
    let line = match (moving.moves.is_empty(), impact.comes.is_some()) {
        // They are empty, or what they hold is lost with them: the steps say which.
        (true, _) if is_left => "No data moves.".to_owned(),
        (false, _) if is_left => format!(
            "{} will move to the remaining members.{}",
            moved(impact, moving),
            duration(impact, moving)
        ),
        (false, _) if evens_out => format!(
            "{} will move, so that all members hold {} amount{later}.{}",
            moved(impact, moving),
            if moving.outside == 0 { "about the same" } else { "a more similar" },
            duration(impact, moving)
        ),
        (_, true) => return,
        (_, false) => format!("This plan moves no data to {}.", newcomers(impact.joining)),
    };
    say(text, &line, "  ", "  ");
}

/// `70 replicas (6.2 GiB)`.
fn moved(impact: &RegionImpact, moving: &Moving) -> String {
    let replicas = match moving.moves.len() {
        1 => "1 replica".to_owned(),
        more => format!("{} replicas", grouped(more as u64)),
    };
    let size = impact.bytes.map(|_| format!(" ({})", bytes(moving.moved)));
    replicas + &size.unwrap_or_default()
}

/// How long moves take, and from what that is estimated.
fn duration(impact: &RegionImpact, moving: &Moving) -> String {
    let Some((least, most)) = moving.seconds else { return String::new() };
    let (slow, fast) = moving.speed;
    let (_, more) = driver(impact.engine).empty_move_duration();
    format!(
        " This takes {} (estimate: {} a second, and up to {} more for each replica).",
        between(&span(least), &span(most)),
        between(&bytes(slow), &bytes(fast)),
        span(more.as_secs())
    )
}

/// `2 to 13 minutes`, `45 seconds to 2 minutes`.
fn between(least: &str, most: &str) -> String {
    let unit =
        |span: &str| span.split(' ').next_back().map(|it| it.trim_end_matches('s').to_owned());
    match least.split_once(' ') {
        _ if least == most => most.to_owned(),
        Some((number, _)) if unit(least) == unit(most) => format!("{number} to {most}"),
        _ => format!("{least} to {most}"),
    }
}

/// What could be moved by hand, how good the moves are, and what stands in the way of better ones.
fn reckoned(text: &mut String, impact: &RegionImpact, moving: &Moving, evens_out: bool) {
    let is_left = !impact.leaving.is_empty();
    if let Some(hindrance) = &moving.hindrance {
        say(text, hindrance, "  ", "  ");
    }
    if moving.moves.is_empty() {
        return;
    }
    if !evens_out && !is_left {
        let (moved, time) = (moved(impact, moving), duration(impact, moving));
        let line = format!("To even them out at once, {moved} would have to move.{time}");
        say(text, &line, "  ", "  ");
    }
    let count_of = |number: u64| match impact.bytes {
        Some(_) => bytes(number),
        None => format!("{} replicas", grouped(number)),
    };
    let least = match moving.moved.saturating_sub(moving.bound) {
        _ if !is_left && moving.outside > 0 => String::new(),
        more if more > 0 && !moving.is_least => {
            format!(" Other moves with that result save at most {}.", count_of(more))
        }
        _ => " No other moves with that result move less.".to_owned(),
    };
    let line = format!(
        "Afterwards the fullest member holds {} of the average, the emptiest {}{}.{least}",
        permille(moving.fullest),
        permille(moving.emptiest),
        // Who leaves is told so, and not to whom anything goes.
        match is_left && !evens_out {
            true => ", if the database spreads them evenly",
            false => "",
        }
    );
    say(text, &line, "  ", "  ");
}

/// Thousandths as a percentage: `25 %`, `2.5 %`.
fn percent(thousandths: u64) -> String {
    permille(thousandths).replace(".0 ", " ")
}

fn say(text: &mut String, line: &str, first: &str, rest: &str) {
    let _ = writeln!(text, "{}", fold(line, first, rest));
}
