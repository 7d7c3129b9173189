"""Replaying a coordinator's log decodes only the last record of each key, and yields to other tasks."""

from __future__ import annotations

import errno
from collections.abc import Callable

import pytest

from pykbroker.core.coordinator_machine import Producer
from pykbroker.core.groups.commands import FetchOffsets
from pykbroker.core.groups.machine import GroupMachine
from pykbroker.core.groups.records import GroupRecord, OffsetRecord, StoredGroup, StoredOffset
from pykbroker.core.groups.records import Record as GroupsRecord
from pykbroker.core.groups.records import encode as encode_offset
from pykbroker.core.groups.rules import GroupRules
from pykbroker.core.share_state.machine import ShareCoordinatorRules, ShareStateMachine
from pykbroker.core.share_state.records import (
    ACKNOWLEDGED,
    ShareKey,
    ShareState,
    ShareUpdate,
    SnapshotRecord,
    StateBatch,
    UpdateRecord,
)
from pykbroker.core.share_state.records import Record as ShareRecord
from pykbroker.core.share_state.records import encode as encode_share
from pykbroker.core.transactions.machine import TransactionMachine, TransactionRules
from pykbroker.core.transactions.records import Record, Transaction, TransactionTombstone, encode
from pykbroker.core.transactions.states import TxnState
from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.server.coordinators.shard_replay import RECORDS_PER_YIELD, replay
from tests.support.core.group_driver import durable
from tests.support.handlers.loop_monitor import monitor_loop
from tests.support.handlers.memory_partition import MemoryPartition
from tests.support.seeds import seeded_random
from wire.records.batch import TRANSACTIONAL_BIT, read_header
from wire.records.markers import EndMarker, build_marker
from wire.records.record import Record as Raw
from wire.records.record import build_batch, read_records
from wire.records.retain import empty_batch


class CountingTransactions(TransactionMachine):
    decoded = 0

    def decode(self, key: bytes, value: bytes | None) -> Record | None:
        self.decoded += 1
        return TransactionMachine.decode(key, value)


def write(partition: MemoryPartition, records: list[Raw]) -> None:
    partition.append_as_leader(build_batch(records), AppendOrigin.COORDINATOR)


async def test_only_the_last_record_of_each_transactional_id_is_decoded() -> None:
    partition = MemoryPartition()
    ids = [f"id-{number}" for number in range(30)]
    states = (TxnState.EMPTY, TxnState.ONGOING, TxnState.PREPARE_COMMIT, TxnState.COMPLETE_COMMIT)
    for state in states:
        for name in ids:
            write(partition, [Raw(0, 0, *encode(Transaction(name, Producer(1, 0), 1_000, state)))])
    write(partition, [Raw(0, 0, *encode(TransactionTombstone("id-7")))])
    machine = CountingTransactions(TransactionRules())
    count, end = await replay(partition, machine)
    assert (count, end) == (4 * 30 + 1, 4 * 30 + 1)
    assert machine.transactions.keys() == set(ids) - {"id-7"}
    assert {each.state for each in machine.transactions.values()} == {TxnState.COMPLETE_COMMIT}
    assert machine.decoded == len(ids)


async def test_read_error_is_recorded_as_a_disk_fault() -> None:
    """Another replica may have an intact log, and should become the leader."""
    partition = MemoryPartition()
    write(partition, [offset_record(("g", "t", 0), 1)])
    partition.log.read_error = OSError(errno.EIO, "Input/output error")
    with pytest.raises(OSError, match="Input/output"):
        await replay(partition, GroupMachine(GroupRules()))
    assert partition.faults.unreadable_from == 0


class CountingGroups(GroupMachine):
    decoded = 0

    def decode(self, key: bytes, value: bytes | None) -> GroupsRecord | None:
        self.decoded += 1
        return GroupMachine.decode(key, value)


def offset_record(offset_key: tuple[str, str, int], offset: int | None) -> Raw:
    stored = None if offset is None else StoredOffset(offset, -1, "", 0, -1)
    return Raw(0, 0, *encode_offset(OffsetRecord(*offset_key, stored)))


async def test_only_the_last_commit_of_each_partition_is_decoded() -> None:
    partition = MemoryPartition()
    for number in range(1_000):
        long_name = "g" * 80  # a key's length may take two bytes
        write(partition, [offset_record((long_name, "t", number % 10), number)])
    machine = CountingGroups(GroupRules())
    await replay(partition, machine)
    assert {index: stored.offset for index, stored in machine.offsets.of_group("g" * 80)["t"].items()} == {
        index: 990 + index for index in range(10)
    }
    assert machine.decoded == 10


async def test_all_share_state_updates_are_replayed() -> None:
    partition, key = MemoryPartition(), ShareKey("g", bytes(range(16)), 0)
    before = ShareStateMachine(ShareCoordinatorRules())
    records: list[ShareRecord] = [SnapshotRecord(key, ShareState(1, 0))]
    for offset in range(3):
        batch = StateBatch(2 * offset + 1, 2 * offset + 1, ACKNOWLEDGED, 1)
        records.append(UpdateRecord(key, ShareUpdate(0, -1, -1, -1, (batch,))))
    for record in records:
        before.apply(record)
        write(partition, [Raw(0, 0, *encode_share(record))])
    after = ShareStateMachine(ShareCoordinatorRules())
    await replay(partition, after)
    assert after.states == before.states
    assert len(after.states[key].batches) == 3


