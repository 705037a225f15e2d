//! The downgrades that each engine supports.

use db_engine::cluster::EngineKind;
use db_engine::drivers::driver;
use db_engine::engine::DowngradeSupport::{FullStop, Rolling, Unsupported};

#[test]
fn tdengine_support_depends_on_the_number_that_changes() {
    let engine = driver(EngineKind::Tdengine);
    for (newer, older, support) in [
        ("3.3.6.13", "3.3.6.6", Rolling),
        ("3.4.1.9", "3.4.1.0", Rolling),
        ("3.3.6.6", "3.3.5.8", FullStop),
        ("3.3.8.8", "3.3.7.0", FullStop),
        ("3.4.1.0", "3.4.0.0", FullStop),
        ("3.3.7.0", "3.3.6.13", Unsupported),
        ("3.4.0.0", "3.3.8.8", Unsupported),
        ("3.3.0.0", "3.2.3.0", Unsupported),
        ("3.3.6.6", "latest", Unsupported),
    ] {
        assert_eq!(engine.downgrade_support(newer, older), support, "{newer} to {older}");
        // The planner stops all members exactly if the versions do not interoperate.
        assert_eq!(engine.versions_interoperate(newer, older), support == Rolling);
    }
}
