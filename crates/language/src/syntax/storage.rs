//! Parses `[storage.TIER]`: how volumes are provisioned and reclaimed.

use std::collections::BTreeMap;

use tsinfra_model::stack::quantity::Quantity;
use tsinfra_model::stack::{LocalVolume, Reclaim, Recycle, Tier, TierKind, VolumeBindingMode};

use super::labels;
use super::object_patch::{self, PatchedObject};
use crate::diagnostics::quoted;
use crate::keys::storage::{BINDINGS, PREPARE_MODES, RECLAIMS, RECYCLE_MODES};
use crate::names::{self, CLASS_NAME, SUBDOMAIN, TextError, TextFormat};
use crate::reader::{TomlTable, Value};

const LOCAL_KEYS: [&str; 7] =
    ["volumes", "nodes", "path", "per_node", "capacity", "prepare", "recycle"];
/// The keys of a local tier that selects its nodes by label.
const SELECTOR_KEYS: [&str; 4] = ["nodes", "path", "per_node", "capacity"];
const CSI_KEYS: [&str; 5] = ["provisioner", "class", "parameters", "expandable", "binding"];

pub(super) fn read(name: String, value: &Value<'_>) -> Tier {
    let mut tier = Tier {
        name,
        reclaim: Reclaim::Retain,
        kind: TierKind::Local(Vec::new()),
        prepare: None,
        recycle: Recycle::Manual,
        patch: Default::default(),
    };
    let Some(table) = value.table() else { return tier };
    let kind = table.read("kind", |kind| kind.word("storage kind"));
    if kind.is_none() {
        // Still read the other keys, but exclude the tier from later checks.
        value.findings().mark_invalid(value.path());
    }
    let has_local_key = || LOCAL_KEYS.iter().any(|key| table.has(key));
    if kind.map_or_else(has_local_key, |kind| kind == "local") {
        reject_foreign_keys(&table, &CSI_KEYS, "local", "csi");
        tier.prepare = table.keyword("prepare", "`prepare` mode", &PREPARE_MODES);
        tier.recycle =
            table.keyword("recycle", "`recycle` mode", &RECYCLE_MODES).unwrap_or(tier.recycle);
        table.read("reclaim", check_local_reclaim);
        tier.kind = read_local(&table);
        tier.patch = object_patch::read(&table, PatchedObject::LocalClass);
    } else {
        reject_foreign_keys(&table, &LOCAL_KEYS, "csi", "local");
        let reclaim = table.require("reclaim").as_ref().and_then(read_reclaim);
        tier.reclaim = reclaim.unwrap_or(tier.reclaim);
        tier.kind = read_csi(&table);
        if !table.has("class") {
            tier.patch = object_patch::read(&table, PatchedObject::CsiClass);
        }
    }
    tier
}

/// Rejects CSI-only keys in a local storage tier, and local-only keys in a CSI storage tier.
fn reject_foreign_keys(table: &TomlTable<'_>, keys: &[&'static str], kind_name: &str, other: &str) {
    if !table.is_reachable() {
        return;
    }
    for key in keys {
        if let Some(value) = table.get(key) {
            let message = format!("`{key}` is not supported for `{kind_name}` storage");
            let help = format!("remove the key, or set `kind = \"{other}\"` on the tier");
            value.report_invalid(message, format!("only for kind `{other}`"), help);
        }
    }
}

fn read_reclaim(value: &Value<'_>) -> Option<Reclaim> {
    value.keyword("reclaim policy", &RECLAIMS)
}

fn check_local_reclaim(value: &Value<'_>) {
    if read_reclaim(value) == Some(Reclaim::Delete) {
        let message = "a local tier does not support `reclaim = \"delete\"`";
        let help = "no provisioner deletes directories on nodes, so a released volume would \
                    become `Failed`. Set `reclaim = \"retain\"` and wipe the directory manually";
        value.report_invalid(message, "not supported for local volumes", help);
    }
}

fn read_local(table: &TomlTable<'_>) -> TierKind {
    let Some(volumes) = table.get("volumes") else {
        return read_local_on_nodes(table);
    };
    for key in SELECTOR_KEYS {
        if let Some(value) = table.get(key) {
            let message = format!("`{key}` cannot be used with `volumes`");
            let help = "either list each volume in `volumes`, or describe identical volumes with \
                        `nodes`, `path` and `capacity`";
            value.report_invalid(message, "conflicts with `volumes`", help);
        }
    }
    let list = volumes.list();
    if list.is_empty() && volumes.is_valid() {
        let help = "add entries such as `{ node = \"worker-1\", path = \"/mnt/ssd0\", capacity = \
                    \"200Gi\" }`";
        volumes.report_invalid("the tier has no volumes", "empty", help);
    }
    TierKind::Local(list.iter().map(read_volume).collect())
}

fn read_volume(value: &Value<'_>) -> LocalVolume {
    let table = value.table_or_empty();
    let node = table.text("node", "node name", TextFormat { check: names::node, ..SUBDOMAIN });
    let path = table.read("path", read_path).unwrap_or_default();
    if let Some(value) = table.get("path").filter(|_| path.contains(['{', '}'])) {
        let message = "a path in `volumes` must not contain placeholders";
        let help =
            "use a literal path. `{index}` works only in a tier that uses `nodes` and `per_node`";
        value.report_invalid(message, "not expanded", help);
    }
    LocalVolume { node: node.unwrap_or_default(), path, capacity: read_capacity(&table) }
}

