//! The heuristics and searches behind `fill` and `evacuate`.

pub(crate) mod chain;
pub(crate) mod draft;
pub(crate) mod quotas;
pub(crate) mod repair;
pub(crate) mod replica_index;
pub(crate) mod search;
pub(crate) mod shed;
pub(crate) mod targets;
