//! The fixes that an operator can apply to a member that will not recover automatically.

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
    /// The operator must first resolve a different problem, which the string describes.
    ResolveNote(String),
}

impl MemberFix {
    /// Returns the description of the problem that must be resolved first, if there is one.
    pub fn note(&self) -> Option<&str> {
        match self {
            Self::ResolveNote(note) => Some(note),
            Self::Replace | Self::Consent(_) => None,
        }
    }

    /// Returns the command template (with `STACK`) for the member with this pod name, or `None` if
    /// no single command is enough.
    pub fn command(&self, member: &str) -> Option<String> {
        match self {
            Self::Replace => Some(format!("replace STACK {member}")),
            Self::Consent(consents) => {
                let flags: String =
                    consents.iter().map(|consent| format!(" --consent {consent}")).collect();
                Some(format!("apply STACK{flags}"))
            }
            Self::ResolveNote(_) => None,
        }
    }
}
