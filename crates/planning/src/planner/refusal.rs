//! The reason for a refusal, its fix, and the consents that override it.

use db_engine::engine::Unsupported;
use tsinfra_model::plan::remedy::MemberFix;

/// The reason and fix for a refusal, before its resource address and refusal code are attached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusalDraft {
    /// Why the plan is refused, as a clause rather than a full sentence.
    pub reason: String,
    pub help: String,
    /// The `--consent` addresses that the help text offers to override the refusal.
    pub consents: Vec<String>,
    /// The affected member's pod name and its fix, if `help` describes one.
    pub remedy: Option<Box<(String, MemberFix)>>,
}

impl RefusalDraft {
    pub fn new(reason: impl Into<String>, help: impl Into<String>) -> Self {
        Self { reason: reason.into(), help: help.into(), consents: Vec::new(), remedy: None }
    }

    #[must_use]
    pub fn with_remedy(self, member: &str, fix: MemberFix) -> Self {
        Self { remedy: Some(Box::new((member.to_owned(), fix))), ..self }
    }

    #[must_use]
    pub fn with_consents(self, consents: impl IntoIterator<Item = impl ToString>) -> Self {
        Self { consents: consents.into_iter().map(|consent| consent.to_string()).collect(), ..self }
    }

    #[must_use]
    pub fn with_prefix(self, name: &str) -> Self {
        Self { reason: format!("{name}: {}", self.reason), ..self }
    }
}

impl From<Unsupported> for RefusalDraft {
    fn from(unsupported: Unsupported) -> Self {
        Self::new(unsupported.reason, unsupported.help)
    }
}

pub fn consent_flags(consents: &[String]) -> String {
    let consent_flags: Vec<String> =
        consents.iter().map(|consent| format!("--consent {consent}")).collect();
    consent_flags.join(" ")
}
