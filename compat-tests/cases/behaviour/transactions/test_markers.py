"""WriteTxnMarkers, which a coordinator sends to end a transaction, or an admin client to abort a hanging one (KIP-664)."""

from __future__ import annotations

import pytest

from pykbroker_conformance.frame import Kafka, Topic, batches_in, case, make, records_in
from pykbroker_conformance.frame.messages import error_codes
from pykbroker_conformance.frame.transactions import (
    LAST_PLAIN_END,
    TRANSACTION_APIS,
    Producer,
    committed_values,
    idempotent,
    transactional,
)
from wire.errors import ErrorCode
from wire.messages.write_txn_markers import (
    WritableTxnMarker,
    WritableTxnMarkerTopic,
    WriteTxnMarkersRequest,
)

HANDLER = "KIP-98; KafkaApis.handleWriteTxnMarkersRequest"
APPEND = "KIP-98; ProducerAppendInfo.appendEndTxnMarker"


def marker(
    producer: Producer, topics: dict[str, list[int]], *, committed: bool = False, **changed: int
) -> object:
    """Build a marker for the producer. `changed` overrides producer_epoch, coordinator_epoch or transaction_version."""
    fields = {"producer_epoch": producer.epoch, "coordinator_epoch": 0} | changed
    rows = [WritableTxnMarkerTopic(name=name, partition_indexes=indexes) for name, indexes in topics.items()]
    return WritableTxnMarker(producer_id=producer.id, transaction_result=committed, topics=rows, **fields)


def write(kafka: Kafka, topic: Topic, *markers: object) -> list[dict[tuple[str, int], int]]:
    """Send the markers to the leader of partition 0 and return each result's error codes by (topic, partition)."""
    response = kafka.request(WriteTxnMarkersRequest(markers=list(markers)), to=kafka.leader(topic))
    return [
        {(row.name, part.partition_index): part.error_code for row in each.topics for part in row.partitions}
        for each in response.markers
    ]


@case(WriteTxnMarkersRequest, feature="transactions", why=APPEND, also=TRANSACTION_APIS)
@pytest.mark.parametrize("committed", [True, False])
def test_a_marker_ends_the_transaction(kafka: Kafka, committed: bool) -> None:
    """A commit or abort marker ends the producer's transaction in the partition and advances the last stable offset."""
    topic, producer = kafka.topic(), transactional(kafka)
    producer.write(topic, b"a")
    assert write(kafka, topic, marker(producer, {topic.name: [0]}, committed=committed)) == [
        {(topic.name, 0): 0}
    ]
    response = kafka.fetch(topic, isolation_level=1)
    assert (response.high_watermark, response.last_stable_offset) == (2, 2)
    assert committed_values(kafka, topic) == ([b"a"] if committed else [])


@case(WriteTxnMarkersRequest, feature="transactions", why=APPEND, also=TRANSACTION_APIS)
def test_the_coordinators_epoch_is_written(kafka: Kafka) -> None:
    """The value of the control record contains the request's coordinator epoch."""
    topic, producer = kafka.topic(), idempotent(kafka)
    write(kafka, topic, marker(producer, {topic.name: [0]}, coordinator_epoch=258))
    (record,) = records_in(kafka.fetch(topic).records, control=True)
    assert record.value is not None
    assert record.value[:6] == b"\0\0" + (258).to_bytes(4, "big")


@case(WriteTxnMarkersRequest, feature="transactions", why=APPEND, also=TRANSACTION_APIS)
def test_a_marker_without_a_transaction(kafka: Kafka) -> None:
    """A marker is appended even if the partition has no state for the producer."""
    topic, producer = kafka.topic(), idempotent(kafka)
    assert write(kafka, topic, marker(producer, {topic.name: [0]})) == [{(topic.name, 0): 0}]
    (header,) = batches_in(kafka.fetch(topic).records)
    assert (header.is_control, header.producer_id) == (True, producer.id)


