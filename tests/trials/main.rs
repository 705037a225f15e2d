//! Trials: thousands of cluster lifecycles with injected faults and planted executor bugs. This is a separate test binary because
//! trials use every core.

mod backups;
mod dnodes;
mod imports;
#[path = "../layouts/install.rs"]
mod layouts;
mod ledger;
mod maintenance;
mod mistaken;
mod named_requests;
mod rows;
mod seed;
mod separation;
mod simulated;
mod unattended;
mod zones;

/// With the system allocator, allocation took 25% of a trial's time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
