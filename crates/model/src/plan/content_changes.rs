//! The changes to application users and databases, as the diff shows them.

use std::collections::BTreeMap;

use db_engine::users::UserCondition;

use super::selection::content::{ContentAddress, ContentKind};
use super::step::{Action, Step, Until};
use super::{Change, ChangeOperation, Plan};

const UPDATE_REASON: &str = "it differs from the stack";

impl Plan {
    /// Combines the steps of each user, and of each database, into one change.
    pub fn content_changes(&self) -> BTreeMap<ContentAddress, Change> {
        let mut by_address: BTreeMap<ContentAddress, Vec<&Step>> = BTreeMap::new();
        for step in self.steps.values().filter(|step| !step.is_passive()) {
            if let Some(address) = self.content_of(step) {
                by_address.entry(address).or_default().push(step);
            }
        }

        let changes = by_address.into_iter().map(|(address, steps)| {
            let change = match address.kind {
                ContentKind::User => user_change(&steps),
                ContentKind::Database => database_change(&steps),
            };
            (address, change)
        });
        changes.collect()
    }
}

/// The statements are the summary, because each engine has its own options and units.
fn database_change(steps: &[&Step]) -> Change {
    let mut statements = Vec::new();
    for step in steps {
        if let Action::Execute { statement, .. } = &step.action {
            statements.push(statement.redacted());
        }
    }

    // A creation and an update wait for the same condition, so only the statement shows which it is.
    let is_creation = |statement: &str| statement.starts_with("CREATE ");
    statements.sort_by_key(|statement| !is_creation(statement));
    let (operation, reason) = match statements.first() {
        Some(first) if is_creation(first) => {
            (ChangeOperation::Create, super::DEFAULT_CREATE_REASON)
        }
        Some(_) | None => (ChangeOperation::Update, UPDATE_REASON),
    };

    let summary = statements.join("; ");
    Change { operation, reason: reason.to_owned(), summary, fields: Vec::new() }
}

fn user_change(steps: &[&Step]) -> Change {
    let (mut operation, mut reason) = (ChangeOperation::Update, UPDATE_REASON);
    let mut parts = Vec::new();

    for step in steps {
        let Until::User { condition, .. } = &step.until else { continue };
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
