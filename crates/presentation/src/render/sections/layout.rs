//! The table of a cluster's pools and members before and after a change.

use std::collections::{BTreeMap, BTreeSet};

use comfy_table::{Table, presets};
use tsinfra_model::k8s::object::Kind;
use tsinfra_model::plan::layout::{LayoutChange, MemberLayout, PoolLayout, StoredData};
use tsinfra_model::plan::{ChangeOperation, Plan, PlanPurpose};
use tsinfra_model::wording::{bytes, count};

use crate::render::paint::Paint;
use crate::render::text::{NAME_MAX, escape_untrusted, paragraph, truncate};

/// A larger pool gets one line for all of its members, except in a full plan.
const LISTED_MEMBERS_MAX: usize = 12;

/// The most databases that one line names.
const LISTED_DATABASES_MAX: usize = 6;

/// One pool before and after a change.
pub(crate) struct PoolChange<'a> {
    /// The pool afterwards, or before if the change removes it.
    pub(crate) pool: &'a PoolLayout,
    pub(crate) before: Option<&'a PoolLayout>,
    pub(crate) after: Option<&'a PoolLayout>,
    /// True if the change removes the members, and their data stays on their volumes.
    keeps_volumes: bool,
}

/// The members of which a `destroy` keeps every PVC.
pub(crate) struct RetainedMembers<'a>(BTreeSet<&'a str>);

impl<'a> RetainedMembers<'a> {
    pub(crate) fn of(plan: &'a Plan) -> Self {
        if plan.purpose != PlanPurpose::Destroy {
            return Self(BTreeSet::new());
        }

        let mut kept = BTreeSet::new();
        let mut deleted = BTreeSet::new();
        for (key, change) in &plan.changes {
            if key.kind != Kind::PersistentVolumeClaim {
                continue;
            }
            let member = plan.state.pools.member_of_pvc(key);
            match change.operation {
                ChangeOperation::Keep => kept.extend(member),
                _ => deleted.extend(member),
            }
        }
        Self(&kept - &deleted)
    }

    fn includes_all(&self, pool: &PoolLayout) -> bool {
        pool.members.iter().all(|member| self.0.contains(member.name.as_str()))
    }
}

pub(crate) struct MemberChange<'a> {
    /// The member afterwards, or before if the change removes it.
    pub(crate) member: &'a MemberLayout,
    pub(crate) before: Option<&'a MemberLayout>,
    pub(crate) after: Option<&'a MemberLayout>,
    keeps_volumes: bool,
}

impl<'a> PoolChange<'a> {
    /// Returns the existing pools, and then the new ones.
    pub(crate) fn all(change: &'a LayoutChange, retained: &RetainedMembers<'_>) -> Vec<Self> {
        let mut pools = Vec::new();
        for before in &change.before.pools {
            let after = change.after.pool(&before.name);
            let keeps_volumes = after.is_none() && retained.includes_all(before);
            let pool = after.unwrap_or(before);
            pools.push(Self { pool, before: Some(before), after, keeps_volumes });
        }

        let new = change.after.pools.iter().filter(|pool| change.before.pool(&pool.name).is_none());
        pools.extend(new.map(|pool| Self {
            pool,
            before: None,
            after: Some(pool),
            keeps_volumes: false,
        }));
        pools
    }

    /// Returns the existing members, and then the new ones.
    pub(crate) fn members(&self) -> Vec<MemberChange<'a>> {
        let later = self.after.into_iter().flat_map(|pool| &pool.members);
        let mut remaining = BTreeMap::from_iter(later.clone().map(|member| (&member.name, member)));

        let mut members = Vec::new();
        for before in self.before.into_iter().flat_map(|pool| &pool.members) {
            let after = remaining.remove(&before.name);
            members.push(MemberChange {
                member: after.unwrap_or(before),
                before: Some(before),
                after,
                keeps_volumes: self.keeps_volumes,
            });
        }

