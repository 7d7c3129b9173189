"""Produce with the tagged field of a restore: batches keep their offsets, and no other request leaves any unused."""

from __future__ import annotations

from typing import Any

import pytest

from pykbroker.api.context import Context
from pykbroker.core.security.operations import AclOperation
from pykbroker.server.sharing.log_reader import spans_of
from tests.support.handlers.handler_client import response_of
from tests.support.handlers.produce_requests import only_partition, produce
from tests.support.handlers.storage_broker import NOW_MS, StorageBroker, batch, topic
from wire.errors import ErrorCode
from wire.records import gaps
from wire.records.batch import CONTROL_BIT, HEADER_SIZE, TRANSACTIONAL_BIT, Codec, pack_header, read_header
from wire.records.markers import EndMarker, build_marker
from wire.records.record import Record, build_batch
from wire.records.visible import visible_batches


def sparse(base_offset: int, offsets: Any, **options: Any) -> bytes:
    records = [Record(offset, NOW_MS, b"k", b"v") for offset in offsets]
    return build_batch(records, base_offset=base_offset, keeps_offsets=True, **options)


def empty(begin: int, end: int) -> bytes:
    return gaps.build_empty_batch(range(begin, end), NOW_MS)


def marker(offset: int) -> bytes:
    return gaps.build_closing_marker(offset, NOW_MS)


def changed(data: bytes, suffix: bytes = b"", **fields: int) -> bytes:
    header = read_header(data)
    body = data[HEADER_SIZE:] + suffix
    return (
        pack_header(header._replace(batch_length=header.batch_length + len(suffix), **fields), [body]) + body
    )


def idempotent(data: bytes, sequence: int) -> bytes:
    return changed(data, producer_id=9, producer_epoch=0, base_sequence=sequence)


def restore(broker: StorageBroker, data: Any, name: str = "t", **options: Any) -> Any:
    return only_partition(produce(broker, (name, 0, data), unknown_tags={gaps.TAG: b""}, **options))


def stored_offsets(broker: StorageBroker) -> list[int]:
    data = bytes(broker.partition().read(0, 10_000_000).records)
    return [record.offset for _, records in visible_batches(data, (), 1 << 30) for record in records]


@pytest.mark.parametrize("version", [9, 13])
@pytest.mark.parametrize("codec", [Codec.NONE, Codec.ZSTD])
@pytest.mark.parametrize("count", [2, 2000])  # A worker thread validates the larger batch.
async def test_records_keep_their_offsets(
    broker: StorageBroker, version: int, codec: Codec, count: int
) -> None:
    broker.set_topics(topic("t"))
    offsets = range(3, 3 + 2 * count, 2)
    end = offsets[-1] + 1
    batches = [sparse(0, [0]), sparse(1, offsets, codec=codec), empty(end, 9999), marker(9999)]
    rows = []
    for data in batches:
        sent = produce(broker, ("t", 0, data), unknown_tags={gaps.TAG: b""}, version=version)
        rows.append(only_partition(await response_of(sent)))
    assert [(row.error_code, row.base_offset) for row in rows] == [(0, 0), (0, 1), (0, end), (0, 9999)]

    broker.restart(crash=True)
    assert stored_offsets(broker) == [0, *offsets]
    assert not broker.partition().log.damage.offsets
    assert only_partition(produce(broker, ("t", 0, batch(b"next")))).base_offset == 10_000


@pytest.mark.parametrize("data", [sparse(0, [1]), empty(0, 5), marker(0), sparse(7, [7])])
def test_ordinary_request_cannot_leave_offsets_unused(broker: StorageBroker, data: bytes) -> None:
    broker.set_topics(topic("t"))
    assert only_partition(produce(broker, ("t", 0, data))).error_code == ErrorCode.INVALID_RECORD
    assert broker.partition().log_end_offset == 0


