//! Checks that tiers are declared, that directories do not overlap, and that there are enough
//! volumes of sufficient size.

use std::collections::BTreeMap;
use std::ops::Range;

use db_engine::cluster::VolumeContent;
use tsinfra_model::stack::nearest::nearest;
use tsinfra_model::stack::quantity::Quantity;
use tsinfra_model::stack::{
    Cluster, LocalVolume, Pool, PrepareMode, Recycle, Stack, Storage, TierKind, is_within,
};

use crate::diagnostics::{StackError, quoted};
use crate::findings::ErrorLog;

/// Checks that storage tiers do not overlap, and that each pool's tier is declared and has enough
/// large volumes.
pub(super) fn check(stack: &Stack, findings: &ErrorLog) {
    let uses = uses_by_tier(stack, findings);
    check_tiers_declared(stack, findings);
    check_directory_overlap(stack, findings);
    check_pattern_overlap(stack, findings);
    check_allowed_paths(stack, findings);
    check_paths_required(stack, findings);
    for (name, tier) in &stack.storage {
        let uses = uses.get(name.as_str()).map_or(&[][..], Vec::as_slice);
        match &tier.kind {
            TierKind::Local(volumes) if findings.is_valid(&["storage", name, "volumes"]) => {
                check_volume_count(uses, name, volumes, findings);
            }
            TierKind::LocalOnNodes { capacity, .. }
                if findings.is_valid(&["storage", name, "capacity"]) =>
            {
                check_capacity(uses, name, *capacity, findings);
            }
            _ => {}
        }
    }
}

/// A pool's request for one volume per pod from a storage tier.
pub(super) struct TierUse<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) pool: &'a Pool,
    pub(super) content: VolumeContent,
    pub(super) storage: &'a Storage,
}

impl<'a> TierUse<'a> {
    /// Returns the volume requests of all pools in the stack: one for each pool's data, and one for
    /// each extra volume.
    pub(super) fn all(stack: &'a Stack) -> impl Iterator<Item = Self> {
        let pools = stack
            .clusters
            .values()
            .flat_map(|cluster| cluster.pools.values().map(move |pool| (cluster, pool)));
        pools.flat_map(|(cluster, pool)| {
            let volumes = pool.storage();
            volumes.map(move |(content, storage)| Self { cluster, pool, content, storage })
        })
    }

    pub(super) fn pool_key_path(&self, key: &'a str) -> Vec<&'a str> {
        vec!["cluster", &self.cluster.name, "pool", &self.pool.name, key]
    }

    pub(super) fn volume_path(&self) -> Vec<&'a str> {
        let mut path = self.pool_key_path("storage");
        path.extend(self.content.table_key());
        path
    }

    pub(super) fn volume_key_path(&self, key: &'a str) -> Vec<&'a str> {
        let mut path = self.volume_path();
        path.push(key);
        path
    }

    pub(super) fn data_volume(&self) -> Self {
        Self { content: VolumeContent::Data, storage: &self.pool.data, ..*self }
    }

    fn size(&self) -> Quantity {
        self.storage.size
    }

    fn nodes(&self) -> usize {
        self.pool.nodes as usize
    }
}

/// Groups the pools' volume requests by storage tier. Skips pools with an invalid `storage` or
/// `nodes`.
fn uses_by_tier<'a>(stack: &'a Stack, findings: &ErrorLog) -> BTreeMap<&'a str, Vec<TierUse<'a>>> {
    let mut uses: BTreeMap<&str, Vec<TierUse<'_>>> = BTreeMap::new();
    for tier_use in TierUse::all(stack) {
        if findings.is_valid(&tier_use.pool_key_path("storage"))
            && findings.is_valid(&tier_use.pool_key_path("nodes"))
        {
            uses.entry(&tier_use.storage.tier).or_default().push(tier_use);
        }
    }
    uses
}

