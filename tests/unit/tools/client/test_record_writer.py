"""The writer of `import`, `restore` and the console: few requests, each record once and in order, and honest errors."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from pykbroker.testing import Broker
from pykbroker.tools.client import record_writer
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.record_chunks import RecordChunk
from pykbroker.tools.client.record_writer import RecordWriter
from pykbroker.tools.client.retries import RetryPolicy
from wire.records.batch import Codec
from wire.records.record import Record, build_batch

VALUES = [b"%03d" % number for number in range(12)]
NO_RETRIES = RetryPolicy(0, 0, 0)


@pytest.fixture(scope="module")
def module_broker() -> Iterator[Broker]:
    with Broker() as broker:
        yield broker


@pytest.fixture
def broker(module_broker: Broker) -> Broker:
    module_broker.clear()
    module_broker.create_topic("orders", 3, config={"retention.ms": "-1", "max.message.bytes": "2000"})
    return module_broker


@pytest.fixture
def cluster(broker: Broker) -> Iterator[Cluster]:
    with Cluster.bootstrap(broker.bootstrap_servers, None) as cluster:
        yield cluster


def batch_of(*values: bytes, codec: Codec = Codec.NONE) -> bytes:
    return build_batch([Record(0, 1, None, value, ()) for value in values], codec=codec)


def chunk_of(*values: bytes, codec: Codec = Codec.NONE) -> RecordChunk:
    return RecordChunk(None, -1, len(values), batch=batch_of(*values, codec=codec))


def stored(broker: Broker, partition: int = 0) -> list[bytes | None]:
    return [each.value for each in broker.records("orders") if each.partition == partition]


def write_each(cluster: Cluster, partitions: int = 1) -> RecordWriter:
    writer = RecordWriter(cluster, "orders")
    for value in VALUES:
        for partition in range(partitions):
            writer.write_batch(partition, batch_of(value))
    writer.flush()
    return writer


def test_small_batches_of_all_partitions_share_one_request(broker: Broker, cluster: Cluster) -> None:
    requests = broker.faults.on("Produce").delay(0.001)
    writer = RecordWriter(cluster, "orders")
    for value in VALUES:
        for partition in range(3):
            writer.write_chunk(partition, chunk_of(value))
    writer.flush()
    assert requests.hits == 1
    assert [stored(broker, partition) for partition in range(3)] == [VALUES] * 3


def test_batch_that_is_large_after_decompression_is_not_merged(broker: Broker, cluster: Cluster) -> None:
    counts: list[int] = []
    writer = RecordWriter(
        cluster, "orders", on_stored=lambda _partition, _offset, count: counts.append(count)
    )
    writer.write_chunk(0, chunk_of(b"a"))
    writer.write_chunk(0, chunk_of(b"b", bytes(record_writer.BATCH_BYTES), codec=Codec.GZIP))
    writer.flush()
    assert counts == [1, 2]


@pytest.mark.parametrize("nth", [1, 2, 4])
@pytest.mark.parametrize(
    "fault",
    [
        ("fail", "NOT_ENOUGH_REPLICAS"),
        ("fail_after", "NOT_ENOUGH_REPLICAS_AFTER_APPEND"),
        ("close_connection",),
        ("close_connection_after",),
    ],
    ids=lambda fault: fault[0],
)
def test_fault_inside_a_round_keeps_each_record_once_and_in_order(
    broker: Broker, cluster: Cluster, fault: tuple[str, ...], nth: int
) -> None:
    added = getattr(broker.faults.on("Produce", nth=nth, times=1), fault[0])(*fault[1:])
    writer = write_each(cluster, partitions=2)
    assert (added.hits, writer.written, writer.has_replaced_timestamps) == (1, 24, False)
    assert [stored(broker, 0), stored(broker, 1)] == [VALUES] * 2


def test_large_batches_are_split_in_order(
    broker: Broker, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(record_writer, "BUFFER_BYTES", 8000)
    values = [value * 300 for value in VALUES] * 3
    writer = RecordWriter(cluster, "orders", max_batch_bytes=3000)
    for value in values:
        writer.write_chunk(0, chunk_of(value))
    writer.flush()
    assert stored(broker) == values


@pytest.mark.parametrize(
    ("fault", "is_stored"),
    [
        (("close_connection_after",), True),
        (("fail_after", "REQUEST_TIMED_OUT"), True),
        (("fail", "NOT_ENOUGH_REPLICAS"), False),
    ],
)
def test_error_says_whether_records_may_have_been_stored(
    broker: Broker, cluster: Cluster, fault: tuple[str, ...], is_stored: bool
) -> None:
    getattr(broker.faults.on("Produce"), fault[0])(*fault[1:])
    with cluster.retrier.using(NO_RETRIES), pytest.raises(CommandError) as raised:
        write_each(cluster)
    assert ("may have been stored" in str(raised.value)) == is_stored
    assert bool(stored(broker)) == is_stored


def test_lost_response_is_not_repeated_without_a_producer_id(broker: Broker, cluster: Cluster) -> None:
    broker.faults.on("InitProducerId").fail("CLUSTER_AUTHORIZATION_FAILED")
    broker.faults.on("Produce", times=1).fail("NOT_ENOUGH_REPLICAS")
    broker.faults.on("Produce", nth=3).close_connection_after()
    with pytest.raises(CommandError, match="may have been stored"):
        write_each(cluster)
    values = stored(broker)
    assert 0 < len(values) < len(VALUES)
    assert values == VALUES[: len(values)]