INVALID = {
    "descending offsets": sparse(0, [3, 1, 5]),
    "repeated offset": sparse(0, [1, 1, 5]),
    "disorder without a gap": sparse(0, [1, 0, 2]),
    "record before its batch": sparse(0, [-1, 5]),
    "record after its batch": changed(sparse(0, [1, 9]), last_offset_delta=5),
    "more records than offsets": changed(sparse(0, [0, 1]), last_offset_delta=0),
    "negative count": changed(empty(0, 5), count=-1),
    "wide sparse batch": sparse(0, [gaps.MAX_BATCH_OFFSETS]),
    "wide empty batch": empty(0, gaps.MAX_BATCH_OFFSETS + 1),
    "no offsets": empty(0, 0),
    "empty batch with data": changed(empty(0, 5), b"x"),
    "empty batch with a codec": changed(empty(0, 5), attributes=Codec.GZIP),
    "empty batch without a sequence": changed(empty(0, 5), producer_id=9),
    "empty control batch": changed(empty(0, 1), attributes=CONTROL_BIT),
    "marker with a producer": idempotent(marker(0), 0),
    "wide marker": changed(marker(0), last_offset_delta=5),
    "transaction marker": build_marker(EndMarker(True, 0), 9, 0, NOW_MS),
    "transactional batch": changed(idempotent(sparse(0, [1]), 0), attributes=TRANSACTIONAL_BIT),
    "highest offsets": empty(1 << 62, (1 << 62) + 1),
    "no batch": None,
}


@pytest.mark.parametrize("name", INVALID)
def test_invalid_batch_is_rejected(broker: StorageBroker, name: str) -> None:
    broker.set_topics(topic("t"))
    assert restore(broker, INVALID[name]).error_code == ErrorCode.INVALID_RECORD
    assert broker.partition().log_end_offset == 0


def test_empty_batch_obeys_the_timestamp_limits(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    data = gaps.build_empty_batch(range(5), NOW_MS * 2)
    assert restore(broker, data).error_code == ErrorCode.INVALID_TIMESTAMP


@pytest.mark.parametrize("data", [sparse(0, [1]), idempotent(empty(0, 5), 0), sparse(3, [3]), marker(0)])
def test_batch_is_stored_only_at_its_base_offset(broker: StorageBroker, data: bytes) -> None:
    broker.set_topics(topic("t"))
    produce(broker, ("t", 0, batch(b"of another", b"producer")))
    assert restore(broker, data).error_code == ErrorCode.OFFSET_OUT_OF_RANGE
    assert broker.partition().log_end_offset == 2


def test_retries_are_not_stored_again(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    width = gaps.MAX_BATCH_OFFSETS
    # These offsets need a second segment, and the sequence numbers wrap around.
    starts = range(0, 10 * width, width)
    batches = [idempotent(empty(start, start + width), start % (1 << 31)) for start in starts]
    batches += [idempotent(sparse(10 * width, [10 * width + 4]), 2 * width), marker(10 * width + 5)]
    for data in batches:
        header = read_header(data)
        for restarts in (False, False, True):
            if restarts:
                broker.restart(crash=True)
            row = restore(broker, data)
            assert (row.error_code, row.base_offset) == (0, header.base_offset)
            assert broker.partition().log_end_offset == header.next_offset
    assert stored_offsets(broker) == [10 * width + 4]


@pytest.mark.parametrize("version", [9, 13])
def test_restore_needs_the_permission_to_alter_configs(
    broker: StorageBroker, monkeypatch: pytest.MonkeyPatch, version: int
) -> None:
    broker.set_topics(topic("t"), topic("mine"))
    denied = (AclOperation.ALTER_CONFIGS, "t")
    monkeypatch.setattr(Context, "allows", lambda _, operation, _kind, name: (operation, name) != denied)
    assert restore(broker, empty(0, 5), version=version).error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
    assert restore(broker, empty(0, 5), "mine", version=version).error_code == 0


def test_internal_topic_cannot_be_restored(broker: StorageBroker) -> None:
    broker.set_topics(topic("__consumer_offsets"))
    row = restore(broker, empty(0, 5), "__consumer_offsets", client_id="__admin_client")
    assert row.error_code == ErrorCode.INVALID_TOPIC_EXCEPTION


def test_share_groups_skip_empty_batches() -> None:
    spans = spans_of(sparse(0, [1]) + empty(2, 1000) + marker(1000), ())
    assert [span.is_skipped for span in spans] == [False, True, False]