@case(
    WriteTxnMarkersRequest,
    feature="transactions",
    why=f"{APPEND}: checkCoordinatorEpoch",
    also=TRANSACTION_APIS,
    guards_data=True,
)
def test_an_older_coordinator(kafka: Kafka) -> None:
    """A coordinator epoch below the last one seen returns TRANSACTION_COORDINATOR_FENCED, and no marker is appended."""
    topic, producer = kafka.topic(), idempotent(kafka)
    codes = [
        write(kafka, topic, marker(producer, {topic.name: [0]}, coordinator_epoch=epoch))[0][topic.name, 0]
        for epoch in (5, 5, 4)
    ]
    assert codes == [0, 0, ErrorCode.TRANSACTION_COORDINATOR_FENCED]
    assert kafka.offset(topic) == 2


@case(
    WriteTxnMarkersRequest, feature="transactions", why=f"{APPEND}: checkProducerEpoch", also=TRANSACTION_APIS
)
def test_an_older_producer_epoch(kafka: Kafka) -> None:
    """A producer epoch below the last one seen returns INVALID_PRODUCER_EPOCH, and no marker is appended."""
    topic, producer = kafka.topic(), idempotent(kafka)
    producer.send(topic, b"a", producer_epoch=3)
    codes = write(kafka, topic, marker(producer, {topic.name: [0]}, producer_epoch=2))
    assert codes == [{(topic.name, 0): ErrorCode.INVALID_PRODUCER_EPOCH}]
    assert kafka.offset(topic) == 1


@pytest.mark.parametrize(("producer_id", "producer_epoch"), [(-1, 0), (5, -1)])
@case(
    WriteTxnMarkersRequest,
    feature="transactions",
    why="MemoryRecordsBuilder.validateProducerState",
    also=TRANSACTION_APIS,
    differs="invalid-marker-producer-id",
)
def test_marker_without_producer_id_or_epoch(kafka: Kafka, producer_id: int, producer_epoch: int) -> None:
    """A marker with producer ID or epoch -1 is rejected with INVALID_REQUEST or, as in Kafka, UNKNOWN_SERVER_ERROR."""
    topic, nobody = kafka.topic(), Producer(kafka, producer_id, producer_epoch)
    (codes,) = write(kafka, topic, marker(nobody, {topic.name: [0]}))
    assert codes[topic.name, 0] in (ErrorCode.UNKNOWN_SERVER_ERROR, ErrorCode.INVALID_REQUEST)
    assert kafka.offset(topic) == 0


@case(WriteTxnMarkersRequest, feature="transactions", why=APPEND, also=TRANSACTION_APIS)
def test_a_higher_producer_epoch_fences(kafka: Kafka) -> None:
    """A marker with a higher producer epoch fences the older epochs, and the new epoch must start at sequence 0."""
    topic, producer = kafka.topic(), idempotent(kafka)
    producer.send(topic, b"a")
    write(kafka, topic, marker(producer, {topic.name: [0]}, producer_epoch=1))
    assert producer.send(topic, b"x").error_code == ErrorCode.INVALID_PRODUCER_EPOCH
    refused = producer.send(topic, b"x", producer_epoch=1, sequence=1)
    assert refused.error_code == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert producer.send(topic, b"b", producer_epoch=1, sequence=0).base_offset == 2


@case(WriteTxnMarkersRequest, feature="transactions", why=HANDLER, also=TRANSACTION_APIS)
def test_unknown_partitions(kafka: Kafka) -> None:
    """An unknown topic or partition returns UNKNOWN_TOPIC_OR_PARTITION, and the other partitions get the marker."""
    topic, producer, absent = kafka.topic(), idempotent(kafka), kafka.name("absent")
    unknown = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    codes = write(kafka, topic, marker(producer, {topic.name: [0, 7], absent: [0]}))
    assert codes == [{(topic.name, 0): 0, (topic.name, 7): unknown, (absent, 0): unknown}]
    assert write(kafka, topic, marker(producer, {absent: [0]})) == [{(absent, 0): unknown}]
    assert kafka.offset(topic) == 1


@case(WriteTxnMarkersRequest, feature="transactions", why=HANDLER, also=TRANSACTION_APIS)
def test_no_markers(kafka: Kafka) -> None:
    """A request with no markers gets a response with no markers."""
    assert write(kafka, kafka.topic()) == []