fn check_tiers_declared(stack: &Stack, findings: &ErrorLog) {
    if !findings.is_reachable(&["storage"]) {
        return;
    }
    let names: Vec<&str> = stack.storage.keys().take(NAMES_MAX).map(String::as_str).collect();
    let known = match names.as_slice() {
        [] => "The stack declares no tiers".to_owned(),
        names => {
            let list: Vec<String> = names.iter().map(|tier| quoted(tier)).collect();
            let more = if stack.storage.len() > names.len() { " and more" } else { "" };
            format!("The stack declares {}{more}", list.join(", "))
        }
    };
    for tier_use in TierUse::all(stack) {
        let (tier, path) = (&tier_use.storage.tier, tier_use.volume_key_path("tier"));
        if stack.storage.contains_key(tier) || !findings.is_valid(&path) {
            continue;
        }
        let help = match nearest(tier, names.iter().copied()) {
            Some(suggestion) => format!("did you mean `{suggestion}`?"),
            None => format!("declare it as {}.", quoted(&format!("[storage.{tier}]"))),
        };
        let error = StackError::new(format!("storage tier {} is not declared", quoted(tier)))
            .label(findings.value_span(&path), "used here")
            .help(format!("{help} {known}"));
        findings.report_conflict(error);
    }
}

/// The maximum number of tier names that a message lists.
const NAMES_MAX: usize = 20;

/// Checks that no two volumes on a node have the same or nested directories.
fn check_directory_overlap(stack: &Stack, findings: &ErrorLog) {
    let mut seen: BTreeMap<&str, Vec<VolumeEntry<'_>>> = BTreeMap::new();
    for (name, tier) in &stack.storage {
        let TierKind::Local(volumes) = &tier.kind else {
            continue;
        };
        for (index, volume) in volumes.iter().enumerate() {
            if !findings.is_valid(&["storage", name, "volumes", &index.to_string()]) {
                continue;
            }
            let current = VolumeEntry { path: &volume.path, tier: name, index };
            let on_node = seen.entry(&volume.node).or_default();
            match on_node.iter().find(|earlier| earlier.overlaps(&current)) {
                Some(earlier) => report_overlap(earlier, &current, &volume.node, findings),
                None => on_node.push(current),
            }
        }
    }
}

/// A local volume, identified by its tier and its index in the tier's list.
struct VolumeEntry<'a> {
    path: &'a str,
    tier: &'a str,
    index: usize,
}

impl VolumeEntry<'_> {
    fn overlaps(&self, other: &Self) -> bool {
        is_within(self.path, other.path) || is_within(other.path, self.path)
    }
}

fn report_overlap(
    earlier: &VolumeEntry<'_>,
    current: &VolumeEntry<'_>,
    node: &str,
    findings: &ErrorLog,
) {
    let entry_span = |one: &VolumeEntry<'_>| volume_span(one.tier, one.index, findings);
    let (path, node) = (quoted(current.path), quoted(node));
    let error = if current.path == earlier.path {
        StackError::new(format!("{path} on node {node} is declared twice"))
            .label(entry_span(current), "declared again here")
            .label(entry_span(earlier), "first declared here")
            .help(
                "two members would write to the same directory. Give each volume its own directory",
            )
    } else {
        let other = quoted(earlier.path);
        StackError::new(format!("{path} and {other} on node {node} overlap"))
            .label(entry_span(current), "this directory")
            .label(entry_span(earlier), "overlaps this directory")
            .help(
                "one member would write inside another member's directory. Use directories that \
                 are not nested",
            )
    };
    findings.report_conflict(error);
}

/// Checks that no two tiers use the same path on the same nodes, which would assign each directory
/// twice.
fn check_pattern_overlap(stack: &Stack, findings: &ErrorLog) {
    let mut seen = BTreeMap::new();
    for (name, tier) in &stack.storage {
        let TierKind::LocalOnNodes { labels, path, .. } = &tier.kind else {
            continue;
        };
        if !findings.is_valid(&["storage", name]) {
            continue;
        }
        if let Some(first) = seen.insert((labels, path), name) {
            let path_span = |tier: &str| findings.value_span(&["storage", tier, "path"]);
            let message = format!("tiers `{first}` and `{name}` use the same directories");
            let error = StackError::new(message)
                .label(path_span(name), "declared again here")
                .label(path_span(first), "first declared here")
                .help(
                    "two members would write to the same directory. Give each tier its own \
                     directories",
                );
            findings.report_conflict(error);
        }
    }
}

