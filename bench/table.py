"""Collects figures by round and prints them as a table: medians, and ratios of ours to each peer.

A ratio is the median of the rounds' ratios, each of two figures taken minutes apart at most: so a machine that
slows down for a while bends both. Markdown, so that it can stand in a note as it is printed.

Two rounds that agree are worth more than twelve that do not, so a cell tells how many there were and what they span, and
`holds` tells whether more of them could still move the median.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from math import comb
from statistics import median

SPAN = 0.1  # of a median, within which it has to be known
DOUBT = 0.1  # how often the true median may lie outside of that


@dataclass(frozen=True, slots=True)
class Row:
    """One line of the table: `key` of the figures that a measure gives, and how to read it."""

    measure: str
    key: str
    title: str
    more_is_better: bool
    digits: int = 0


@dataclass
class Results:
    """figures[measure, key][broker] is one number a round, None where a round gave none."""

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
        """Of the first broker to that one, in each round."""
        pairs = zip(self.values(row, self.brokers[0]), self.values(row, peer), strict=False)
        return [mine / theirs for mine, theirs in pairs if theirs]

    def is_settled(self, row: Row) -> bool:
        """Whether the ratios of this row hold; without peers, its figures."""
        ours, *peers = self.brokers
        return all(map(holds, [self.ratios(row, peer) for peer in peers] or [self.values(row, ours)]))


def holds(values: list[float]) -> bool:
    """Whether the median of these rounds is known within SPAN.

    Each round lies below the true median as often as above it. So that is seldom below the second lowest of eight rounds, or
    the third lowest of eleven, and the rounds beyond those do not count.
    """
    ordered, count, beyond = sorted(values), len(values), 0
    while 2 * sum(comb(count, below) for below in range(beyond + 2)) <= DOUBT * 2**count:
        beyond += 1
    return not ordered or ordered[-1 - beyond] - ordered[beyond] <= SPAN * median(ordered)


def render(results: Results, rows: list[Row]) -> str:
    """The table, then what went wrong."""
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


def _cell(values: list[float], digits: int) -> str:
    """The median, and the span of the rounds when there are several."""
    if not values:
        return "-"
    text = f"{median(values):,.{digits}f}"
    if len(values) > 1:
        text += f" [{min(values):,.{digits}f}, {max(values):,.{digits}f}]"
    return text


def _line(cells: list[str]) -> str:
    return "| " + " | ".join(cells) + " |"
