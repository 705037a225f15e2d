//! Summarizes how adding or removing database nodes affects data placement, in a few lines for any
//! cluster size.

use std::fmt::Write as _;

use db_engine::drivers::driver;
use tsinfra_model::plan::Plan;
use tsinfra_model::plan::region_impact::{GrowthForecast, MoveSummary, RegionImpact};
use tsinfra_model::plan::step::Step;
use tsinfra_model::wording::{
    approximate_duration, capitalized, format_permille, format_thousands, summarize_names,
};

use crate::render::sections::leaders;
use crate::render::text::{bytes, count, paragraph};

const MAX_NAMED_MEMBERS: usize = 3;

pub fn section(plan: &Plan) -> String {
    plan.impacts.iter().map(|impact| format_impact(plan, impact, false)).collect()
}

pub(crate) fn format_impact(plan: &Plan, impact: &RegionImpact, is_full: bool) -> String {
    let RegionImpact { cluster, groups, replicas, members, joining, departing, .. } = impact;
    let terms = driver(impact.engine).info().terms;
    let size = impact.bytes.map(|size| format!(" ({})", bytes(size))).unwrap_or_default();
    let added = match joining {
        0 => None,
        1 => Some("1 member will be added".to_owned()),
        more => Some(format!("{} members will be added", format_thousands(*more))),
    };
    let removed = match departing.split_at(departing.len().min(MAX_NAMED_MEMBERS)) {
        ([], _) => None,
        ([one], []) => Some(format!("{one} will be removed")),
        (named, []) => Some(format!("{} will be removed", named.join(", "))),
        (named, more) => {
            let more = format_thousands(more.len() as u64);
            Some(format!("{} and {more} more will be removed", named.join(", ")))
        }
    };
    let change: Vec<String> = added.into_iter().chain(removed).collect();
    let change = if !change.is_empty() {
        change.join("; ")
    } else if !impact.placed_databases.is_empty() {
        "some replicas are outside the `pools` of their database".to_owned()
    } else if impact.separates {
        "some replicas share a node or a zone".to_owned()
    } else {
        "the data is unbalanced".to_owned()
    };
    let holders = if *members == 1 { "member holds" } else { "members hold" };
    let head = format!(
        "{} in cluster.{cluster}: {} {holders} {} replicas of {} {}s{size}; {change}.",
        capitalized(&format!("{}s", terms.shard)),
        format_thousands(*members),
        format_thousands(*replicas),
        format_thousands(*groups),
        terms.group,
    );
    let mut text = format!("\n{}", paragraph(&head, "", "  "));
    for (number, at, domain) in
        [(impact.on_one_node, "on", "Kubernetes node"), (impact.in_one_zone, "in", "zone")]
    {
        if number > 0 {
            let groups = count(usize::try_from(number).unwrap_or(usize::MAX), terms.group);
            let have = if number == 1 { "has" } else { "have" };
            let line = format!(
                "{groups} {have} all replicas {at} one {domain} and would be unavailable if that \
                 {domain} failed."
            );
            write_indented(&mut text, &line);
        }
    }
    // A replacement rebuilds replicas on the new members, which the forecast does not cover.
    if let Some(forecast) = impact.forecast.as_ref().filter(|_| plan.replaces.is_none()) {
        write_forecast(&mut text, forecast, *joining);
    }
    if let Some(moving) = &impact.moving {
        write_moves(&mut text, plan, impact, moving);
    }
    if is_full {
        if let Some(counts) = &impact.leaders {
            let line = leaders::line(counts, &format!("Current {}", terms.id_prefix));
            write_indented(&mut text, &format!("{line}."));
        }
        if let Some(forecast) = &impact.forecast {
            write_forecast_table(&mut text, forecast);
        }
        if let Some(moving) = &impact.moving {
            write_move_details(&mut text, impact, moving, plan.rebalances(impact));
        }
    }
    text
}

fn new_members_phrase(joining: u64) -> &'static str {
    if joining == 1 { "the new member" } else { "the new members" }
}