/// Checks that every local volume is inside one of the stack's allowed `paths`, if that key is set.
fn check_allowed_paths(stack: &Stack, findings: &ErrorLog) {
    if stack.paths.is_empty() || !findings.is_valid(&["stack", "paths"]) {
        return;
    }
    for (name, tier) in &stack.storage {
        match &tier.kind {
            TierKind::Local(volumes) => {
                for (index, volume) in volumes.iter().enumerate() {
                    let index = index.to_string();
                    let key_path = ["storage", name, "volumes", &index, "path"];
                    check_path_allowed(stack, &volume.path, &key_path, findings);
                }
            }
            TierKind::LocalOnNodes { path, .. } => {
                check_path_allowed(stack, path, &["storage", name, "path"], findings);
            }
            TierKind::Csi { .. } | TierKind::CsiClass { .. } => {}
        }
    }
}

/// Requires `paths` if a tier creates or wipes directories. Otherwise a typo could create or wipe
/// any directory, as root.
fn check_paths_required(stack: &Stack, findings: &ErrorLog) {
    if !stack.paths.is_empty() || !findings.is_valid(&["stack", "paths"]) {
        return;
    }
    for (name, tier) in &stack.storage {
        let creates = (
            "prepare",
            "creates",
            "prepare = \"expect\"",
            tier.prepare == Some(PrepareMode::Create),
        );
        let wipes = ("recycle", "wipes", "recycle = \"manual\"", tier.recycle == Recycle::Scrub);
        for (key, verb, instead, is_enabled) in [creates, wipes] {
            let key_path = ["storage", name, key];
            if !is_enabled || !findings.is_valid(&key_path) {
                continue;
            }
            let name = quoted(name);
            let error = StackError::new(format!(
                "tier {name} {verb} directories on nodes, but the stack does not restrict them \
                 with `paths`"
            ))
            .label(findings.value_span(&key_path), format!("{verb} directories"))
            .help(format!(
                "list the allowed parent directories in `[stack]`, such as `paths = \
                 [\"/mnt/disks\"]`, or set `{instead}`, which does not modify directories"
            ));
            findings.report_conflict(error);
        }
    }
}

fn check_path_allowed(stack: &Stack, path: &str, key_path: &[&str], findings: &ErrorLog) {
    if !findings.is_valid(key_path) || stack.paths.iter().any(|outer| is_within(outer, path)) {
        return;
    }
    let message = format!("{} is outside the directories that `paths` allows", quoted(path));
    let error = StackError::new(message)
        .label(findings.value_span(key_path), "not allowed")
        .label(findings.value_span(&["stack", "paths"]), "allowed directories")
        .help(
            "choose a directory inside one of the `paths` entries, or add this directory to \
             `paths`",
        );
    findings.report_conflict(error);
}

fn volume_span(tier: &str, index: usize, findings: &ErrorLog) -> Range<usize> {
    findings.value_span(&["storage", tier, "volumes", &index.to_string()])
}

