//! The release tables, and the pod settings that depend on them.

use std::collections::BTreeMap;

use db_engine::cluster::{ClusterSpec, EngineKind, KaiwudbVariant, Role, version_numbers};
use db_engine::drivers::driver;
use db_engine::workload::{EnvValue, Workload};
use db_engine::{iotdb, kaiwudb};

use crate::golden::{cluster, owned, pool};

fn workload(version: &str, role: Role, settings: &[(&str, &str)]) -> Workload {
    let cluster =
        ClusterSpec { version: version.to_owned(), settings: owned(settings), ..cluster() };
    driver(EngineKind::Iotdb).workload(&cluster, &pool(role))
}

fn env(workload: Workload) -> BTreeMap<String, String> {
    let text = |(name, value)| match value {
        EnvValue::Text(text) => Some((name, text)),
        _ => None,
    };
    workload.env.into_iter().filter_map(text).collect()
}

#[test]
fn rows_are_sorted_and_end_at_or_before_the_newest_release() {
    let mut tables =
        vec![(EngineKind::Iotdb, iotdb::releases::TABLE.map(|row| row.since).to_vec())];
    for branch in KaiwudbVariant::ALL {
        let rows = kaiwudb::releases::KaiwudbReleaseTable::for_variant(branch).rows;
        tables.push((EngineKind::Kaiwudb(branch), rows.iter().map(|row| row.since).collect()));
    }
    for (kind, rows) in tables {
        let engine = driver(kind);
        let numbers: Vec<Vec<u64>> = rows.iter().map(|row| version_numbers(row)).collect();
        assert!(numbers.is_sorted_by(|a, b| a < b), "{kind:?}");
        assert_eq!(rows[0], engine.info().oldest_release);
        assert!(
            *numbers.last().unwrap() <= version_numbers(engine.info().newest_release),
            "{kind:?}"
        );
        assert_eq!(engine.check_release(engine.info().newest_release), Ok(()));
    }
}

/// `bini` is not published in any registry.
#[test]
fn default_images_name_their_registry() {
    let branches = KaiwudbVariant::ALL.into_iter().filter(|branch| *branch != KaiwudbVariant::Bini);
    for kind in EngineKind::ALL.into_iter().chain(branches.map(EngineKind::Kaiwudb)) {
        let engine = driver(kind);
        for version in [engine.info().oldest_release, engine.info().newest_release] {
            let cluster = ClusterSpec { version: version.to_owned(), ..cluster() };
            let image = engine.workload(&cluster, &pool(Role::Mixed)).image;
            assert!(image.repository.starts_with("docker.io/"), "{image:?}");
        }
    }
}

#[test]
fn the_client_port_listens_on_loopback_in_every_release() {
    let own = "$(POD_NAME).plant-mixed.iot.svc.cluster.local";
    let address =
        |version, settings| env(workload(version, Role::Mixed, settings))["dn_rpc_address"].clone();
    for version in ["1.3.3", "1.3.4", "2.0.1-beta", "2.0.5", "2.0.6"] {
        assert_eq!(address(version, &[]), own, "{version} ignores the address when it binds");
    }
    for version in ["1.3.5", "1.3.7", "2.0.7", "2.0.11", "3.0.0"] {
        assert_eq!(address(version, &[]), "0.0.0.0", "{version}");
    }
    assert_eq!(address("2.0.11", &[("dn_rpc_address", "pod-dns-name")]), own);
    assert_eq!(address("2.0.5", &[("dn_rpc_address", "0.0.0.0")]), "0.0.0.0");
    assert!(driver(EngineKind::Iotdb).check_setting_value("dn_rpc_address", "10.0.0.7").is_err());
}

#[test]
fn the_rest_row_limit_is_raised_only_if_it_caps_the_region_list() {
    const LIMIT: &str = "rest_query_default_row_size_limit";
    let limit = |version, role, settings| env(workload(version, role, settings)).remove(LIMIT);
    assert_eq!(limit("2.0.11", Role::Mixed, &[]).as_deref(), Some("1000000"));
    assert_eq!(limit("2.0.11", Role::Mixed, &[(LIMIT, "50000")]).as_deref(), Some("50000"));
    assert_eq!(limit("2.0.11", Role::Control, &[]), None);
    assert_eq!(limit("2.0.10", Role::Mixed, &[]), None);
    assert_eq!(limit("1.3.8", Role::Mixed, &[]), None);
}

#[test]
fn ratis_leaders_are_balanced_only_if_they_take_the_writes() {
    const BALANCES: &str = "enable_auto_leader_balance_for_ratis_consensus";
    let value = |role, settings| env(workload("2.0.12", role, settings)).remove(BALANCES);
    let ratis = [(
        "data_region_consensus_protocol_class",
        "org.apache.iotdb.consensus.ratis.RatisConsensus",
    )];
    assert_eq!(value(Role::Control, &[]).as_deref(), Some("false"));
    assert_eq!(value(Role::Control, &[(BALANCES, "true")]).as_deref(), Some("true"));
    assert_eq!(value(Role::Control, &ratis), None);
    assert_eq!(value(Role::Mixed, &[]), None);
}

#[test]
fn releases_with_several_configuration_files_leave_the_settings_to_the_entrypoint() {
    let writes_settings = |version| {
        let script = workload(version, Role::Mixed, &[]).command.pop().unwrap();
        assert!(script.contains("/iotdb/sbin/entrypoint.sh datanode"), "{script}");
        script.contains("iotdb-system.properties")
    };
    assert_eq!(["1.3.2", "1.3.3"].map(writes_settings), [false, true]);
}
