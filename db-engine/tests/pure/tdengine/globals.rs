//! TDengine's global settings: the statements that set them, and the settings that cannot change.

use db_engine::cluster::ClusterSpec;
use db_engine::database_change::DatabaseCondition;
use db_engine::engine::Topology;
use db_engine::tdengine::globals;

use super::moments::{STEADY, spec, topology_at};
use crate::golden::owned;

/// The statement and the expected value for one setting of a stack, or the refusal.
fn due(version: &str, name: &str, value: &str) -> Option<Result<String, String>> {
    let settings = owned(&[(name, value)]);
    let cluster = ClusterSpec { version: version.to_owned(), settings, ..spec() };
    let seen = globals::all().map(|(name, _, value)| (name.to_owned(), value.to_owned()));
    let topology = Topology { settings: seen.collect(), ..topology_at(STEADY) };
    let change = globals::pending_changes(&cluster, &topology).pop()?;
    Some(change.map_err(|unsupported| unsupported.reason).map(|change| {
        let DatabaseCondition::SettingApplied { value, .. } = change.condition else {
            panic!("{change:?}")
        };
        format!("{} -> {value}", change.statement.unwrap().text)
    }))
}

#[test]
fn global_setting_is_altered_and_normalized() {
    for (name, value, expected) in [
        ("slowLogThreshold", "33", "'slowLogThreshold' '33' -> 33"),
        ("slowlogthreshold", "33", "'slowLogThreshold' '33' -> 33"),
        ("monitor", "false", "'monitor' '0' -> 0"),
        ("streamSinkDataRate", "2.5", "'streamSinkDataRate' '2.5' -> 2.500000"),
    ] {
        assert_eq!(due("3.3.7.5", name, value), Some(Ok(format!("ALTER ALL DNODES {expected}"))));
    }
}

#[test]
fn equal_local_or_unstored_settings_are_skipped() {
    for (name, value) in
        [("monitor", "true"), ("streamSinkDataRate", "2"), ("numOfCommitThreads", "9")]
    {
        assert_eq!(due("3.3.7.5", name, value), None, "{name}");
    }
    assert_eq!(due("3.3.4.3", "slowLogThreshold", "33"), None);
}

#[test]
fn ineffective_change_is_refused() {
    for name in ["mqRebalanceInterval", "syncElectInterval"] {
        let reason = due("3.3.7.5", name, "5").unwrap().unwrap_err();
        assert!(reason.contains("cannot change it after bootstrap"), "{reason}");
    }
    assert!(due("3.3.7.5", "slowLogExceptDb", "a'b").unwrap().is_err());
}

#[test]
fn change_with_an_endless_transaction_is_refused() {
    let reason = due("3.3.8.8", "slowLogThreshold", "33").unwrap().unwrap_err();
    assert!(reason.contains("transaction that never ends"), "{reason}");
    assert_eq!(due("3.3.8.8", "monitor", "true"), None);
    for version in ["3.3.6.13", "3.3.7.8", "3.4.0.0"] {
        assert!(due(version, "slowLogThreshold", "33").unwrap().is_ok(), "{version}");
    }
}
