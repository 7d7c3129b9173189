"""Offsets of open transactions: which of several holds in the end, and that each costs the same however many are open."""

from __future__ import annotations

import random

import pytest

from pykbroker.core.coordinator_machine import Expire, Marker, Producer
from pykbroker.core.groups.commands import CommitOffsets, EndGroupTransaction, FetchOffsets, OffsetToCommit
from pykbroker.core.groups.machine import GroupMachine
from pykbroker.core.groups.offsets import Offsets
from pykbroker.core.groups.records import OffsetRecord, StoredOffset
from pykbroker.core.groups.rules import GroupRules

PLACES = [("g", "t", 0), ("g", "t", 1), ("h", "t", 0)]


class Model:
    """Of each place, all that was written since it was deleted: the last one in the log that is committed holds."""

    def __init__(self) -> None:
        self.log: dict[tuple[str, str, int], list[tuple[int | None, int]]] = {place: [] for place in PLACES}

    def end(self, producer_id: int, committed: bool) -> None:
        for place, written in self.log.items():
            own = [
                (None if producer == producer_id else producer, offset)
                for producer, offset in written
                if committed or producer != producer_id
            ]
            self.log[place] = own

    def offset(self, place: tuple[str, str, int]) -> int | None:
        return next((offset for producer, offset in reversed(self.log[place]) if producer is None), None)

    def is_pending(self, place: tuple[str, str, int]) -> bool:
        return any(producer is not None for producer, _ in self.log[place])


@pytest.mark.parametrize("seed", range(20))
def test_the_last_committed_offset_of_the_log_holds(seed: int) -> None:
    dice = random.Random(seed)
    offsets, model = Offsets(), Model()
    for number in range(400):
        place = dice.choice(PLACES)
        producer_id = dice.randrange(4)
        match dice.randrange(8):
            case 0:
                offsets.apply(OffsetRecord(*place, None))
                model.log[place].clear()
            case 1 | 2:
                offsets.apply(OffsetRecord(*place, StoredOffset(number, -1, "", 0, -1)))
                model.log[place].append((None, number))
            case 3 | 4:
                committed = dice.random() < 0.7
                offsets.end_transaction(producer_id, committed)
                model.end(producer_id, committed)
            case _:
                offsets.apply_pending(OffsetRecord(*place, StoredOffset(number, -1, "", 0, -1)), producer_id)
                model.log[place].append((producer_id, number))
        for group_id, topic, partition in PLACES:
            stored = offsets.of_group(group_id).get(topic, {}).get(partition)
            expected = model.offset((group_id, topic, partition))
            assert (None if stored is None else stored.offset) == expected
            is_pending = model.is_pending((group_id, topic, partition))
            assert ((group_id, topic, partition) in offsets.pending) == is_pending
            assert ((topic, partition) in offsets.pending.partitions_of(group_id)) == is_pending


class Watched(str):
    """A name that counts how often it is looked up."""

    __slots__ = ()
    looks = 0

    def __hash__(self) -> int:
        Watched.looks += 1
        return str.__hash__(self)

    __eq__ = str.__eq__


def looks_of_a_turn(transactions: int) -> int:
    """How often the name of a group is looked up while it commits, is read and expires, beside so many open transactions."""
    machine = GroupMachine(GroupRules())
    other, busy = Watched("other"), Watched("busy")

    def hear(command: object) -> None:
        decision = machine.decide(command, 1, 1)
        for record in decision.records:
            machine.apply(record)
        for batch in decision.batches:
            if isinstance(batch, Marker):
                machine.apply_marker(batch.producer, batch.committed)
            else:
                for record in batch.records:
                    machine.apply(record, batch.producer)

    def commit(group_id: str, partition: int, producer: Producer | None = None) -> CommitOffsets:
        rows = tuple(OffsetToCommit("t", partition + number, 3) for number in range(5))
        return CommitOffsets(group_id, "", None, -1, rows, producer=producer)

    for number in range(transactions):
        hear(commit(busy, 5 * number, Producer(number, 0)))
    Watched.looks = 0
    hear(commit(other, 0))
    hear(commit(other, 0, Producer(transactions, 0)))
    hear(FetchOffsets(other, (("t", tuple(range(5))),), True))
    hear(EndGroupTransaction(Producer(transactions, 0), True, 0))
    hear(Expire())
    return Watched.looks


def test_an_offset_costs_the_same_however_many_transactions_are_open() -> None:
    assert looks_of_a_turn(500) <= looks_of_a_turn(5) + 10
