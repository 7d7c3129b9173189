"""Fetch: the records that are returned, size limits, and the differences between versions."""

from __future__ import annotations

from collections.abc import Coroutine
from pathlib import Path
from typing import Any

import pytest
import trio
import trio.testing

from pykbroker.api.dispatching.eager import start
from pykbroker.api.fetching.reading import PARTITIONS_PER_STEP
from pykbroker.errors import ApiError
from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.server.partitions.record_deletion import delete_records
from tests.support.clocks import BusyClock
from tests.support.handlers.fetch_requests import (
    BATCH_SIZE,
    append_values,
    fetch,
    fetch_topic,
    only_partition,
    partitions_of,
    record_sizes,
)
from tests.support.handlers.handler_client import versions_of
from tests.support.handlers.storage_broker import StorageBroker, append_batch, batch, topic, topic_id, values
from wire.errors import ErrorCode
from wire.messages.fetch import FetchRequest, ReplicaState
from wire.records.batch import TRANSACTIONAL_BIT, iterate_batches
from wire.records.markers import EndMarker, build_marker


@pytest.mark.parametrize("version", versions_of("Fetch", since=4))
def test_batches_are_read_in_every_version(broker: StorageBroker, version: int) -> None:
    broker.set_topics(topic("t"))
    append_values(broker, b"a", b"b")
    response = fetch(broker, fetch_topic("t"), version=version)
    result = only_partition(response)
    assert (result.error_code, result.high_watermark, result.last_stable_offset) == (0, 2, 2)
    assert result.log_start_offset == (0 if version >= 5 else -1)
    assert values(result.records) == [b"a", b"b"]
    assert result.aborted_transactions is None
    assert result.preferred_read_replica == -1
    topic_response = response.responses[0]
    assert (topic_response.topic, bytes(topic_response.topic_id)) == (
        ("t", bytes(16)) if version < 13 else ("", topic_id("t"))
    )


