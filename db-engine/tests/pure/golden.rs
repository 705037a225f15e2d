//! Compares workloads with the files in `golden`. `UPDATE_GOLDEN=1` rewrites the files.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use db_engine::cluster::{ClusterSpec, EngineKind, PoolSpec, Role, VolumeContent};
use db_engine::drivers::driver;
use db_engine::engine::Unsupported;
use db_engine::workload::{EnvValue, PersistentDir, Probe, ProbeCheck, Workload};

use crate::golden_file;

pub(crate) fn cluster() -> ClusterSpec {
    let settings =
        [("timestamp_precision", "us"), ("wal_buffer_size_in_byte", "1"), ("dn_rpc_port", "1")];
    ClusterSpec {
        name: "plant".to_owned(),
        version: "2.0.5".to_owned(),
        schema_replication: 3,
        data_replication: 2,
        settings: owned(&settings),
        voters: 0,
        compute_members: Vec::new(),
        storage_pools: [].into(),
        databases: BTreeMap::new(),
        seed_host: "control-0.plant-control.iot.svc.cluster.local".to_owned(),
        clients: Default::default(),
        split_for: Vec::new(),
        is_insecure: false,
        serves_tls: false,
        durability: None,
        runs_collector: false,
        start_flags: Vec::new(),
    }
}

pub(crate) fn pool(role: Role) -> PoolSpec {
    let settings = [("wal_buffer_size_in_byte", "16777216"), ("x", "$(POD_NAME) costs 5$")];
    PoolSpec {
        name: "data".to_owned(),
        role,
        domain: format!("plant-{role}.iot.svc.cluster.local"),
        memory_bytes: 8 << 30,
        cpu_milli: 4000,
        settings: if role == Role::Control { BTreeMap::new() } else { owned(&settings) },
        separate_volumes: BTreeSet::new(),
    }
}

pub(crate) fn owned(settings: &[(&str, &str)]) -> BTreeMap<String, String> {
    settings.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect()
}

fn workload(role: Role) -> Workload {
    driver(EngineKind::Iotdb).workload(&cluster(), &pool(role))
}

fn probe(probe: &Probe) -> String {
    let check = match &probe.check {
        ProbeCheck::Tcp(port) => format!("tcp {port}"),
        ProbeCheck::Http { uses_tls: is_secured, port, path } => {
            format!("{} {port}{path}", if *is_secured { "https" } else { "http" })
        }
        ProbeCheck::Exec(command) => format!("{command:?}"),
    };
    let Probe { period_seconds, timeout_seconds, failure_threshold: failures, .. } = probe;
    format!("{check}, every {period_seconds} s, {timeout_seconds} s each, {failures} failures")
}

pub(crate) fn render_workload(workload: &Workload) -> String {
    let mut text = String::new();
    let mut line = |name: &str, value: String| writeln!(text, "{name}: {value}").unwrap();
    line("title", workload.title.to_owned());
    line("image", format!("{}:{}", workload.image.repository, workload.image.tag));
    line("command", format!("{:?}", workload.command));
    if let Some(prepare) = &workload.init_container {
        line("prepare", format!("{:?} fills {:?}", prepare.command, prepare.scratch_mount));
    }
    if let Some(command) = &workload.pre_stop {
        line("before stop", format!("{command:?}"));
    }
    line("user", workload.user_id.map_or_else(|| "the image's".to_owned(), |id| id.to_string()));
    line("grace", format!("{} s", workload.grace_seconds));
    line("startup", probe(&workload.startup));
    line("readiness", probe(&workload.readiness));
    line("liveness", probe(&workload.liveness));
    for PersistentDir { content, sub_path, mount_path: path } in &workload.persistent_dirs {
        line("kept", format!("{path}, as {sub_path} on the volume of the {}", content.title()));
    }
    line("scratch", format!("{:?}", workload.scratch_dirs));
    if let Some(path) = workload.certificates {
        line("certificates", path.to_owned());
    }
    line("client ports", format!("{:?}", workload.client_ports));
    line("survey port", format!("{:?}", workload.topology_port));
    for port in &workload.ports {
        line("port", format!("{} {}", port.number, port.name));
    }
    for (name, value) in &workload.env {
        let value = match value {
            EnvValue::PodName => "<the pod's name>",
            EnvValue::Password => "<the password of the credentials>",
            EnvValue::ClusterId => "<the cluster's ID in the state>",
            EnvValue::PeerAddresses => "<the addresses of each pool's first members>",
            EnvValue::Text(text) => text,
        };
        line("env", format!("{name}={value}"));
    }
    text
}

