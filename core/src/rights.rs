//! What Kubernetes has to allow: of a stack, for whoever grants it; of a plan, before it begins.

pub mod missing;
pub mod of_plan;
pub mod table;
