//! The dnode workload, and how settings reach taosd.

use std::collections::{BTreeMap, BTreeSet};

use db_engine::cluster::{ClusterSpec, EngineKind, PoolSpec, Role, VolumeContent};
use db_engine::drivers::driver;
use db_engine::tdengine::settings::{check_setting_name, env_name};
use db_engine::workload::{EnvValue, Workload};
use proptest::prelude::*;

use super::moments::spec;
use crate::config::proptest_config;
use crate::golden::{assert_golden, owned, render_workload};

fn pool(role: Role, settings: &[(&str, &str)]) -> PoolSpec {
    PoolSpec {
        name: "data".to_owned(),
        role,
        domain: "taosd.tsdb.svc.cluster.local".to_owned(),
        memory_bytes: 8 << 30,
        cpu_milli: 4000,
        settings: owned(settings),
        separate_volumes: BTreeSet::new(),
    }
}

fn workload(cluster: &ClusterSpec, pool: &PoolSpec) -> Workload {
    driver(EngineKind::Tdengine).workload(cluster, pool)
}

fn lines(role: Role) -> BTreeSet<String> {
    render_workload(&workload(&spec(), &pool(role, &[]))).lines().map(str::to_owned).collect()
}

#[test]
fn dnode_workload_matches_golden_file() {
    let settings = [("numOfCommitThreads", "4"), ("supportVnodes", "32"), ("firstEp", "elsewhere")];
    let cluster = ClusterSpec { settings: owned(&settings), ..spec() };
    let pool = pool(Role::Mixed, &[("numOfCommitThreads", "8"), ("debugFlag", "$(POD_NAME)")]);
    assert_golden("dnode.txt", &render_workload(&workload(&cluster, &pool)));
}

#[test]
fn role_controls_storage_and_client_ports() {
    let mixed = lines(Role::Mixed);
    let more = |role| lines(role).difference(&mixed).cloned().collect::<Vec<_>>();
    let computes = ["env: TAOS_QUERY_POLICY=1", "env: TAOS_SUPPORT_VNODES=0"];
    assert_eq!(more(Role::Compute), computes);
    assert_eq!(more(Role::Storage), ["client ports: []"]);
    assert_eq!(more(Role::Control), ["client ports: []", "env: TAOS_SUPPORT_VNODES=0"]);
}

#[test]
fn compute_pool_ignores_support_vnodes() {
    let pool = pool(Role::Compute, &[("supportVnodes", "32")]);
    let env = workload(&spec(), &pool).env;
    let vnodes = env.iter().find(|(name, _)| name == "TAOS_SUPPORT_VNODES").unwrap();
    assert_eq!(vnodes.1, EnvValue::Text("0".to_owned()));
}

/// After its first start, a dnode stores its settings with its data. Version 3.4.1.0 cannot override the stored settings.
#[test]
fn changed_settings_are_forced_if_supported() {
    let forced = |version: &str| {
        let cluster = ClusterSpec { version: version.to_owned(), ..spec() };
        let env = workload(&cluster, &pool(Role::Mixed, &[])).env;
        env.iter().any(|(name, _)| name == "TAOS_FORCE_READ_CONFIG")
    };
    assert_eq!(["3.3.7.5", "3.4.0.9"].map(forced), [true; 2]);
    assert_eq!(["3.4.1.0", "3.4.1", "3.4.2.1", "4.0.0.0"].map(forced), [false; 4]);
}

#[test]
fn the_image_is_renamed_with_3_3_7() {
    let image = |version: &str| {
        let cluster = ClusterSpec { version: version.to_owned(), ..spec() };
        workload(&cluster, &pool(Role::Mixed, &[])).image.repository
    };
    assert_eq!(["3.1.1.0", "3.3.6.13"].map(image), ["docker.io/tdengine/tdengine"; 2]);
    assert_eq!(["3.3.7.0", "3.3.7.5", "3.4.1.0"].map(image), ["docker.io/tdengine/tsdb"; 3]);
}

#[test]
fn a_global_setting_is_in_the_template_only_if_no_statement_sets_it() {
    let has = |version: &str, name: &str| {
        let settings = owned(&[(name, "5")]);
        let cluster = ClusterSpec { version: version.to_owned(), settings, ..spec() };
        workload(&cluster, &pool(Role::Mixed, &[])).env.iter().any(|(it, _)| *it == env_name(name))
    };
    assert!(!has("3.3.7.5", "slowLogThreshold"));
    assert!(has("3.3.4.3", "slowLogThreshold") && has("3.3.7.5", "mqRebalanceInterval"));
}

