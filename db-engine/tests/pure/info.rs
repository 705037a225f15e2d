//! Requirements on the constants of every engine and dialect.

use db_engine::cluster::{EngineKind, ScaleOut};
use db_engine::drivers::{driver, terms_for_member};
use db_engine::engine::Rebalancing;

/// A wait knows only a member's title, and finds the engine's terms by that title.
#[test]
fn member_titles_identify_the_engine() {
    for kind in EngineKind::with_dialects() {
        let info = driver(kind).info();
        for role in info.roles {
            assert_eq!(terms_for_member(role.title), info.terms, "{kind:?}");
        }
    }
}

#[test]
fn related_constants_agree() {
    for kind in EngineKind::with_dialects() {
        let (engine, info) = (driver(kind), driver(kind).info());
        let migrates = engine.check_scale_out(ScaleOut::Migrate, &[].into(), None).is_ok();
        assert!(migrates || info.rebalancing == Rebalancing::Automatic, "{kind:?}");
        assert_eq!(info.replication.is_some(), info.durability_setting.is_some(), "{kind:?}");
    }
}

#[test]
fn fixed_settings_are_found_in_every_spelling_that_the_engine_reads() {
    let tdengine = driver(EngineKind::Tdengine);
    for key in ["statusInterval", "statusinterval", "statusINTERVAL"] {
        let setting = tdengine.info().fixed_setting(key).unwrap();
        assert!(setting.name.matches_variable(&tdengine.setting_variable(key)), "{key}");
        assert!(!setting.name.matches_variable("TAOS_STATUS_INTERVAL_MS"));
    }

    let iotdb = driver(EngineKind::Iotdb).info();
    assert!(iotdb.fixed_setting("timestamp_precision").is_some());
    assert!(iotdb.fixed_setting("Timestamp_Precision").is_none());
}
