"""Decide which figures of ordinary_day.py have become worse. Lower is better for all of them.

Errors and lost records must not increase at all. The other figures depend on the moment at which a restart or a flush
meets a client, so one day differs from the next. They count as worse if they have more than doubled, and have also grown by
more than their NOISE. A metric counts as worse if it has disappeared. The report also lists the metrics whose values
have changed much, because only a reader can tell whether that is right.
"""

from __future__ import annotations

from typing import NamedTuple

EXACT = ("errors", "lost records")
NOISE = {
    "records stored twice": 20,
    "records read twice": 20,
    "rebalances": 1,
    "median write, s": 0.02,
    "median delivery, s": 0.05,
}
OTHER_NOISE_S = 2.0
CHANGED_METRIC_FACTOR = 3


class Setup(NamedTuple):
    disk: str
    nodes: int

    def __str__(self) -> str:
        return f"{'one broker' if self.nodes == 1 else f'{self.nodes} nodes'} on the disk `{self.disk}`"


class Day(NamedTuple):
    """The figures of each workload, and the brokers' metrics at the end."""

    figures: dict[str, dict[str, float]]
    metrics: dict[str, float]


def upgrade_note(setup: Setup, figure: str) -> str | None:
    """Return the note in docs/cluster/upgrading.md that announces a worse figure. Each release begins with none."""
    is_duration = figure.endswith(", s")
    if setup.nodes > 1 and setup.disk != "own" and is_duration:
        return "a cluster's commits wait for the leader's disk"
    return None


def is_worse(figure: str, previous: float, candidate: float) -> bool:
    if figure in EXACT:
        return candidate > previous
    return candidate > 2 * previous and candidate - previous > NOISE.get(figure, OTHER_NOISE_S)


def compare(setup: Setup, previous: Day, candidate: Day) -> tuple[str, list[str]]:
    """Return a report, and the titles of what is worse without an upgrade note."""
    lines = ["| workload | figure | previous | candidate | |", "|---|---|---|---|---|"]
    regressions = []
    for workload, figures in candidate.figures.items():
        for figure, value in figures.items():
            # A command that has failed has no duration.
            old_value = previous.figures[workload].get(figure)
            verdict = ""
            if old_value is not None and is_worse(figure, old_value, value):
                note = upgrade_note(setup, figure)
                verdict = f"announced: {note}" if note else "WORSE"
                if note is None:
                    regressions.append(f"{workload}, {figure}")
            if old_value or value:
                lines.append(
                    f"| {workload} | {figure} | {format_value(old_value)} | {format_value(value)} | {verdict} |"
                )
    lines += ["", "Figures that are 0 in both versions are omitted.", ""]

    for name, old_value in sorted(previous.metrics.items()):
        new_value = candidate.metrics.get(name)
        if new_value is None:
            regressions.append(f"the metric {name} is missing")
        elif max(abs(old_value), abs(new_value)) > CHANGED_METRIC_FACTOR * min(
            abs(old_value), abs(new_value)
        ):
            lines.append(f"- {name} has changed from {format_value(old_value)} to {format_value(new_value)}.")
    return "\n".join(lines), regressions


def format_value(value: float | None) -> str:
    if value is None:
        return "-"
    return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.3g}"
