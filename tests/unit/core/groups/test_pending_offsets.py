"""Tests of the offsets in open transactions: which one wins, and what a lookup costs."""

from __future__ import annotations

import pytest

from pykbroker.core.coordinator_machine import Expire, Marker, Producer
from pykbroker.core.groups.commands import CommitOffsets, EndGroupTransaction, FetchOffsets, OffsetToCommit
from pykbroker.core.groups.machine import GroupMachine
from pykbroker.core.groups.offsets import Offsets
from pykbroker.core.groups.records import OffsetRecord, StoredOffset
from pykbroker.core.groups.rules import GroupRules
from tests.support.seeds import seeded_random

KEYS = [("g", "t", 0), ("g", "t", 1), ("h", "t", 0)]


class Model:
    """Keeps each key's writes since its last deletion. The last committed write in log order wins."""

    def __init__(self) -> None:
        self.log: dict[tuple[str, str, int], list[tuple[int | None, int]]] = {key: [] for key in KEYS}

    def end(self, producer_id: int, committed: bool) -> None:
        for key, written in self.log.items():
            own = [
                (None if producer == producer_id else producer, offset)
                for producer, offset in written
                if committed or producer != producer_id
            ]
            self.log[key] = own

    def offset(self, key: tuple[str, str, int]) -> int | None:
        return next((offset for producer, offset in reversed(self.log[key]) if producer is None), None)

    def is_pending(self, key: tuple[str, str, int]) -> bool:
        return any(producer is not None for producer, _ in self.log[key])


@pytest.mark.parametrize("seed", range(20))
def test_last_committed_offset_in_log_order_wins(seed: int) -> None:
    rng = seeded_random(seed)
    offsets, model = Offsets(), Model()
    for number in range(400):
        key = rng.choice(KEYS)
        producer_id = rng.randrange(4)
        match rng.randrange(8):
            case 0:
                offsets.apply(OffsetRecord(*key, None))
                model.log[key].clear()
            case 1 | 2:
                offsets.apply(OffsetRecord(*key, StoredOffset(number, -1, "", 0, -1)))
                model.log[key].append((None, number))
            case 3 | 4:
                committed = rng.random() < 0.7
                offsets.end_transaction(producer_id, committed)
                model.end(producer_id, committed)
            case _:
                offsets.apply_pending(OffsetRecord(*key, StoredOffset(number, -1, "", 0, -1)), producer_id)
                model.log[key].append((producer_id, number))
        for group_id, topic, partition in KEYS:
            stored = offsets.of_group(group_id).get(topic, {}).get(partition)
            expected = model.offset((group_id, topic, partition))
            assert (None if stored is None else stored.offset) == expected
            is_pending = model.is_pending((group_id, topic, partition))
            assert ((group_id, topic, partition) in offsets.pending) == is_pending
            assert ((topic, partition) in offsets.pending.partitions_of(group_id)) == is_pending


class CountingString(str):
    """A string that counts how often it is hashed."""

    __slots__ = ()
    lookups = 0

    def __hash__(self) -> int:
        CountingString.lookups += 1
        return str.__hash__(self)

    __eq__ = str.__eq__


def count_lookups(transactions: int) -> int:
    """Count the group ID lookups of a commit, a fetch and an expiry check while `transactions` are open."""
    machine = GroupMachine(GroupRules())
    other, busy = CountingString("other"), CountingString("busy")

    def execute(command: object) -> None:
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
        execute(commit(busy, 5 * number, Producer(number, 0)))
    CountingString.lookups = 0
    execute(commit(other, 0))
    execute(commit(other, 0, Producer(transactions, 0)))
    execute(FetchOffsets(other, (("t", tuple(range(5))),), True))
    execute(EndGroupTransaction(Producer(transactions, 0), True, 0))
    execute(Expire())
    return CountingString.lookups


def test_offset_cost_is_independent_of_the_number_of_open_transactions() -> None:
    assert count_lookups(500) <= count_lookups(5) + 10
