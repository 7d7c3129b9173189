"""Validation of a batch's producer ID, epoch, sequence and attributes, and its order relative to other checks."""

from __future__ import annotations

import pytest

from pykbroker_conformance.frame import Kafka, Record, batch, case, now_ms, produce_request
from pykbroker_conformance.frame.transactions import idempotent
from wire.errors import ErrorCode
from wire.messages.add_partitions_to_txn import AddPartitionsToTxnRequest
from wire.messages.init_producer_id import InitProducerIdRequest
from wire.messages.produce import ProduceRequest
from wire.records.batch import CONTROL_BIT, TRANSACTIONAL_BIT

VALIDATION = "LogValidator.validateBatch"
ALSO = (InitProducerIdRequest,)


@case(ProduceRequest, versions="3+", feature="idempotence", why=VALIDATION, also=ALSO)
@pytest.mark.parametrize("sequence", [-1, -2, -(2**31)])
def test_an_id_without_sequence(kafka: Kafka, sequence: int) -> None:
    """A batch with a producer ID and a negative sequence returns INVALID_RECORD and is not appended."""
    topic, producer = kafka.topic(), idempotent(kafka)
    assert producer.send(topic, b"x", sequence=sequence).error_code == ErrorCode.INVALID_RECORD
    assert kafka.offset(topic) == 0


@case(ProduceRequest, versions="3+", feature="idempotence", why="RecordBatch.hasProducerId")
@pytest.mark.parametrize("sequence", [0, 5])
def test_a_sequence_without_id(kafka: Kafka, sequence: int) -> None:
    """With producer ID -1, the broker ignores the sequence and does not deduplicate."""
    topic = kafka.topic()
    for _ in range(2):
        result = kafka.produce(topic, b"a", producer_id=-1, producer_epoch=0, base_sequence=sequence)
        assert result.error_code == 0
    assert kafka.offset(topic) == 2


@case(ProduceRequest, versions="latest", feature="idempotence", why="RecordBatch.hasProducerId")
def test_a_negative_id(kafka: Kafka) -> None:
    """A producer ID below -1 is treated like -1: the broker ignores the sequence and does not deduplicate."""
    topic = kafka.topic()
    for _ in range(2):
        assert kafka.produce(topic, b"a", producer_id=-7, producer_epoch=0, base_sequence=4).error_code == 0
    assert kafka.offset(topic) == 2


@case(
    ProduceRequest,
    versions="latest",
    feature="idempotence",
    why="A partition leader does not know which producer IDs were allocated",
)
def test_an_id_that_was_never_given(kafka: Kafka) -> None:
    """A producer ID that no broker allocated is accepted and deduplicated like any other."""
    topic = kafka.topic()
    fields = {"producer_id": 2**62 + 12345, "producer_epoch": 0}
    assert kafka.produce(topic, b"a", **fields, base_sequence=0).error_code == 0
    assert kafka.produce(topic, b"a", **fields, base_sequence=0).base_offset == 0
    assert kafka.offset(topic) == 1


@case(ProduceRequest, versions="3+", feature="idempotence", why=f"KIP-98; {VALIDATION}")
def test_control_batches_of_clients(kafka: Kafka) -> None:
    """A control batch from a client returns INVALID_RECORD and is not appended."""
    topic = kafka.topic()
    marker = Record(0, now_ms(), b"\0\0\0\1", b"\0\0\0\0\0\0")
    assert kafka.produce(topic, marker, attributes=CONTROL_BIT).error_code == ErrorCode.INVALID_RECORD
    assert kafka.offset(topic) == 0


@case(ProduceRequest, versions="latest", feature="idempotence", why=f"KIP-98; {VALIDATION}", also=ALSO)
def test_control_batches_with_a_producer_id(kafka: Kafka) -> None:
    """A control batch from a client returns INVALID_RECORD even with a valid producer ID and sequence."""
    topic, producer = kafka.topic(), idempotent(kafka)
    marker = Record(0, now_ms(), b"\0\0\0\1", b"\0\0\0\0\0\0")
    refused = producer.send(topic, marker, attributes=CONTROL_BIT)
    assert refused.error_code == ErrorCode.INVALID_RECORD
    assert kafka.offset(topic) == 0


