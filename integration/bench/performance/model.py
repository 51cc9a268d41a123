"""How a table is declared, and how its figures are read from the JSON reports of `tandem lab bench`."""

from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from typing import Any

Json = dict[str, Any]


class MeasurementError(Exception):
    """A benchmark failed, or its report lacks a figure."""


@dataclass(frozen=True)
class Row:
    """One figure, and optionally its baseline."""

    label: str
    # A shell pattern that matches the name of exactly one case.
    case: str
    # "≥ N" or "≤ N", for the median. With a trailing "×" it applies to the ratio of the medians.
    target: str = ""
    baseline: str = ""
    # Dotted paths in the case, or from "ceiling" in the report. "*" selects every element of a list.
    keys: tuple[str, str] = ("ours", "peer")
    scale: float = 1
    # The row's label in the README. Such a row needs a baseline. More is better, unless its target is an upper limit.
    headline: str = ""
    # If both medians are below this, the machine's scheduling decides their order.
    noise_floor: float = 0
    # Omits the row if the benchmark skips its case on this kernel.
    is_optional: bool = False
    # The value of a null, such as the latency of a lost packet. By default a null is an error.
    null_value: float | None = None

    def matches(self, case: Json) -> bool:
        return fnmatchcase(case["case"], self.case)

    def samples(self, reports: list[Json]) -> tuple[list[float], list[float]]:
        """Returns Tandem's samples and the baseline's, from all reports."""
        ours: list[float] = []
        peer: list[float] = []
        for report in reports:
            cases = [case for case in report["cases"] if self.matches(case)]
            if not cases and self.is_optional:
                continue
            if len(cases) != 1:
                names = [case["case"] for case in report["cases"]]
                raise MeasurementError(f"'{self.case}' matches {len(cases)} of the cases {names}")
            case = cases[0] | {"ceiling": report["ceiling"]}
            ours += select(case, self.keys[0], self.null_value)
            if self.baseline:
                peer += select(case, self.keys[1], self.null_value)
        return [value * self.scale for value in ours], [value * self.scale for value in peer]


@dataclass(frozen=True)
class Benchmark:
    """The arguments of `tandem lab bench`, and the rows that come from its reports."""

    command: str
    rows: list[Row]
    # More than one where a report has only one sample of a figure.
    runs: int = 1


@dataclass
class Results:
    """The raw results of one binary on one machine, by command."""

    version: str
    reports: dict[str, list[Json]] = field(default_factory=dict)
    errors: dict[str, list[str]] = field(default_factory=dict)

    def has_all_runs(self, benchmark: Benchmark) -> bool:
        return len(self.reports.get(benchmark.command, [])) >= benchmark.runs


def select(case: Json, path: str, null_value: float | None) -> list[float]:
    """Returns the numbers at `path`, of which there must be at least one."""
    values: list[Any] = [case]
    try:
        for key in path.split("."):
            if key == "*":
                values = [element for value in values for element in value]
            else:
                values = [value[int(key) if key.isdigit() else key] for value in values]
        values = [null_value if value is None else value for value in values]
        if values:
            return [float(value) for value in values]
    except (LookupError, TypeError, ValueError):
        pass
    raise MeasurementError(f"the case '{case['case']}' has no number at '{path}'")