/// Writes the share of new data that added database nodes will store, and the time until all nodes
/// are balanced.
fn write_forecast(text: &mut String, forecast: &GrowthForecast, joining: u64) {
    let new = new_members_phrase(joining);
    let share = percent(forecast.new_member_share.into());
    if forecast.new_member_share == 0 {
        let line = format!(
            "Existing data will not move, and {new} will store no data of the existing devices. \
             To move data, set `scale_out = \"migrate\"`."
        );
        return write_indented(text, &line);
    }
    let line = format!(
        "Existing data will not move. From the next time partition, {new} will store {share} of \
         new data. A partition starts {}.",
        partition_start(forecast)
    );
    write_indented(text, &line);
    let kept = forecast.retained_partitions.map(|kept| {
        format!(
            " and a retention period of {}",
            approximate_duration(kept.saturating_mul(forecast.interval))
        )
    });
    let rate = format!(
        "{} of new data per {}{}",
        bytes(forecast.partition_bytes),
        approximate_duration(forecast.interval).trim_start_matches("1 "),
        kept.unwrap_or_default()
    );
    let line = match forecast.balanced_after {
        Some(partitions) => format!(
            "At {rate}, the members will be balanced after {}.",
            approximate_duration(partitions.saturating_mul(forecast.interval))
        ),
        None => format!("At {rate}, {new} will never catch up with the existing members."),
    };
    write_indented(text, &line);
}

/// Describes when time partitions start, such as `every Thursday at 00:00 UTC`.
fn partition_start(forecast: &GrowthForecast) -> String {
    const DAY: u64 = 86_400;
    const WEEK: u64 = 7 * DAY;
    // The first day of Unix time was a Thursday.
    const DAYS: [&str; 7] =
        ["Thursday", "Friday", "Saturday", "Sunday", "Monday", "Tuesday", "Wednesday"];
    let offset = forecast.origin.rem_euclid(WEEK as i64) as u64;
    let time = format!("at {:02}:{:02} UTC", offset % DAY / 3600, offset % 3600 / 60);
    match forecast.interval {
        WEEK => format!("every {} {time}", DAYS[(offset / DAY) as usize]),
        DAY => format!("every day {time}"),
        other => format!("every {}", approximate_duration(other).trim_start_matches("1 ")),
    }
}

fn write_forecast_table(text: &mut String, forecast: &GrowthForecast) {
    let heading = "Projected distribution (columns: share of all data on the new members, fullest \
                   member as a percentage of its fair share, emptiest member as a percentage of its \
                   fair share):";
    write_indented(text, heading);
    for after in &forecast.points {
        let when = match after.partitions {
            0 => "now".to_owned(),
            partitions => format!(
                "after {}",
                approximate_duration(partitions.saturating_mul(forecast.interval))
            ),
        };
        let _ = writeln!(
            text,
            "    {when:>16}  {:>8}  {:>8}  {:>8}",
            format_permille(after.new_member_share.into()),
            format_permille(after.fullest),
            format_permille(after.emptiest),
        );
    }
}

/// Writes how much data a plan moves between database nodes, or that the plan moves none.
fn write_moves(text: &mut String, plan: &Plan, impact: &RegionImpact, moving: &MoveSummary) {
    let is_scale_in = !impact.departing.is_empty();
    let (moved, time) = (moved(impact, moving), duration(impact, moving));
    let line = match (moving.moves.is_empty(), impact.forecast.is_some()) {
        // The members are empty, or their data is lost. The steps show which.
        (true, _) if is_scale_in => "No data will move.".to_owned(),
        (false, _) if is_scale_in => format!("{moved} will move to the remaining members.{time}"),
        (false, _) if !impact.placed_databases.is_empty() => {
            let names = Vec::from_iter(impact.placed_databases.iter().map(String::as_str));
            format!("{moved} will move to the `pools` of {}.{time}", summarize_names(&names))
        }
        (false, _) if impact.separates => {
            format!("{moved} will move to other nodes or zones, as `spread` requires.{time}")
        }
        (false, _) if plan.rebalances(impact) => {
            let balanced =
                if moving.members_out_of_bounds == 0 { "balanced" } else { "more evenly balanced" };
            format!("{moved} will move, so that the members are {balanced}.{time}")
        }
        (_, true) => return,
        (_, false) if copies_data(plan, impact) => {
            "No replica will move, but other steps copy data between members.".to_owned()
        }
        (_, false) => format!("This plan moves no data to {}.", new_members_phrase(impact.joining)),
    };
    write_indented(text, &line);
}

