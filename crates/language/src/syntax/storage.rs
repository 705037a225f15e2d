//! Parses `[storage.TIER]`: how volumes are provisioned and reclaimed.

use std::collections::BTreeMap;

use tsinfra_model::stack::quantity::Quantity;
use tsinfra_model::stack::{
    LocalVolume, PrepareMode, Reclaim, Recycle, Tier, TierKind, VolumeBindingMode,
};

use crate::diagnostics::quoted;
use crate::findings::ErrorLog;
use crate::keys::storage as keys;
use crate::names;
use crate::reader::{TomlTable, Value};
use crate::syntax::pod;

const LOCAL_KEYS: [&str; 7] =
    ["volumes", "nodes", "path", "per_node", "capacity", "prepare", "recycle"];
const CSI_KEYS: [&str; 5] = ["provisioner", "class", "parameters", "expandable", "binding"];
#[derive(Clone, Copy, PartialEq)]
enum StorageType {
    Local,
    Csi,
}

pub(super) fn read(name: String, value: &Value<'_>, findings: &mut ErrorLog) -> Tier {
    let mut tier = Tier {
        name,
        reclaim: Reclaim::Retain,
        kind: TierKind::Local(Vec::new()),
        prepare: None,
        recycle: Recycle::Manual,
    };
    let Some(table) = TomlTable::from_value(value, &keys::TIER, findings) else {
        return tier;
    };
    let kind = table.require("kind", "`kind = \"csi\"`", findings);
    let kinds = [("local", StorageType::Local), ("csi", StorageType::Csi)];
    let kind = kind.and_then(|kind| kind.keyword("storage kind", &kinds, findings));
    let inferred = || {
        if LOCAL_KEYS.iter().any(|key| table.has(key)) {
            StorageType::Local
        } else {
            StorageType::Csi
        }
    };
    if kind.is_none() {
        // Still read the other keys, but exclude the tier from later checks.
        findings.mark_invalid(value.path());
    }
    (tier.reclaim, tier.kind) = match kind.unwrap_or_else(inferred) {
        StorageType::Local => {
            reject_foreign_keys(&table, &CSI_KEYS, "local", "csi", findings);
            tier.prepare = read_prepare(&table, findings);
            tier.recycle = read_recycle(&table, findings);
            (local_reclaim(&table, findings), read_local(&table, findings))
        }
        StorageType::Csi => {
            reject_foreign_keys(&table, &LOCAL_KEYS, "csi", "local", findings);
            (csi_reclaim(&table, findings), read_csi(&table, findings))
        }
    };
    tier
}

