//! Steps that add objects to a stack or release them from it.

pub mod adopt;
pub mod forget;
pub mod take_over;
