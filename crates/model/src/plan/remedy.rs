//! The fixes that an operator can apply to a member that will not recover automatically.

use super::fix::{Fix, StackChange, Subcommand};
use crate::k8s::object::ObjectKey;

/// The fix that a plan recommends for one failed database member, as data instead of message text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remedy {
    pub fix: MemberFix,
    /// The reason for the refusal, if the plan is refused until the member is replaced.
    pub refused: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberFix {
    /// Replace the member with an empty one.
    Replace,
    /// Confirm the member's loss by passing these addresses to `--consent` in the next apply.
    Consent(Vec<String>),
    /// The stack omits a member that the database cannot remove while it is down. This edit
    /// declares the member again.
    Restore(StackChange),
    /// The operator must first resolve a different problem, which the string describes.
    ResolveNote(String),
    /// If the database has abandoned the removal of the member, mark this PVC as failed again.
    ResendRemoval(ObjectKey),
}

impl MemberFix {
    /// Returns the description of the problem that must be resolved first, if there is one.
    pub fn note(&self) -> Option<&str> {
        match self {
            Self::ResolveNote(note) => Some(note),
            Self::Replace | Self::Consent(_) | Self::Restore(_) | Self::ResendRemoval(_) => None,
        }
    }

    /// Returns the steps for the member with this pod name, or `None` if no single command is
    /// enough.
    pub fn steps(&self, member: &str) -> Option<Vec<Fix>> {
        match self {
            Self::Replace => Some(vec![Subcommand::Replace(member.to_owned()).into()]),
            Self::Consent(consents) => {
                Some(vec![Fix::Consent(consents.clone()), Subcommand::Apply.into()])
            }
            Self::Restore(change) => Some(vec![change.clone().into(), Subcommand::Apply.into()]),
            Self::ResolveNote(_) | Self::ResendRemoval(_) => None,
        }
    }
}
