//! Unattended operation in the sandbox, under the safety monitors and with exactly the permissions of the generated Role.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod audit;
mod many_backups;
mod month;
mod observer;
mod process;
mod repairs;
mod restraint;
mod script;
mod site;
mod stacks;
mod troubles;
mod windows;
