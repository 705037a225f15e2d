//! The statements that add data region groups to a database.

use std::collections::BTreeMap;

use super::backup::sql::identifier;
use super::databases::is_tree_model;
use super::releases;
use crate::database_change::{DatabaseChange, DatabaseCondition};
use crate::engine::GroupPolicy;
use crate::statement::Statement;

pub(super) const POLICY: &str = "data_region_group_extension_policy";

/// The policy with which IoTDB creates exactly the configured number of groups.
pub(super) const CUSTOM: &str = "CUSTOM";

/// Newer releases accept a higher maximum only under `CUSTOM`. That policy would also keep every
/// new database at two groups, so tsinfra sets it only for the statements. Under `AUTO`, IoTDB
/// keeps the maximum until a database is created or a DataNode joins (seen on 2.0.12).
pub(super) fn policy(version: &str, settings: &BTreeMap<String, String>) -> GroupPolicy {
    let configured = settings.get(POLICY).map_or("AUTO", String::as_str);
    let (is_fixed, sets_maximum) =
        (configured == CUSTOM, releases::for_version(version).sets_max_group_count);
    let reason = "IoTDB accepts a group count only under this policy";
    GroupPolicy {
        is_fixed,
        creates_raised_groups: is_fixed || !sets_maximum,
        unlock: (sets_maximum && !is_fixed)
            .then(|| set_policy("allow higher region group counts", CUSTOM, reason)),
        restore: set_policy(
            "restore the region group policy",
            if is_fixed { CUSTOM } else { "AUTO" },
            "no more group counts are being raised",
        ),
    }
}

fn set_policy(title: &str, policy: &str, reason: &str) -> DatabaseChange {
    let text = format!("SET CONFIGURATION \"{POLICY}\"=\"{policy}\"");
    DatabaseChange {
        name: format!("policy/{policy}"),
        title: format!("{title}: `{text}`"),
        reason: reason.to_owned(),
        member: None,
        statement: Some(Statement::change(text)),
        condition: DatabaseCondition::Unobservable,
    }
}

/// Returns `None` for a table-model database of an older release. That release accepts
/// `data_region_group_num`, but no query shows the value, and a repeated statement fails.
pub(super) fn raise(
    version: &str,
    database: &str,
    current: u64,
    wanted: u64,
) -> Option<DatabaseChange> {
    let sets_maximum = releases::for_version(version).sets_max_group_count;
    let statement = if is_tree_model(database) {
        let key = if sets_maximum { "MAX_DATA_REGION_GROUP_NUM" } else { "DATA_REGION_GROUP_NUM" };
        Statement::change(format!("ALTER DATABASE {database} WITH {key}={wanted}"))
    } else if sets_maximum {
        let name = identifier(database);
        let text =
            format!("ALTER DATABASE {name} SET PROPERTIES max_data_region_group_num={wanted}");
        Statement::change(text).with_table_dialect()
    } else {
        return None;
    };
    Some(DatabaseChange {
        name: format!("groups/{database}"),
        title: format!(
            "increase the data region groups of {database} from {current} to {wanted}: `{}`",
            statement.text
        ),
        reason: "existing devices then write to the new groups from the next time partition"
            .to_owned(),
        member: None,
        statement: Some(statement),
        condition: DatabaseCondition::GroupCount { database: database.to_owned(), groups: wanted },
    })
}
