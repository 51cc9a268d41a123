"""Formats raw results as Markdown tables."""

import math
from collections import Counter
from statistics import median

from model import Benchmark, Json, Results, Row

# The README names no winner if the medians are closer than this.
TIE_TOLERANCE = 0.05
# The failover benchmark's message for what a bold figure already shows.
OUTAGE_MISSED = "the median outage is above the target"


def format_number(value: float) -> str:
    """Rounds to three significant digits."""
    rounded = float(f"{value:.3g}")
    return f"{rounded:,.0f}" if abs(rounded) >= 100 else f"{rounded:g}"


def format_samples(samples: list[float], has_count: bool = True) -> str:
    parts = [f"{format_number(min(samples))}–{format_number(max(samples))}"] if len(samples) > 1 else []
    parts += [f"n={len(samples)}"] if has_count else []
    return format_number(median(samples)) + (f" ({', '.join(parts)})" if parts else "")


def is_within_noise(row: Row, ours: list[float], peer: list[float]) -> bool:
    """Whether the ranges overlap, or both medians are too small to rank."""
    return (min(ours) < max(peer) and min(peer) < max(ours)) or max(median(ours), median(peer)) < row.noise_floor


def verdict(row: Row, ours: list[float], peer: list[float]) -> str:
    if is_within_noise(row, ours, peer):
        return "Within noise"
    if math.isclose(median(ours), median(peer), rel_tol=TIE_TOLERANCE):
        return f"Within {TIE_TOLERANCE:.0%}"
    return "Win" if (median(ours) > median(peer)) != row.target.startswith("≤") else "**Loss**"


def misses_target(row: Row, ours: list[float], peer: list[float]) -> bool:
    if not row.target:
        return False
    operator, bound = row.target.split()
    limit = float(bound.rstrip("×").replace(",", "")) * (median(peer) if bound.endswith("×") else 1)
    return {"≥": median(ours) < limit, "≤": median(ours) > limit}[operator]


def format_ratio(row: Row, ours: list[float], peer: list[float]) -> str:
    if not peer or median(peer) <= 0:
        return ""
    return "Noise" if is_within_noise(row, ours, peer) else f"{format_number(median(ours) / median(peer))}×"


def format_grid(header: list[str], rows: list[list[str]]) -> str:
    """Formats a table without its empty columns."""
    used = [column for column in range(len(header)) if any(row[column] for row in rows)]
    lines = [header, ["---"] * len(header), *rows]
    return "\n".join("| " + " | ".join(line[column] for column in used) + " |" for line in lines)


def describe_build_and_machine(benchmark: Benchmark, results: Results) -> str:
    report = results.reports[benchmark.command][0]
    machine = report["machine"]
    kernel = machine["kernel"].split("-")[0]
    return f"`{results.version}`, `{report['profile']}`, {machine['cores']}-core {machine['cpu']}, Linux {kernel}."


def list_failed_checks(command: str, reports: list[Json], bold_rows: list[Row]) -> list[str]:
    """Lists the failed checks of a benchmark that a bold figure may not explain, such as a lost connection."""
    failures: Counter[str] = Counter()
    for report in reports:
        for case in report["cases"]:
            details = case["details"] or {}
            is_bold = any(row.matches(case) for row in bold_rows)
            reasons = [reason for reason in details.get("missed", []) if not (is_bold and reason == OUTAGE_MISSED)]
            if details.get("wrong") or details.get("miscounted"):
                reasons.append("a frame or a session counter was wrong")
            if case["pass"] is False and not reasons and not is_bold:
                reasons.append("the benchmark's own check failed")
            failures.update(f"`{case['case']}`: {reason}" for reason in reasons)
    return [f"- {failure} in {count} of {len(reports)} runs of `{command}`." for failure, count in failures.items()]


def format_table(benchmarks: list[Benchmark], results: Results) -> str:
    """Formats one table of the performance page, with its commands and its origin."""
    commands, lines, notes = [], [], []
    for benchmark in benchmarks:
        reports = results.reports[benchmark.command]
        commands.append(f"tandem lab bench {benchmark.command}" + (f"    # {len(reports)} runs" if len(reports) > 1 else ""))
        bold_rows = []
        for row in benchmark.rows:
            ours, peer = row.samples(reports)
            if not ours:
                notes.append(f"- Comparisons that this kernel does not allow are omitted: {row.baseline}.")
                continue
            figure = format_samples(ours)
            if misses_target(row, ours, peer):
                bold_rows.append(row)
                figure = f"**{figure}**"
            baseline = f"{row.baseline}: {format_samples(peer, len(peer) != len(ours))}" if peer else ""
            lines.append([row.label, figure, baseline, format_ratio(row, ours, peer), row.target])
        notes += list_failed_checks(benchmark.command, reports, bold_rows)
        if errors := results.errors.get(benchmark.command):
            notes.append(f"- Further runs of `{benchmark.command}` that ended with an error: {len(errors)}.")
    parts = [
        "\n".join(["```", *commands, "```"]),
        format_grid(["Measurement", "Tandem", "Baseline", "Ratio", "Target"], lines),
        describe_build_and_machine(benchmarks[0], results),
        "\n".join(dict.fromkeys(notes)),
    ]
    return "\n\n".join(filter(None, parts))


def format_headlines(benchmarks: list[Benchmark], results: Results) -> str:
    """Formats the README's table."""
    lines = []
    for benchmark in benchmarks:
        for row in filter(lambda row: row.headline, benchmark.rows):
            ours, peer = row.samples(results.reports[benchmark.command])
            lines.append([row.headline, format_number(median(ours)), f"{row.baseline}: {format_number(median(peer))}", verdict(row, ours, peer)])
    grid = format_grid(["Median", "Tandem", "Baseline", "Result"], lines)
    return f"{grid}\n\n{describe_build_and_machine(benchmarks[0], results)}"
