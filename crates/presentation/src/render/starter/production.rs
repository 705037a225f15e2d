//! The parts that `init --production` adds to a starter stack.

use db_engine::backup::Backups;
use db_engine::cluster::EngineKind;

use super::options::StarterLayout;

const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// Returns the last keys of the cluster's table, and the engine's tables.
pub(super) fn replication(engine: EngineKind, layout: StarterLayout) -> String {
    let storage = match layout {
        StarterLayout::Mixed => "",
        StarterLayout::Separate => "storage ",
    };
    let tables = match engine {
        EngineKind::Iotdb => {
            format!(
                r#"
# IoTDB ignores zones when it places new regions, so each zone has exactly one {storage}DataNode.
[cluster.db.iotdb]
schema_replication = 3
data_replication = 2 # cannot be changed later
"#
            )
        }
        EngineKind::Tdengine => {
            format!(
                r#"
# TDengine ignores zones when it places new vgroups, so each zone has exactly one {storage}dnode.
[cluster.db.tdengine]
mnodes = 3
settings = {{ supportVnodes = 32 }} # the most vgroups that the cluster can hold

[cluster.db.database.metrics] # declare every database, because TDengine's default is 1 replica
replica = 3
vgroups = 4 # cannot be changed later
"#
            )
        }
        EngineKind::Kaiwudb(_) => String::new(),
    };
    format!("spread = \"zone\" # requires nodes in three zones\n{tables}")
}

/// Returns the tables of the backups and of the unattended runs.
pub(super) fn operations(
    stack: &str,
    engine: Option<&dyn Backups>,
    drill_path: Option<&str>,
) -> String {
    let has_choice = engine.and_then(Backups::cluster_files).is_some();
    let method = if has_choice { "method = \"files\"\n" } else { "" };
    let drill_path =
        drill_path.map(|path| format!("drill_path = \"{path}\"\n")).unwrap_or_default();
    format!(
        r#"
# Set your bucket. Create the Secret with RESTIC_PASSWORD and the keys of the store.
[backup.nightly]
cluster = "db"
repository = "s3:https://s3.example.com/backups/{stack}"
secret = "backup-login"
{method}schedule = "30 2 * * *"
drill = "0 4 * * sun" # a trial restore
{drill_path}keep = {{ daily = 7, weekly = 4, monthly = 12 }}
max_age = "26h"
before_risky_steps = true

# Set your copy of the tsinfra image.
[unattended]
image = "registry.example.com/tsinfra:{RELEASE}"
allow = ["backup", "drill", "restore-objects", "renew-certificates", "restart-stuck"]
"#
    )
}
