//! Why something is refused, the way on, and what the user can agree to instead.

use db_engine::engine::Unfit;

use crate::plan::remedy::WayOn;

/// A refusal that is yet to get its address and its rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// A clause.
    pub reason: String,
    /// What the user can do.
    pub help: String,
    /// The consents that `help` offers, if it offers any.
    pub consents: Vec<String>,
    /// The member it is about, by its pod's name, and what can be done about that one, where `help` says so.
    pub remedy: Option<Box<(String, WayOn)>>,
}

impl Refusal {
    /// A reason with the way on.
    pub fn new(reason: impl Into<String>, help: impl Into<String>) -> Self {
        Self { reason: reason.into(), help: help.into(), consents: Vec::new(), remedy: None }
    }

    /// The same, where the way on is to do this about a member.
    #[must_use]
    pub fn mended_by(self, member: &str, way_on: WayOn) -> Self {
        Self { remedy: Some(Box::new((member.to_owned(), way_on))), ..self }
    }

    /// The same, where the way on is to agree.
    #[must_use]
    pub fn offering(self, consents: impl IntoIterator<Item = impl ToString>) -> Self {
        Self { consents: consents.into_iter().map(|it| it.to_string()).collect(), ..self }
    }

    /// The same, with the name of what it is about before the reason.
    #[must_use]
    pub fn of(self, name: &str) -> Self {
        Self { reason: format!("{name}: {}", self.reason), ..self }
    }
}

impl From<Unfit> for Refusal {
    fn from(unfit: Unfit) -> Self {
        Self::new(unfit.reason, unfit.help)
    }
}

/// The options by which a user agrees to something.
pub fn flags(consents: &[String]) -> String {
    let flags: Vec<String> = consents.iter().map(|it| format!("--consent {it}")).collect();
    flags.join(" ")
}
