//! A running tsinfra process that tests can watch, kill and wait for.

use std::fs;
use std::process::{Child, Command};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tempfile::NamedTempFile;

use crate::stage::Run;

/// Longer than any run with simulated members, so that a hang fails the test.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(150);

/// A shared handle for killing a process. It never uses the PID, which could have been reused.
#[derive(Default)]
pub(crate) struct KillHandle {
    child: Mutex<Option<Child>>,
}

impl KillHandle {
    /// Sends SIGKILL. Has no effect after the process has exited.
    pub(crate) fn kill(&self) {
        if let Some(child) = self.child().as_mut() {
            child.kill().expect("the child process can be killed");
        }
    }

    /// Returns the peak of the process's resident memory as Linux prints it, or `None` after its exit.
    pub(crate) fn peak_memory(&self) -> Option<String> {
        let status =
            std::fs::read_to_string(format!("/proc/{}/status", self.child().as_ref()?.id()))
                .ok()?;
        Some(status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?.trim().to_owned())
    }

    fn child(&self) -> std::sync::MutexGuard<'_, Option<Child>> {
        self.child.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A child process and its captured output.
pub(crate) struct Process {
    kill_handle: Arc<KillHandle>,
    output: NamedTempFile,
    started: Instant,
    timeout: Duration,
}

impl Process {
    pub(crate) fn start(mut command: Command, kill_handle: &Arc<KillHandle>) -> Self {
        let output = NamedTempFile::new().expect("a file");
        // Share one open file between both streams, so that neither overwrites the other.
        let out = output.reopen().expect("a handle to write");
        let err = out.try_clone().expect("a second handle");
        let child = command.stdout(out).stderr(err).spawn().expect("the binary starts");
        *kill_handle.child() = Some(child);
        Self {
            kill_handle: Arc::clone(kill_handle),
            output,
            started: Instant::now(),
            timeout: DEFAULT_TIMEOUT,
        }
    }

    pub(crate) fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    pub(crate) fn wait_for_output(&self, words: &str) {
        let has_printed = || Run { code: None, text: self.text() }.unwrapped().contains(words);
        while !has_printed() {
            let ended = self
                .kill_handle
                .child()
                .as_mut()
                .is_some_and(|child| matches!(child.try_wait(), Ok(Some(_))) && !has_printed());
            let late = ended || self.started.elapsed() > self.timeout;
            assert!(!late, "the process never printed `{words}`: {}", self.text());
            pause(Duration::from_millis(50));
        }
    }

    pub(crate) fn wait(self) -> Run {
        let code = loop {
            let ended =
                self.kill_handle.child().as_mut().expect("the process was started").try_wait();
            if let Some(status) = ended.expect("the exit status is readable") {
                break status.code();
            }
            if self.started.elapsed() > self.timeout {
                self.kill_handle.kill();
                panic!("the process had not exited after {:?}: {}", self.timeout, self.text());
            }
            pause(Duration::from_millis(5));
        };
        Run { code, text: self.text() }
    }

    pub(crate) fn text(&self) -> String {
        fs::read_to_string(self.output.path()).expect("text")
    }
}

pub(crate) fn pause(time: Duration) {
    #[expect(clippy::disallowed_methods, reason = "a test polls another process in real time")]
    std::thread::sleep(time);
}
