//! The parts of a starter stack for one node: what it cannot survive, and how it can grow.

use db_engine::cluster::EngineKind;

pub(super) const WARNING: &str = "\
Warning: this stack keeps one copy of the data on one node. A failure of that node or its disk
causes data loss, and every restart causes downtime. The comments in the stack list the permanent
choices. For three members, use --nodes 3.";

const RISK: &str = "
# Warning: one copy of the data is on one node. A failure of that node or its disk causes data
# loss, and every restart causes downtime. Add a backup: see docs/backup.md.
";

/// Returns the comments at the end of the cluster's table, and the engine's table.
pub(super) fn replication(engine: EngineKind) -> String {
    let growth = match engine {
        EngineKind::Iotdb => {
            "
# These counts are permanent, so more members add capacity but no copies of the data. To survive a
# failure, restore a backup into a new cluster with three members.
[cluster.db.iotdb]
schema_replication = 1
data_replication = 1
"
        }
        EngineKind::Tdengine => {
            "\
# To survive a failure later, set `nodes = 3`, and `replica = 3` for each database.
# Permanent: the time zone, and the `vgroups` of each database.
"
        }
        EngineKind::Kaiwudb(_) => {
            "\
# To survive a failure later, set `nodes = 3`. KaiwuDB then copies the data to the new members.
# Permanent: one member cannot change its tier, and three members cannot return to one.
"
        }
    };
    format!("{RISK}{growth}")
}