def test_read_committed_without_transactions_has_an_empty_aborted_list(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    append_values(broker, b"a")
    result = only_partition(fetch(broker, fetch_topic("t"), isolation_level=1))
    assert (values(result.records), list(result.aborted_transactions)) == ([b"a"], [])


def test_records_above_the_high_watermark_are_not_returned(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", replicas=(0, 1)))
    append_values(broker, b"a")
    for isolation in (0, 1):
        result = only_partition(fetch(broker, fetch_topic("t"), isolation_level=isolation))
        assert (result.error_code, result.high_watermark, bytes(result.records)) == (0, 0, b"")


def test_connection_learns_of_a_small_batch_that_stays_in_its_file(
    broker: StorageBroker, monkeypatch
) -> None:
    """Otherwise it would pass the slice to the socket as a buffer."""
    broker.set_topics(topic("t"))
    append_values(broker, b"a")
    monkeypatch.setattr("pykbroker.log.segments.file_pool.FilePool.is_crowded", True)
    assert record_sizes(fetch(broker, fetch_topic("t", partition_max_bytes=1))) == [BATCH_SIZE]
    assert broker.client.connection.sends_files


def test_fetch_inside_a_batch_returns_the_whole_batch(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    broker.partition().append_as_leader(batch(b"a", b"b", b"c"), AppendOrigin.CLIENT, 1)
    assert values(only_partition(fetch(broker, fetch_topic("t", offset=2))).records) == [b"a", b"b", b"c"]


@pytest.mark.parametrize("offset", [-1, 0, 4])
def test_offset_out_of_range_returns_no_offsets_or_records(broker: StorageBroker, offset: int) -> None:
    broker.set_topics(topic("t"))
    append_values(broker, b"a", b"b", b"c")
    delete_records(broker.partition(), 1)
    result = only_partition(fetch(broker, fetch_topic("t", offset=offset)))
    assert result.error_code == ErrorCode.OFFSET_OUT_OF_RANGE
    assert (result.high_watermark, result.last_stable_offset, result.log_start_offset) == (-1, -1, -1)
    assert bytes(result.records) == b""


def test_partition_max_bytes_returns_only_whole_batches(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    append_values(broker, *[b"v"] * 5)
    assert record_sizes(fetch(broker, fetch_topic("t", partition_max_bytes=3 * BATCH_SIZE + 10))) == [
        3 * BATCH_SIZE
    ]


def test_first_batch_is_returned_even_if_it_exceeds_the_limits(broker: StorageBroker) -> None:
    """KIP-74."""
    broker.set_topics(topic("t", 3))
    for index in (1, 2):
        append_values(broker, b"v", b"v", index=index)
    topics = [fetch_topic("t", index, partition_max_bytes=1) for index in range(3)]
    assert record_sizes(fetch(broker, *topics, max_bytes=1)) == [0, BATCH_SIZE, 0]
    assert record_sizes(fetch(broker, *topics, max_bytes=-5)) == [0, BATCH_SIZE, 0]


def test_max_bytes_limits_records_but_every_partition_reports_offsets(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", 3))
    for index in range(3):
        append_values(broker, *[b"v"] * 4, index=index)
    response = fetch(broker, *[fetch_topic("t", index) for index in range(3)], max_bytes=6 * BATCH_SIZE)
    assert record_sizes(response) == [4 * BATCH_SIZE, 2 * BATCH_SIZE, 0]
    assert [each.high_watermark for each in partitions_of(response)] == [4, 4, 4]


def test_brokers_fetch_max_bytes_caps_the_clients_limit(tmp_path: Path) -> None:
    broker = StorageBroker(tmp_path, {"fetch.max.bytes": "1024"})
    broker.set_topics(topic("t"))
    append_values(broker, b"x" * 600, b"x" * 600)
    assert record_sizes(fetch(broker, fetch_topic("t"), max_bytes=10_000)) == [len(batch(b"x" * 600))]
    broker.log_dirs.abandon()


def test_adjacent_partitions_share_one_topic_entry(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", 2), topic("u"))
    response = fetch(broker, fetch_topic("t", 0), fetch_topic("t", 1), fetch_topic("u"), fetch_topic("t", 5))
    assert [(each.topic, len(each.partitions)) for each in response.responses] == [
        ("t", 2),
        ("u", 1),
        ("t", 1),
    ]


def test_unknown_topic_or_partition_returns_an_error(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    response = fetch(broker, fetch_topic("nope"), fetch_topic("t", 9))
    assert [each.error_code for each in partitions_of(response)] == [ErrorCode.UNKNOWN_TOPIC_OR_PARTITION] * 2
    response = fetch(broker, fetch_topic("nope"), fetch_topic("t", 9), version=13)
    assert [each.error_code for each in partitions_of(response)] == [
        ErrorCode.UNKNOWN_TOPIC_ID,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ]


@pytest.mark.parametrize("version", [9, 12, 16])
def test_leader_epochs_are_checked(broker: StorageBroker, version: int) -> None:
    broker.set_topics(topic("t", leader_epoch=5))
    codes = [
        only_partition(
            fetch(broker, fetch_topic("t", current_leader_epoch=epoch), version=version)
        ).error_code
        for epoch in (4, 5, 6, -1, -2)
    ]
    assert codes == [ErrorCode.FENCED_LEADER_EPOCH, 0, ErrorCode.UNKNOWN_LEADER_EPOCH, 0, 0]


@pytest.mark.parametrize("version", [4, 12, 13])
def test_unknown_isolation_level_is_rejected(broker: StorageBroker, version: int) -> None:
    broker.set_topics(topic("t"))
    with pytest.raises(ApiError) as caught:
        fetch(broker, fetch_topic("t"), version=version, isolation_level=2)
    assert caught.value.code is ErrorCode.INVALID_REQUEST


def test_any_negative_epoch_means_no_epoch(broker: StorageBroker) -> None:
    """Kafka's FetchRequest.optionalEpoch does the same. ListOffsets treats only -1 this way."""
    broker.set_topics(topic("t", leader_epoch=5))
    append_values(broker, b"a")
    result = only_partition(fetch(broker, fetch_topic("t", current_leader_epoch=-2, last_fetched_epoch=-3)))
    assert (result.error_code, values(result.records)) == (0, [b"a"])


def test_aborted_transactions_are_null_where_a_batch_does_not_fit(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", 2))
    for index in range(2):
        append_values(broker, b"a", index=index)
    for limit, expected in ((0, []), (1, None), (BATCH_SIZE, [])):
        second = fetch_topic("t", 1, partition_max_bytes=limit)
        first, other = partitions_of(fetch(broker, fetch_topic("t"), second, isolation_level=1))
        assert first.aborted_transactions == []
        assert other.aborted_transactions == expected


def test_aborted_transactions_are_null_after_a_read_error(broker: StorageBroker) -> None:
    """An unknown topic has an empty list instead, because in Kafka it never reaches the replica manager."""
    broker.set_topics(topic("t"), topic("u"))
    results = partitions_of(
        fetch(broker, fetch_topic("t", offset=9), fetch_topic("nope"), fetch_topic("u"), isolation_level=1)
    )
    assert [each.aborted_transactions for each in results] == [None, [], []]


@pytest.mark.parametrize("version", [12, 15, 16])
def test_current_leader_is_returned_from_version_16(broker: StorageBroker, version: int) -> None:
    broker.set_topics(topic("t", leader=1, leader_epoch=3, replicas=(1,)))
    response = fetch(broker, fetch_topic("t"), version=version)
    result = only_partition(response)
    assert result.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    if version >= 16:
        assert (result.current_leader.leader_id, result.current_leader.leader_epoch) == (1, 3)
        assert [(node.node_id, node.host, node.port) for node in response.node_endpoints] == [
            (1, "host1", 9093)
        ]
    else:
        assert result.current_leader.leader_id == -1


@pytest.mark.parametrize(
    ("version", "code"),
    [
        (5, ErrorCode.NOT_LEADER_OR_FOLLOWER),
        (6, ErrorCode.KAFKA_STORAGE_ERROR),
        (16, ErrorCode.KAFKA_STORAGE_ERROR),
    ],
)
def test_storage_error_becomes_not_leader_before_version_6(
    broker: StorageBroker, version: int, code: int
) -> None:
    broker.files.full = True
    broker.set_topics(topic("t"))
    assert only_partition(fetch(broker, fetch_topic("t"), version=version)).error_code == code


def test_zstd_topic_needs_version_10(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", config={"compression.type": "zstd"}))
    assert (
        only_partition(fetch(broker, fetch_topic("t"), version=9)).error_code
        == ErrorCode.UNSUPPORTED_COMPRESSION_TYPE
    )
    assert only_partition(fetch(broker, fetch_topic("t"), version=10)).error_code == 0


@pytest.mark.parametrize("version", [14, 15])
async def test_client_that_claims_a_replica_id_is_not_a_follower(broker: StorageBroker, version: int) -> None:
    """CVE-2018-1288: it can neither advance the high watermark nor read above it."""
    broker.set_topics(topic("t", replicas=(0, 1)))
    append_values(broker, b"secret")
    options = (
        {"replica_id": 1} if version < 15 else {"replica_state": ReplicaState(replica_id=1, replica_epoch=7)}
    )
    result = only_partition(await fetch(broker, fetch_topic("t", offset=1), version=version, **options))
    assert result.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert broker.partition().high_watermark == 0


@pytest.mark.parametrize(("damaged", "reported"), [(range(1, 2), 1), (range(2, 3), -1)])
def test_follower_learns_a_former_log_start_only_after_its_loss(
    broker, damaged, reported, monkeypatch
) -> None:
    monkeypatch.setattr("pykbroker.api.fetching.request.has_valid_broker_epoch", lambda ctx, request: True)
    broker.set_topics(topic("r", replicas=(0, 1)))
    partition = broker.partition("r")
    for _ in range(3):
        append_batch(partition)
    partition.log.increment_log_start_offset(2)
    partition.log.damage.add(damaged, "a test has marked them")
    result = only_partition(fetch(broker, fetch_topic("r"), replica_id=1))
    assert result.error_code == ErrorCode.OFFSET_OUT_OF_RANGE
    assert result.log_start_offset == reported


def test_diverging_epoch_is_returned_to_a_diverged_fetcher(broker: StorageBroker) -> None:
    """KIP-595: the fetcher's last epoch ended at a lower offset on the leader."""
    broker.set_topics(topic("t", leader_epoch=1))
    append_values(broker, b"a", b"b")
    broker.update_partitions("t", leader_epoch=4)
    append_values(broker, b"c")

    def fetch_at(offset: int, epoch: int) -> Any:
        return only_partition(
            fetch(broker, fetch_topic("t", offset=offset, last_fetched_epoch=epoch), isolation_level=1)
        )

    result = fetch_at(3, 1)
    assert result.aborted_transactions is None
    assert (result.diverging_epoch.epoch, result.diverging_epoch.end_offset) == (1, 2)
    assert (result.error_code, bytes(result.records)) == (0, b"")
    result = fetch_at(2, 3)
    assert (result.diverging_epoch.epoch, result.diverging_epoch.end_offset) == (1, 2)
    assert values(fetch_at(2, 1).records) == [b"c"]
    assert values(fetch_at(2, 4).records) == [b"c"]
    assert fetch_at(2, 9).error_code == ErrorCode.OFFSET_OUT_OF_RANGE


def test_records_are_not_copied_into_the_response(broker: StorageBroker) -> None:
    """The buffer that was read from the log is the one that goes to the socket."""
    from pykbroker.api.handlers import fetch as handler
    from wire.messages.fetch import FetchResponse

    broker.set_topics(topic("t"))
    append_values(broker, b"x" * 10_000)
    ctx = broker.client.context(12)
    response = start(ctx, handler.handle(ctx, FetchRequest(topics=[fetch_topic("t")], max_bytes=1_000_000)))
    records = response.responses[0].partitions[0].records
    assert any(buffer is records for buffer in FetchResponse.build(12, response))


def test_read_committed_stops_at_open_transactions_and_lists_aborted_ones(broker: StorageBroker) -> None:
    """KIP-98: the consumer itself skips the aborted records."""
    broker.set_topics(topic("t"))
    partition = broker.partition()

    def write(producer: int) -> None:
        transactional = batch(b"v", producer_id=producer, producer_epoch=0, attributes=TRANSACTIONAL_BIT)
        partition.append_as_leader(transactional, AppendOrigin.COORDINATOR)

    write(7)  # 0
    partition.append_as_leader(build_marker(EndMarker(False, 0), 7, 0, 0), AppendOrigin.COORDINATOR)  # 1
    write(7)  # 2
    partition.append_as_leader(build_marker(EndMarker(True, 0), 7, 0, 0), AppendOrigin.COORDINATOR)  # 3
    write(8)  # 4
    write(9)  # 5
    result = only_partition(fetch(broker, fetch_topic("t"), isolation_level=1))
    assert [header.base_offset for _, header in iterate_batches(result.records)] == [0, 1, 2, 3]
    assert (result.last_stable_offset, result.high_watermark) == (4, 6)
    assert [(each.producer_id, each.first_offset) for each in result.aborted_transactions] == [(7, 0)]
    uncommitted = only_partition(fetch(broker, fetch_topic("t"), isolation_level=0))
    assert len(list(iterate_batches(uncommitted.records))) == 6
    assert uncommitted.aborted_transactions is None
    later = only_partition(fetch(broker, fetch_topic("t", offset=2), isolation_level=1))
    assert later.aborted_transactions == []


async def test_fetch_of_many_partitions_yields_to_other_tasks(broker: StorageBroker) -> None:
    """max_bytes still applies to the whole response."""
    count = 4 * PARTITIONS_PER_STEP
    broker.set_topics(topic("t", partitions=count))
    for index in range(count):
        append_values(broker, b"v", index=index)
    broker.clock = BusyClock()
    waiting = fetch(
        broker, *[fetch_topic("t", index) for index in range(count)], max_bytes=BATCH_SIZE * (count - 10)
    )
    assert isinstance(waiting, Coroutine)
    rounds = 0

    async def count_rounds() -> None:
        nonlocal rounds
        while True:
            await trio.lowlevel.checkpoint()
            rounds += 1

    async with trio.open_nursery() as nursery:
        nursery.start_soon(count_rounds)
        found = partitions_of(await waiting)
        nursery.cancel_scope.cancel()
    assert rounds > 0
    assert [bool(each.records) for each in found] == [True] * (count - 10) + [False] * 10


def test_fetch_cut_short_by_the_open_file_limit_does_not_wait(
    broker: StorageBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    broker.set_topics(topic("t"), topic("u"))
    append_values(broker, b"v")
    append_values(broker, b"v", name="u")
    monkeypatch.setattr("pykbroker.api.fetching.record_memory.MAX_IN_MEMORY_BYTES", BATCH_SIZE + 1)
    broker.log_dirs.pool.limit = 0
    response = fetch(broker, fetch_topic("t"), fetch_topic("u"), min_bytes=2 * BATCH_SIZE, max_wait_ms=60_000)
    assert not isinstance(response, Coroutine)
    assert [values(each.records) for each in partitions_of(response)] == [[b"v"], []]