#[test]
fn time_zone_sets_tz() {
    let zone = |settings: &[(&str, &str)]| {
        let env: BTreeMap<_, _> =
            workload(&spec(), &pool(Role::Mixed, settings)).env.into_iter().collect();
        env["TZ"].clone()
    };
    assert_eq!(zone(&[]), EnvValue::Text("UTC".to_owned()));
    assert_eq!(zone(&[("timezone", "Asia/Tokyo")]), EnvValue::Text("Asia/Tokyo".to_owned()));
}

/// The setting that taosd 3.3.7.5 derives from a variable name: a letter after `_` keeps its case, and all others become
/// lowercase. `None` if the variable is not a taosd setting.
fn setting_name(variable: &str) -> Option<String> {
    let mut letters = variable.strip_prefix("TAOS_")?.chars();
    let mut name = letters.next()?.to_ascii_lowercase().to_string();
    while let Some(letter) = letters.next() {
        name.push(if letter == '_' { letters.next()? } else { letter.to_ascii_lowercase() });
    }
    Some(name)
}

#[test]
fn setting_names_map_to_variables() {
    for (setting, variable) in [
        ("supportVnodes", "TAOS_SUPPORT_VNODES"),
        ("minimalLogDirGB", "TAOS_MINIMAL_LOG_DIR_G_B"),
        ("dataDir", "TAOS_DATA_DIR"),
        ("numOfCommitThreads", "TAOS_NUM_OF_COMMIT_THREADS"),
        ("s3BucketName", "TAOS_S3_BUCKET_NAME"),
    ] {
        assert_eq!(env_name(setting), variable);
    }
    assert_eq!(["TAOS_", "TZ", "TAOS_A_"].map(setting_name), [None, None, None]);
    assert_eq!(
        ["supportVnodes", "TZ", "a_b", "a.b", "", "é"].map(|it| check_setting_name(it).is_ok()),
        [true, false, false, false, false, false]
    );
}

proptest! {
    #![proptest_config(proptest_config(256))]

    #[test]
    fn setting_names_round_trip(name in "[a-z][A-Za-z0-9]{0,20}") {
        prop_assert!(check_setting_name(&name).is_ok());
        prop_assert_eq!(setting_name(&env_name(&name)), Some(name));
    }

    /// No two settings map to the same variable, and a name that would arrive changed is rejected.
    #[test]
    fn only_round_tripping_names_are_accepted(name in "[A-Za-z_.-]{1,8}") {
        let arrives = setting_name(&env_name(&name)).as_deref() == Some(&name);
        prop_assert!(arrives || check_setting_name(&name).is_err(), "{}", name);
    }
}

/// Users can override only seven of the settings that tsinfra writes.
#[test]
fn generated_settings_are_reserved() {
    let engine = driver(EngineKind::Tdengine);
    let reserved = |name: &str| engine.info().reserved_settings.iter().any(|&(it, _)| it == name);
    let free = [
        "telemetryReporting",
        "crashReporting",
        "diskIDCheckEnabled",
        "monitorFqdn",
        "numOfRpcThreads",
        "rpcQueueMemoryAllowed",
        "syncLogBufferMemoryAllowed",
    ];
    for role in [Role::Mixed, Role::Storage] {
        let mut env = workload(&spec(), &pool(role, &[])).env;
        // No setting maps to this variable.
        env.retain(|(variable, _)| variable != db_engine::workload::CLUSTER_ID_VARIABLE);
        for (variable, _) in env {
            let name = setting_name(&variable).unwrap_or(variable);
            assert!(reserved(&name) != free.contains(&name.as_str()), "{name}");
        }
    }
}

#[test]
fn wal_cannot_have_separate_volume() {
    let keeps = |content| {
        driver(EngineKind::Tdengine).check_separate_volume(Role::Mixed, content, &owned(&[]))
    };
    assert_eq!(keeps(VolumeContent::Data), Ok(()));
    assert!(
        keeps(VolumeContent::Wal)
            .unwrap_err()
            .reason
            .contains("does not support a separate volume")
    );
}

#[test]
fn probes_and_ports_are_valid_for_kubernetes() {
    for role in Role::ALL {
        let workload = workload(&spec(), &pool(role, &[]));
        assert_eq!(workload.env.first().unwrap().1, EnvValue::PodName);
        assert!(workload.startup.period_seconds * workload.startup.failure_threshold >= 3600);
        for probe in [&workload.startup, &workload.readiness, &workload.liveness] {
            assert!(probe.timeout_seconds <= probe.period_seconds);
        }
        assert_eq!(workload.topology_port, Some(6041));
        let ports: Vec<&str> = workload.ports.iter().map(|port| port.name).collect();
        assert!(workload.client_ports.iter().all(|name| ports.contains(name)));
        assert_eq!(workload.client_ports.is_empty(), !role.serves_clients());
    }
}
