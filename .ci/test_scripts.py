"""Tests the selection and the accounting of tests."""

import contextlib
import io
import tempfile
import unittest
from pathlib import Path

import catalog
import exploration
import gate
from exploration import Candidate, Record
from jobs import Job, find_problem

SUITE = catalog.Suite("pure", "binary", Path("."))
SOURCE = "src/main.rs"
PASSED = "test result: ok. 1 passed"


class Accounting(unittest.TestCase):
    def test_unknown_reasons_and_uncompiled_files_are_lost(self) -> None:
        tests = [catalog.Test(SUITE, "a", SOURCE, owner) for owner in ["", "flaky", ".ci/run", ".ci/run fast"]]
        self.assertEqual(len(catalog.find_lost(tests, [SOURCE])), 3)
        self.assertEqual(len(catalog.find_lost(tests[3:], [SOURCE, "other.rs"])), 1)

    def test_every_owner_has_exactly_one_job(self) -> None:
        for owner in catalog.OWNERS:
            tests = [catalog.Test(SUITE, "a", SOURCE, owner)]
            jobs = [job for lane in gate.plan(tests, ["fast", "plane", "pods"]).values() for job in lane]
            stages = [stage for lane in exploration.LANES.values() for stage in lane]
            jobs += [found.job for found in exploration.list_candidates(tests) if found.stage in stages]
            self.assertEqual(sum(job.test_count for job in jobs), 1, owner)

    def test_a_job_passes_only_if_its_tests_ran(self) -> None:
        self.assertIsNone(find_problem(0, PASSED, 1))
        self.assertEqual(find_problem(0, PASSED, 2), "only 1 of 2 tests ran")
        self.assertEqual(find_problem(101, PASSED, 1), "exit code 101")

    def test_the_oldest_job_runs_first_and_a_failure_keeps_its_seed(self) -> None:
        candidates = [
            Candidate("plane", Job("recent", ["false"], 1)),
            Candidate("servers", Job("old", ["sh", "-c", f"echo '{PASSED}' seed $TSINFRA_SEED"], 1)),
        ]
        with tempfile.TemporaryDirectory() as directory, contextlib.redirect_stdout(io.StringIO()):
            file = Path(directory) / "last-runs.json"
            exploration.save_record(file, "recent", Record(10, passed_at=2))
            exploration.save_record(file, "old", Record(20, passed_at=1))
            results = exploration.explore(candidates, 1, Path(directory))
            records = exploration.read_records(file)
        self.assertEqual([result.job.name for result in results], ["old", "recent"])
        self.assertIn("seed 20", results[0].output)
        self.assertEqual(records["old"].next_seed, 21)
        self.assertEqual(records["recent"], Record(10, passed_at=0))