        let new = later.filter(|member| remaining.contains_key(&member.name));
        members.extend(new.map(|member| MemberChange {
            member,
            before: None,
            after: Some(member),
            keeps_volumes: false,
        }));
        members
    }

    /// Describes the members and their volumes, such as `3 -> 6 members, 100 GiB each`.
    pub(crate) fn describe_members(&self) -> String {
        let [before, after] = self.sides().map(|pool| pool.map_or(0, |pool| pool.members.len()));
        let members = match (before, after) {
            (0, _) => count(after, "new member"),
            (_, 0) => format!("{} to remove", count(before, "member")),
            _ if before == after => count(after, "member"),
            _ => format!("{before} -> {}", count(after, "member")),
        };

        let [before, after] = self.sides().map(|pool| {
            range(pool?.members.iter().filter_map(|member| member.capacity_bytes), bytes)
        });
        match transition(before, after) {
            Some(sizes) => format!("{members}, {sizes} each"),
            None => members,
        }
    }

    /// Describes each database's data before and after, such as `archive 120 GiB -> 0 B`.
    pub(crate) fn describe_databases(&self) -> Option<String> {
        let [before, after] = self.sides().map(|pool| match pool {
            Some(pool) => pool.databases(),
            None => Some(BTreeMap::new()),
        });
        let names = BTreeSet::from_iter(before.iter().chain(&after).flat_map(BTreeMap::keys));

        let mut changed = Vec::new();
        let mut unchanged = Vec::new();
        for name in names {
            let [before, after] = [&before, &after].map(|databases| match databases {
                Some(databases) => {
                    databases.get(name).map_or("none".to_owned(), |data| amount(*data))
                }
                None => "unknown".to_owned(),
            });
            if self.keeps_volumes {
                changed.push(format!("{name} {before} (kept on the volumes)"));
            } else if before == after {
                unchanged.push(format!("{name} {after}"));
            } else {
                changed.push(format!("{name} {before} -> {after}"));
            }
        }

        // A long list loses its end, so the changes come first. Without the label, a change would
        // seem to cover its neighbors.
        let label = if changed.is_empty() { "" } else { " (unchanged)" };
        changed.extend(unchanged.into_iter().map(|database| database + label));
        (!changed.is_empty()).then(|| first_databases(changed))
    }

    /// Describes how far the replicas fill the volumes, such as `80% -> 35% to 40%`.
    fn describe_usage(&self) -> Option<String> {
        let [before, after] = self.sides().map(|pool| {
            let percents = pool?.members.iter().filter_map(MemberLayout::data_percent);
            range(percents, |percent| format!("{percent}%"))
        });
        transition(before, after)
    }

    fn sides(&self) -> [Option<&'a PoolLayout>; 2] {
        [self.before, self.after]
    }
}

/// Formats a value that may change, such as `100 GiB -> 200 GiB`.
fn transition(before: Option<String>, after: Option<String>) -> Option<String> {
    match (before, after) {
        (Some(before), Some(after)) if before != after => Some(format!("{before} -> {after}")),
        (before, after) => after.or(before),
    }
}

/// Formats the lowest and the highest value, such as `35% to 40%`.
pub(crate) fn range(
    values: impl Iterator<Item = u64> + Clone,
    format: impl Fn(u64) -> String,
) -> Option<String> {
    let (least, most) = (format(values.clone().min()?), format(values.max()?));
    Some(if least == most { most } else { format!("{least} to {most}") })
}

/// Formats a pool's name, role and tier.
pub(crate) fn pool_title(pool: &PoolLayout) -> String {
    let tier = pool.tier.as_ref().map(|tier| format!(", tier `{}`", truncate(tier, NAME_MAX)));
    format!("Pool `{}` ({}{})", truncate(&pool.name, NAME_MAX), pool.role, tier.unwrap_or_default())
}

/// Formats a size, or the number of replicas if the database reports no sizes. That number omits
/// schema replicas, which the summary of the regions includes.
pub(crate) fn amount(data: StoredData) -> String {
    data.bytes.map_or_else(|| count(data.replicas as usize, "data replica"), bytes)
}

pub(crate) fn first_databases(mut each: Vec<String>) -> String {
    let omitted = each.len().saturating_sub(LISTED_DATABASES_MAX);
    if omitted > 1 {
        each.truncate(LISTED_DATABASES_MAX);
        each.push(format!("and {omitted} more"));
    }
    each.join(", ")
}

/// Formats a member's data, such as `80 GiB (80%)`.
pub(crate) fn member_data(member: &MemberLayout) -> String {
    match (member.data(), member.data_percent()) {
        (None, _) => "unknown".to_owned(),
        (Some(data), _) if data.replicas == 0 => "empty".to_owned(),
        (Some(data), Some(percent)) => format!("{} ({percent}%)", amount(data)),
        (Some(data), None) => amount(data),
    }
}

/// Says which steps lead to the layout afterwards.
pub(crate) fn period(plan: &Plan) -> &'static str {
    match (&plan.follow_up, plan.later_stages()) {
        (None, _) => "this plan",
        (Some(_), []) => "this plan (later stages have no forecast)",
        (Some(_), _) if plan.has_unknown_stages() => "the forecast stages (more stages follow)",
        (Some(_), _) => "the whole change (forecast)",
    }
}

/// True if any member has replicas whose location is known.
pub(crate) fn has_data(change: &LayoutChange) -> bool {
    let mut members = change.before.members().chain(change.after.members());
    members.any(|member| member.data().is_some_and(|data| data.replicas > 0))
}