pub(crate) fn assert_golden(name: &str, text: &str) {
    golden_file::assert_matches(format!("tests/pure/golden/{name}"), text);
}

#[test]
fn workloads_match_golden_files() {
    assert_golden("confignode.txt", &render_workload(&workload(Role::Control)));
    assert_golden("datanode.txt", &render_workload(&workload(Role::Mixed)));
}

/// The rendered lines of `one` that `other` lacks.
fn changed_lines(one: &Workload, other: &Workload) -> Vec<String> {
    let (one, other) = (render_workload(one), render_workload(other));
    let lines = |text: &str| -> BTreeSet<String> { text.lines().map(str::to_owned).collect() };
    lines(&one).difference(&lines(&other)).cloned().collect()
}

#[test]
fn config_node_seed_can_be_overridden() {
    let engine = driver(EngineKind::Iotdb);
    let reseeded = cluster().with_seed("control-1.plant-control");
    let other = engine.workload(&reseeded, &pool(Role::Control));
    let changed_lines = changed_lines(&other, &workload(Role::Control));
    assert_eq!(changed_lines, ["env: cn_seed_config_node=control-1.plant-control:10710"]);
}

/// A small member gets smaller buffers unless the stack sets them. The engine reports how many more regions fit.
#[test]
fn small_member_gets_smaller_buffers() {
    let engine = driver(EngineKind::Iotdb);
    let bare = ClusterSpec { settings: BTreeMap::new(), ..cluster() };
    let sized_pool = |gib: u64, settings: &[(&str, &str)]| PoolSpec {
        memory_bytes: gib << 30,
        settings: owned(settings),
        ..pool(Role::Mixed)
    };
    let buffer = |pool: &PoolSpec| {
        let env = engine.workload(&bare, pool).env;
        env.into_iter().find(|(name, _)| name == "wal_buffer_size_in_byte").map(|(_, value)| value)
    };
    let text = |bytes: &str| Some(EnvValue::Text(bytes.to_owned()));
    assert_eq!(buffer(&sized_pool(1, &[])), text("4194304"));
    assert_eq!(buffer(&sized_pool(2, &[])), None);
    let set = [("wal_buffer_size_in_byte", "1048576")];
    assert_eq!(buffer(&sized_pool(1, &set)), text("1048576"));
    let capacity = |pool: &PoolSpec, held| Some(engine.region_buffers(&bare, pool)?.room(held));
    assert_eq!(
        (capacity(&sized_pool(8, &[]), 0), capacity(&sized_pool(8, &[]), 20)),
        (Some(35), Some(15))
    );
    assert_eq!(
        (capacity(&sized_pool(8, &[]), 36), capacity(&sized_pool(1, &[]), 4)),
        (Some(0), Some(25))
    );
    assert_eq!(capacity(&sized_pool(1, &set), 4), Some(102));
    assert_eq!(engine.region_buffers(&bare, &pool(Role::Control)), None);
}

#[test]
fn separate_wal_volume_sets_wal_dirs() {
    let apart = [VolumeContent::Wal].into();
    let apart = PoolSpec { separate_volumes: apart, ..pool(Role::Mixed) };
    let apart = render_workload(&driver(EngineKind::Iotdb).workload(&cluster(), &apart));
    let plain = render_workload(&workload(Role::Mixed));
    let lines = |text: &str| -> BTreeSet<String> { text.lines().map(str::to_owned).collect() };
    let (apart, plain) = (lines(&apart), lines(&plain));
    assert_eq!(plain.difference(&apart).count(), 0);
    let more: Vec<&String> = apart.difference(&plain).collect();
    assert_eq!(
        more,
        [
            "env: dn_wal_dirs=/iotdb/wal",
            "kept: /iotdb/wal, as wal on the volume of the write-ahead log"
        ]
    );
}