@case(
    ProduceRequest,
    versions="3+",
    feature="transactions",
    why="KafkaApis.handleProduceRequest, RequestUtils",
    also=(*ALSO, AddPartitionsToTxnRequest),
)
def test_a_transactional_batch_outside_of_a_transactional_request(kafka: Kafka) -> None:
    """A transactional batch in a request without a transactional ID returns TRANSACTIONAL_ID_AUTHORIZATION_FAILED."""
    topic, producer = kafka.topic(), idempotent(kafka)
    refused = producer.send(topic, b"x", attributes=TRANSACTIONAL_BIT)
    assert refused.error_code == ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED
    assert kafka.offset(topic) == 0


@case(
    ProduceRequest,
    versions="3+",
    feature="transactions",
    why="KIP-98: the transactional ID applies only to transactional batches",
    also=(AddPartitionsToTxnRequest,),
)
def test_a_plain_batch_in_a_transactional_request(kafka: Kafka) -> None:
    """A non-transactional batch is appended regardless of the request's transactional ID."""
    topic = kafka.topic()
    response = kafka.produce(topic, b"a", transactional_id=kafka.name("txn"))
    assert (response.error_code, response.base_offset) == (0, 0)


@case(
    ProduceRequest,
    versions="latest",
    feature="idempotence",
    why="UnifiedLog.analyzeAndValidateProducerState",
    also=ALSO,
)
def test_one_partition_refused_and_one_not(kafka: Kafka) -> None:
    """An out-of-order batch for one partition does not affect the other partitions in the request."""
    topic, producer = kafka.topic(partitions=2), idempotent(kafka)
    producer.send(topic, b"a", partition=0)
    request = produce_request(topic, producer.batch(b"x", sequence=5), 0)
    request.topic_data[0].partition_data += (
        produce_request(topic, producer.batch(b"b"), 1).topic_data[0].partition_data
    )
    rows = {row.index: row.error_code for row in kafka.request(request).responses[0].partition_responses}
    assert rows == {0: ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, 1: 0}


@case(
    ProduceRequest,
    versions="latest",
    feature="idempotence",
    why="KIP-98; ProducerAppendInfo",
    also=ALSO,
    guards_data=True,
)
def test_pipelined_batches(kafka: Kafka) -> None:
    """Pipelined batches after a sequence gap return OUT_OF_ORDER_SEQUENCE_NUMBER, and the missing batch is then accepted."""
    topic, producer = kafka.topic(), idempotent(kafka)
    connection = kafka.connection(about=produce_request(topic, b""))
    for sequence in (0, 1, 3, 4, 2):
        connection.send(produce_request(topic, producer.batch(b"%d" % sequence, sequence=sequence)))
    codes = [connection.receive().responses[0].partition_responses[0].error_code for _ in range(5)]
    gap = ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert codes == [0, 0, gap, gap, 0]


@case(
    ProduceRequest,
    versions="latest",
    feature="idempotence",
    why="KIP-98; ProducerAppendInfo",
    also=ALSO,
    guards_data=True,
)
def test_retry_of_an_acks_0_batch(kafka: Kafka) -> None:
    """A batch that is sent with acks=0 and retried with acks=all is appended once."""
    topic, producer = kafka.topic(), idempotent(kafka)
    connection = kafka.connection(about=produce_request(topic, b""))
    connection.send(produce_request(topic, producer.batch(b"a", b"b"), acks=0), expects_response=False)
    response = connection.request(produce_request(topic, producer.batch(b"a", b"b")))
    row = response.responses[0].partition_responses[0]
    assert (row.error_code, row.base_offset) == (0, 0)
    assert kafka.offset(topic) == 2


@case(
    ProduceRequest,
    versions="latest",
    feature="idempotence",
    why="UnifiedLog.append returns the original batch's metadata",
    also=ALSO,
)
def test_a_repetition_has_the_log_append_time_of_the_first(kafka: Kafka) -> None:
    """With LogAppendTime, a duplicate batch returns the log append time of the original."""
    topic, producer = kafka.topic(message_timestamp_type="LogAppendTime"), idempotent(kafka)
    first = producer.send(topic, b"a", timestamp_ms=1)
    again = producer.send(topic, b"a", sequence=0, timestamp_ms=1)
    assert first.log_append_time_ms > 1
    assert again.log_append_time_ms == first.log_append_time_ms


@case(
    ProduceRequest, versions="latest", feature="idempotence", why="UnifiedLog.append: AppendedBatch.timestamp", also=ALSO,
)  # fmt: skip
def test_a_repetition_of_create_time_shows_its_timestamp(kafka: Kafka) -> None:
    """With CreateTime, log_append_time_ms is -1 for the original batch and the batch's max timestamp for a duplicate."""
    topic, producer = kafka.topic(), idempotent(kafka)
    first = producer.send(topic, b"a", timestamp_ms=1_700_000_000_000)
    again = producer.send(topic, b"a", sequence=0, timestamp_ms=1_700_000_000_000)
    assert first.log_append_time_ms == -1
    assert again.log_append_time_ms == 1_700_000_000_000


