//! The progress of a step towards its completion condition.

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StepProgress {
    Done,
    Pending {
        done: u32,
        total: u32,
        /// The reasons why the step is still waiting, most informative first.
        why: Vec<String>,
    },
    /// The pod was re-created from the old template. The action must be repeated for the new pod.
    Repeat {
        uid: String,
        why: String,
    },
    /// The database rolled the operation back. The action must be repeated.
    RolledBack(String),
    /// The step can never complete.
    Failed(String),
}

pub(super) fn pending(done: usize, total: usize, why: Vec<String>) -> StepProgress {
    let number = |n| u32::try_from(n).unwrap_or(u32::MAX);
    StepProgress::Pending { done: number(done), total: number(total), why }
}
