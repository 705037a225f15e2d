//! The changes to application users, as the diff shows them.

use std::collections::BTreeMap;

use db_engine::users::UserCondition;

use super::selection::content::ContentAddress;
use super::step::Until;
use super::{Change, ChangeOperation, Plan};

impl Plan {
    /// Combines the steps of each user into one change.
    pub fn user_changes(&self) -> BTreeMap<ContentAddress, Change> {
        let mut by_user: BTreeMap<ContentAddress, Vec<&UserCondition>> = BTreeMap::new();
        for step in self.steps.values() {
            if let Until::User { condition, .. } = &step.until
                && let Some(user) = self.content_of(step)
            {
                by_user.entry(user).or_default().push(condition);
            }
        }
        by_user.into_iter().map(|(user, conditions)| (user, change(&conditions))).collect()
    }
}

fn change(conditions: &[&UserCondition]) -> Change {
    let (mut operation, mut reason) = (ChangeOperation::Update, "it differs from the stack");
    let mut parts = Vec::new();

    for condition in conditions {
        match condition {
            UserCondition::Absent => {
                (operation, reason) = (ChangeOperation::Delete, "the stack no longer declares it");
            }
            UserCondition::Exists { secret } => {
                (operation, reason) = (ChangeOperation::Create, super::DEFAULT_CREATE_REASON);
                parts.push(format!("password from Secret `{secret}`"));
            }
            UserCondition::LogsIn { secret } => {
                parts.push(format!("password from Secret `{secret}`"))
            }
            UserCondition::Holds(_) => parts.push("granted privileges".to_owned()),
            UserCondition::Lacks(_) => parts.push("revoked privileges".to_owned()),
        }
    }

    parts.sort_by_key(|part| (!part.starts_with("password"), part.clone()));
    parts.dedup();
    Change { operation, reason: reason.to_owned(), summary: parts.join(", "), fields: Vec::new() }
}
