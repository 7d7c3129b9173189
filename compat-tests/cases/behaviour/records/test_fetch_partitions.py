"""Per-partition results of Fetch: offsets, errors, size limits, ordering and leader epochs."""

from __future__ import annotations

from functools import partial

import pytest

from pykbroker_conformance.frame import Codec, Kafka, Topic, batch, batches_in, case, eventually, records_in
from pykbroker_conformance.frame.partitions import (
    deletion_of,
    fetch_of,
    fetch_partition,
    part,
    parts,
    topic_with,
    unknown_topic,
)
from wire.errors import ErrorCode
from wire.messages.delete_records import DeleteRecordsRequest
from wire.messages.delete_topics import DeleteTopicsRequest, DeleteTopicState
from wire.messages.fetch import FetchRequest, ReplicaState
from wire.messages.produce import ProduceRequest

FEATURE = "fetch"
LIMITS = "fetch limits"
TOPIC_IDS_FROM = 13
READ_COMMITTED = 1
EPOCH = 0  # the leader epoch of a new partition
WRITES = (ProduceRequest,)

rows = partial(case, FetchRequest, feature=FEATURE)
limits = partial(case, FetchRequest, feature=LIMITS, versions="4+")


def filled(kafka: Kafka, batches: int = 5, size: int = 1000, partitions: int = 1) -> tuple[Topic, int]:
    """Create a topic with single-record batches in each partition. Return it and the size of one batch in bytes."""
    topic = kafka.topic(partitions)
    data = batch(b"x" * size)
    for partition in range(partitions):
        for _ in range(batches):
            kafka.produce(topic, records=data, partition=partition)
    return topic, len(data)


def counts(response: object) -> list[int]:
    """Return the number of batches for each partition in a response."""
    return [len(batches_in(row.records)) for *_, row in parts(response)]


# --- partition results


@rows(versions="4+", why="ReplicaManager.fetchMessages", also=WRITES)
def test_all_partition_fields(kafka: Kafka, version: int) -> None:
    """Fetch returns the high watermark, last stable offset and log start offset, and -1 in the fields that do not apply."""
    topic = topic_with(kafka, b"a", b"b")
    row = kafka.fetch(topic)
    assert (row.partition_index, row.error_code) == (0, 0)
    assert (row.high_watermark, row.last_stable_offset) == (2, 2)
    assert row.log_start_offset == (0 if version >= 5 else -1)
    assert (row.diverging_epoch.epoch, row.current_leader.leader_id, row.snapshot_id.epoch) == (-1, -1, -1)
    assert row.preferred_read_replica == -1


@rows(versions="4+", why="FetchResponse; ReplicaManager.readFromLog")
def test_an_empty_partition(kafka: Kafka) -> None:
    """An empty partition returns a high watermark and last stable offset of 0, and empty records rather than null."""
    row = kafka.fetch(kafka.topic())
    assert (row.error_code, row.high_watermark, row.last_stable_offset) == (0, 0, 0)
    assert row.records is not None
    assert len(row.records) == 0


@rows(versions="4+", why="UnifiedLog.read", also=WRITES)
def test_at_the_end(kafka: Kafka) -> None:
    """A fetch at the log end offset succeeds with empty records and the high watermark."""
    topic = topic_with(kafka, b"a", b"b")
    row = kafka.fetch(topic, 2)
    assert (row.error_code, row.high_watermark, len(row.records)) == (0, 2, 0)


@pytest.mark.parametrize("offset", [3, 2**63 - 1, -1, -2])
@rows(versions="4+", why="UnifiedLog.read; ReplicaManager.readFromLog", also=WRITES, guards_data=True)
def test_out_of_range(kafka: Kafka, offset: int) -> None:
    """A negative offset or one above the log end offset returns OFFSET_OUT_OF_RANGE, offsets of -1 and no records."""
    topic = topic_with(kafka, b"a", b"b")
    row = kafka.fetch(topic, offset)
    assert row.error_code == ErrorCode.OFFSET_OUT_OF_RANGE
    assert (row.high_watermark, row.last_stable_offset, row.log_start_offset) == (-1, -1, -1)
    assert not row.records


@rows(versions="4+", why="UnifiedLog.read", also=(ProduceRequest, DeleteRecordsRequest))
def test_below_the_start(kafka: Kafka) -> None:
    """A fetch below the log start offset returns OFFSET_OUT_OF_RANGE, and a fetch at the log start offset succeeds."""
    topic = kafka.topic()
    for value in (b"a", b"b", b"c"):
        kafka.produce(topic, value)
    kafka.request(deletion_of((topic, 0, 2)))
    assert kafka.fetch(topic, 1).error_code == ErrorCode.OFFSET_OUT_OF_RANGE
    assert [record.value for record in kafka.records(topic, 2)] == [b"c"]


