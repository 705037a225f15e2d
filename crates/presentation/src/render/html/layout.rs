//! The picture of each cluster's layout: one bar for each member, before and after the change.

use std::collections::BTreeMap;

use maud::{Markup, html};
use tsinfra_model::plan::Plan;
use tsinfra_model::plan::layout::{LayoutChange, MemberLayout};
use tsinfra_model::wording::{bytes, count};

use super::words::{name, prose};
use crate::render::sections::layout::{self, MemberChange, PoolChange, RetainedMembers};

/// A larger pool gets one row for each zone, with a thin bar for each member.
const NAMED_MEMBERS_MAX: usize = 12;

/// The number of colors in the style sheet. Further databases share a gray.
const COLORS: usize = 7;

/// The width of a bar in SVG units, which is the whole volume.
const WIDTH: u64 = 1000;

/// The height of a member's bar in pixels, alone and among the others of its zone.
const BAR_HEIGHT: usize = 18;
const THIN_BAR_HEIGHT_MAX: usize = 6;

/// The height that the thin bars of a whole cluster aim for, in pixels.
const THIN_BARS_HEIGHT: usize = 600;

pub(super) fn section(plan: &Plan) -> Markup {
    let changes = plan.layout_changes();
    let retained = RetainedMembers::of(plan);
    html! {
        @if !changes.is_empty() {
            section aria-labelledby="layout" {
                h2 #layout { "Layout before and after " (layout::period(plan)) }
                @for (cluster, change) in &changes { (Picture::new(change).render(cluster, &retained)) }
            }
        }
    }
}

struct Picture<'a> {
    change: &'a LayoutChange,
    /// The databases that have a color, in the order of the colors.
    colored: Vec<&'a str>,
    has_more_databases: bool,
    /// The most replicas on one member. It fills a bar if the database reports no sizes.
    replicas_max: u64,
    thin_bar_height: usize,
}

impl<'a> Picture<'a> {
    fn new(change: &'a LayoutChange) -> Self {
        let members = || change.before.members().chain(change.after.members());

        let mut totals: BTreeMap<&str, (u64, u64)> = BTreeMap::new();
        for (database, data) in members().flat_map(|member| member.databases.iter().flatten()) {
            let (bytes, replicas) = totals.entry(database).or_default();
            *bytes = bytes.saturating_add(data.bytes.unwrap_or(0));
            *replicas = replicas.saturating_add(data.replicas);
        }

        let mut colored = Vec::from_iter(totals.keys().copied());
        colored.sort_by_key(|database| std::cmp::Reverse(totals[database]));
        colored.truncate(COLORS);
        colored.sort_unstable();

        let counts = members().filter_map(|member| Some(member.data()?.replicas));
        let rows = change.before.members().count().max(change.after.members().count());
        Self {
            change,
            has_more_databases: totals.len() > colored.len(),
            colored,
            replicas_max: counts.max().unwrap_or(0).max(1),
            thin_bar_height: (THIN_BARS_HEIGHT / rows.max(1)).clamp(2, THIN_BAR_HEIGHT_MAX),
        }
    }

    fn render(&self, cluster: &str, retained: &RetainedMembers<'_>) -> Markup {
        html! {
            h3 { "cluster." (name(cluster)) }
            @if layout::has_data(self.change) { (self.legend()) }
            table.layout {
                thead { tr {
                    th scope="col" { "Zone" } th scope="col" { "Members" }
                    th scope="col" { "Before" } th scope="col" { "After" }
                } }
                @for pool in PoolChange::all(self.change, retained) { (self.pool(&pool)) }
            }
        }
    }

    fn legend(&self) -> Markup {
        let mut members = self.change.before.members().chain(self.change.after.members());
        let has_sizes = members.all(|member| member.data().is_none_or(|data| data.bytes.is_some()));
        html! {
            p.legend {
                @for (color, database) in self.colored.iter().enumerate() {
                    span.key { span.swatch.(format!("data{color}")) {} (name(database)) } " "
                }
                @if self.has_more_databases { span.key { span.swatch.other {} "other databases" } " " }
                @if has_sizes {
                    "Each bar is one member's whole volume, filled by its replicas."
                } @else {
                    "Each bar counts one member's replicas, because the database reports no sizes."
                }
            }
        }
    }

    fn pool(&self, pool: &PoolChange<'_>) -> Markup {
        let members = pool.members();
        let is_named = members.len() <= NAMED_MEMBERS_MAX;
        let is_resized =
            members.iter().any(|change| change.before.is_none() || change.after.is_none());
        let databases = pool.describe_databases();

        // An unchanged pool without data needs only its heading.
        let has_rows = pool.pool.role.stores_data() || is_resized || databases.is_some();
        let mut zones: BTreeMap<_, Vec<&MemberChange<'_>>> = BTreeMap::new();
        for change in members.iter().filter(|_| has_rows) {
            let zone = change.member.zone.as_deref();
            zones.entry((zone.is_none(), zone)).or_default().push(change);
        }

        html! {
            tbody {
                tr.pool { th colspan="4" scope="rowgroup" {
                    (prose(&format!("{}: {}", layout::pool_title(pool.pool), pool.describe_members())))
                    @if let Some(databases) = &databases { span.about { (prose(databases)) } }
                } }
                @for ((_, zone), members) in &zones {
                    @let rows = members.chunks(if is_named { 1 } else { members.len() });
                    @for (index, row) in rows.enumerate() {
                        tr {
                            td { @if index == 0 { (name(zone.unwrap_or("-"))) } }
                            (self.cells(pool, row))
                        }
                    }
                }
            }
        }
    }

