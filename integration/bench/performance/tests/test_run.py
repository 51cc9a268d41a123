"""Runs run.py in a temporary checkout, with a program that prints prepared reports."""

import json
import re
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[1]
PAGE = "before\n<!-- table rate -->\nold rate\n<!-- end -->\n<!-- table delay -->\nold delay\n<!-- end -->\nafter\n"
TABLES = """
from model import Benchmark, Row
TABLES = {
    "rate": [Benchmark("rate", [Row("Rate", "one *", "≥ 2×", "Linux", ("details.ours.*", "peer"), headline="Rate")], runs=2)],
    "delay": [Benchmark("delay", [Row("Delay", "one *", "≤ 50", "Linux", headline="Delay", noise_floor=12)])],
}
"""
# Like a benchmark that misses a target, it exits with status 1.
PROGRAM = """#!/bin/sh
[ "$1" = --version ] && echo 'tandem 1.2.3 (0123abcd)' && exit
[ "$1" = bench ] && [ "$TANDEM_PROGRAM" = "$0" ] || exit 2
echo progress; head -n 1 reports; sed -i 1d reports; exit 1
"""
ERROR = {"error": {"what": "the lab failed", "exit": 1}}


def report(*ours, passed=True, **details):
    case = {"case": "one case", "ours": ours[0], "peer": 10, "pass": passed, "details": {"ours": ours, **details}}
    return {"cases": [case], "ceiling": None, "profile": "dist", "machine": {"cores": 2, "cpu": "a CPU", "kernel": "6.1.0-9"}}


class RunTest(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.scripts = shutil.copytree(SOURCE, self.root / "integration/bench/performance")
        (self.scripts / "tables.py").write_text(TABLES)
        self.page, self.readme, self.program = (self.root / name for name in ("docs/performance.md", "README.md", "tandem"))
        self.page.parent.mkdir()
        self.page.write_text(PAGE)
        self.readme.write_text("<!-- table readme -->\nold\n<!-- end -->\n")
        self.program.write_text(PROGRAM)
        self.program.chmod(0o755)

    def measure(self, arguments, *reports, status=0):
        """Expects the command to use exactly these reports, and returns the page."""
        queue = self.root / "reports"
        queue.write_text("".join(json.dumps(it) + "\n" for it in reports))
        command = [sys.executable, self.scripts / "run.py", "--program", "tandem", "--lab", "tandem", "--results", "results", *arguments.split()]
        process = subprocess.run(command, cwd=self.root, capture_output=True, text=True, check=False)
        self.assertNotIn("Traceback", process.stderr)
        self.assertEqual((process.returncode, queue.read_text()), (status, ""), process.stderr)
        return self.page.read_text()

    def test_table_has_the_spread_and_origin_and_leaves_other_text(self):
        page = self.measure("rate", report(12, 1234), report(15))
        self.assertIn("| Rate | **15 (12–1,230, n=3)** | Linux: 10 (10–10, n=2) | 1.5× | ≥ 2× |", page)
        self.assertIn("`tandem 1.2.3 (0123abcd)`, `dist`, 2-core a CPU, Linux 6.1.0.", page)
        before, after = PAGE.split("old rate")
        self.assertTrue(page.startswith(before) and page.endswith(after), page)

    def test_failed_table_is_unchanged_and_resumes(self):
        page = self.measure("", report(20), ERROR, ERROR, report(5), status=1)
        self.assertIn("old rate", page)
        self.assertIn("| Delay | 5 (n=1) |", page)
        page = self.measure("", report(30))
        self.assertIn("| 25 (20–30, n=2) |", page)
        self.assertIn("ended with an error: 2.", page)

    def test_redo_discards_only_the_named_table(self):
        self.measure("", report(20), report(20), report(5))
        self.measure("--redo delay", report(60))
        self.assertIn("**60 (n=1)**", self.measure(""))

    def test_readme_needs_one_binary_and_shows_losses(self):
        self.measure("rate", report(99), report(99))
        self.program.write_text(PROGRAM + "# another build\n")
        self.measure("delay", report(20))
        self.assertIn("old", self.readme.read_text())
        self.measure("readme", report(20), report(20))
        self.assertIn("| Rate | 20 | Linux: 10 | Win |\n| Delay | 20 | Linux: 10 | **Loss** |", self.readme.read_text())

    def test_overlapping_ranges_and_small_delays_are_noise(self):
        page = self.measure("", report(8, 30), report(30), report(2))
        self.assertIn("| Delay | 2 (n=1) | Linux: 10 | Noise |", page)
        self.assertIn("| Rate | 30 | Linux: 10 | Within noise |\n| Delay | 2 | Linux: 10 | Within noise |", self.readme.read_text())

    def test_missing_figure_or_case_changes_nothing(self):
        self.assertEqual(self.measure("delay", report(None), status=1), PAGE)
        self.assertEqual(self.measure("--redo delay", report(1) | {"cases": []}, status=1), PAGE)

    def test_failed_checks_are_listed(self):
        page = self.measure("", report(1, wrong=3), report(1, missed=["a TCP connection has died"]), report(5, passed=False))
        for text in ("counter was wrong in 1 of 2", "has died in 1 of 2", "own check failed in 1 of 1 runs of `delay`"):
            self.assertIn(text, page)

    def test_missed_outage_is_listed_unless_its_figure_is_bold(self):
        missed = ["the median outage is above the target", "a TCP connection has died"]
        self.assertIn(missed[0], self.measure("delay", report(5, passed=False, missed=missed)))
        page = self.measure("--redo delay", report(60, passed=False, missed=missed))
        self.assertNotIn(missed[0], page)
        self.assertIn(missed[1], page)

    def test_print_changes_nothing(self):
        self.assertEqual(self.measure("--print delay", report(5)), PAGE)

    def test_real_pages_have_a_place_for_every_table(self):
        names = subprocess.check_output([sys.executable, "-Bc", "import tables; print(*tables.TABLES)"], cwd=SOURCE, text=True)
        for page, expected in (("docs/performance.md", names.split()), ("README.md", ["readme"])):
            text = (SOURCE.parents[2] / page).read_text()
            self.assertCountEqual(re.findall(r"<!-- table (\S+) -->.*?<!-- end -->", text, re.DOTALL), expected)


if __name__ == "__main__":
    unittest.main()