@case(
    ProduceRequest,
    versions="8+",
    feature="idempotence",
    why="KIP-467: record_errors covers only individual records",
    also=ALSO,
)
def test_sequence_error_has_no_record_errors(kafka: Kafka) -> None:
    """A batch with an out-of-order sequence returns no record_errors, base offset -1 and log append time -1."""
    topic, producer = kafka.topic(), idempotent(kafka)
    producer.send(topic, b"a")
    refused = producer.send(topic, b"x", sequence=9)
    assert list(refused.record_errors) == []
    assert (refused.base_offset, refused.log_append_time_ms) == (-1, -1)


@case(ProduceRequest, versions="latest", feature="idempotence", why="KIP-98; UnifiedLog.append", also=ALSO)
def test_a_refused_record_takes_no_sequence(kafka: Kafka) -> None:
    """A batch that is rejected with MESSAGE_TOO_LARGE does not advance the producer's sequence."""
    topic, producer = kafka.topic(max_message_bytes=500), idempotent(kafka)
    producer.send(topic, b"a")
    assert producer.send(topic, b"x" * 1000, sequence=1).error_code == ErrorCode.MESSAGE_TOO_LARGE
    assert producer.send(topic, b"b").base_offset == 1


@case(
    ProduceRequest,
    versions="latest",
    feature="idempotence",
    why="UnifiedLog.append validates a batch before it checks the producer state",
    also=ALSO,
)
def test_size_is_validated_before_the_sequence(kafka: Kafka) -> None:
    """MESSAGE_TOO_LARGE takes precedence over OUT_OF_ORDER_SEQUENCE_NUMBER."""
    topic, producer = kafka.topic(max_message_bytes=500), idempotent(kafka)
    producer.send(topic, b"a")
    assert producer.send(topic, b"x" * 1000, sequence=9).error_code == ErrorCode.MESSAGE_TOO_LARGE


@case(
    ProduceRequest,
    versions="latest",
    feature="idempotence",
    why="UnifiedLog.append validates a batch before it checks the producer state",
    also=ALSO,
)
def test_null_key_is_validated_before_the_sequence(kafka: Kafka) -> None:
    """On a compacted topic, a batch with a duplicate sequence and a null key returns INVALID_RECORD."""
    topic, producer = kafka.topic(cleanup_policy="compact"), idempotent(kafka)
    keyed = Record(0, now_ms(), b"k", b"v")
    assert producer.send(topic, keyed).error_code == 0
    assert producer.send(topic, b"x", sequence=0).error_code == ErrorCode.INVALID_RECORD


@case(ProduceRequest, versions="latest", feature="idempotence", why="RecordBatch.ensureValid", also=ALSO)
def test_a_corrupt_repetition(kafka: Kafka) -> None:
    """A duplicate batch with a CRC mismatch returns CORRUPT_MESSAGE."""
    topic, producer = kafka.topic(), idempotent(kafka)
    data = bytearray(producer.batch(b"abc"))
    assert kafka.produce(topic, records=bytes(data)).error_code == 0
    data[-2] ^= 1
    assert kafka.produce(topic, records=bytes(data)).error_code == ErrorCode.CORRUPT_MESSAGE


@case(ProduceRequest, versions="3+", feature="idempotence", why=VALIDATION, also=ALSO)
def test_one_batch_a_request(kafka: Kafka) -> None:
    """Two idempotent batches for one partition return INVALID_RECORD, and neither is appended."""
    topic, producer = kafka.topic(), idempotent(kafka)
    both = producer.batch(b"a") + producer.batch(b"b", sequence=1)
    assert kafka.produce(topic, records=both).error_code == ErrorCode.INVALID_RECORD
    assert kafka.offset(topic) == 0


@case(
    ProduceRequest,
    versions="latest",
    feature="idempotence",
    why="KIP-98: producer state is per partition",
    also=ALSO,
    guards_data=True,
)
def test_sequences_are_per_topic(kafka: Kafka) -> None:
    """A producer's sequence numbers in one topic are independent of those in another."""
    one, two, producer = kafka.topic(), kafka.topic(), idempotent(kafka)
    producer.send(one, b"a")
    assert producer.send(two, b"a").base_offset == 0
    assert kafka.produce(two, records=batch(b"plain")).base_offset == 1