fn read_capacity(table: &TomlTable<'_>) -> Quantity {
    table.require("capacity").and_then(|value| value.quantity()).unwrap_or(Quantity::from_bytes(0))
}

/// Reads `paths`, the directories that may contain local volumes.
pub(super) fn read_paths(value: &Value<'_>) -> Vec<String> {
    let list = value.list();
    if list.is_empty() && value.is_valid() {
        let help = "list directories, such as `[\"/mnt/disks\"]`, or remove `paths` to allow any \
                    directory";
        value.report_invalid(
            "`paths` is empty, so no directory is allowed for local volumes",
            "empty",
            help,
        );
    }
    list.iter().filter_map(read_path).collect()
}

/// Reads a directory on a node, and strips any trailing `/`.
pub(super) fn read_path(value: &Value<'_>) -> Option<String> {
    let path = value.validated_text("volume directory", DIRECTORY)?;
    Some(path.trim_end_matches('/').to_owned())
}

fn validate_directory(path: &str) -> Result<(), TextError> {
    names::printable(path)?;
    if !path.starts_with('/') {
        return Err(TextError::Malformed("must be an absolute path that starts with `/`"));
    }
    if path.trim_end_matches('/').is_empty() {
        return Err(TextError::Malformed("must not be the node's root directory"));
    }
    let parts: Vec<&str> = path.trim_end_matches('/').split('/').skip(1).collect();
    if parts.iter().any(|part| matches!(*part, ".." | "." | "")) {
        return Err(TextError::Malformed("must not contain an empty, `.` or `..` component"));
    }
    names::check_length(path, PATH_MAX)
}

const DIRECTORY: TextFormat<'_> = TextFormat {
    check: validate_directory,
    help: "use a directory on the node, such as `/mnt/ssd0`",
};

/// The maximum length of a volume's directory path. Linux accepts paths of this length.
const PATH_MAX: usize = 1024;

fn read_local_on_nodes(table: &TomlTable<'_>) -> TierKind {
    if !SELECTOR_KEYS.iter().any(|key| table.has(key)) {
        table.require("volumes");
        return TierKind::Local(Vec::new());
    }
    let mut labels = BTreeMap::new();
    if let Some(nodes) = table.require("nodes") {
        labels = labels::read_labels(&nodes);
        if labels.is_empty() && nodes.is_valid() {
            let message = "the tier's `nodes` selector is empty";
            let help = "select nodes by label, such as `nodes = { disktype = \"ssd\" }`";
            nodes.report_invalid(message, "every node would match", help);
        }
    }
    let help = "set `per_node` to the number of volume directories on each node";
    let per_node = table.read("per_node", |value| value.number(help)).unwrap_or(1);
    let mut path = String::new();
    if let Some(value) = table.require("path") {
        path = read_path(&value).unwrap_or_default();
        check_pattern(&value, &path, per_node);
    }
    TierKind::LocalOnNodes { labels, path, per_node, capacity: read_capacity(table) }
}

/// Checks that a volume path contains `{index}` if `per_node` is above 1, and contains no other
/// placeholder.
fn check_pattern(value: &Value<'_>, path: &str, per_node: u32) {
    if path.replace("{index}", "").contains(['{', '}']) {
        let message =
            format!("{} contains an unknown placeholder or an unmatched brace", quoted(path));
        value.report_invalid(
            message,
            "only `{index}` is expanded",
            "use a path such as `/mnt/disks/{index}`",
        );
    } else if !path.is_empty() && per_node > 1 && !path.contains("{index}") {
        let message = format!("{per_node} volumes on each node would share one directory");
        let help = "add `{index}` to the path. `{index}` expands to 0, 1, ... for each of the \
                    `per_node` volumes";
        value.report_invalid(message, "missing `{index}`", help);
    }
}

fn read_csi(table: &TomlTable<'_>) -> TierKind {
    let Some(class) = table.get("class") else {
        let format = TextFormat { check: names::provisioner, ..SUBDOMAIN };
        let provisioner = table.require("provisioner");
        let provisioner =
            provisioner.and_then(|name| name.validated_text("CSI driver name", format));
        return TierKind::Csi {
            provisioner: provisioner.unwrap_or_default(),
            parameters: table.read("parameters", Value::string_map),
            expandable: table.flag("expandable"),
            binding: table
                .keyword("binding", "volume binding mode", &BINDINGS)
                .unwrap_or(VolumeBindingMode::WaitForFirstConsumer),
        };
    };
    for key in ["provisioner", "parameters", "expandable", "binding", "patch"] {
        if let Some(value) = table.get(key) {
            let message = format!("`{key}` cannot be used with `class`");
            let help = "tsinfra does not modify an existing StorageClass. Remove the key that \
                        conflicts with `class`, or remove `class` to create a new StorageClass";
            value.report_invalid(message, "conflicts with `class`", help);
        }
    }
    let class = class.validated_text("StorageClass name", CLASS_NAME);
    TierKind::CsiClass { class: class.unwrap_or_default() }
}
