//! Parses `[cluster.NAME.pool.POOL]`: a group of identical members.

mod resources;

use std::collections::BTreeMap;

use db_engine::cluster::{EngineKind, Role, ScaleOut, VolumeContent};
use db_engine::drivers::driver;
use tsinfra_model::stack::quantity::Quantity;
use tsinfra_model::stack::{PodOptions, Pool, Storage};

use crate::findings::ErrorLog;
use crate::keys::pool as keys;
use crate::reader::{TomlTable, Value};
use crate::syntax::{pod, settings};

/// The shortest allowed termination grace period, in seconds. A database pod killed sooner may not have flushed its data.
const GRACE_SECONDS_MIN: u64 = 120;

/// The default readiness timeout, long enough for a first start that includes an image pull.
const READY_SECONDS: u64 = 15 * 60;

const GIB: u64 = 1024 * 1024 * 1024;

pub(super) fn read(
    name: String,
    value: &Value<'_>,
    engine: EngineKind,
    cluster_pod: &PodOptions,
    findings: &mut ErrorLog,
) -> Pool {
    let mut pool = placeholder(name, cluster_pod);
    let Some(table) = TomlTable::from_value(value, &keys::POOL, findings) else {
        return pool;
    };
    let roles = Role::ALL.map(|role| (role.as_str(), role));
    let role = table.require("role", "`role = \"mixed\"`", findings);
    let title = |role| {
        let known = driver(engine).info().roles.iter().find(|known| known.role == role);
        known.map(|known| known.describe())
    };
    if let Some(role) =
        role.and_then(|value| value.keyword_described("role", &roles, title, findings))
    {
        pool.role = role;
    }
    if let Some(nodes) = table.require("nodes", "`nodes = 3`", findings) {
        record_source(&mut pool, "nodes", &nodes, findings);
        let help = "set `nodes` to the number of members in the pool";
        let nodes = nodes.number(1..=i64::from(keys::NODES_MAX), help, findings);
        pool.nodes = nodes.unwrap_or(1).unsigned_abs() as u32;
    }
    read_storage(&table, &mut pool, findings);
    read_resources(&table, &mut pool, findings);
    let choices = ScaleOut::ALL.map(|choice| (choice.as_str(), choice));
    if let Some(value) = table.get("scale_out", findings) {
        let choice = value.keyword("scale-out mode", &choices, findings);
        pool.scale_out = choice.unwrap_or_default();
    }
    if let Some(settings) = table.get("settings", findings) {
        (pool.settings, pool.secret_settings) = settings::read(&settings, findings);
    }
    if let Some(value) = table.get("pod", findings) {
        pool.pod = pod::merge(cluster_pod, pod::read(&value, findings));
    }
    read_timeouts(&table, &mut pool, findings);
    pool.inherited =
        table.get("inherited", findings).and_then(|it| super::inherited::read_pool(&it, findings));
    pool
}

/// Returns a pool with default values, and placeholders for the required keys.
fn placeholder(name: String, cluster_pod: &PodOptions) -> Pool {
    Pool {
        name,
        role: Role::Mixed,
        nodes: 1,
        data: placeholder_storage(),
        separate_volumes: BTreeMap::new(),
        cpu: Quantity::from_bytes(0),
        memory: Quantity::from_bytes(0),
        ephemeral_storage: None,
        bounds: Default::default(),
        scale_out: ScaleOut::None,
        settings: BTreeMap::new(),
        secret_settings: BTreeMap::new(),
        pod: cluster_pod.clone(),
        defaulted: ["nodes", "cpu", "memory"].map(str::to_owned).into(),
        grace_seconds: GRACE_SECONDS_MIN as i64,
        ready_within_seconds: READY_SECONDS,
        inherited: None,
    }
}

/// Records that the user set a pool's `key` explicitly, unless the value only comes from an input's default.
fn record_source(pool: &mut Pool, key: &str, value: &Value<'_>, findings: &ErrorLog) {
    if !findings.is_default(&value.span()) {
        pool.defaulted.remove(key);
    }
}

fn read_storage(table: &TomlTable<'_>, pool: &mut Pool, findings: &mut ErrorLog) {
    let example = "`storage = { tier = \"ssd\", size = \"100Gi\" }`";
    let storage = table.require("storage", example, findings);
    let Some(storage) =
        storage.and_then(|value| TomlTable::from_value(&value, &keys::STORAGE, findings))
    else {
        return;
    };
    pool.data = read_volume(&storage, findings);
    for content in VolumeContent::SEPARABLE {
        let separate = storage.get(content.as_str(), findings);
        if let Some(separate) =
            separate.and_then(|value| TomlTable::from_value(&value, &keys::VOLUME, findings))
        {
            pool.separate_volumes.insert(content, read_volume(&separate, findings));
        }
    }
}

fn placeholder_storage() -> Storage {
    Storage { tier: String::new(), size: Quantity::from_bytes(0), max_size: None }
}

fn read_volume(table: &TomlTable<'_>, findings: &mut ErrorLog) -> Storage {
    let mut storage = placeholder_storage();
    let tier = table.require("tier", "`tier = \"ssd\"`", findings);
    storage.tier = tier.and_then(|tier| tier.text(findings)).unwrap_or_default();
    let size = table.require("size", "`size = \"100Gi\"`", findings);
    if let Some(size) = size.and_then(|size| size.bytes("100Gi", findings)) {
        storage.size = size;
    }
    storage.max_size = table.get("max_size", findings).and_then(|it| it.bytes("1Ti", findings));
    storage
}

/// Reads `resources`. Control members hold only metadata, so they have smaller defaults.
fn read_resources(table: &TomlTable<'_>, pool: &mut Pool, findings: &mut ErrorLog) {
    let (cpu, memory) = if pool.role == Role::Control { (1, 2 * GIB) } else { (2, 4 * GIB) };
    pool.cpu = Quantity::from_bytes(cpu);
    pool.memory = Quantity::from_bytes(memory);
    let table = table.get("resources", findings);
    let Some(table) =
        table.and_then(|value| TomlTable::from_value(&value, &keys::RESOURCES, findings))
    else {
        return;
    };
    for key in ["cpu", "memory"] {
        if let Some(value) = table.get(key, findings) {
            record_source(pool, key, &value, findings);
        }
    }
    if let Some(cpu) = table.get("cpu", findings).and_then(|value| value.cpus(findings)) {
        pool.cpu = cpu;
    }
    if let Some(memory) =
        table.get("memory", findings).and_then(|value| value.bytes("4Gi", findings))
    {
        pool.memory = memory;
    }
    pool.ephemeral_storage =
        table.get("ephemeral_storage", findings).and_then(|value| value.bytes("10Gi", findings));
    resources::read(&table, pool, findings);
}

fn read_timeouts(table: &TomlTable<'_>, pool: &mut Pool, findings: &mut ErrorLog) {
    if let Some(value) = table.get("grace", findings)
        && let Some(seconds) = value.seconds(findings)
    {
        if seconds < GRACE_SECONDS_MIN {
            let message = "`grace` must be at least `120s`";
            let help = "a member that is killed less than 120s into its shutdown may not have flushed its in-memory \
                data. Increase `grace`";
            value.report_invalid(message, "too short", help, findings);
        }
        pool.grace_seconds = i64::try_from(seconds).unwrap_or(i64::MAX);
    }
    if let Some(seconds) =
        table.get("ready_within", findings).and_then(|value| value.seconds(findings))
    {
        pool.ready_within_seconds = seconds;
    }
}
