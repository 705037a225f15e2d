"""Runs test processes with a timeout and a log, and checks that each has run the expected number of tests."""

import os
import re
import signal
import subprocess
import sys
import time
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from catalog import ROOT, TEST_BINARY, Test

# The longest scenario waits for two TCP timeouts of 15 minutes.
TIMEOUT_SECONDS = 75 * 60
POLL_SECONDS = 0.5


@dataclass(frozen=True)
class Job:
    name: str
    command: list[str]
    test_count: int
    directory: Path = ROOT

    @staticmethod
    def for_tests(name: str, tests: list[Test], *options: str) -> "Job":
        """The tests must belong to one suite."""
        suite = tests[0].suite
        command = [TEST_BINARY, suite.binary, "--include-ignored", "--exact", *options]
        return Job(name, command + [test.name for test in tests], len(tests), suite.directory)

    def in_idle_time(self) -> "Job":
        """For tests with a simulated clock, which must not slow a real cluster down."""
        return replace(self, command=["chrt", "--idle", "0", *self.command])


@dataclass(frozen=True)
class Result:
    job: Job
    log: Path
    output: str
    seconds: float
    # None if the job has passed.
    problem: str | None

    def summary(self) -> str:
        verdict = f"FAILED ({self.problem}; see {self.log})" if self.problem else "passed"
        return f"{self.seconds:5.0f} s  {self.job.name}: {verdict}"


def find_problem(exit_code: int, output: str, test_count: int) -> str | None:
    if exit_code != 0:
        return f"exit code {exit_code}"
    passed = sum(int(count) for count in re.findall(r"^test result: ok\. (\d+) passed", output, re.MULTILINE))
    # A filter that matches nothing also exits with 0. Doctests can add to the count.
    return f"only {passed} of {test_count} tests ran" if passed < test_count else None


@dataclass(frozen=True)
class Running:
    job: Job
    log: Path
    process: subprocess.Popen[bytes]
    started: float

    def stop(self) -> None:
        # SIGTERM lets a control plane remove its nodes.
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGTERM)

    def poll(self) -> Result | None:
        seconds = time.monotonic() - self.started
        exit_code = self.process.poll()
        if exit_code is None and seconds < TIMEOUT_SECONDS:
            return None
        output = self.log.read_text("utf-8", errors="replace")
        if exit_code is None:
            self.stop()
            return Result(self.job, self.log, output, seconds, "timeout")
        return Result(self.job, self.log, output, seconds, find_problem(exit_code, output, self.job.test_count))


class Lanes:
    """Runs one job at a time in each named lane. Leaving the `with` block stops all jobs."""

    def __init__(self, logs: Path) -> None:
        self.logs = logs
        self.running: dict[str, Running] = {}

    def __enter__(self) -> "Lanes":
        self.logs.mkdir(parents=True, exist_ok=True)
        for number in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
            signal.signal(number, lambda received, _frame: sys.exit(128 + received))
        return self

    def __exit__(self, *_exception: object) -> None:
        for running in self.running.values():
            running.stop()

    def start(self, lane: str, job: Job, variables: dict[str, str]) -> None:
        log = self.logs / (re.sub(r"\W+", "-", job.name) + ".log")
        with log.open("wb") as file:
            process = subprocess.Popen(
                job.command,
                cwd=job.directory,
                env=os.environ | variables,
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=file,
                process_group=0,
            )
        self.running[lane] = Running(job, log, process, time.monotonic())

    def wait(self) -> Result:
        """Waits until any running job ends or times out."""
        while True:
            for lane, running in self.running.items():
                if result := running.poll():
                    del self.running[lane]
                    return result
            time.sleep(POLL_SECONDS)


def cache_directory() -> Path:
    return Path(os.environ["TSINFRA_TEST_CACHE"])
