//! Steps that restart members or re-create their StatefulSet.

pub mod handover;
pub mod recreate_set;
pub mod full_restart;
pub mod rolling_restart;