/// `continues` is true if the text follows the summary of the regions, which has the same subject.
pub(crate) fn section(plan: &Plan, is_full: bool, continues: bool, paint: Paint) -> String {
    let retained = RetainedMembers::of(plan);
    let mut text = String::new();
    for (cluster, change) in plan.layout_changes() {
        // The list of new objects already describes a new cluster's pools.
        if change.before.pools.is_empty() && !is_full {
            continue;
        }

        let is_table = is_full || moves_data(&change);
        let pools = PoolChange::all(&change, &retained);
        let body = if is_table {
            table(&pools, has_data(&change), is_full, paint)
        } else {
            changed_pools(&pools)
        };
        if body.is_empty() {
            continue;
        }

        if is_table || !continues || !text.is_empty() {
            text.push('\n');
        }
        let heading = format!("Layout of cluster.{cluster} before and after {}:", period(plan));
        text.push_str(&paragraph(&escape_untrusted(&heading), "", "  "));
        text.push_str(&body);
    }
    text
}

/// True if any member gains or loses replicas, or may do so.
fn moves_data(change: &LayoutChange) -> bool {
    let [before, after] = [&change.before, &change.after].map(|layout| {
        let holders = layout.members().filter(|it| it.data().is_none_or(|data| data.replicas > 0));
        Vec::from_iter(holders.map(|member| (&member.name, &member.databases)))
    });
    has_data(change) && before != after
}

/// Formats one line for each pool whose members or volumes change.
fn changed_pools(pools: &[PoolChange<'_>]) -> String {
    let mut text = String::new();
    for pool in pools {
        let mut members = pool.members().into_iter();
        let is_unchanged = members.all(|change| {
            change.before.zip(change.after).is_some_and(|(before, after)| {
                after.capacity_bytes.is_none() || after.capacity_bytes == before.capacity_bytes
            })
        });
        if is_unchanged {
            continue;
        }

        let usage = pool.describe_databases().and_then(|_| pool.describe_usage());
        let usage = usage.map(|usage| format!("; filled {usage}")).unwrap_or_default();
        let line = format!("{}: {}{usage}", pool_title(pool.pool), pool.describe_members());
        text.push_str(&paragraph(&escape_untrusted(&line), "  ", "      "));
    }
    text
}

fn table(pools: &[PoolChange<'_>], has_data: bool, is_full: bool, paint: Paint) -> String {
    let mut listed = Vec::new();
    for pool in pools {
        let members = pool.members();
        let stores =
            has_data && (pool.pool.role.stores_data() || pool.describe_databases().is_some());
        let is_listed = stores && (is_full || members.len() <= LISTED_MEMBERS_MAX);
        listed.push(if is_listed { members } else { Vec::new() });
    }

    let mut lines = member_lines(&listed).into_iter();
    let header = lines.next().filter(|_| lines.len() > 0);
    let mut text =
        header.map(|header| format!("   {}\n", paint.strong(&header))).unwrap_or_default();

    for (pool, members) in pools.iter().zip(&listed) {
        let title = format!("{}: {}", pool_title(pool.pool), pool.describe_members());
        text.push_str(&paragraph(&escape_untrusted(&title), "  ", "      "));
        text.extend(lines.by_ref().take(members.len()).map(|line| format!("   {line}\n")));

        let Some(databases) = pool.describe_databases() else { continue };
        if let Some(usage) = pool.describe_usage().filter(|_| members.is_empty()) {
            text.push_str(&paragraph(&format!("Filled by replicas: {usage}"), "    ", "      "));
        }
        let databases = escape_untrusted(&format!("Databases: {databases}"));
        text.push_str(&paragraph(&databases, "    ", "      "));
    }
    text
}

/// Returns the header, and then one aligned line for each member.
fn member_lines(pools: &[Vec<MemberChange<'_>>]) -> Vec<String> {
    let members = pools.iter().flatten();
    let has_zones = members.clone().any(|change| change.member.zone.is_some());

    let mut rows = vec![["MEMBER", "NODE", "ZONE", "DATA BEFORE", "DATA AFTER"].map(str::to_owned)];
    for MemberChange { member, before, after, keeps_volumes } in members {
        let [node, zone] = [&member.node, &member.zone].map(|cell| cell.as_deref().unwrap_or("-"));
        let before = before.map_or("-".to_owned(), member_data);
        let after = match after {
            Some(after) => member_data(after),
            None if *keeps_volumes => "kept on its volume".to_owned(),
            None => "removed".to_owned(),
        };
        let row = [&member.name, node, zone, &before, &after];
        rows.push(row.map(|cell| escape_untrusted(&truncate(cell, NAME_MAX))));
    }

    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    for [member, node, zone, before, after] in rows {
        let zone = has_zones.then_some(zone);
        table.add_row([member, node].into_iter().chain(zone).chain([before, after]));
    }
    table.lines().map(|line| line.trim_end().to_owned()).collect()
}
