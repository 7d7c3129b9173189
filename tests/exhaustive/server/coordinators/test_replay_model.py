"""Replay of random coordinator logs, compared with the state that applying every record in order gives."""

from __future__ import annotations

from random import Random
from typing import Any

import pytest

from pykbroker.core.coordinator_machine import Producer
from pykbroker.server.coordinators import shard_replay
from pykbroker.server.coordinators.shard_replay import first_key, replay
from tests.support.handlers.memory_partition import MemoryPartition
from tests.support.seeds import seeded_random
from wire.records import batch as batches
from wire.records.batch import CONTROL_BIT, HEADER_SIZE, PREFIX, TRANSACTIONAL_BIT, Codec
from wire.records.markers import EndMarker, build_marker
from wire.records.record import Record, build_batch, read_records

KEYS = (b"", b"a", b"b" * 63, b"c" * 64, b"d" * 200)
UNKNOWN, INVALID = b"of an unknown type", b"invalid"


class RecordingMachine:
    def __init__(self, last_record_wins: bool) -> None:
        self.last_record_wins = last_record_wins
        self.applied: list[tuple[int | None, bytes, bytes | None]] = []

    def decode(self, key: bytes, value: bytes | None) -> tuple[bytes, bytes | None] | None:
        if key == INVALID:
            raise ValueError("this record is invalid")
        return None if key == UNKNOWN else (key, value)

    def apply(self, record: tuple[bytes, bytes | None], producer: Producer | None) -> None:
        self.applied.append((producer and producer.id, *record))


class RandomLog:
    """A log with foreign records, unreadable batches and, if enabled, interleaved transactions.

    Attributes:
        written: The key and value of every valid record.
        committed: The offset and the value that have taken effect last, by key.
        pending: The same for each open transaction.
    """

    def __init__(self, rng: Random, has_transactions: bool) -> None:
        self.partition, self.count, self.unreadable = MemoryPartition(), 0, 0
        self.written: list[tuple[bytes, bytes | None]] = []
        self.committed: dict[bytes, tuple[int, bytes | None]] = {}
        self.pending: dict[int, dict[bytes, tuple[int, bytes | None]]] = {}
        for _ in range(rng.randint(0, 25)):
            producer_id = rng.choice((None, None, 0, 1)) if has_transactions else None
            if rng.random() < 0.05:
                self.append(build_batch([Record(0, 1, b"a", b"")], attributes=Codec.GZIP))
                self.unreadable += 1
            elif producer_id is not None and rng.random() < 0.4:
                self.end_transaction(producer_id, rng.random() < 0.6)
            elif has_transactions and rng.random() < 0.05:  # A control batch of another kind.
                self.append(
                    build_batch([Record(0, 1, b"\0\0\0\1", b"")], producer_id=0, attributes=CONTROL_BIT)
                )
            else:
                self.write(rng, producer_id)

    def append(self, data: bytes) -> None:
        log, header = self.partition.log, batches.read_header(data)
        log.batches.append(PREFIX.pack(log.log_end_offset, header.batch_length, 0) + data[PREFIX.size :])
        log.log_end_offset += header.count

    def write(self, rng: Random, producer_id: int | None) -> None:
        base = self.partition.log.log_end_offset
        records = [
            Record(
                0, 1, rng.choice((*KEYS, *KEYS, None, UNKNOWN, INVALID)), rng.choice((None, b"%d" % offset))
            )
            for offset in range(base, base + rng.choice((1, 1, 3)))
        ]
        options: dict[str, Any] = {"codec": rng.choice((Codec.NONE, Codec.NONE, Codec.LZ4))}
        if producer_id is not None:
            options |= {"producer_id": producer_id, "producer_epoch": 0, "attributes": TRANSACTIONAL_BIT}
        self.append(build_batch(records, **options))
        self.count += len(records)
        latest = self.committed if producer_id is None else self.pending.setdefault(producer_id, {})
        for offset, record in enumerate(records, base):
            if record.key in KEYS:
                self.written.append((record.key, record.value))
                latest[record.key] = offset, record.value
                if producer_id is None and record.value is None:  # A running coordinator does the same.
                    for pending in self.pending.values():
                        pending.pop(record.key, None)

    def end_transaction(self, producer_id: int, committed: bool) -> None:
        self.append(build_marker(EndMarker(committed, 0), producer_id, 0, 1))
        for key, entry in self.pending.pop(producer_id, {}).items():
            if committed and entry[0] > self.committed.get(key, (-1,))[0]:
                self.committed[key] = entry


async def test_last_record_of_each_key_is_applied_in_the_order_of_the_log(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(shard_replay, "READ_BYTES", 500)
    rng = seeded_random(1)
    for _ in range(200):
        log, machine = RandomLog(rng, True), RecordingMachine(True)
        assert await replay(log.partition, machine) == (log.count, log.partition.log.log_end_offset)
        for key in KEYS:
            owners = {None: log.committed, **log.pending}
            entries = sorted((*each[key], owner) for owner, each in owners.items() if key in each)
            found = [(owner, value) for owner, each, value in machine.applied if each == key]
            expected = [(owner, value) for _, value, owner in entries]
            assert sorted(found, key=repr) == sorted(expected, key=repr)
            # An open transaction's record overrides only what was committed before it.
            if key in log.committed:
                older = [each for each in entries if each[0] < log.committed[key][0]]
                assert found.index((None, log.committed[key][1])) == len(older)


@pytest.mark.parametrize("replay_all", [False, True])
async def test_every_record_is_applied_if_records_build_on_each_other(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, replay_all: bool
) -> None:
    monkeypatch.setattr(shard_replay, "READ_BYTES", 500)
    rng = seeded_random(2)
    for _ in range(50):
        log, machine = RandomLog(rng, False), RecordingMachine(replay_all)
        log.partition.log.log_end_offset += rng.randint(0, 1)  # Compaction may have removed the last records.
        caplog.clear()
        assert await replay(log.partition, machine, replay_all) == (
            log.count,
            log.partition.log.log_end_offset,
        )
        assert machine.applied == [(None, *each) for each in log.written]
        invalid = sum(
            each.key == INVALID for data in log.partition.log.batches for each in readable_records(data)
        )
        skipped = log.unreadable + invalid
        assert [each.split()[:2] for each in caplog.messages] == [["Skipped", str(skipped)]] * bool(skipped)


def readable_records(data: bytes) -> list[Record]:
    return [] if batches.read_header(data).codec == Codec.GZIP else read_records(data)


@pytest.mark.parametrize("key", [None, *KEYS, b"e" * 8191])
@pytest.mark.parametrize(
    "value", [None, b"", b"v" * 100, pytest.param(b"v" * 8150, id="length ends in 0x7f")]
)
def test_fast_parser_returns_the_key_or_leaves_it_to_the_full_one(
    key: bytes | None, value: bytes | None
) -> None:
    data = build_batch([Record(0, 1, key, value)])
    assert first_key(data, HEADER_SIZE, len(data)) == key
    key_end = data.index(key, HEADER_SIZE) + len(key) if key else HEADER_SIZE + 5
    for size in (*range(HEADER_SIZE, HEADER_SIZE + 6), key_end):
        assert first_key(data[:size], HEADER_SIZE, size) is None
    # The deltas of the timestamp and of the offset.
    for delta_at in (2, 3) if len(data) < HEADER_SIZE + 64 else ():
        shifted = data[: HEADER_SIZE + delta_at] + b"\2" + data[HEADER_SIZE + delta_at + 1 :]
        assert first_key(shifted, HEADER_SIZE, len(data)) is None
