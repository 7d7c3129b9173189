"""Check the history of one partition, as its clients observed it.

A producer numbers its records from 0, and each value also holds the attempt: "7.2" is the second attempt of record 7. A
consumer that read "7.1" where the log finally has "7.2" has therefore read uncommitted data. The value of a record
whose transaction will be aborted ends with ABORTED_END.

The checks are those of Jepsen's Kafka tests: lost writes, aborted reads, duplicates, reordering, and reads of
uncommitted records. Each finding is a sentence that names the record.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import pairwise

ABORTED_END = b" aborted"
MOST_TOLD = 10


def value_of(number: int, tried: int) -> bytes:
    return b"%d.%d" % (number, tried)


def number_of(value: bytes) -> int:
    return int(value.removesuffix(ABORTED_END).partition(b".")[0])


@dataclass
class History:
    """Of the partition `place`.

    acknowledged: record by record, the offset that its producer was told. read: what each reader got while the cluster had
    its bad days, in the order in which it came. left: what the partition has in the end, from its start on.
    """

    place: str
    acknowledged: dict[int, int] = field(default_factory=dict)
    read: dict[str, list[tuple[int, bytes]]] = field(default_factory=dict)
    left: list[tuple[int, bytes]] = field(default_factory=list)


def judge(history: History) -> list[str]:
    """What is wrong, the worst first; empty if nothing is."""
    return [
        f"{history.place}: {each}"
        for find in (lost, aborted, beyond_committed, doubled, reordered)
        for each in find(history)
    ]


def check(history: History) -> None:
    """Raises: AssertionError that names the first records with which something is wrong."""
    if found := judge(history):
        raise AssertionError("\n".join(found[:MOST_TOLD]))


def lost(history: History) -> Iterator[str]:
    there = {number_of(value) for _, value in history.left}
    for number, offset in history.acknowledged.items():
        if number not in there:
            yield f"record {number} is lost: it was acknowledged at offset {offset}, but is not in the final log"


def aborted(history: History) -> Iterator[str]:
    for who, records in everybody(history):
        for offset, value in records:
            if value.endswith(ABORTED_END):
                yield f"record {number_of(value)} was aborted, but {who} read it at offset {offset}"


def beyond_committed(history: History) -> Iterator[str]:
    """A record was read, and then another one, or none, took its place."""
    left = dict(history.left)
    for who, records in history.read.items():
        for offset, value in records:
            if left.get(offset) != value:
                now = left[offset].decode() if offset in left else "nothing"
                yield (
                    f"record {number_of(value)} was read before it was committed: {who} got {value.decode()} at offset"
                    f" {offset}, where the final log has {now}"
                )


def doubled(history: History) -> Iterator[str]:
    for who, records in everybody(history):
        first: dict[int, int] = {}
        for offset, value in records:
            before = first.setdefault(number_of(value), offset)
            if before != offset:
                yield f"record {number_of(value)} is duplicated: {who} got it at offsets {before} and {offset}"


def reordered(history: History) -> Iterator[str]:
    for who, records in everybody(history):
        for (_, before), (offset, value) in pairwise(records):
            if number_of(value) < number_of(before):
                yield (
                    f"record {number_of(value)} is out of order: {who} got it at offset {offset}, after record"
                    f" {number_of(before)}"
                )


def everybody(history: History) -> Iterator[tuple[str, Sequence[tuple[int, bytes]]]]:
    yield from history.read.items()
    yield "the final reader", history.left
