//! Steps that replace a permanently failed member.

pub mod force_removal;
pub mod lost_volumes;
pub mod replace_member;
