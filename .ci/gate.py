"""Runs the tests of the gate's stages, which are the arguments. `.ci/run` has built them."""

import json
import re
import sys
from collections import Counter
from pathlib import Path

import catalog
from catalog import CARGO_TEST, TEST_BINARY, Test
from jobs import Job, Lanes, Result, cache_directory

# The queue from which each lane takes its jobs. Most jobs often wait, so two of them share two CPUs.
LANES = {"first": "real time", "second": "real time", "idle": "simulated time"}


def plan(tests: list[Test], stages: list[str]) -> dict[str, list[Job]]:
    """Returns the jobs of each queue, longest first."""
    real_time: list[Job] = []
    simulated_time: list[Job] = []
    for stage in ("plane", "pods", "fast"):
        if stage not in stages:
            continue
        if stage == "fast":
            runner = f"target.'cfg(all())'.runner = {json.dumps([TEST_BINARY])}"
            count = sum(test.owner == CARGO_TEST for test in tests)
            real_time.append(Job(CARGO_TEST, ["cargo", "test", "--no-fail-fast", "--config", runner], count))
        # The tests on a control plane mostly wait, so more of them run than there are CPUs.
        options = ["--test-threads=6"] if stage == "plane" else []
        owned = (test for test in tests if test.owner == f".ci/run {stage}")
        for suite, selected in catalog.by_suite(owned).items():
            job = Job.for_tests(f"{stage} {suite.name}", selected, *options)
            if suite.name == "trials":
                simulated_time.append(job.in_idle_time())
            else:
                real_time.append(job)
    return {"real time": real_time, "simulated time": simulated_time}


def write_times(results: list[Result], file: Path) -> None:
    lines = []
    for result in results:
        for found in re.finditer(r"^test (\S+) .* <([\d.]+)s>$", result.output, re.MULTILINE):
            lines.append(f"{float(found[2]):8.1f} s  {result.job.name}: {found[1]}\n")
    file.write_text("".join(sorted(lines, reverse=True)))


def main(stages: list[str]) -> int:
    tests = catalog.load()
    queues = plan(tests, stages)
    logs = cache_directory() / "test-times"
    results: list[Result] = []
    with Lanes(logs) as lanes:
        while lanes.running or any(queues.values()):
            for lane, queue in LANES.items():
                if queues[queue] and lane not in lanes.running:
                    lanes.start(lane, queues[queue].pop(0), {})
            result = lanes.wait()
            results.append(result)
            print(f"\n== {result.job.name}\n{result.output}", flush=True)

    write_times(results, logs / "times.txt")
    print(f"== summary (the time of each test is in {logs / 'times.txt'})")
    ran = [f".ci/run {stage}" for stage in stages] + ([CARGO_TEST] if "fast" in stages else [])
    for owner, count in sorted(Counter(test.owner for test in tests if test.owner not in ran).items()):
        print(f"ignored: {count} tests of `{owner}`")
    for result in results:
        print(result.summary())
    if any(result.problem for result in results):
        return 1
    passed = sum(result.job.test_count for result in results)
    print(f"{passed} passed, 0 failed, {len(tests) - passed} skipped")
    return 0


if __name__ == "__main__":
    sys.exit(main(list(dict.fromkeys(sys.argv[1:]))))
