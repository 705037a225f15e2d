//! Steps that replace a permanently failed member.

pub mod force_removal;
pub mod lost_volumes;
pub mod predecessor;
pub mod replace_member;