@rows(versions="5+", why="KIP-107", also=(ProduceRequest, DeleteRecordsRequest))
def test_log_start_offset(kafka: Kafka) -> None:
    """From v5, the response has the partition's current log start offset."""
    topic = topic_with(kafka, b"a", b"b", b"c")
    kafka.request(deletion_of((topic, 0, 2)))
    assert kafka.fetch(topic, 3).log_start_offset == 2


@rows(versions="4+", why="UnifiedLog.read returns entire batches", also=WRITES)
def test_the_log_start_in_the_middle_of_a_batch(kafka: Kafka) -> None:
    """If the log start offset is inside a batch, Fetch returns all of it, and the client skips the earlier records."""
    topic = topic_with(kafka, b"a", b"b", b"c")
    kafka.request(deletion_of((topic, 0, 2)))
    assert [record.offset for record in records_in(kafka.fetch(topic, 2).records)] == [0, 1, 2]


@pytest.mark.parametrize("codec", [Codec.GZIP, Codec.SNAPPY, Codec.LZ4], ids=lambda codec: codec.name.lower())
@case(
    FetchRequest,
    versions="4+",
    feature="compression",
    why="KIP-74; FileRecords.slice",
    also=WRITES,
)
def test_the_middle_of_a_compressed_batch(kafka: Kafka, codec: Codec) -> None:
    """A fetch at an offset inside a compressed batch returns the entire batch unchanged."""
    topic = topic_with(kafka, b"first")
    data = batch(*(b"%d" % number for number in range(20)), codec=codec)
    kafka.produce(topic, records=data)
    stored = bytes(kafka.fetch(topic, 11).records)
    assert [record.offset for record in records_in(stored)] == list(range(1, 21))
    assert stored[17:] == data[17:]


@case(
    FetchRequest,
    versions="4+",
    feature="compression",
    why="KIP-110; KafkaApis.handleFetchRequest",
    also=WRITES,
)
def test_zstd_batches(kafka: Kafka) -> None:
    """With compression.type=producer, zstd batches are returned to every Fetch version, including those before v10."""
    topic = kafka.topic()
    kafka.produce(topic, b"a", b"b", codec=Codec.ZSTD)
    assert [record.value for record in records_in(kafka.fetch(topic).records)] == [b"a", b"b"]


@case(FetchRequest, versions="4-9", feature="compression", why="KIP-110; KafkaApis.handleFetchRequest")
def test_a_zstd_topic_before_v10(kafka: Kafka) -> None:
    """Before v10, a topic with compression.type=zstd returns UNSUPPORTED_COMPRESSION_TYPE in Kafka 3.9, but not in 4.x."""
    row = kafka.fetch(kafka.topic(compression_type="zstd"))
    assert row.error_code in kafka.either(v3=ErrorCode.UNSUPPORTED_COMPRESSION_TYPE, v4=0)


@rows(versions="4-12", why="KafkaApis.handleFetchRequest")
def test_unknown_topic(kafka: Kafka) -> None:
    """An unknown topic returns UNKNOWN_TOPIC_OR_PARTITION with its name and offsets of -1."""
    topic = unknown_topic(kafka)
    row = part(kafka.request(fetch_of((topic, fetch_partition(0)))), topic)
    assert row.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert (row.high_watermark, row.last_stable_offset, row.log_start_offset) == (-1, -1, -1)
    assert not row.records


@case(FetchRequest, versions="13+", feature="topic ids", why="KIP-516; KafkaApis.handleFetchRequest")
def test_unknown_topic_id(kafka: Kafka) -> None:
    """An unknown topic ID returns UNKNOWN_TOPIC_ID for each partition, with no top-level error."""
    topic = unknown_topic(kafka)
    response = kafka.request(fetch_of((topic, fetch_partition(0)), (topic, fetch_partition(3))))
    assert response.error_code == 0
    assert [(index, row.error_code) for _, index, row in parts(response)] == [
        (0, ErrorCode.UNKNOWN_TOPIC_ID),
        (3, ErrorCode.UNKNOWN_TOPIC_ID),
    ]


