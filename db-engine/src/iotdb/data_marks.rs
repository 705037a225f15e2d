//! The properties with which a ConfigNode or a DataNode records its identity on its volume.

use crate::cluster::Role;
use crate::engine::{DataMarks, DataOwner};

/// The cluster ID is omitted, because releases before 1.3.1 store none. A DataNode's start script
/// checks it.
pub(super) fn of(member: &DataOwner<'_>) -> DataMarks {
    let DataOwner { address, id, .. } = member;

    if member.role == Role::Control {
        let system = system_directory(member, "cn_system_dir", "confignode/system");
        return DataMarks {
            files: vec![format!("{system}/confignode-system.properties")],
            words: vec![format!("config_node_id={id}"), format!("cn_internal_address={address}")],
        };
    }

    let system = system_directory(member, "dn_system_dir", "datanode/system");
    DataMarks {
        files: vec![
            format!("{system}/system.properties"),
            format!("{system}/schema/system.properties"),
        ],
        words: vec![format!("data_node_id={id}"), format!("dn_internal_address={address}")],
    }
}

/// Returns a directory's path below `/iotdb/data`. A setting may be relative to `/iotdb`.
fn system_directory<'a>(member: &DataOwner<'a>, setting: &str, default: &'a str) -> &'a str {
    let Some(path) = member.settings.get(setting) else { return default };
    let relative = path.strip_prefix("/iotdb/").unwrap_or(path);
    relative.strip_prefix("data/").unwrap_or(default)
}
