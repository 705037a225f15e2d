"""Runs the tests of the gate's stages, which are the arguments. `.ci/run` has built them."""

import json
import re
import sys
from collections import Counter
from pathlib import Path

import catalog
from catalog import CARGO_TEST, TEST_BINARY, Test
from jobs import Job, Lanes, Result, cache_directory


def plan(tests: list[Test], stages: list[str]) -> dict[str, list[Job]]:
    """Returns the jobs of each lane. A real database mostly waits, so it runs beside the other tests."""
    lanes: dict[str, list[Job]] = {"main": [], "pods": [], "trials": []}
    if "fast" in stages:
        runner = f"target.'cfg(all())'.runner = {json.dumps([TEST_BINARY])}"
        count = sum(test.owner == CARGO_TEST for test in tests)
        lanes["main"].append(Job(CARGO_TEST, ["cargo", "test", "--no-fail-fast", "--config", runner], count))
    for stage in stages:
        owned = (test for test in tests if test.owner == f".ci/run {stage}")
        for suite, selected in catalog.by_suite(owned).items():
            name = f"{stage} {suite.name}"
            if stage == "pods":
                lanes["pods"].append(Job.for_tests(name, selected))
            elif stage == "plane":
                # These tests mostly wait, so more of them run than there are CPUs.
                lanes["main"].append(Job.for_tests(name, selected, "--test-threads=6"))
            elif suite.name == "trials":
                lanes["trials"].append(Job.for_tests(name, selected).in_idle_time())
            else:
                lanes["main"].append(Job.for_tests(name, selected))
    return lanes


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
            for lane, queue in queues.items():
                if queue and lane not in lanes.running:
                    lanes.start(lane, queue.pop(0), {})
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