fn check_volume_count(
    uses: &[TierUse<'_>],
    tier: &str,
    volumes: &[LocalVolume],
    findings: &ErrorLog,
) {
    let requested: usize = uses.iter().map(TierUse::nodes).sum();
    if requested > volumes.len() {
        report_too_few(tier, volumes.len(), requested, uses, findings);
        return;
    }
    // Start with the largest size. Each size needs enough volumes that are at least that large.
    let mut sizes: Vec<Quantity> = uses.iter().map(TierUse::size).collect();
    sizes.sort_unstable();
    sizes.dedup();
    for size in sizes.into_iter().rev() {
        let fitting = volumes.iter().filter(|volume| volume.capacity >= size).count();
        let requesting: usize =
            uses.iter().filter(|tier_use| tier_use.size() >= size).map(TierUse::nodes).sum();
        if requesting <= fitting {
            continue;
        }
        let Some(tier_use) = uses.iter().find(|tier_use| tier_use.size() == size) else { continue };
        let tier_name = quoted(tier);
        let message = format!(
            "{} {size} or more, but tier {tier_name} has {} that large",
            count(requesting, "member requests", "members request"),
            if fitting == 0 { "no volume".to_owned() } else { count(fitting, "volume", "volumes") },
        );
        let error = StackError::new(message)
            .label(findings.value_span(&tier_use.volume_key_path("size")), "requested here")
            .label(findings.value_span(&["storage", tier, "volumes"]), "volumes declared here")
            .help("reduce `size`, or declare larger volumes");
        findings.report_conflict(error);
        return;
    }
}

fn report_too_few(
    tier: &str,
    volumes: usize,
    requested: usize,
    uses: &[TierUse<'_>],
    findings: &ErrorLog,
) {
    let available = count(volumes, "volume", "volumes");
    let has_separate_volumes = uses.iter().any(|tier_use| tier_use.content != VolumeContent::Data);
    let (message, help) = if has_separate_volumes {
        (
            format!(
                "tier {} has only {available}, but the members that use it need {requested}",
                quoted(tier)
            ),
            if uses.iter().any(|tier_use| tier_use.content.is_extra_data()) {
                "each member needs all of its `data_volumes` on one node. Declare more volumes, or \
                 reduce `nodes`"
            } else if uses.iter().any(|tier_use| tier_use.content == VolumeContent::Logs) {
                "a member's logs need their own volume. Declare more volumes, or reduce `nodes`"
            } else {
                "a member's data and its write-ahead log each need their own volume. Declare more \
                 volumes, or reduce `nodes`"
            },
        )
    } else {
        (
            format!(
                "tier {} has only {available} for {}",
                quoted(tier),
                count(requested, "member", "members")
            ),
            "each member needs its own volume. Declare more volumes, or reduce `nodes`",
        )
    };
    let mut error = StackError::new(message);
    for tier_use in uses.iter().take(LABELS_MAX) {
        let members = count(tier_use.nodes(), "member", "members");
        error = match tier_use.content {
            VolumeContent::Data => {
                error.label(findings.value_span(&tier_use.pool_key_path("nodes")), members)
            }
            VolumeContent::ExtraData(2) => {
                let span = findings.value_span(&tier_use.volume_key_path("data_volumes"));
                error.label(span, "volumes for each member")
            }
            VolumeContent::ExtraData(_) => error,
            other => {
                let span = findings.value_span(&tier_use.volume_key_path("tier"));
                error.label(span, format!("{} for {members}", other.title()))
            }
        };
    }
    let volumes_span = findings.value_span(&["storage", tier, "volumes"]);
    findings.report_conflict(error.label(volumes_span, available).help(help));
}

/// The most pools that a "too few volumes" error points at. The totals in the error message still
/// count all pools.
const LABELS_MAX: usize = 4;

fn check_capacity(uses: &[TierUse<'_>], tier: &str, capacity: Quantity, findings: &ErrorLog) {
    for tier_use in uses {
        if tier_use.size() > capacity && !tier_use.content.is_extra_data() {
            let name = quoted(tier);
            let message = format!(
                "the volumes of tier {name} are {capacity} each, but the pool requests {}",
                tier_use.size()
            );
            let error = StackError::new(message)
                .label(findings.value_span(&tier_use.volume_key_path("size")), "requested here")
                .label(findings.value_span(&["storage", tier, "capacity"]), "declared here")
                .help("reduce `size`, or declare larger volumes");
            findings.report_conflict(error);
        }
    }
}

fn count(number: usize, one: &str, many: &str) -> String {
    if number == 1 { format!("1 {one}") } else { format!("{number} {many}") }
}