@case(FetchRequest, versions="13+", feature="topic ids", why="KIP-516; KafkaApis.handleFetchRequest")
def test_zero_topic_id(kafka: Kafka) -> None:
    """The all-zero topic ID returns UNKNOWN_TOPIC_ID."""
    topic = kafka.topic()._replace(id=bytes(16))
    assert kafka.fetch(topic).error_code == ErrorCode.UNKNOWN_TOPIC_ID


@pytest.mark.parametrize("partition", [1, -1])
@rows(versions="4+", why="ReplicaManager.getPartitionOrException")
def test_unknown_partition(kafka: Kafka, partition: int) -> None:
    """An unknown partition returns UNKNOWN_TOPIC_OR_PARTITION, even if the topic is requested by ID."""
    row = kafka.fetch(kafka.topic(), partition=partition)
    assert (row.partition_index, row.error_code) == (partition, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)


@rows(versions="4+", why="KafkaApis.handleFetchRequest", also=WRITES)
def test_errors_are_per_partition(kafka: Kafka) -> None:
    """An error for one partition does not affect the other partitions in the request."""
    topic = kafka.topic(2)
    kafka.produce(topic, b"a", partition=1)
    response = kafka.request(
        fetch_of((topic, fetch_partition(0, 5)), (topic, fetch_partition(1)), (topic, fetch_partition(2)))
    )
    assert part(response, topic, 0).error_code == ErrorCode.OFFSET_OUT_OF_RANGE
    assert (part(response, topic, 1).error_code, part(response, topic, 1).high_watermark) == (0, 1)
    assert part(response, topic, 2).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


@rows(versions="4+", why="KafkaApis.handleFetchRequest")
def test_no_topics(kafka: Kafka) -> None:
    """A fetch with no topics returns an empty response immediately, regardless of max_wait_ms."""
    response = kafka.request(fetch_of(max_wait_ms=20_000), timeout_s=5)
    assert (response.error_code, list(response.responses)) == (0, [])


@rows(versions="4+", why="FetchSession; FetchResponse.of", also=WRITES)
def test_order_of_rows(kafka: Kafka) -> None:
    """The response lists partitions in request order."""
    first, second = kafka.topic(3), kafka.topic()
    wanted = [
        (first, fetch_partition(2)),
        (first, fetch_partition(0)),
        (second, fetch_partition(0)),
        (first, fetch_partition(1)),
    ]
    found = [
        (name in (first.name, first.id), index) for name, index, _ in parts(kafka.request(fetch_of(*wanted)))
    ]
    assert found == [(True, 2), (True, 0), (False, 0), (True, 1)]


@rows(versions="4+", why="FetchRequest.fetchData is a map", also=WRITES)
def test_a_partition_named_twice(kafka: Kafka) -> None:
    """A partition that appears twice in the request is returned once, from the offset of its last entry."""
    topic = topic_with(kafka, b"a")
    kafka.produce(topic, b"b")
    response = kafka.request(fetch_of((topic, fetch_partition(0, 0)), (topic, fetch_partition(0, 1))))
    assert [record.value for record in records_in(part(response, topic).records)] == [b"b"]


@rows(
    versions="latest",
    why="KafkaApis.handleFetchRequest; ReplicaManager",
    also=(ProduceRequest, DeleteTopicsRequest),
)
def test_a_deleted_topic(kafka: Kafka) -> None:
    """The ID of a deleted topic returns UNKNOWN_TOPIC_ID."""
    topic = topic_with(kafka, b"a")
    state = DeleteTopicState(name=topic.name)
    kafka.request(
        DeleteTopicsRequest(topics=[state], topic_names=[topic.name], timeout_ms=10_000),
        min(5, kafka.version(DeleteTopicsRequest)),
    )
    eventually(lambda: kafka.fetch(topic).error_code == ErrorCode.UNKNOWN_TOPIC_ID)


# --- isolation


@case(
    FetchRequest,
    versions="4+",
    feature="isolation level",
    why="KIP-98; KafkaApis.handleFetchRequest",
    also=WRITES,
)
def test_read_uncommitted_has_no_aborted_transactions(kafka: Kafka) -> None:
    """With read_uncommitted, aborted_transactions is null."""
    topic = topic_with(kafka, b"a")
    assert kafka.fetch(topic).aborted_transactions is None


@case(
    FetchRequest,
    versions="4+",
    feature="isolation level",
    why="KIP-98; UnifiedLog.read",
    also=WRITES,
)
def test_read_committed_has_a_list(kafka: Kafka) -> None:
    """With read_committed and no aborted transactions, Fetch returns the records and an empty aborted_transactions list."""
    topic = topic_with(kafka, b"a")
    row = kafka.fetch(topic, isolation_level=READ_COMMITTED)
    assert row.aborted_transactions is not None
    assert len(row.aborted_transactions) == 0
    assert [record.value for record in records_in(row.records)] == [b"a"]


