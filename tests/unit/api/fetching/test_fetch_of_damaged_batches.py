"""A last copy returns the batches before a damaged one, and then CORRUPT_MESSAGE, on every path to a consumer."""

from __future__ import annotations

from inspect import isawaitable
from pathlib import Path

import pytest

from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.log.segments.segment import CorruptSegmentError
from pykbroker.log.state.trusted_offsets import TRUST_MS
from pykbroker.server.partitions.partition_reads import (
    READ_ALL,
    READ_COMMITTED,
    READ_UNCOMMITTED,
    begin_check,
)
from pykbroker.server.sharing.log_reader import read_batches
from tests.support.handlers.fetch_requests import append_values, fetch, fetch_topic, partitions_of
from tests.support.handlers.handler_client import versions_of
from tests.support.handlers.storage_broker import batch, topic
from wire.errors import ErrorCode
from wire.records.batch import TRANSACTIONAL_BIT
from wire.records.markers import EndMarker, build_marker

SMALL = b"intact"
LARGE = bytes(300_000)  # The response refers to the file.


def overwrite(partition, position, data):
    with Path(partition.log.segments.active.handle.path).open("r+b") as file:
        file.seek(position)
        file.write(data)


def damage_third_batch(broker, value, at=-2, data=b"!"):
    """Write four batches to partition 0 and one to partition 1, and return the size of a batch."""
    broker.set_topics(topic("t", 2))
    append_values(broker, *[value] * 4)
    append_values(broker, SMALL, index=1)
    size = len(batch(value))
    overwrite(broker.partition(), 2 * size + at % size, data)
    return size


async def fetch_both(broker, offset, version=12):
    topics = fetch_topic("t", 0, offset, partition_max_bytes=1 << 21), fetch_topic("t", 1)
    response = fetch(broker, *topics, version=version, max_bytes=1 << 22)
    return partitions_of(await response if isawaitable(response) else response)


@pytest.mark.parametrize("value", [SMALL, LARGE], ids=["in memory", "file slice"])
@pytest.mark.parametrize(
    ("at", "data"), [(-2, b"!"), (5, b"\1"), (0, bytes(70))], ids=["value", "offset", "zeros"]
)
async def test_response_ends_before_the_damaged_batch(broker, value, at, data):
    size = damage_third_batch(broker, value, at, data)
    damaged, _ = await fetch_both(broker, 0)
    assert (damaged.error_code, len(damaged.records)) == (0, 2 * size)
    assert broker.partition().log.damage.offsets == range(2, 4)

    damaged, other = await fetch_both(broker, 2)
    assert (damaged.error_code, damaged.records) == (ErrorCode.CORRUPT_MESSAGE, b"")
    assert (other.error_code, len(other.records)) == (0, len(batch(SMALL)))


@pytest.mark.parametrize("version", versions_of("Fetch"))
async def test_every_version_gets_the_error(broker, version):
    damage_third_batch(broker, SMALL)
    damaged, _ = await fetch_both(broker, 2, version)
    assert damaged.error_code == ErrorCode.CORRUPT_MESSAGE


def test_share_group_gets_no_damaged_batch(broker):
    size = damage_third_batch(broker, SMALL)
    records, _ = read_batches(broker.partition(), 0, 100_000, READ_UNCOMMITTED)
    assert len(records) == 2 * size
    with pytest.raises(CorruptSegmentError):
        read_batches(broker.partition(), 2, 100_000, READ_UNCOMMITTED)


@pytest.mark.parametrize("data", [bytes(8), bytes(70)], ids=["lowered offset", "zeros"])
def test_damage_hides_no_aborted_transaction(broker, data):
    broker.set_topics(topic("t"))
    partition = broker.partition()
    append_values(broker, SMALL, SMALL)
    aborted = batch(SMALL, producer_id=7, producer_epoch=0, base_sequence=0, attributes=TRANSACTIONAL_BIT)
    partition.append_as_leader(aborted, AppendOrigin.COORDINATOR, 1)
    marker_position = partition.log.segments.active.size
    partition.append_as_leader(build_marker(EndMarker(False, 0), 7, 0, 1000), AppendOrigin.COORDINATOR, 1)
    overwrite(partition, marker_position, data)

    result = partition.read(0, 100_000, READ_COMMITTED)
    assert (len(result.records), result.aborted) == (marker_position, [(7, 2)])


def test_follower_gets_the_stored_batches(broker):
    size = damage_third_batch(broker, SMALL)
    assert len(broker.partition().read(0, 100_000, READ_ALL).records) == 4 * size


def test_just_written_and_just_verified_records_are_skipped(broker):
    broker.set_topics(topic("t"))
    append_values(broker, SMALL)
    log = broker.partition().log

    def check_at(offset, now_ms):
        records = log.read_or_slice(offset, 100_000, log.log_end_offset, max_in_memory=0)
        return begin_check(log, offset, records, now_ms)

    check_at(0, 0).finish(0)
    assert check_at(0, 1) is None
    append_values(broker, SMALL)
    assert check_at(1, 1) is None
    assert check_at(1, TRUST_MS) is not None
