//! Normalization of cluster setting values.

use db_engine::kaiwudb::dialect::kwdb::KWDB;
use db_engine::kaiwudb::settings::{normalize, pending_changes};
use db_engine::topology::Topology;

#[test]
fn normalizes_values() {
    for (value, current, after) in [
        ("30m", "30m0s", "30m0s"),
        ("90s", "30m0s", "1m30s"),
        ("1h", "30m0s", "1h0m0s"),
        ("1.5s", "0s", "1.5s"),
        ("250ms", "1m0s", "250ms"),
        ("0s", "10s", "0s"),
        ("16MiB", "16 MiB", "16 MiB"),
        ("1536MiB", "16 MiB", "1.5 GiB"),
        ("16777216B", "16 MiB", "16 MiB"),
        ("64MB", "16 MiB", "61 MiB"),
        ("32Mi", "16 MiB", "32 MiB"),
        ("33554432", "16 MiB", "32 MiB"),
        ("True", "false", "true"),
        ("0.50", "0.5", "0.5"),
        ("400", "400", "400"),
        ("zstd", "lz4", "zstd"),
        ("", "lz4", ""),
    ] {
        assert_eq!(normalize(value, current).as_deref(), Some(after), "{value} for {current}");
    }
    for (value, current) in [("soon", "30m0s"), ("10", "30m0s"), ("many", "400"), ("1", "true")] {
        assert_eq!(normalize(value, current), None, "{value} for {current}");
    }
}

/// If a default did not normalize to itself, every plan would set it again.
#[test]
fn defaults_are_already_normalized() {
    assert!(KWDB.settings.defaults().count() > 200);
    for (name, value) in KWDB.settings.defaults() {
        assert_eq!(normalize(value, value).as_deref(), Some(value), "{name}");
    }
}

#[test]
fn time_zone_is_applied_once_the_database_reports_its_own_format() {
    let pending = |value: &str, reported: &str| {
        let setting = |value: &str| [("cluster.connection.timezone".to_owned(), value.to_owned())];
        let topology = Topology { settings: setting(reported).into(), ..Topology::default() };
        pending_changes("KWDB", &setting(value).into(), &topology).unwrap().len()
    };

    for (value, reported) in
        [("8", "+08:00"), ("-3.5", "-03:30"), ("Asia/Shanghai", "Asia/Shanghai")]
    {
        assert_eq!((pending(value, "UTC"), pending(value, reported)), (1, 0), "{value}");
    }
}