/// True if a step copies data in the cluster of `impact`, for example to add replicas.
fn copies_data(plan: &Plan, impact: &RegionImpact) -> bool {
    let copying = plan.steps.values().filter(|step| step.effect.moves_data());
    copying.filter_map(Step::database).any(|cluster| plan.called(cluster) == impact.cluster)
}

/// Formats the number and total size of the replicas to move, such as `70 replicas (6.2 GiB)`.
fn moved(impact: &RegionImpact, moving: &MoveSummary) -> String {
    let replicas = match moving.moves.len() {
        1 => "1 replica".to_owned(),
        more => format!("{} replicas", format_thousands(more as u64)),
    };
    let size = impact.bytes.map(|_| format!(" ({})", bytes(moving.moved)));
    replicas + &size.unwrap_or_default()
}

/// Formats the estimated time to move replicas, with the assumed transfer speed and overhead per
/// replica.
fn duration(impact: &RegionImpact, moving: &MoveSummary) -> String {
    let Some((least, most)) = moving.seconds else { return String::new() };
    let (slow, fast) = moving.speed;
    let (_, more) = driver(impact.engine).info().empty_move_duration;
    format!(
        " Estimated time: {} (at {}/s, plus up to {} per replica).",
        format_range(&approximate_duration(least), &approximate_duration(most)),
        format_range(&bytes(slow), &bytes(fast)),
        approximate_duration(more.as_secs())
    )
}

/// Formats a range, such as `2 to 13 minutes` or `45 seconds to 2 minutes`.
fn format_range(least: &str, most: &str) -> String {
    let unit =
        |span: &str| span.split(' ').next_back().map(|unit| unit.trim_end_matches('s').to_owned());
    match least.split_once(' ') {
        _ if least == most => most.to_owned(),
        Some((number, _)) if unit(least) == unit(most) => format!("{number} to {most}"),
        _ => format!("{least} to {most}"),
    }
}

/// Writes details of replica moves: the cost of rebalancing now, the resulting balance, and what
/// prevents better moves.
fn write_move_details(
    text: &mut String,
    impact: &RegionImpact,
    moving: &MoveSummary,
    rebalances: bool,
) {
    let is_scale_in = !impact.departing.is_empty();
    if let Some(obstacle) = &moving.obstacle {
        write_indented(text, obstacle);
    }
    if moving.moves.is_empty() {
        return;
    }
    if !rebalances && !is_scale_in {
        let (moved, time) = (moved(impact, moving), duration(impact, moving));
        let line = format!("To rebalance immediately, {moved} would have to move.{time}");
        write_indented(text, &line);
    }
    let count_of = |number: u64| match impact.bytes {
        Some(_) => bytes(number),
        None => format!("{} replicas", format_thousands(number)),
    };
    let least = match moving.moved.saturating_sub(moving.bound) {
        _ if !is_scale_in && moving.members_out_of_bounds > 0 => String::new(),
        more if more > 0 && !moving.is_minimal => {
            format!(" An equivalent set of moves could save at most {}.", count_of(more))
        }
        _ => " No equivalent set of moves transfers less data.".to_owned(),
    };
    let line = format!(
        "After the moves, the fullest member would hold {} of its fair share and the emptiest \
         {}{}.{least}",
        format_permille(moving.fullest),
        format_permille(moving.emptiest),
        // A removal statement names no targets, so the database chooses them.
        if is_scale_in && !rebalances {
            ", if the database distributes the replicas evenly"
        } else {
            ""
        }
    );
    write_indented(text, &line);
}

/// Formats thousandths as a percentage: `25%`, `2.5%`.
fn percent(thousandths: u64) -> String {
    match thousandths % 10 {
        0 => format!("{}%", format_thousands(thousandths / 10)),
        _ => format_permille(thousandths),
    }
}

fn write_indented(text: &mut String, line: &str) {
    text.push_str(&paragraph(line, "  ", "  "));
}
