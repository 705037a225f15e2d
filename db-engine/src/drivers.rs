//! Looks up a database engine by its kind, or by its term for a member, such as `DataNode`.

use crate::cluster::EngineKind;
use crate::engine::{Engine, EngineTerms};
use crate::iotdb::Iotdb;
use crate::kaiwudb::Kaiwudb;
use crate::tdengine::Tdengine;

pub fn driver(kind: EngineKind) -> &'static dyn Engine {
    match kind {
        EngineKind::Iotdb => &Iotdb,
        EngineKind::Tdengine => &Tdengine,
        EngineKind::Kaiwudb(variant) => Kaiwudb::for_variant(variant),
    }
}

/// The terminology of the engine that uses this member title, such as `DataNode`. Defaults to
/// IoTDB's.
pub fn terms_for_member(member: &str) -> &'static EngineTerms {
    let has_title =
        |engine: &&dyn Engine| engine.info().roles.iter().any(|role| role.title == member);
    let mut engines = EngineKind::ALL.into_iter().map(driver);
    engines.find(has_title).unwrap_or(&Iotdb).info().terms
}
