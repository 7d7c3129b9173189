"""Collect figures by round, and print their medians and ratios as a Markdown table.

A ratio is the median of the per-round ratios, so a temporary slowdown of the machine affects both sides. The manual's tables
instead compare the two medians that they show, so that a reader can check the result.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from math import comb
from statistics import median

MAX_SPREAD = 0.1  # The maximum relative width of the median's confidence interval.
TIE_FACTOR = 1.15  # The manual's figures count as equal if they differ by less.
ALPHA = 0.1  # The probability that the true median is outside that interval.


@dataclass(frozen=True, slots=True)
class Row:
    """A table row that shows the figure `key` of a measurement."""

    measure: str
    key: str
    title: str
    more_is_better: bool
    digits: int = 0


@dataclass
class Results:
    """`figures[measure, key][broker]` has one number or None per round."""

    brokers: list[str]
    figures: dict[tuple[str, str], dict[str, list[float | None]]] = field(default_factory=dict)
    errors: list[str] = field(default_factory=list)

    def add(self, measure: str, broker: str, figures: dict[str, float | None]) -> None:
        for key, value in figures.items():
            self.figures.setdefault((measure, key), {}).setdefault(broker, []).append(value)

    def values(self, row: Row, broker: str) -> list[float]:
        found = self.figures.get((row.measure, row.key), {}).get(broker, [])
        return [value for value in found if value is not None]

    def ratios(self, row: Row, peer: str) -> list[float]:
        """Return the ratio of the first broker to `peer` in each round."""
        pairs = zip(self.values(row, self.brokers[0]), self.values(row, peer), strict=False)
        return [mine / theirs for mine, theirs in pairs if theirs]

    def is_settled(self, row: Row) -> bool:
        """Return whether the row's ratios are stable, or its figures if there are no peers."""
        ours, *peers = self.brokers
        return all(
            map(is_median_stable, [self.ratios(row, peer) for peer in peers] or [self.values(row, ours)])
        )


def is_median_stable(values: list[float]) -> bool:
    """Return whether the median's confidence interval is within MAX_SPREAD.

    Each round is equally likely to fall on either side of the true median. So the interval can exclude one outlier at
    each end of eight rounds, and two of eleven.
    """
    ordered, count, outliers = sorted(values), len(values), 0
    while 2 * sum(comb(count, below) for below in range(outliers + 2)) <= ALPHA * 2**count:
        outliers += 1
    return not ordered or ordered[-1 - outliers] - ordered[outliers] <= MAX_SPREAD * median(ordered)


def render(results: Results, rows: list[Row]) -> str:
    ours, *others = results.brokers
    peers = [name for name in others if any(results.values(row, name) for row in rows)]
    lines = [_line(["measure", *results.brokers, *(f"{ours} : {peer}" for peer in peers), "rounds"])]
    lines.append("|---" * (2 + len(results.brokers) + len(peers)) + "|")
    for row in rows:
        if not any(results.values(row, name) for name in results.brokers):
            continue
        cells = [row.title, *(_cell(results.values(row, name), row.digits) for name in results.brokers)]
        for peer in peers:
            ratios = results.ratios(row, peer)
            cells.append(_cell(ratios, 2) + ("" if row.more_is_better or not ratios else " (less)"))
        rounds = max(len(results.values(row, name)) for name in results.brokers)
        lines.append(_line([*cells, f"{rounds}" if results.is_settled(row) else f"{rounds}, unsettled"]))
    if results.errors:
        lines += ["", "Failed:", *(f"- {error}" for error in results.errors)]
    return "\n".join(lines)


def render_medians(results: Results, rows: list[Row], headings: list[str], compares: bool = False) -> str:
    """Render a table for the manual, with one figure per cell and the number of rounds below it.

    Raises:
        ValueError: A measurement failed, or a cell has no figure.
    """
    if results.errors:
        raise ValueError("\n".join(results.errors))
    if compares:
        headings = [*headings, f"{headings[0]} is"]
    lines = [_line(["", *headings]), "|---" * (1 + len(headings)) + "|"]
    for row in rows:
        cells = [two_digits(median(results.values(row, name))) for name in results.brokers]
        if compares:
            cells.append(verdict(advantage(row, *cells)))
        lines.append(_line([row.title, *cells]))
    rounds = len(results.values(rows[0], results.brokers[0]))
    lines += ["", "One round." if rounds == 1 else f"Medians of {rounds} rounds."]
    return "\n".join(lines)


def advantage(row: Row, our_cell: str, their_cell: str) -> float:
    """Return the factor by which our figure is better. It is below 1 if ours is worse."""
    ours, theirs = (float(cell.replace(",", "")) for cell in (our_cell, their_cell))
    return ours / theirs if row.more_is_better else theirs / ours


def verdict(factor: float) -> str:
    if factor >= TIE_FACTOR:
        return f"{two_digits(factor)} times better"
    if 1 / factor >= TIE_FACTOR:
        return f"{two_digits(1 / factor)} times worse"
    return "about equal"


def two_digits(value: float) -> str:
    rounded = float(f"{value:.2g}")
    return f"{rounded:,.0f}" if rounded >= 10 else f"{rounded:#.2g}"


def _cell(values: list[float], digits: int) -> str:
    if not values:
        return "-"
    text = f"{median(values):,.{digits}f}"
    if len(values) > 1:
        text += f" [{min(values):,.{digits}f}, {max(values):,.{digits}f}]"
    return text


def _line(cells: list[str]) -> str:
    return "| " + " | ".join(cells) + " |"
