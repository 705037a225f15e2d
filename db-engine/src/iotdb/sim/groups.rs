//! The simulated limits on each database's number of data region groups.

use super::IotdbSim;
use super::errors::refused;
use crate::iotdb::groups::{CUSTOM, POLICY};
use crate::iotdb::releases;
use crate::statement::Answer;

impl IotdbSim {
    /// Runs an `ALTER DATABASE` that sets the group count. Later writes would create the new
    /// groups, which is not simulated.
    pub(super) fn set_group_count(&mut self, version: &str, words: &[&str]) -> Answer {
        let sets_maximum = releases::for_version(version).sets_max_group_count;
        let (key, number) = words.last().and_then(|last| last.split_once('=')).unwrap_or_default();
        let expected =
            if sets_maximum { "MAX_DATA_REGION_GROUP_NUM" } else { "DATA_REGION_GROUP_NUM" };
        if !key.eq_ignore_ascii_case(expected) {
            return refused(700, format!("mismatched input '{key}'"));
        }
        let name = words.get(2).copied().unwrap_or_default().trim_matches('"');
        let Some(index) = self.databases.iter().position(|database| database == name) else {
            let message = format!("Failed to alter database. The Database {name} doesn't exist.");
            return refused(500, message);
        };
        let Ok(number) = number.parse::<u64>() else {
            return refused(700, "line 1:51 mismatched input expecting INTEGER_LITERAL".to_owned());
        };
        let current = self.group_count(index);
        let policy = self.configured.get(POLICY).map(String::as_str);
        let message = if sets_maximum && policy != Some(CUSTOM) {
            format!(
                "Failed to alter database. The max_data_region_group_num can only be set when \
                 {POLICY} is CUSTOM."
            )
        } else if sets_maximum && number < current {
            format!(
                "MaxDataRegionGroupNum should be greater than or equal to current max \
                 DataRegionGroupNum: {current}."
            )
        } else if !sets_maximum && number <= current {
            format!(
                "Failed to alter database. The DataRegionGroupNum could only be increased. \
                 Current DataRegionGroupNum: {current}, Alter DataRegionGroupNum: {number}"
            )
        } else {
            self.group_counts.insert(name.to_owned(), number);
            return Answer::Accepted;
        };
        refused(525, message)
    }

    /// Returns the target number of data region groups of the database at `index`.
    pub(super) fn group_count(&self, index: usize) -> u64 {
        let configured = self.databases.get(index).and_then(|name| self.group_counts.get(name));
        let (_, data) = self.regions.group_counts(index);
        configured.copied().unwrap_or(2).max(data)
    }
}
