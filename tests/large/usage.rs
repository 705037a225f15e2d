//! What one run of a program costs. The system tells the peak memory only of all children together, so that each run gets a parent
//! of its own: the bench itself, started again.

use std::ffi::OsStr;
use std::process::{Command, Stdio};

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;

const MEASURE: &str = "--measure";

/// The cost of a run.
#[derive(Clone, Copy)]
pub(crate) struct Usage {
    /// User and system time.
    pub(crate) cpu_seconds: f64,
    pub(crate) peak_mib: f64,
}

/// Runs the program that this process was started to measure, if it was; a bench asks this first.
pub(crate) fn serve() -> bool {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [flag, program, arguments @ ..] = arguments.as_slice() else { return false };
    if flag != MEASURE {
        return false;
    }
    let status = Command::new(program).args(arguments).stdout(Stdio::null()).status();
    let code = status.expect("the program starts").code().unwrap_or(-1);
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN).expect("resource usage");
    let micros = (usage.user_time() + usage.system_time()).num_microseconds();
    println!("[{code}, {micros}, {}]", usage.max_rss());
    true
}

/// A program, to be given its arguments and then to [`of`].
pub(crate) fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(std::env::current_exe().expect("the bench's own path"));
    command.arg(MEASURE).arg(program).stdin(Stdio::null());
    command
}

/// The tsinfra to measure: this one, or the one that `TSINFRA_PROGRAM` names.
pub(crate) fn tsinfra() -> String {
    std::env::var("TSINFRA_PROGRAM").unwrap_or_else(|_| env!("CARGO_BIN_EXE_tsinfra").to_owned())
}

/// Runs a command, which has to end with this exit code.
pub(crate) fn of(command: &mut Command, expected: i64) -> Usage {
    let output = command.output().expect("the bench starts itself");
    let said = String::from_utf8_lossy(&output.stderr);
    let [code, micros, kib]: [i64; 3] = serde_json::from_slice(&output.stdout).expect(&said);
    assert_eq!(code, expected, "{command:?}: {said}");
    Usage { cpu_seconds: micros as f64 / 1e6, peak_mib: kib as f64 / 1024.0 }
}