@case(WriteTxnMarkersRequest, feature="transactions", why=HANDLER, also=TRANSACTION_APIS)
def test_several_markers(kafka: Kafka) -> None:
    """Markers for several producers in one request are all appended, and each gets its own result."""
    topic, one, two = kafka.topic(), idempotent(kafka), idempotent(kafka)
    response = kafka.request(
        WriteTxnMarkersRequest(markers=[marker(one, {topic.name: [0]}), marker(two, {topic.name: [0]})]),
        to=kafka.leader(topic),
    )
    assert {each.producer_id for each in response.markers} == {one.id, two.id}
    assert kafka.offset(topic) == 2


@case(WriteTxnMarkersRequest, feature="transactions", why=HANDLER, also=TRANSACTION_APIS)
def test_a_marker_without_partitions(kafka: Kafka) -> None:
    """A marker with no partitions is omitted from the response."""
    topic, one, two, three = kafka.topic(), idempotent(kafka), idempotent(kafka), idempotent(kafka)
    requested = marker(one, {}), marker(two, {topic.name: []}), marker(three, {topic.name: [0]})
    assert write(kafka, topic, *requested) == [{(topic.name, 0): 0}]


@case(WriteTxnMarkersRequest, feature="transactions", why=HANDLER, also=TRANSACTION_APIS)
def test_several_markers_of_one_producer(kafka: Kafka) -> None:
    """Several markers for the same producer get a single entry in the response."""
    topic, producer = kafka.topic(partitions=2), idempotent(kafka)
    requested = marker(producer, {topic.name: [0]}), marker(producer, {topic.name: [1]})
    assert write(kafka, topic, *requested) == [{(topic.name, 0): 0, (topic.name, 1): 0}]


@case(WriteTxnMarkersRequest, versions="2", feature="transactions v2", why="KIP-1228", also=TRANSACTION_APIS)
@pytest.mark.parametrize("transaction_version", [0, 1])
def test_the_same_epoch_in_old_transactions(kafka: Kafka, transaction_version: int) -> None:
    """With transaction version 0 or 1, a marker with the producer's current epoch is accepted."""
    topic, producer = kafka.topic(), transactional(kafka)
    producer.write(topic, b"a", version=11)
    each = marker(producer, {topic.name: [0]}, transaction_version=transaction_version)
    assert write(kafka, topic, each) == [{(topic.name, 0): 0}]
    producer.abort(version=LAST_PLAIN_END)


@case(WriteTxnMarkersRequest, versions="2", feature="transactions v2", why="KIP-1228", also=TRANSACTION_APIS)
def test_the_same_epoch_in_new_transactions(kafka: Kafka) -> None:
    """With transaction version 2, a marker must bump the epoch. The current one returns INVALID_PRODUCER_EPOCH."""
    topic, producer = kafka.topic(), transactional(kafka)
    producer.write(topic, b"a")
    each = marker(producer, {topic.name: [0]}, transaction_version=2)
    assert write(kafka, topic, each) == [{(topic.name, 0): ErrorCode.INVALID_PRODUCER_EPOCH}]
    each = marker(producer, {topic.name: [0]}, transaction_version=2, producer_epoch=producer.epoch + 1)
    assert write(kafka, topic, each) == [{(topic.name, 0): 0}]


@case(
    WriteTxnMarkersRequest,
    versions="latest",
    feature="transactions",
    why="UnifiedLog.analyzeAndValidateRecords",
    differs="marker-size",
)
def test_marker_above_the_batch_limit(kafka: Kafka) -> None:
    """A marker that exceeds the topic's max.message.bytes is appended or, as in Kafka, returns MESSAGE_TOO_LARGE."""
    topics = [{"name": kafka.topic(max_message_bytes=20).name, "partition_indexes": [0]}]
    request = make(
        WriteTxnMarkersRequest, {"markers": [{"producer_id": idempotent(kafka).id, "topics": topics}]}
    )
    assert error_codes(kafka.request(request, to=kafka.home)) <= {ErrorCode.MESSAGE_TOO_LARGE}
