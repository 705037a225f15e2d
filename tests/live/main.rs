//! Journeys of a user through the real binary, word for word the same on the sandbox and on a real
//! Kubernetes control plane.
//!
//! The sandbox is always used; the control plane with `TSINFRA_LIVE=1`. Without the variable the
//! `on_kubernetes` tests say so and return: they are listed, compiled and never forgotten.

mod alone;
mod audited;
mod bed;
mod bench;
mod connected;
mod endpoint;
mod faults;
mod fetched;
mod journeys;
mod judged;
mod kills;
mod kubernetes;
#[path = "../large/stacks.rs"]
mod large;
mod late;
mod lives;
mod passwords;
mod platform;
mod pods;
mod process;
mod proxy;
mod record;
mod requests;
mod rights;
mod sandbox;
mod stage;
mod state;
mod together;
mod transcript;
mod twin;

/// Whether the tests on a real control plane were asked for.
fn live() -> bool {
    is_asked("TSINFRA_LIVE", "the tests on a real control plane")
}

/// Whether a variable asks for tests that do not run without it.
fn is_asked(variable: &str, tests: &str) -> bool {
    let asked = std::env::var_os(variable).is_some_and(|value| value == "1");
    if !asked {
        #[expect(clippy::print_stderr, reason = "a test that does not run says so")]
        {
            eprintln!("not run: set {variable}=1 for {tests}");
        }
    }
    asked
}
