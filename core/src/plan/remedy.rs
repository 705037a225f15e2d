//! What a person can do about a member that does not come back by itself.

/// A way on with a member, as the plan's texts tell it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remedy {
    /// The way on.
    pub way_on: WayOn,
    /// Why the plan refuses to go on without it, where it does so because the member has to be replaced.
    pub refused: Option<String>,
}

/// What can be done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WayOn {
    /// Have an empty member take its place.
    Replace,
    /// Agree to its loss in the next apply, by these addresses.
    Agree(Vec<String>),
    /// Something else comes first, which this note tells.
    Heed(String),
}

impl WayOn {
    /// The command for a member, by its pod's name, still about `STACK`; `None`: no command does it alone.
    pub fn command(&self, member: &str) -> Option<String> {
        match self {
            Self::Replace => Some(format!("replace STACK {member}")),
            Self::Agree(consents) => {
                let flags: String = consents.iter().map(|it| format!(" --consent {it}")).collect();
                Some(format!("apply STACK{flags}"))
            }
            Self::Heed(_) => None,
        }
    }
}
