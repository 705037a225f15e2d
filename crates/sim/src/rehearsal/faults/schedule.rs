//! Selects the requests at which a trial's faults occur, and the objects that they hit.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::fault::Fault;

/// A fault at a named request. Unlike a request number, the name keeps its meaning when tsinfra
/// sends other requests.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NamedFault {
    pub fault: Fault,
    pub request: String,
    /// The number of requests with the same name that pass before the fault.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub skip: usize,
    /// The name of the pod, node, zone, StatefulSet or Service that the fault hits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub victim: Option<String>,
}

fn is_zero(number: &usize) -> bool {
    *number == 0
}

/// The faults of one simulated tsinfra process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FaultSchedule {
    /// Faults by request number, for a search. The numbers also select the victims.
    Numbered(BTreeMap<usize, Fault>),
    /// Faults that repeat an earlier trial.
    Named(Vec<NamedFault>),
}

impl Default for FaultSchedule {
    fn default() -> Self {
        Self::Named(Vec::new())
    }
}

impl From<BTreeMap<usize, Fault>> for FaultSchedule {
    fn from(faults: BTreeMap<usize, Fault>) -> Self {
        Self::Numbered(faults)
    }
}

impl FaultSchedule {
    /// One fault at a request number.
    pub fn single(number: usize, fault: Fault) -> Self {
        Self::Numbered(BTreeMap::from([(number, fault)]))
    }

    pub fn kinds(&self) -> Vec<Fault> {
        match self {
            Self::Numbered(faults) => faults.values().copied().collect(),
            Self::Named(faults) => faults.iter().map(|named| named.fault).collect(),
        }
    }

    /// Returns the fault for the last of `requests`, which lists a process's requests so far.
    pub(crate) fn due(&self, requests: &[String]) -> Option<NamedFault> {
        let (request, earlier) = requests.split_last()?;
        let repeats = || earlier.iter().filter(|name| *name == request).count();
        match self {
            Self::Numbered(faults) => {
                let fault = *faults.get(&earlier.len())?;
                Some(NamedFault { fault, request: request.clone(), skip: repeats(), victim: None })
            }
            Self::Named(faults) => faults
                .iter()
                .find(|named| named.request == *request && named.skip == repeats())
                .cloned(),
        }
    }

    /// True if a process that sends these requests gets a fault.
    pub(crate) fn hits_any(&self, requests: &[String]) -> bool {
        (1..=requests.len()).any(|count| self.due(&requests[..count]).is_some())
    }

    /// Returns the victim of a fault that is due, or `None` if no candidate fits.
    pub(crate) fn choose_victim(&self, due: &NamedFault, candidates: &[String]) -> Option<String> {
        match self {
            Self::Numbered(faults) => {
                let index = faults.keys().sum::<usize>().checked_rem(candidates.len())?;
                Some(candidates[index].clone())
            }
            Self::Named(_) => due.victim.clone().filter(|victim| candidates.contains(victim)),
        }
    }
}