@case(
    FetchRequest,
    versions="4+",
    feature="isolation level",
    why="IsolationLevel.forId; FetchRequest.getErrorResponse",
    also=WRITES,
    differs="isolation-level",
)
def test_unknown_isolation_level(kafka: Kafka, version: int) -> None:
    """An unknown isolation level returns INVALID_REQUEST or, as in Kafka, UNKNOWN_SERVER_ERROR. The error is top-level
    from v7 and per partition before.
    """
    topic = topic_with(kafka, b"a")
    response = kafka.request(fetch_of((topic, fetch_partition(0)), isolation_level=2))
    code = response.error_code if version >= 7 else part(response, topic).error_code
    assert code in (ErrorCode.UNKNOWN_SERVER_ERROR, ErrorCode.INVALID_REQUEST)
    assert not any(row.records for *_, row in parts(response))


# --- limits


@limits(why="KIP-74; UnifiedLog.read", also=WRITES)
def test_partition_max_bytes(kafka: Kafka) -> None:
    """Fetch returns only as many complete batches as fit in partition_max_bytes."""
    topic, size = filled(kafka)
    assert counts(kafka.request(fetch_of((topic, fetch_partition(0, 0, 2 * size))))) == [2]
    assert counts(kafka.request(fetch_of((topic, fetch_partition(0, 0, 3 * size - 1))))) == [2]


@pytest.mark.parametrize("limit", [1, 0])
@limits(why="KIP-74; ReplicaManager.readFromLog", also=WRITES)
def test_the_first_batch_is_whole(kafka: Kafka, limit: int) -> None:
    """The first batch is returned in full even if it exceeds partition_max_bytes, so that the consumer can make progress."""
    topic, _ = filled(kafka)
    (row,) = [row for *_, row in parts(kafka.request(fetch_of((topic, fetch_partition(0, 1, limit)))))]
    assert [header.base_offset for header in batches_in(row.records)] == [1]


@limits(why="KIP-74; ReplicaManager.readFromLog", also=WRITES)
def test_max_bytes(kafka: Kafka) -> None:
    """max_bytes limits the total size and is used up in request order. Partitions without records still return offsets."""
    topic, size = filled(kafka, partitions=3)
    wanted = [(topic, fetch_partition(index)) for index in range(3)]
    response = kafka.request(fetch_of(*wanted, max_bytes=7 * size))
    assert counts(response) == [5, 2, 0]
    assert [row.high_watermark for *_, row in parts(response)] == [5, 5, 5]


@limits(why="KIP-74; ReplicaManager.readFromLog", also=WRITES)
def test_max_bytes_below_one_batch(kafka: Kafka) -> None:
    """If the first batch exceeds max_bytes, Fetch returns that batch and no records for the other partitions."""
    topic, _ = filled(kafka, partitions=2)
    response = kafka.request(fetch_of((topic, fetch_partition(1)), (topic, fetch_partition(0)), max_bytes=1))
    assert [index for _, index, _ in parts(response)] == [1, 0]
    assert counts(response) == [1, 0]


@limits(why="KIP-74; ReplicaManager.readFromLog", also=WRITES)
def test_only_the_first_partition_with_records_exceeds_its_limit(kafka: Kafka) -> None:
    """Only the first partition that has records can exceed partition_max_bytes to return one complete batch."""
    topic = kafka.topic(3)
    for partition in (1, 2):
        kafka.produce(topic, b"x" * 1000, partition=partition)
    response = kafka.request(fetch_of(*((topic, fetch_partition(index, 0, 10)) for index in range(3))))
    assert counts(response) == [0, 1, 0]


@case(FetchRequest, versions="latest", feature=LIMITS, why="KIP-74; FileRecords", also=WRITES)
def test_trailing_partial_batch(kafka: Kafka) -> None:
    """Any bytes after the last complete batch are a prefix of the next batch and stay within partition_max_bytes."""
    topic, size = filled(kafka)
    stored = bytes(kafka.fetch(topic, partition_max_bytes=2 * size + 300).records)
    whole = bytes(kafka.fetch(topic).records)
    assert 2 * size <= len(stored) <= 2 * size + 300
    assert whole.startswith(stored)


# --- replica ID, rack and cluster ID


