#!/usr/bin/env python3
"""Runs the benchmarks of tables.py, and writes their tables into docs/performance.md and README.md.

Each finished run is saved, so an interrupted command continues where it stopped. Another binary or machine starts
afresh. A table with a missing run stays as it is. The benchmarks need root and an otherwise idle machine.

The exit status is 0 if every requested table was produced, whether or not it meets its targets.
"""

import argparse
import dataclasses
import hashlib
import json
import os
import re
import subprocess
import sys
import time
from pathlib import Path

from model import Benchmark, Json, MeasurementError, Results
from render import format_headlines, format_table
from tables import TABLES

CHECKOUT = Path(__file__).resolve().parents[3]
RUN_TIMEOUT_S = 1200
# A benchmark is abandoned after this many failed runs.
MAX_ERRORS = 2


def parse_arguments() -> argparse.Namespace:
    target = Path(os.environ.get("CARGO_TARGET_DIR", CHECKOUT / "target"))
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    names = ", ".join(TABLES)
    parser.add_argument("tables", nargs="*", metavar="TABLE", help=f"{names}; or readme for those that the README quotes (default: all)")
    parser.add_argument("--program", type=Path, default=target / "dist/tandem", help="the binary to measure (default: target/dist/tandem)")
    parser.add_argument("--lab", type=Path, default=target / "dist/tandem-lab", help="the benchmarks (default: target/dist/tandem-lab)")
    parser.add_argument("--results", type=Path, default=target / "performance", help="the directory of raw results and logs (default: target/performance)")
    parser.add_argument("--redo", action="store_true", help="discard the saved runs of these tables")
    parser.add_argument("--print", action="store_true", help="print the tables and change no page")
    arguments = parser.parse_args()
    if unknown := set(arguments.tables) - {*TABLES, "readme"}:
        parser.error(f"unknown table '{min(unknown)}'; use readme, or any of: {names}")
    if not arguments.program.is_file():
        parser.error(f"there is no program at {arguments.program}; run 'cargo build --profile dist'")
    if not arguments.lab.is_file():
        parser.error(f"there is no program at {arguments.lab}; run 'cargo build --profile dist -p bench'")
    return arguments


def identify_binaries_and_machine(*binaries: Path) -> str:
    models = re.findall(r"^model name.*", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    machine = repr((tuple(os.uname()), os.cpu_count(), models))
    return hashlib.sha256(b"".join(it.read_bytes() for it in binaries) + machine.encode()).hexdigest()[:12]


class Runner:
    """Runs the benchmarks of one binary, and saves each result."""

    def __init__(self, program: Path, lab: Path, results_directory: Path) -> None:
        self.program = program.resolve()
        self.lab = lab.resolve()
        self.identity = identify_binaries_and_machine(program, lab)
        results_directory.mkdir(parents=True, exist_ok=True)
        self.results_file = results_directory / f"{self.identity}.json"
        self.log_file = self.results_file.with_suffix(".log")
        if self.results_file.exists():
            self.results = Results(**json.loads(self.results_file.read_text()))
        else:
            self.results = Results(subprocess.check_output([self.program, "--version"], text=True).strip())

    def save(self) -> None:
        temporary = self.results_file.with_suffix(".new")
        temporary.write_text(json.dumps(dataclasses.asdict(self.results), indent=1))
        temporary.replace(self.results_file)

    def discard(self, benchmarks: list[Benchmark]) -> None:
        for benchmark in benchmarks:
            self.results.reports.pop(benchmark.command, None)
            self.results.errors.pop(benchmark.command, None)
        self.save()

    def run_once(self, command: str) -> Json:
        # timeout(1) ends the benchmark with SIGTERM, so that it can remove its lab.
        line = ["timeout", "--foreground", "--kill-after=30", str(RUN_TIMEOUT_S), str(self.lab), "bench"]
        environment = os.environ | {"TANDEM_PROGRAM": str(self.program)}
        with self.log_file.open("a") as log:
            print(f"=== {command}", file=log, flush=True)
            process = subprocess.run([*line, *command.split(), "--json"], env=environment, stdout=subprocess.PIPE, stderr=log, text=True, check=False)
            log.write(process.stdout)
        if identify_binaries_and_machine(self.program, self.lab) != self.identity:
            sys.exit(f"error: {self.program} or {self.lab} changed during the run")
        # A missed target also gives the exit status 1, so only the report tells whether the run succeeded.
        try:
            report: Json = json.loads(process.stdout.splitlines()[-1])
        except (IndexError, ValueError):
            raise MeasurementError(f"no report, exit status {process.returncode}") from None
        if "error" in report:
            raise MeasurementError(report["error"]["what"])
        return report

    def complete(self, benchmark: Benchmark) -> None:
        """Makes the runs that the benchmark still lacks."""
        errors = 0
        while not self.results.has_all_runs(benchmark):
            if errors == MAX_ERRORS:
                raise MeasurementError(f"'{benchmark.command}' failed {errors} times; see {self.log_file}")
            print(f"{benchmark.command}: ", end="", file=sys.stderr, flush=True)
            start = time.monotonic()
            try:
                self.results.reports.setdefault(benchmark.command, []).append(self.run_once(benchmark.command))
                print(f"{time.monotonic() - start:.0f} s", file=sys.stderr)
            except MeasurementError as error:
                errors += 1
                self.results.errors.setdefault(benchmark.command, []).append(str(error))
                print(error, file=sys.stderr)
            self.save()


def replace_table(page: Path, name: str, table: str) -> None:
    before, start, rest = page.read_text().partition(f"<!-- table {name} -->")
    old, end, after = rest.partition("<!-- end -->")
    if not end or "<!-- table " in old:
        sys.exit(f"error: {page} needs the lines '<!-- table {name} -->' and '<!-- end -->'")
    page.write_text(f"{before}{start}\n\n{table}\n\n{end}{after}")


def main() -> int:
    arguments = parse_arguments()
    runner = Runner(arguments.program, arguments.lab, arguments.results)
    headlines = [benchmark for table in TABLES.values() for benchmark in table if any(row.headline for row in benchmark.rows)]
    quoted = [name for name, table in TABLES.items() if any(benchmark in headlines for benchmark in table)]
    names = [name for word in arguments.tables or TABLES for name in (quoted if word == "readme" else [word])]

    def publish(page: str, name: str, table: str) -> None:
        if arguments.print:
            print(f"## {name}\n\n{table}\n", flush=True)
        else:
            replace_table(CHECKOUT / page, name, table)
            print(f"wrote the table {name} in {page}", file=sys.stderr)

    if arguments.redo:
        runner.discard([benchmark for name in names for benchmark in TABLES[name]])
    failed = []
    for name in names:
        try:
            for benchmark in TABLES[name]:
                runner.complete(benchmark)
            publish("docs/performance.md", name, format_table(TABLES[name], runner.results))
        except MeasurementError as error:
            failed.append(name)
            print(f"error: table {name}: {error}", file=sys.stderr)
    if incomplete := [name for name in quoted if name in failed or not all(map(runner.results.has_all_runs, TABLES[name]))]:
        print(f"the README's table still needs: {' '.join(incomplete)}", file=sys.stderr)
    else:
        publish("README.md", "readme", format_headlines(headlines, runner.results))
    if failed:
        print(f"error: these tables were not produced: {' '.join(failed)}", file=sys.stderr)
    return 1 if failed else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (MeasurementError, OSError, subprocess.CalledProcessError) as failure:
        sys.exit(f"error: {failure}")
    except KeyboardInterrupt:
        sys.exit("interrupted; run the command without --redo to continue")
