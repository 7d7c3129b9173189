"""Reading a log for a share group: which batches can be delivered, and which bytes are sent."""

from __future__ import annotations

import pytest

from pykbroker.core.sharing.acquisition import BatchSpan
from pykbroker.core.sharing.in_flight import AcquiredRecords
from pykbroker.log.segments.file_slice import FileSlice
from pykbroker.server.partitions.partition_reads import READ_COMMITTED
from pykbroker.server.sharing.log_reader import read_batches, spans_of, trim_to_acquired
from tests.support.handlers.storage_broker import StorageBroker, append_batch, topic, values
from wire.records.batch import TRANSACTIONAL_BIT
from wire.records.markers import EndMarker, build_marker
from wire.records.record import Record, build_batch


def batch(offset: int, producer_id: int) -> bytes:
    """Return a transactional batch with two records."""
    records = [Record(0, 1, None, b"x")] * 2
    return build_batch(
        records, base_offset=offset, producer_id=producer_id, producer_epoch=0, attributes=TRANSACTIONAL_BIT
    )


def marker(offset: int, producer_id: int, committed: bool) -> bytes:
    return offset.to_bytes(8, "big") + build_marker(EndMarker(committed, 0), producer_id, 0, 1)[8:]


def test_aborted_batches_are_skipped_but_not_markers() -> None:
    log = [
        batch(0, 7),
        batch(2, 8),
        marker(4, 7, committed=False),
        batch(5, 7),
        marker(7, 8, committed=True),
        marker(8, 7, committed=True),
    ]
    assert spans_of(b"".join(log), [(7, 0)]) == [
        BatchSpan(0, 1, True),
        BatchSpan(2, 3),
        BatchSpan(4, 4),
        BatchSpan(5, 6),
        BatchSpan(7, 7),
        BatchSpan(8, 8),
    ]


def test_batches_are_trimmed_to_the_acquired_records() -> None:
    log = [batch(offset, 7) for offset in (0, 2, 4, 6)]
    assert (
        trim_to_acquired(b"".join(log), [AcquiredRecords(3, 3, 1), AcquiredRecords(4, 4, 2)])
        == log[1] + log[2]
    )
    assert trim_to_acquired(b"".join(log), []) == b""


def test_large_batch_is_returned_as_a_file_slice(
    broker: StorageBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It is returned alone, and skipped entirely if its transaction was aborted."""
    monkeypatch.setattr("pykbroker.server.sharing.log_reader.MAX_READ_BYTES", 500)
    broker.set_topics(topic("t"))
    partition = broker.partition()
    options = {"producer_epoch": 0, "base_sequence": 0, "attributes": TRANSACTIONAL_BIT}
    for producer_id in (7, 8):
        append_batch(partition, b"x" * 500, producer_id=producer_id, **options)
        partition.append_marker(EndMarker(producer_id == 8, 0), producer_id, 0, bumps_epoch=False)
    for offset, is_skipped in ((0, True), (2, False)):
        data, spans = read_batches(partition, offset, 10_000, READ_COMMITTED)
        assert spans == [BatchSpan(offset, offset, is_skipped)]
        assert isinstance(data, FileSlice)
        assert values(bytes(trim_to_acquired(data, [AcquiredRecords(offset, offset, 1)]))) == [b"x" * 500]
        assert trim_to_acquired(data, []) == b""
