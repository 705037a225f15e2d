//! Queries over the desired and observed objects. The queries return data; the planner's rules and
//! steps write the messages.

pub mod objects;
pub mod storage;
pub mod membership;
pub mod databases;