    fn cells(&self, pool: &PoolChange<'_>, row: &[&MemberChange<'_>]) -> Markup {
        let before = Vec::from_iter(row.iter().map(|change| change.before));
        let after = Vec::from_iter(row.iter().map(|change| change.after));
        let [new, removed] =
            [&before, &after].map(|side| side.iter().filter(|member| member.is_none()).count());
        let badge = |number: usize, word: &str| match row {
            [_] => word.to_owned(),
            _ => format!("{number} {word}"),
        };

        html! {
            th scope="row" {
                @if let [change] = row { (name(&change.member.name)) } @else { (count(row.len(), "member")) }
                @if new > 0 { " " span.sign.comes { (badge(new, "new")) } }
                @if removed > 0 { " " span.sign.goes { (badge(removed, "removed")) } }
            }
            @for side in [before, after] {
                td { div.side { (self.bars(&side)) span { (label(pool, &side)) } } }
            }
        }
    }

    /// Draws one bar for each member. A member that does not exist on this side leaves a gap.
    fn bars(&self, members: &[Option<&MemberLayout>]) -> Markup {
        let (pitch, gap) = match members.len() {
            1 => (BAR_HEIGHT, 0),
            _ => (self.thin_bar_height, usize::from(self.thin_bar_height > 2)),
        };
        let total = pitch * members.len();

        html! {
            svg viewBox=(format!("0 0 {WIDTH} {total}")) height=(total) preserveAspectRatio="none" aria-hidden="true" {
                @for (index, member) in members.iter().enumerate() {
                    @if let Some(member) = member {
                        @let (y, height) = (index * pitch, pitch - gap);
                        @let class = if member.databases.is_some() { "volume" } else { "unknown" };
                        rect.(class) y=(y) width=(WIDTH) height=(height) { title { (name(&member.name)) } }
                        @for segment in self.segments(member) {
                            rect.(segment.class) x=(segment.start) y=(y) width=(segment.width) height=(height) {
                                title { (name(&segment.title)) }
                            }
                        }
                    }
                }
            }
        }
    }

    fn segments(&self, member: &MemberLayout) -> Vec<Segment> {
        let mut widths = [0_u128; COLORS + 1];
        let mut titles = [const { String::new() }; COLORS + 1];

        for (database, data) in member.databases.iter().flatten() {
            let (part, whole) = match data.bytes.zip(member.capacity_bytes) {
                Some(sizes) => sizes,
                None => (data.replicas, self.replicas_max),
            };
            let color = self.colored.binary_search(&database.as_str()).unwrap_or(COLORS);
            widths[color] += u128::from(part) * u128::from(WIDTH) * 1000 / u128::from(whole.max(1));
            titles[color] = match color {
                COLORS => "other databases".to_owned(),
                _ => format!("{database}, {}", layout::amount(*data)),
            };
        }

        let (mut segments, mut start) = (Vec::new(), 0);
        for (color, (width, title)) in widths.into_iter().zip(titles).enumerate() {
            if title.is_empty() {
                continue;
            }

            // A small replica must stay visible, because it may be the one that moves.
            let width = u64::try_from(width / 1000).unwrap_or(WIDTH).max(4).min(WIDTH - start);
            let class = if color == COLORS { "other".to_owned() } else { format!("data{color}") };
            segments.push(Segment {
                class,
                start,
                width,
                title: format!("{}: {title}", member.name),
            });
            start += width;
        }
        segments
    }
}

/// The part of a bar that one database fills.
struct Segment {
    class: String,
    start: u64,
    width: u64,
    title: String,
}

/// Describes the bars of one cell.
fn label(pool: &PoolChange<'_>, side: &[Option<&MemberLayout>]) -> String {
    let members = side.iter().flatten();
    let is_empty =
        members.clone().all(|member| member.data().is_some_and(|data| data.replicas == 0));

    match side {
        _ if side.iter().all(Option::is_none) => String::new(),
        _ if is_empty && !pool.pool.role.stores_data() => "stores no data".to_owned(),
        [Some(member)] => match (member.data_percent(), member.capacity_bytes) {
            (Some(percent), Some(size)) => format!("{percent}% of {}", bytes(size)),
            _ => layout::member_data(member),
        },
        _ => {
            let percents = members.clone().filter_map(|member| member.data_percent());
            let counts = members.filter_map(|member| Some(member.data()?.replicas));
            let counts = layout::range(counts, |replicas| replicas.to_string());
            layout::range(percents, |percent| format!("{percent}%"))
                .or(counts.map(|counts| format!("{counts} replicas")))
                .unwrap_or_else(|| "unknown".to_owned())
        }
    }
}
