"""Print docs/generated/conformance-inventory.md, and with --details also each entry.

python -m tests.programs.conformance.inventory.page > docs/generated/conformance-inventory.md
"""

from __future__ import annotations

import argparse
from collections import Counter
from collections.abc import Iterator
from itertools import groupby
from typing import NamedTuple

from tests.programs.conformance.inventory.coverage import Reason, read_cases, read_measured, read_reasons
from tests.programs.conformance.inventory.entries import KINDS, all_entries, kind_of

HEAD = """\
# Conformance inventory

This page counts what Apache Kafka 3.9 and 4.4 define, and how much of it the
[conformance cases](../../compat-tests/README.md) test.
The [inventory's README](../../tests/programs/conformance/inventory/README.md) says where the entries come from.
In a checkout, this prints each entry with its cases, or the reason why it has none:

    python -m tests.programs.conformance.inventory.page --details

The case of an error code or a response field was measured: it passes on Apache Kafka, and fails if that error is replaced
with another one, or that field with its default. Other cases may test it too. To run a case, pass its name to
`pykbroker conformance HOST:PORT`.
"""
MISSING = "**no case and no reason**"


class Row(NamedTuple):
    """An entry with its cases, or else with its reason if it has one."""

    entry: str
    cases: list[str]
    reason: Reason | None


def rows() -> list[Row]:
    cases, reasons = read_cases(), read_reasons()
    return [
        Row(entry, cases[entry], None)
        if entry in cases
        else Row(entry, [], next((each for each in reasons if each.applies_to(entry)), None))
        for entry in all_entries(entry for entry in read_measured() if kind_of(entry) == "error")
    ]


def page(with_details: bool = False) -> str:
    return "\n".join(_lines(rows(), with_details)) + "\n"


def _lines(found: list[Row], with_details: bool) -> Iterator[str]:
    by_kind = {kind: list(each) for kind, each in groupby(found, lambda row: kind_of(row.entry))}
    yield HEAD
    yield "| kind | entries | with a case | not observable | observable, but not by this suite | with neither |"
    yield "|---|---|---|---|---|---|"
    for title, listed in (*((KINDS[kind], each) for kind, each in by_kind.items()), ("All", found)):
        counts = Counter(
            bool(row.cases) or (row.reason and ("gap" if row.reason.is_gap else "hidden")) for row in listed
        )
        yield f"| {title} | {len(listed)} | {counts[True]} | {counts['hidden']} | {counts['gap']} | {counts[None]} |"
    used = Counter(row.reason.name for row in found if row.reason)
    for title, is_gap in (
        ("Why an entry is not observable", False),
        ("What the suite lacks to observe an entry", True),
    ):
        yield f"\n## {title}\n\n| reason | entries | meaning |\n|---|---|---|"
        yield from (
            f"| {each.name} | {used[each.name]} | {each.text} |"
            for each in read_reasons()
            if each.is_gap == is_gap
        )
    if not with_details:
        return
    for kind, listed in by_kind.items():
        yield f"\n## {KINDS[kind]}\n\n| entry | cases, or the reason |\n|---|---|"
        for row in listed:
            cell = "<br>".join(f"`{case}`" for case in row.cases) or (
                row.reason.name if row.reason else MISSING
            )
            yield f"| {row.entry.partition(' ')[2]} | {cell} |"


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--details", action="store_true")
    print(page(parser.parse_args().details), end="")