#[test]
fn separate_wal_volume_requires_a_wal() {
    let settings = |name: &str, value: &str| owned(&[(name, value)]);
    let check_wal_volume = |role, settings| {
        driver(EngineKind::Iotdb).check_separate_volume(role, VolumeContent::Wal, &settings)
    };
    let why = |answer: Result<(), Unsupported>| answer.map_err(|unsupported| unsupported.reason);
    let protocol = "data_region_consensus_protocol_class";
    let iot = "org.apache.iotdb.consensus.iot.IoTConsensus";
    assert_eq!(check_wal_volume(Role::Mixed, owned(&[])), Ok(()));
    assert_eq!(check_wal_volume(Role::Storage, settings(protocol, iot)), Ok(()));
    for (role, name, value, reason) in [
        (
            Role::Control,
            "x",
            "1",
            "ConfigNodes do not support a separate volume for the write-ahead log",
        ),
        (Role::Compute, "x", "1", "store no data"),
        (Role::Mixed, "dn_wal_dirs", "/somewhere", "conflicts with the `dn_wal_dirs` setting"),
        (
            Role::Mixed,
            protocol,
            "org.apache.iotdb.consensus.ratis.RatisConsensus",
            "RatisConsensus",
        ),
    ] {
        let why = why(check_wal_volume(role, settings(name, value))).unwrap_err();
        assert!(why.contains(reason), "{role} {name}: {why}");
    }
    assert_eq!(
        driver(EngineKind::Iotdb).check_separate_volume(
            Role::Control,
            VolumeContent::Data,
            &owned(&[])
        ),
        Ok(())
    );
}

#[test]
fn storage_nodes_have_topology_port_without_client_ports() {
    assert_eq!(workload(Role::Compute).client_ports, ["client"]);
    assert_eq!(workload(Role::Storage).client_ports, [""; 0]);
    assert_eq!(workload(Role::Storage).topology_port, Some(18080));
    assert_eq!(workload(Role::Control).topology_port, None);
}

#[test]
fn generated_settings_are_reserved() {
    let engine = driver(EngineKind::Iotdb);
    let reserved = |name: &str| engine.info().reserved_settings.iter().any(|&(it, _)| it == name);
    let fixed = |name: &str| engine.info().fixed_setting(name).is_some();
    let bare = ClusterSpec { settings: BTreeMap::new(), ..cluster() };
    for role in Role::ALL {
        let pool = PoolSpec { settings: BTreeMap::new(), ..pool(role) };
        for (name, _) in engine.workload(&bare, &pool).env {
            // A stack cannot set a variable with this name.
            if engine.check_setting_name(&name).is_err() {
                continue;
            }
            if name == "dn_rpc_address" {
                assert!(engine.check_setting_value(&name, "data-0.plant").is_err());
                continue;
            }
            let overridable = ["wal_mode", "enable_auto_leader_balance_for_ratis_consensus"];
            if name.starts_with("dn_metric_") || overridable.contains(&name.as_str()) {
                let settings = [(name.clone(), "9".to_owned())].into();
                let env = engine.workload(&ClusterSpec { settings, ..cluster() }, &pool).env;
                assert!(!reserved(&name) && env.contains(&(name, EnvValue::Text("9".to_owned()))));
                continue;
            }
            let free = name.ends_with("_consensus_protocol_class");
            assert!(reserved(&name) != free, "{name}");
            assert!(!free || fixed(&name), "{name}");
        }
    }
}

#[test]
fn workloads_are_valid_for_kubernetes() {
    for role in Role::ALL {
        let workload = workload(role);
        let mut names: Vec<_> = workload.ports.iter().map(|port| port.name).collect();
        assert!(names.iter().all(|name| name.len() <= 15 && !name.contains('_')));
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), workload.ports.len());
        assert_eq!(workload.env.first().unwrap().1, EnvValue::PodName);
        assert!(workload.startup.period_seconds * workload.startup.failure_threshold >= 300);
        assert!(workload.grace_seconds >= 120);
        let fills = workload.init_container.unwrap().scratch_mount.0;
        assert!(workload.scratch_dirs.iter().any(|(volume, _)| *volume == fills));
        let title = engine_title(role);
        assert!(title.contains(workload.title), "{title}");
    }
}

fn engine_title(role: Role) -> &'static str {
    let roles = driver(EngineKind::Iotdb).info().roles;
    roles.iter().find(|it| it.role == role).unwrap().title
}

#[test]
fn only_a_member_with_a_short_name_waits_for_dns_caches() {
    for (domain, waits) in [("db.iot", true), ("db.iot.svc", true), ("db.iot.svc.local", false)] {
        for role in [Role::Control, Role::Mixed] {
            let pool = PoolSpec { domain: domain.to_owned(), ..pool(role) };
            let workload = driver(EngineKind::Iotdb).workload(&cluster(), &pool);
            let command = workload.init_container.unwrap().command.concat();
            assert_eq!(command.ends_with("; sleep 35"), waits, "{domain}");
        }
    }
}
