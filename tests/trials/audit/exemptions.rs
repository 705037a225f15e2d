//! The cases in which the auditor does not compare a figure with the record, and how often a run
//! has met each. It also counts the approvals that changes have needed.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Mutex;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Exemption {
    DatabaseWithoutWrite,
    RemovedMember,
    NewCluster,
    UnknownAmount,
    OwnCopy,
    HaltedPlan,
    UncertainMoves,
    NoForecast,
    UnknownLayout,
    NewDatabase,
    MisplacedData,
    OtherNodes,
}

impl Exemption {
    fn reason(self) -> &'static str {
        match self {
            Self::DatabaseWithoutWrite => "a database without a write only continues its own work",
            Self::RemovedMember => "the kubelet restarts a removed member until its pod is deleted",
            Self::NewCluster => "a new cluster has no clients and no data",
            Self::UnknownAmount => "the plan reports that it moves an unknown amount",
            Self::OwnCopy => "the database would have copied data without the plan",
            Self::HaltedPlan => "a plan that stops early moves less than it reports",
            Self::UncertainMoves => {
                "a rough forecast only has to bound the stages that it approves"
            }
            Self::NoForecast => "a plan without a forecast only has to state a true minimum",
            Self::UnknownLayout => "the layout reports that a member's data is unknown",
            Self::NewDatabase => "a layout can omit a new database, which has no data",
            Self::MisplacedData => "the plan reports why a database is outside its pools",
            Self::OtherNodes => {
                "new members on other nodes than in the forecast can swap their data in a pool"
            }
        }
    }

    /// Counts the exemption if `applies` is true, and returns `applies`.
    pub(super) fn when(self, applies: bool) -> bool {
        if applies {
            *TALLY.lock().unwrap().exemptions.entry(self).or_default() += 1;
        }
        applies
    }
}

#[derive(Default)]
struct Tally {
    exemptions: BTreeMap<Exemption, usize>,
    audited_plans: usize,
    /// The successful requests on a site without a failure, by their number of stages and approvals.
    requests: BTreeMap<(usize, usize), usize>,
}

/// The tests of one process share the counts.
static TALLY: Mutex<Tally> =
    Mutex::new(Tally { exemptions: BTreeMap::new(), audited_plans: 0, requests: BTreeMap::new() });

pub(super) fn count_plan() {
    TALLY.lock().unwrap().audited_plans += 1;
}

pub(super) fn count_request(stages: usize, approvals: usize) {
    *TALLY.lock().unwrap().requests.entry((stages, approvals)).or_default() += 1;
}

/// Returns how many requests with several stages have needed one approval, and their total.
pub(super) fn single_approvals() -> (usize, usize) {
    let tally = TALLY.lock().unwrap();
    let staged = tally.requests.iter().filter(|((stages, _), _)| *stages > 1);
    let single = staged.clone().filter(|((_, approvals), _)| *approvals == 1);
    (single.map(|(_, count)| count).sum(), staged.map(|(_, count)| count).sum())
}

pub(super) fn report() -> String {
    let (single, staged) = single_approvals();
    let tally = TALLY.lock().unwrap();

    let mut text = format!("Exemptions in {} applied plans:\n", tally.audited_plans);
    for (exemption, count) in &tally.exemptions {
        writeln!(text, "{count:>8}  {}", exemption.reason()).unwrap();
    }

    let all: usize = tally.requests.values().sum();
    writeln!(
        text,
        "Without a failure, {staged} of {all} requests had several stages, and {single} of those \
         needed one approval."
    )
    .unwrap();
    text
}
