//! Fault injection for plans. A trial runs in the sandbox with faults at chosen effects and checks
//! the safety rules after every event. Fault-free reruns must then converge to the same result.
//!
//! Trials are deterministic: the same world, stack and faults produce the same journal. They use
//! the real planner and executor, and only the world fails. This approach, with each fault at every
//! position and a second actor besides crashes, found 46 bugs in ten operators (Sieve, OSDI '22).

pub mod monitors;
mod actor;
mod converge;
pub mod faults;
mod fix;
pub mod sample;
mod stopped;
pub mod forecast;
pub mod follow_up;
pub mod matrix;
pub mod trial_context;
pub mod soak;
pub mod report;
pub mod object_changes;
pub mod trial;
mod recording;