@rows(versions="4+", why="Partition.followerReplicaOrThrow; KIP-903", also=WRITES)
def test_fetch_with_an_unknown_replica_id(kafka: Kafka, version: int) -> None:
    """A fetch with a replica ID that is not a replica of the partition returns an error and no records."""
    topic = topic_with(kafka, b"a")
    options = (
        {"replica_id": 4711}
        if version < 15
        else {"replica_state": ReplicaState(replica_id=4711, replica_epoch=1)}
    )
    row = part(kafka.request(fetch_of((topic, fetch_partition(0)), **options)), topic)
    assert row.error_code != 0
    assert not row.records


@rows(versions="11+", why="KIP-392", also=WRITES)
def test_rack(kafka: Kafka) -> None:
    """A rack_id that matches no broker returns the records and no preferred read replica."""
    topic = topic_with(kafka, b"a")
    row = part(kafka.request(fetch_of((topic, fetch_partition(0)), rack_id="nowhere")), topic)
    assert (row.error_code, row.preferred_read_replica) == (0, -1)
    assert records_in(row.records)


@rows(versions="12+", why="KIP-595: only the controller quorum validates the cluster ID")
def test_cluster_id(kafka: Kafka) -> None:
    """A broker ignores the cluster_id of a Fetch request."""
    topic = kafka.topic()
    row = part(kafka.request(fetch_of((topic, fetch_partition(0)), cluster_id="another-cluster")), topic)
    assert row.error_code == 0


# --- leader epochs


@case(
    FetchRequest,
    versions="9+",
    feature="leader epochs",
    why="KIP-320; Partition.checkCurrentLeaderEpoch",
    also=WRITES,
)
def test_current_leader_epoch(kafka: Kafka) -> None:
    """Fetch succeeds if current_leader_epoch is the leader's epoch or -1."""
    topic = topic_with(kafka, b"a")
    for epoch in (EPOCH, -1):
        assert kafka.fetch(topic, current_leader_epoch=epoch).error_code == 0


@case(FetchRequest, versions="9+", feature="leader epochs", why="KIP-320; Partition.checkCurrentLeaderEpoch")
def test_future_epoch(kafka: Kafka) -> None:
    """A current_leader_epoch above the leader's epoch returns UNKNOWN_LEADER_EPOCH."""
    row = kafka.fetch(kafka.topic(), current_leader_epoch=EPOCH + 1)
    assert row.error_code == ErrorCode.UNKNOWN_LEADER_EPOCH


@case(FetchRequest, versions="9+", feature="leader epochs", why="FetchRequest.optionalEpoch")
def test_a_negative_epoch(kafka: Kafka) -> None:
    """Any negative current_leader_epoch disables the epoch check."""
    assert kafka.fetch(kafka.topic(), current_leader_epoch=-2).error_code == 0


@case(
    FetchRequest,
    versions="9+",
    feature="leader epochs",
    why="Partition.checkCurrentLeaderEpoch; UnifiedLog.read",
)
def test_epoch_is_validated_before_the_offset(kafka: Kafka) -> None:
    """UNKNOWN_LEADER_EPOCH takes precedence over OFFSET_OUT_OF_RANGE."""
    row = kafka.fetch(kafka.topic(), 99, current_leader_epoch=EPOCH + 1)
    assert row.error_code == ErrorCode.UNKNOWN_LEADER_EPOCH


@case(
    FetchRequest,
    versions="12+",
    feature="leader epochs",
    why="KIP-595; Partition.readRecords",
    also=WRITES,
)
def test_last_fetched_epoch(kafka: Kafka) -> None:
    """A last_fetched_epoch that is consistent with the log returns the records and no diverging epoch."""
    topic = topic_with(kafka, b"a")
    kafka.produce(topic, b"b")
    row = kafka.fetch(topic, 1, last_fetched_epoch=EPOCH, current_leader_epoch=EPOCH)
    assert (row.error_code, row.diverging_epoch.epoch) == (0, -1)
    assert [record.value for record in records_in(row.records)] == [b"b"]


@case(
    FetchRequest,
    versions="12+",
    feature="leader epochs",
    why="KIP-595; Partition.readRecords",
    also=WRITES,
)
def test_a_reader_that_is_ahead_diverges(kafka: Kafka) -> None:
    """If last_fetched_epoch ends before the fetch offset, Fetch returns diverging_epoch, no records and no error."""
    topic = topic_with(kafka, b"a", b"b")
    row = kafka.fetch(topic, 7, last_fetched_epoch=EPOCH)
    assert row.error_code == 0
    assert (row.diverging_epoch.epoch, row.diverging_epoch.end_offset) == (EPOCH, 2)
    assert not row.records
