"""Lists the workspace's tests. The reason in a test's `#[ignore]` names the script and the stage that run it."""

import json
import os
import re
import subprocess
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
TEST_BINARY = str(ROOT / ".ci/test-binary")

# The owner of a test that is not ignored.
CARGO_TEST = "cargo test"
OWNERS = (
    CARGO_TEST,
    ".ci/run fast",
    ".ci/run plane",
    ".ci/run pods",
    ".ci/explore fast",
    ".ci/explore plane",
    ".ci/explore pods",
    ".ci/explore benchmarks",
    ".ci/explore servers",
)


@dataclass(frozen=True)
class Suite:
    name: str
    binary: str
    directory: Path


@dataclass(frozen=True)
class Test:
    suite: Suite
    name: str
    source: str
    owner: str
    # The environment variable without which the test cannot run, or an empty string.
    variable: str = ""


def list_suites() -> list[Suite]:
    command = ["cargo", "test", "--quiet", "--no-run", "--message-format=json"]
    suites = []
    for line in subprocess.check_output(command, cwd=ROOT, text=True).splitlines():
        message = json.loads(line)
        if message.get("executable") and message["profile"]["test"]:
            directory = Path(message["manifest_path"]).parent
            name = message["target"]["name"] if directory == ROOT else directory.name
            suites.append(Suite(name, message["executable"], directory))
    return sorted(suites, key=lambda suite: suite.name)


def list_tests(suite: Suite) -> list[Test]:
    command = [TEST_BINARY, suite.binary, "--list", "--format=json"]
    tests = []
    for line in subprocess.check_output(command, text=True).splitlines():
        entry = json.loads(line)
        if entry["type"] == "test":
            reason = entry["ignore_message"] if entry["ignore"] else CARGO_TEST
            owner, _, variable = reason.partition(", with ")
            tests.append(Test(suite, entry["name"], os.path.normpath(entry["source_path"]), owner, variable))
    return tests


def files_with_tests() -> list[str]:
    attribute = re.compile(r"^\s*#\[(tokio::)?test\b", re.MULTILINE)
    directories = ("benches", "crates", "db-engine", "src", "tests")
    files = (file for directory in directories for file in (ROOT / directory).rglob("*.rs"))
    return sorted(str(file.relative_to(ROOT)) for file in files if attribute.search(file.read_text("utf-8")))


def find_lost(tests: list[Test], files: Iterable[str]) -> list[str]:
    """Describes each test, and each file with tests, that neither script runs."""
    problems = []
    for test in tests:
        if test.owner not in OWNERS:
            reasons = ", ".join(f'"{owner}"' for owner in OWNERS if owner != CARGO_TEST)
            problems.append(f"{test.source}: no script runs {test.name}. Set its `ignore` reason to one of {reasons}.")
    compiled = {test.source for test in tests}
    for file in files:
        if file not in compiled:
            problems.append(f"{file}: no test binary has the tests of this file. Declare its module.")
    return problems


def load() -> list[Test]:
    """Returns all tests. Exits if a test is lost."""
    tests = [test for suite in list_suites() for test in list_tests(suite)]
    problems = find_lost(tests, files_with_tests())
    if problems:
        raise SystemExit("\n".join(f"ci: {problem}" for problem in problems))
    return tests


def by_suite(tests: Iterable[Test]) -> dict[Suite, list[Test]]:
    groups: dict[Suite, list[Test]] = {}
    for test in tests:
        groups.setdefault(test.suite, []).append(test)
    return groups