/// Rejects CSI-only keys in a local storage tier, and local-only keys in a CSI storage tier.
fn reject_foreign_keys(
    table: &TomlTable<'_>,
    keys: &[&'static str],
    kind_name: &str,
    other: &str,
    findings: &mut ErrorLog,
) {
    if !findings.is_path_reachable(table.path()) {
        return;
    }
    for key in keys {
        if let Some(value) = table.get(key, findings) {
            let message = format!("`{key}` is not supported for `{kind_name}` storage");
            let help = format!("remove the key, or set `kind = \"{other}\"` on the tier");
            value.report_invalid(message, format!("only for kind `{other}`"), help, findings);
        }
    }
}

const RECLAIMS: [(&str, Reclaim); 2] = [("retain", Reclaim::Retain), ("delete", Reclaim::Delete)];

fn local_reclaim(table: &TomlTable<'_>, findings: &mut ErrorLog) -> Reclaim {
    if let Some(value) = table.get("reclaim", findings)
        && value.keyword("reclaim policy", &RECLAIMS, findings) == Some(Reclaim::Delete)
    {
        let message = "a local tier does not support `reclaim = \"delete\"`";
        let help = "no provisioner deletes directories on nodes, so a released volume would become `Failed`. Set `reclaim \
             = \"retain\"` and wipe the directory manually";
        value.report_invalid(message, "not supported for local volumes", help, findings);
    }
    Reclaim::Retain
}

const PREPARE_MODES: [(&str, PrepareMode); 2] =
    [("create", PrepareMode::Create), ("expect", PrepareMode::Expect)];

fn read_prepare(table: &TomlTable<'_>, findings: &mut ErrorLog) -> Option<PrepareMode> {
    table.get("prepare", findings)?.keyword("`prepare` mode", &PREPARE_MODES, findings)
}

const RECYCLE_MODES: [(&str, Recycle); 2] =
    [("manual", Recycle::Manual), ("scrub", Recycle::Scrub)];

fn read_recycle(table: &TomlTable<'_>, findings: &mut ErrorLog) -> Recycle {
    let value = table.get("recycle", findings);
    let recycle = value.and_then(|value| value.keyword("`recycle` mode", &RECYCLE_MODES, findings));
    recycle.unwrap_or(Recycle::Manual)
}

fn csi_reclaim(table: &TomlTable<'_>, findings: &mut ErrorLog) -> Reclaim {
    // There is no default, because tsinfra must not guess whether to delete data.
    let example = "`reclaim = \"retain\"` to keep the data when its PVC is deleted, or `reclaim = \"delete\"` to delete it";
    let value = table.require("reclaim", example, findings);
    let reclaim = value.and_then(|value| value.keyword("reclaim policy", &RECLAIMS, findings));
    reclaim.unwrap_or(Reclaim::Retain)
}

fn read_local(table: &TomlTable<'_>, findings: &mut ErrorLog) -> TierKind {
    let Some(volumes) = table.get("volumes", findings) else {
        return read_local_on_nodes(table, findings);
    };
    for key in ["nodes", "path", "per_node", "capacity"] {
        if let Some(value) = table.get(key, findings) {
            let message = format!("`{key}` cannot be used with `volumes`");
            let help = "either list each volume in `volumes`, or describe identical volumes with `nodes`, `path` and \
                 `capacity`";
            value.report_invalid(message, "conflicts with `volumes`", help, findings);
        }
    }
    let list = volumes.list(findings);
    if list.is_empty() && findings.is_valid(&as_strs(volumes.path())) {
        let help = "add entries such as `{ node = \"worker-1\", path = \"/mnt/ssd0\", capacity = \"200Gi\" }`";
        volumes.report_invalid("the tier has no volumes", "empty", help, findings);
    }
    TierKind::Local(list.iter().map(|volume| read_volume(volume, findings)).collect())
}

fn read_volume(value: &Value<'_>, findings: &mut ErrorLog) -> LocalVolume {
    let mut volume =
        LocalVolume { node: String::new(), path: String::new(), capacity: Quantity::from_bytes(0) };
    let Some(table) = TomlTable::from_value(value, &keys::VOLUME, findings) else {
        return volume;
    };
    if let Some(node) = table.require("node", "`node = \"worker-1\"`", findings) {
        let node = node.validated_text("node name", names::node, names::SUBDOMAIN_HELP, findings);
        volume.node = node.unwrap_or_default();
    }
    if let Some(path) = table.require("path", "`path = \"/mnt/ssd0\"`", findings) {
        volume.path = read_path(&path, findings).unwrap_or_default();
        if volume.path.contains(['{', '}']) {
            let help = "use a literal path. `{index}` works only in a tier that uses `nodes` and `per_node`";
            path.report_invalid(
                "a path in `volumes` must not contain placeholders",
                "not expanded",
                help,
                findings,
            );
        }
    }
    if let Some(capacity) = table.require("capacity", "`capacity = \"200Gi\"`", findings)
        && let Some(capacity) = capacity.bytes("200Gi", findings)
    {
        volume.capacity = capacity;
    }
    volume
}

/// Reads `paths`, the directories that may contain local volumes.
pub(super) fn read_paths(value: &Value<'_>, findings: &mut ErrorLog) -> Vec<String> {
    let list = value.list(findings);
    if list.is_empty() && findings.is_valid(&as_strs(value.path())) {
        let help = "list directories, such as `[\"/mnt/disks\"]`, or remove `paths` to allow any directory";
        value.report_invalid(
            "`paths` is empty, so no directory is allowed for local volumes",
            "empty",
            help,
            findings,
        );
    }
    list.iter().filter_map(|path| read_path(path, findings)).collect()
}

/// Reads a directory on a node, and strips any trailing `/`.
pub(super) fn read_path(value: &Value<'_>, findings: &mut ErrorLog) -> Option<String> {
    let path = value.validated_text("volume directory", validate_directory, PATH_HELP, findings)?;
    Some(path.trim_end_matches('/').to_owned())
}

fn validate_directory(path: &str) -> Result<(), String> {
    names::printable(path)?;
    if !path.starts_with('/') {
        return Err("must be an absolute path that starts with `/`".to_owned());
    }
    if path.trim_end_matches('/').is_empty() {
        return Err("must not be the node's root directory".to_owned());
    }
    let parts: Vec<&str> = path.trim_end_matches('/').split('/').skip(1).collect();
    if parts.iter().any(|part| matches!(*part, ".." | "." | "")) {
        return Err("must not contain an empty, `.` or `..` component".to_owned());
    }
    names::check_length(path, PATH_MAX)
}

const PATH_HELP: &str = "use a directory on the node, such as `/mnt/ssd0`";

/// The maximum length of a volume's directory path. Linux accepts paths of this length.
const PATH_MAX: usize = 1024;

fn read_local_on_nodes(table: &TomlTable<'_>, findings: &mut ErrorLog) -> TierKind {
    let example =
        "`volumes = [{ node = \"worker-1\", path = \"/mnt/ssd0\", capacity = \"200Gi\" }]`";
    if !["nodes", "path", "per_node", "capacity"].iter().any(|key| table.has(key)) {
        let _ = table.require("volumes", example, findings);
        return TierKind::Local(Vec::new());
    }
    let mut labels = BTreeMap::new();
    if let Some(nodes) = table.require("nodes", "`nodes = { disktype = \"ssd\" }`", findings) {
        labels = pod::read_labels(&nodes, findings);
        if labels.is_empty() && findings.is_valid(&as_strs(nodes.path())) {
            let help = "select nodes by label, such as `nodes = { disktype = \"ssd\" }`";
            nodes.report_invalid(
                "the tier's `nodes` selector is empty",
                "every node would match",
                help,
                findings,
            );
        }
    }
    let per_node = table.get("per_node", findings).and_then(|value| {
        value.number(
            1..=keys::PER_NODE_MAX,
            "set `per_node` to the number of volume directories on each node",
            findings,
        )
    });
    let per_node = per_node.unwrap_or(1).unsigned_abs() as u32;
    let mut path = String::new();
    if let Some(value) = table.require("path", "`path = \"/mnt/disks/{index}\"`", findings) {
        path = read_path(&value, findings).unwrap_or_default();
        check_pattern(&value, &path, per_node, findings);
    }
    let capacity = table.require("capacity", "`capacity = \"200Gi\"`", findings);
    let capacity = capacity.and_then(|value| value.bytes("200Gi", findings));
    let capacity = capacity.unwrap_or(Quantity::from_bytes(0));
    TierKind::LocalOnNodes { labels, path, per_node, capacity }
}

/// Checks that a volume path contains `{index}` if `per_node` is above 1, and contains no other placeholder.
fn check_pattern(value: &Value<'_>, path: &str, per_node: u32, findings: &mut ErrorLog) {
    if path.replace("{index}", "").contains(['{', '}']) {
        let message =
            format!("{} contains an unknown placeholder or an unmatched brace", quoted(path));
        value.report_invalid(
            message,
            "only `{index}` is expanded",
            "use a path such as `/mnt/disks/{index}`",
            findings,
        );
    } else if !path.is_empty() && per_node > 1 && !path.contains("{index}") {
        let message = format!("{per_node} volumes on each node would share one directory");
        let help = "add `{index}` to the path. `{index}` expands to 0, 1, ... for each of the `per_node` volumes";
        value.report_invalid(message, "missing `{index}`", help, findings);
    }
}

const BINDINGS: [(&str, VolumeBindingMode); 2] = [
    ("wait-for-first-consumer", VolumeBindingMode::WaitForFirstConsumer),
    ("immediate", VolumeBindingMode::Immediate),
];

fn read_csi(table: &TomlTable<'_>, findings: &mut ErrorLog) -> TierKind {
    let Some(class) = table.get("class", findings) else {
        let example = "`provisioner = \"ebs.csi.aws.com\"`, or `class` with the name of an existing StorageClass";
        let provisioner = table.require("provisioner", example, findings);
        let provisioner = provisioner.and_then(|value| {
            value.validated_text(
                "CSI driver name",
                names::provisioner,
                names::SUBDOMAIN_HELP,
                findings,
            )
        });
        let parameters = table.get("parameters", findings).map(|value| value.string_map(findings));
        let expandable =
            table.get("expandable", findings).and_then(|value| value.boolean(findings));
        let binding = table.get("binding", findings);
        let binding =
            binding.and_then(|value| value.keyword("volume binding mode", &BINDINGS, findings));
        return TierKind::Csi {
            provisioner: provisioner.unwrap_or_default(),
            parameters: parameters.unwrap_or_default(),
            expandable: expandable.unwrap_or(false),
            binding: binding.unwrap_or(VolumeBindingMode::WaitForFirstConsumer),
        };
    };
    for key in ["provisioner", "parameters", "expandable", "binding"] {
        if let Some(value) = table.get(key, findings) {
            let message = format!("`{key}` cannot be used with `class`");
            let help = "tsinfra does not modify an existing StorageClass. Remove the key that conflicts with `class`, \
                or remove `class` to create a new StorageClass";
            value.report_invalid(message, "conflicts with `class`", help, findings);
        }
    }
    let class = class.validated_text(
        "StorageClass name",
        // An empty name selects the volumes that have no StorageClass.
        |name| if name.is_empty() { Ok(()) } else { names::subdomain(name) },
        names::SUBDOMAIN_HELP,
        findings,
    );
    TierKind::CsiClass { class: class.unwrap_or_default() }
}

fn as_strs(path: &[String]) -> Vec<&str> {
    path.iter().map(String::as_str).collect()
}