async def test_replay_continues_after_a_batch_emptied_by_compaction() -> None:
    """A compacted segment may end with such a batch, and a read stops at the end of its segment."""
    partition = MemoryPartition()
    write(partition, [offset_record(("g", "t", 0), 1)])
    (batch,) = partition.log.batches
    partition.log.batches = [empty_batch(read_header(batch))]
    partition.log.read = one_by_one(partition.log.read)
    write(partition, [offset_record(("g", "t", 0), 2)])
    machine = GroupMachine(GroupRules())
    await replay(partition, machine)
    assert machine.offsets.of_group("g")["t"][0].offset == 2


def one_by_one(read: Callable[..., bytes]) -> Callable[..., bytes]:
    """Wrap a log's `read` so that it returns one batch at a time, as if each had its own segment."""
    return lambda offset, max_bytes, upto, min_one=True: read(offset, 1, upto, min_one)


@pytest.mark.parametrize("seed", range(10))
async def test_replay_equals_applying_every_record_in_order(seed: int) -> None:
    """The log has interleaved transactions that commit, abort or stay open."""
    rng = seeded_random(seed)
    partition, before = MemoryPartition(), GroupMachine(GroupRules())
    offset_keys = [("g", "t", 0), ("g", "t", 1), ("h", "t", 0)]
    for number in range(200):
        offset_key = rng.choice(offset_keys)
        producer = Producer(rng.randrange(4), 0)
        match rng.randrange(10):
            case 0 | 1:
                batch = build_batch([offset_record(offset_key, number if rng.random() < 0.7 else None)])
            case 2 | 3:
                is_committed = rng.random() < 0.7
                batch = build_marker(EndMarker(is_committed, 0), producer.id, 0, 0)
                before.apply_marker(producer, is_committed)
            case 4:
                stored = StoredGroup("consumer", number, None, None, 0) if rng.random() < 0.7 else None
                batch = build_batch([Raw(0, 0, *encode_offset(GroupRecord(offset_key[0], stored)))])
            case _:
                rows = [offset_record(each, number) for each in offset_keys[: rng.randrange(1, 4)]]
                is_plain = rng.random() < 0.3
                batch = (
                    build_batch(rows)
                    if is_plain
                    else build_batch(
                        rows,
                        producer_id=producer.id,
                        producer_epoch=0,
                        base_sequence=0,
                        attributes=TRANSACTIONAL_BIT,
                    )
                )
        header = read_header(batch)
        for raw in () if header.is_control else read_records(batch):
            before.apply(
                before.decode(raw.key or b"", raw.value), producer if header.is_transactional else None
            )
        partition.append_as_leader(batch, AppendOrigin.COORDINATOR)
    after = GroupMachine(GroupRules())
    await replay(partition, after)
    assert durable(after) == durable(before)
    queries = FetchOffsets("g", (("t", (0, 1)),), True), FetchOffsets("h", (("t", (0,)),), True)
    for each in queries:
        assert after.decide(each, 0, 1).replies == before.decide(each, 0, 1).replies
    for producer_id in range(4):  # Open transactions must have been restored too.
        for machine in (before, after):
            machine.apply_marker(Producer(producer_id, 0), True)
    assert durable(after) == durable(before)


async def test_replayed_tombstone_discards_a_pending_offset_although_a_commit_follows() -> None:
    partition = MemoryPartition()
    key = ("g", "t", 0)
    pending = build_batch(
        [offset_record(key, 1)],
        producer_id=1,
        producer_epoch=0,
        base_sequence=0,
        attributes=TRANSACTIONAL_BIT,
    )
    partition.append_as_leader(pending, AppendOrigin.COORDINATOR)
    write(partition, [offset_record(key, None)])
    write(partition, [offset_record(key, 2)])
    machine = GroupMachine(GroupRules())
    await replay(partition, machine)
    [fetched] = machine.decide(FetchOffsets("g", (("t", (0,)),), True), 0, 1).replies[0].result
    assert (fetched.offset, fetched.is_unstable) == (2, False)


async def test_replay_yields_between_large_records() -> None:
    """The work per loop iteration is also bounded in bytes. Each of these records has 5,000 partitions."""
    partition = MemoryPartition()
    everywhere = frozenset(("t", index) for index in range(5_000))
    for number in range(10):
        wide = Transaction(f"id-{number}", Producer(1, 0), 1_000, TxnState.ONGOING, everywhere)
        write(partition, [Raw(0, 0, *encode(wide))])
    machine = CountingTransactions(TransactionRules())
    with monitor_loop(lambda: machine.decoded) as monitor:
        await replay(partition, machine)
    assert machine.decoded == 10
    assert monitor.max_per_iteration <= 2


async def test_replay_yields_within_a_large_batch() -> None:
    partition = MemoryPartition()
    offset = StoredOffset(3, -1, "", 0, -1)
    rows = [encode_offset(OffsetRecord("g", "t", index, offset)) for index in range(5 * RECORDS_PER_YIELD)]
    write(partition, [Raw(0, 0, *row) for row in rows])
    machine = GroupMachine(GroupRules())
    with monitor_loop(lambda: len(machine.offsets.of_group("g").get("t", ()))) as monitor:
        await replay(partition, machine)
    assert len(machine.offsets.of_group("g")["t"]) == 5 * RECORDS_PER_YIELD
    assert monitor.max_per_iteration <= RECORDS_PER_YIELD
