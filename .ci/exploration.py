"""Runs the tests that the gate omits, least recently run first, each with a new seed.

A failed search stores its minimized case in the checkout. The gate then fails until the bug is fixed.
"""

import argparse
import json
import os
import random
import re
import sys
import time
from dataclasses import asdict, dataclass
from pathlib import Path

import catalog
from catalog import CARGO_TEST, ROOT, Test
from jobs import Job, Lanes, Result, cache_directory

DEFAULT_STAGES = ["fast", "plane", "pods"]
STAGES = [*DEFAULT_STAGES, "servers", "benchmarks"]

# The stages whose jobs each lane takes. Two CPUs are enough for two clusters, and the sandbox gets the idle time.
LANES = {
    "sandbox": ["fast"],
    "first cluster": ["pods", "plane", "servers", "benchmarks"],
    "second cluster": ["pods"],
}

# The jobs of other stages use no seed, so they run at most once in an exploration.
SEEDED_STAGES = ["fast", "plane"]

FAILURE_LINES = 40


@dataclass(frozen=True)
class Candidate:
    stage: str
    job: Job


@dataclass(frozen=True)
class Record:
    # Consecutive seeds cover all single faults. A failed job keeps its seed.
    next_seed: int
    # Unix time. A job that has failed or has never run has 0, so it goes first.
    passed_at: float = 0


def list_candidates(tests: list[Test]) -> list[Candidate]:
    candidates = []
    for test in tests:
        script, _, stage = test.owner.partition(" ")
        if script == ".ci/explore" and (not test.variable or os.environ.get(test.variable)):
            candidates.append(Candidate(stage, Job.for_tests(test.name, [test], "--nocapture")))

    # The gate runs the property tests and the fuzz targets with a fixed seed.
    uses_seed = re.compile(r"proptest!|sample_stride\(|exploration_seed\(")
    sources = {test.source for test in tests}
    seeded = {source for source in sources if uses_seed.search((ROOT / source).read_text("utf-8"))}
    properties = (test for test in tests if test.source in seeded and test.owner in (CARGO_TEST, ".ci/run fast"))
    for suite, selected in catalog.by_suite(properties).items():
        candidates.append(Candidate("fast", Job.for_tests(f"properties::{suite.name}", selected)))
    return candidates


def least_recent(waiting: list[Candidate], stages: list[str], records: dict[str, Record]) -> Candidate | None:
    fitting = (candidate for candidate in waiting if candidate.stage in stages)
    return min(fitting, key=lambda candidate: records[candidate.job.name].passed_at, default=None)


def read_records(file: Path) -> dict[str, Record]:
    if not file.exists():
        return {}
    return {name: Record(**fields) for name, fields in json.loads(file.read_text()).items()}


def save_record(file: Path, name: str, record: Record) -> None:
    # Another exploration may have updated the file.
    records = read_records(file) | {name: record}
    new = file.with_suffix(f".{os.getpid()}")
    new.write_text(json.dumps({name: asdict(record) for name, record in records.items()}, indent=1))
    new.replace(file)


def explore(candidates: list[Candidate], minutes: float, directory: Path) -> list[Result]:
    record_file = directory / "last-runs.json"
    by_name = {candidate.job.name: candidate for candidate in candidates}
    # Without records, each machine starts with different jobs and seeds.
    records = {name: Record(random.getrandbits(31)) for name in by_name} | read_records(record_file)
    waiting = random.sample(candidates, len(candidates))
    deadline = time.monotonic() + minutes * 60
    results: list[Result] = []
    with Lanes(directory) as lanes:
        while True:
            for lane, stages in LANES.items():
                candidate = least_recent(waiting, stages, records)
                if candidate is None or lane in lanes.running or time.monotonic() > deadline:
                    continue
                waiting.remove(candidate)
                job = candidate.job.in_idle_time() if candidate.stage == "fast" else candidate.job
                seed = records[job.name].next_seed
                print(f"started  {job.name} with TSINFRA_SEED={seed}", flush=True)
                lanes.start(lane, job, {"TSINFRA_SEED": str(seed)})
            if not lanes.running:
                return results

            result = lanes.wait()
            results.append(result)
            print(result.summary(), flush=True)
            name = result.job.name
            if result.problem:
                records[name] = Record(records[name].next_seed)
            else:
                records[name] = Record(records[name].next_seed + 1, time.time())
                if by_name[name].stage in SEEDED_STAGES:
                    waiting.append(by_name[name])
            save_record(record_file, name, records[name])


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog=".ci/explore", description=__doc__)
    parser.add_argument(
        "minutes", metavar="MINUTES", type=int, help="start jobs for this long after the build; running jobs then finish"
    )
    parser.add_argument(
        "stages", metavar="STAGE", nargs="*", help=f"any of {', '.join(STAGES)} (default: the first three)"
    )
    parser.add_argument("--only", metavar="TEXT", action="append", help="run only the jobs whose name contains TEXT")
    parser.add_argument("--print-stages", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_intermixed_args()
    arguments.stages = arguments.stages or DEFAULT_STAGES
    if arguments.minutes < 1:
        parser.error("MINUTES must be at least 1")
    for stage in arguments.stages:
        if stage not in STAGES:
            parser.error(f"unknown stage `{stage}`: use {', '.join(STAGES)}")
    if "benchmarks" in arguments.stages and len(arguments.stages) > 1:
        parser.error("other stages would distort the benchmarks: run `benchmarks` alone")
    return arguments


def main() -> int:
    arguments = parse_arguments()
    if arguments.print_stages:
        print(*arguments.stages)
        return 0

    tests = catalog.load()
    for test in tests:
        if "servers" in arguments.stages and test.variable and not os.environ.get(test.variable):
            print(f"ignored  {test.name}: {test.variable} is not set")
    candidates = [candidate for candidate in list_candidates(tests) if candidate.stage in arguments.stages]
    if arguments.only:
        candidates = [found for found in candidates if any(text in found.job.name for text in arguments.only)]
    if not candidates:
        raise SystemExit("ci: no job matches the arguments. `cargo test -- --list --ignored` lists the tests.")

    results = explore(candidates, arguments.minutes, cache_directory() / "explore")
    failures = [result for result in results if result.problem]
    for result in failures:
        first_panic = max(result.output.find("\nthread '"), 0)
        print(f"\n{result.summary()}", *result.output[first_panic:].splitlines()[:FAILURE_LINES], sep="\n")
    not_reached = {candidate.job.name for candidate in candidates} - {result.job.name for result in results}
    for name in sorted(not_reached):
        print(f"not run  {name}: the time ran out")
    print(f"{len(results) - len(failures)} passed, {len(failures)} failed, {len(not_reached)} skipped")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
