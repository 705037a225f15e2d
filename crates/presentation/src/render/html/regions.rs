//! The data placement section of the HTML page, which shows the replicas that the plan moves.

use std::collections::BTreeMap;

use db_engine::drivers::driver;
use maud::{Markup, html};
use tsinfra_model::plan::Plan;
use tsinfra_model::plan::region_impact::{MoveSummary, RegionImpact};
use tsinfra_model::wording::{bytes, capitalized};

use super::words::{name, plural, prose};
use crate::render::sections::region_impact;
use crate::render::text::unwrap_lines;

/// The maximum number of moves in an expanded table. A longer table is collapsed.
const OPEN_MAX: usize = 30;

/// The replicas that one member sends and receives.
#[derive(Default)]
struct Transfers {
    sent: ReplicaTotal,
    received: ReplicaTotal,
}

#[derive(Clone, Copy, Default)]
struct ReplicaTotal {
    count: usize,
    bytes: u64,
}

impl ReplicaTotal {
    fn add_replica(&mut self, bytes: u64) {
        self.count += 1;
        self.bytes = self.bytes.saturating_add(bytes);
    }
}

pub(super) fn section(plan: &Plan) -> Markup {
    html! {
        @if !plan.impacts.is_empty() {
            section aria-labelledby="regions" {
                h2 #regions { "Data placement" }
                @for impact in &plan.impacts {
                    p { (prose(&unwrap_lines(&region_impact::format_impact(plan, impact, false)))) }
                    @if let Some(moving) = planned_moves(plan, impact) { (moves(impact, moving)) }
                }
            }
        }
    }
}

/// Returns the replica moves in `impact`, or `None` if there are none or the plan does not perform
/// them.
fn planned_moves<'a>(plan: &Plan, impact: &'a RegionImpact) -> Option<&'a MoveSummary> {
    let is_planned = plan.rebalances(impact) || !impact.departing.is_empty();
    impact.moving.as_ref().filter(|moving| is_planned && !moving.moves.is_empty())
}

fn moves(impact: &RegionImpact, moving: &MoveSummary) -> Markup {
    let terms = driver(impact.engine).info().terms;
    let mut transfers: BTreeMap<&str, Transfers> = BTreeMap::new();
    for replica in &moving.moves {
        transfers.entry(&replica.from).or_default().sent.add_replica(replica.bytes);
        transfers.entry(&replica.to).or_default().received.add_replica(replica.bytes);
    }
    let most = transfers.values().map(|member| member.sent.count.max(member.received.count));
    let most = most.max().unwrap_or(1);
    let size = |size: u64| impact.bytes.map(|_| bytes(size));
    html! {
        table {
            caption { "Replicas that each member sends and receives; all other data stays in \
                 place" }
            thead { tr { th scope="col" { "Member" } th scope="col" { "Sends" } th scope="col" { "Receives" } } }
            tbody {
                @for (member, share) in &transfers {
                    tr {
                        th scope="row" { (name(member)) }
                        @for (total, class) in [(share.sent, "goes"), (share.received, "comes")] {
                            td {
                                @if total.count > 0 {
                                    (plural(total.count, terms.replica))
                                    @if let Some(size) = size(total.bytes) { ", " (size) }
                                    (bar(total.count, most, class))
                                } @else { "none" }
                            }
                        }
                    }
                }
            }
        }
        details open[moving.moves.len() <= OPEN_MAX] {
            summary { "Location of each replica before and after the move" }
            table {
                thead {
                    tr {
                        th scope="col" { (capitalized(terms.group)) }
                        th scope="col" { "Before" }
                        th scope="col" { "After" }
                        @if impact.bytes.is_some() { th scope="col" { "Size" } }
                    }
                }
                tbody {
                    @for replica in &moving.moves {
                        tr {
                            th scope="row" { (replica.region) }
                            td { (name(&replica.from)) }
                            td { (name(&replica.to)) }
                            @if let Some(size) = size(replica.bytes) { td { (size) } }
                        }
                    }
                }
            }
        }
    }
}

/// Renders `count` as a bar, scaled so that `most` is the full width.
fn bar(count: usize, most: usize, class: &str) -> Markup {
    let width = (count * 100).div_ceil(most.max(1));
    html! {
        svg.bar viewBox="0 0 100 4" preserveAspectRatio="none" aria-hidden="true" {
            rect.(class) width=(width) height="4" {}
        }
    }
}
