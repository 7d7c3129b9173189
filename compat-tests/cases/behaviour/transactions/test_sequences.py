"""Idempotent Produce: sequence validation, duplicate detection and epoch fencing.

For each producer ID, a partition keeps the epoch and the metadata of the last five batches.
"""

from __future__ import annotations

from functools import partial

import pytest

from pykbroker_conformance.frame import Codec, Kafka, batches_in, case, eventually, produce_request
from pykbroker_conformance.frame.transactions import LAST_SEQUENCE, idempotent
from wire.errors import ErrorCode
from wire.messages.delete_records import DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic
from wire.messages.delete_topics import DeleteTopicsRequest, DeleteTopicState
from wire.messages.fetch import FetchRequest
from wire.messages.init_producer_id import InitProducerIdRequest
from wire.messages.produce import ProduceRequest

STATE = "KIP-98; ProducerStateEntry, ProducerAppendInfo"
DUPLICATES = "KIP-98; ProducerStateEntry.findDuplicateBatch, UnifiedLog.append"
ALSO = (InitProducerIdRequest,)

idempotence = partial(case, ProduceRequest, feature="idempotence", also=ALSO)


@idempotence(versions="3+", why=STATE, guards_data=True)
def test_consecutive_sequences(kafka: Kafka) -> None:
    """Batches with consecutive sequence numbers are appended in order."""
    topic, producer = kafka.topic(), idempotent(kafka)
    responses = [producer.send(topic, *values) for values in ([b"a", b"b"], [b"c"], [b"d", b"e", b"f"])]
    assert [(each.error_code, each.base_offset) for each in responses] == [(0, 0), (0, 2), (0, 3)]


@idempotence(versions="3+", why=DUPLICATES, guards_data=True)
def test_the_last_batch_again(kafka: Kafka) -> None:
    """A duplicate of the last batch succeeds with the original base offset and is not appended again."""
    topic, producer = kafka.topic(), idempotent(kafka)
    producer.send(topic, b"a", b"b")
    producer.send(topic, b"c", b"d")
    again = producer.send(topic, b"c", b"d", sequence=2)
    assert (again.error_code, again.base_offset) == (0, 2)
    assert kafka.offset(topic) == 4


@idempotence(versions="latest", why=DUPLICATES, guards_data=True)
def test_the_last_batch_again_over_another_connection(kafka: Kafka) -> None:
    """A batch that is retried on a new connection is recognized as a duplicate and is not appended again."""
    topic, producer = kafka.topic(), idempotent(kafka)
    producer.send(topic, b"a", b"b")
    producer.send(topic, b"c", b"d")
    kafka.reconnect()
    again = producer.send(topic, b"c", b"d", sequence=2)
    assert (again.error_code, again.base_offset, kafka.offset(topic)) == (0, 2, 4)


@idempotence(versions="3+", why=f"{DUPLICATES}: NUM_BATCHES_TO_RETAIN", guards_data=True)
def test_the_last_five_batches_again(kafka: Kafka) -> None:
    """A duplicate of any of the last five batches succeeds with its original base offset."""
    topic, producer = kafka.topic(), idempotent(kafka)
    for number in range(7):
        producer.send(topic, b"%d" % number, b"+")
    responses = [producer.send(topic, b"%d" % number, b"+", sequence=2 * number) for number in range(2, 7)]
    assert [(each.error_code, each.base_offset) for each in responses] == [(0, 2 * n) for n in range(2, 7)]
    assert kafka.offset(topic) == 14


@idempotence(versions="3+", why=f"{DUPLICATES}: NUM_BATCHES_TO_RETAIN", guards_data=True)
def test_a_batch_before_the_last_five_again(kafka: Kafka) -> None:
    """A duplicate older than the last five batches returns OUT_OF_ORDER_SEQUENCE_NUMBER, not DUPLICATE_SEQUENCE_NUMBER."""
    topic, producer = kafka.topic(), idempotent(kafka)
    for number in range(6):
        producer.send(topic, b"%d" % number)
    assert producer.send(topic, b"0", sequence=0).error_code == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert kafka.offset(topic) == 6


@idempotence(versions="3+", why=STATE, guards_data=True)
def test_a_gap(kafka: Kafka) -> None:
    """A batch that skips a sequence number returns OUT_OF_ORDER_SEQUENCE_NUMBER and is not appended."""
    topic, producer = kafka.topic(), idempotent(kafka)
    producer.send(topic, b"a", b"b")
    refused = producer.send(topic, b"x", sequence=3)
    assert (refused.error_code, refused.base_offset) == (ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, -1)
    assert kafka.offset(topic) == 2


@idempotence(versions="3+", why=STATE)
def test_expected_sequence_is_accepted_after_a_gap(kafka: Kafka) -> None:
    """After an out-of-order batch is rejected, the broker accepts the missing batch and then the rejected one."""
    topic, producer = kafka.topic(), idempotent(kafka)
    producer.send(topic, b"a")
    assert producer.send(topic, b"c", sequence=2).error_code == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert producer.send(topic, b"b", sequence=1).error_code == 0
    assert producer.send(topic, b"c", sequence=2).base_offset == 2


@idempotence(versions="3+", why=DUPLICATES, guards_data=True)
@pytest.mark.parametrize("count", [1, 3])
def test_the_same_sequence_with_another_number_of_records(kafka: Kafka, count: int) -> None:
    """A batch with the last batch's base sequence but a different record count returns OUT_OF_ORDER_SEQUENCE_NUMBER."""
    topic, producer = kafka.topic(), idempotent(kafka)
    producer.send(topic, b"a", b"b")
    refused = producer.send(topic, *[b"a"] * count, sequence=0)
    assert refused.error_code == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER


@idempotence(versions="latest", why=DUPLICATES, guards_data=True)
def test_two_batches_as_one(kafka: Kafka) -> None:
    """A batch that spans the sequences of two appended batches returns OUT_OF_ORDER_SEQUENCE_NUMBER."""
    topic, producer = kafka.topic(), idempotent(kafka)
    producer.send(topic, b"a")
    producer.send(topic, b"b")
    assert producer.send(topic, b"a", b"b", sequence=0).error_code == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER


@idempotence(versions="latest", why=DUPLICATES)
def test_a_repetition_is_known_by_its_sequences(kafka: Kafka) -> None:
    """Duplicates are detected by sequence number only: a duplicate with different content succeeds and is not appended."""
    topic, producer = kafka.topic(), idempotent(kafka)
    producer.send(topic, b"first")
    again = producer.send(topic, b"quite something else", sequence=0, codec=Codec.GZIP)
    assert (again.error_code, again.base_offset) == (0, 0)
    assert [record.value for record in kafka.records(topic)] == [b"first"]


@idempotence(versions="3+", why=STATE)
@pytest.mark.parametrize("sequence", [1, 17, LAST_SEQUENCE])
def test_a_producer_that_is_not_known_starts_anywhere(kafka: Kafka, sequence: int) -> None:
    """A producer that is new to the partition can start at any sequence number, and its next batch must follow it."""
    topic, producer = kafka.topic(), idempotent(kafka)
    assert producer.send(topic, b"a", sequence=sequence).error_code == 0
    follows = (sequence + 1) & LAST_SEQUENCE
    assert (
        producer.send(topic, b"x", sequence=follows + 1).error_code == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    )
    assert producer.send(topic, b"b", sequence=follows).error_code == 0


@idempotence(versions="3+", why=f"{STATE}.inSequence")
def test_after_the_last_sequence_comes_0(kafka: Kafka) -> None:
    """Sequence numbers wrap from 2^31 - 1 to 0."""
    topic, producer = kafka.topic(), idempotent(kafka)
    producer.send(topic, b"a", b"b", sequence=LAST_SEQUENCE - 1)
    after = producer.send(topic, b"c", sequence=0)
    assert (after.error_code, after.base_offset) == (0, 2)


@idempotence(versions="3+", why="DefaultRecordBatch.incrementSequence")
def test_a_batch_across_the_wrap(kafka: Kafka) -> None:
    """The sequence number can wrap within a batch, and the next batch continues from the wrapped value."""
    topic, producer = kafka.topic(), idempotent(kafka)
    producer.send(topic, b"a", b"b", b"c", sequence=LAST_SEQUENCE)  # 2^31 - 1, 0, 1
    assert producer.send(topic, b"x", sequence=1).error_code == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert producer.send(topic, b"d", sequence=2).error_code == 0


@idempotence(versions="latest", why=DUPLICATES, guards_data=True)
def test_a_batch_across_the_wrap_again(kafka: Kafka) -> None:
    """A duplicate of a batch whose sequence number wraps is recognized and not appended again."""
    topic, producer = kafka.topic(), idempotent(kafka)
    producer.send(topic, b"a", b"b", sequence=LAST_SEQUENCE)
    producer.send(topic, b"c", sequence=1)
    again = producer.send(topic, b"a", b"b", sequence=LAST_SEQUENCE)
    assert (again.error_code, again.base_offset) == (0, 0)
    assert kafka.offset(topic) == 3


@idempotence(versions="3+", why=STATE, guards_data=True)
def test_sequences_are_per_partition(kafka: Kafka) -> None:
    """A producer has independent sequence numbers for each partition."""
    topic, producer = kafka.topic(partitions=2), idempotent(kafka)
    producer.send(topic, b"a", b"b", partition=0)
    assert producer.send(topic, b"c", partition=1).error_code == 0
    refused = producer.send(topic, b"x", partition=1, sequence=2)
    assert refused.error_code == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert producer.send(topic, b"d", partition=0).base_offset == 2


@idempotence(versions="3+", why=STATE, guards_data=True)
def test_sequences_are_per_producer(kafka: Kafka) -> None:
    """Producers that write to the same partition have independent sequence numbers."""
    topic, one, two = kafka.topic(), idempotent(kafka), idempotent(kafka)
    offsets = [producer.send(topic, b"a").base_offset for producer in (one, two, two, one, two)]
    assert offsets == [0, 1, 2, 3, 4]
    assert two.send(topic, b"a", sequence=0).base_offset == 1


@idempotence(versions="latest", why=STATE, guards_data=True)
def test_plain_batches_between(kafka: Kafka) -> None:
    """Interleaved batches without a producer ID do not affect a producer's sequence checks or duplicate detection."""
    topic, producer = kafka.topic(), idempotent(kafka)
    producer.send(topic, b"a")
    kafka.produce(topic, b"plain")
    assert producer.send(topic, b"b").base_offset == 2
    assert producer.send(topic, b"a", sequence=0).base_offset == 0


@idempotence(versions="3+", why=f"{STATE}.checkProducerEpoch; KIP-588", guards_data=True)
def test_an_older_epoch(kafka: Kafka) -> None:
    """An epoch below the last one that the partition has seen returns INVALID_PRODUCER_EPOCH for any sequence number."""
    topic, producer = kafka.topic(), idempotent(kafka)
    producer.send(topic, b"a", producer_epoch=3)
    for sequence in (0, 1, 5):
        refused = producer.send(topic, b"x", sequence=sequence, producer_epoch=2)
        assert refused.error_code == ErrorCode.INVALID_PRODUCER_EPOCH
    assert kafka.offset(topic) == 1


@idempotence(versions="3+", why=f"{STATE}.checkSequence", guards_data=True)
def test_a_new_epoch_begins_at_0(kafka: Kafka) -> None:
    """A new epoch must start at sequence 0. Continuing the old epoch's sequence returns OUT_OF_ORDER_SEQUENCE_NUMBER."""
    topic, producer = kafka.topic(), idempotent(kafka)
    producer.send(topic, b"a", b"b")
    refused = producer.send(topic, b"x", sequence=2, producer_epoch=1)
    assert refused.error_code == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert producer.send(topic, b"c", sequence=0, producer_epoch=1).base_offset == 2
    assert producer.send(topic, b"d", sequence=1, producer_epoch=1).base_offset == 3


@idempotence(versions="latest", why=f"{STATE}.checkSequence")
def test_epochs_may_be_left_out(kafka: Kafka) -> None:
    """A producer can skip from epoch 0 to the maximum epoch, which fences all lower epochs."""
    topic, producer = kafka.topic(), idempotent(kafka)
    producer.send(topic, b"a")
    assert producer.send(topic, b"b", sequence=0, producer_epoch=2**15 - 1).error_code == 0
    refused = producer.send(topic, b"x", sequence=1, producer_epoch=2**15 - 2)
    assert refused.error_code == ErrorCode.INVALID_PRODUCER_EPOCH


@idempotence(versions="latest", why=f"{STATE}.checkSequence")
def test_a_refused_epoch_is_not_remembered(kafka: Kafka) -> None:
    """A batch with a new epoch that is rejected for its sequence number does not fence the old epoch."""
    topic, producer = kafka.topic(), idempotent(kafka)
    producer.send(topic, b"a")
    refused = producer.send(topic, b"x", sequence=5, producer_epoch=4)
    assert refused.error_code == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert producer.send(topic, b"b").error_code == 0


@idempotence(versions="latest", why=f"{DUPLICATES}: only within one epoch", guards_data=True)
def test_a_new_epoch_forgets_repetitions(kafka: Kafka) -> None:
    """A batch with a new epoch is not a duplicate of an old epoch's batch with the same sequence numbers."""
    topic, producer = kafka.topic(), idempotent(kafka)
    producer.send(topic, b"a")
    assert producer.send(topic, b"a", sequence=0, producer_epoch=1).base_offset == 1


@idempotence(versions="latest", why=f"{STATE}.checkProducerEpoch")
def test_epochs_are_per_partition(kafka: Kafka) -> None:
    """A new epoch in one partition does not fence the old epoch in another partition."""
    topic, producer = kafka.topic(partitions=2), idempotent(kafka)
    producer.send(topic, b"a", partition=1)
    producer.send(topic, b"b", partition=0, producer_epoch=1)
    assert producer.send(topic, b"c", partition=1).error_code == 0


@idempotence(versions="3+", why=DUPLICATES, guards_data=True)
@pytest.mark.parametrize("acks", [1, -1])
def test_acks_do_not_matter(kafka: Kafka, acks: int) -> None:
    """Sequence validation and duplicate detection apply with both acks=1 and acks=all."""
    topic, producer = kafka.topic(), idempotent(kafka)
    assert producer.send(topic, b"a", acks=acks).error_code == 0
    assert producer.send(topic, b"a", sequence=0, acks=acks).base_offset == 0
    assert (
        producer.send(topic, b"x", sequence=4, acks=acks).error_code == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    )
    assert kafka.offset(topic) == 1


@idempotence(versions="latest", why=DUPLICATES, guards_data=True)
@pytest.mark.parametrize("codec", [Codec.GZIP, Codec.SNAPPY, Codec.LZ4, Codec.ZSTD])
def test_compressed_batches(kafka: Kafka, codec: Codec) -> None:
    """A compressed batch uses one sequence number per record, and its duplicate is recognized."""
    topic, producer = kafka.topic(), idempotent(kafka)
    producer.send(topic, *[b"abc"] * 20, codec=codec)
    assert producer.send(topic, b"d", codec=codec).base_offset == 20
    assert producer.send(topic, *[b"abc"] * 20, sequence=0, codec=codec).base_offset == 0
    assert kafka.offset(topic) == 21


@idempotence(versions="latest", why=STATE, also=(*ALSO, DeleteRecordsRequest))
def test_deleted_records_leave_the_sequences(kafka: Kafka) -> None:
    """The partition keeps a producer's sequence state after DeleteRecords has deleted all of its records."""
    topic, producer = kafka.topic(), idempotent(kafka)
    producer.send(topic, b"a", b"b")
    row = DeleteRecordsTopic(
        name=topic.name, partitions=[DeleteRecordsPartition(partition_index=0, offset=-1)]
    )
    assert (
        kafka.request(DeleteRecordsRequest(topics=[row], timeout_ms=5000)).topics[0].partitions[0].error_code
        == 0
    )
    assert producer.send(topic, b"x", sequence=7).error_code == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert producer.send(topic, b"c").base_offset == 2


@case(
    FetchRequest,
    versions="4+",
    feature="idempotence",
    why="KIP-98: record batch",
    also=(*ALSO, ProduceRequest),
)
def test_producer_fields_are_stored(kafka: Kafka) -> None:
    """Fetch returns each batch with the producer ID, epoch and base sequence that the producer sent."""
    topic, producer = kafka.topic(), idempotent(kafka)
    producer.send(topic, b"a", b"b", producer_epoch=4)
    producer.send(topic, b"c", producer_epoch=4)
    headers = batches_in(kafka.fetch(topic).records)
    assert [(each.producer_id, each.producer_epoch, each.base_sequence) for each in headers] == [
        (producer.id, 4, 0),
        (producer.id, 4, 2),
    ]


@idempotence(versions="3+", why=f"{STATE}; KAFKA-15591", differs="out-of-order-first-batch")
def test_second_batch_arrives_first(kafka: Kafka) -> None:
    """If a new partition rejects a batch that has overtaken the producer's first one, it accepts both retries in order.

    Apache Kafka up to 4.4 accepts the second batch instead, and then rejects the first with OUT_OF_ORDER_SEQUENCE_NUMBER.
    """
    topic, producer = kafka.topic(), idempotent(kafka)
    response = kafka.request(produce_request(topic, producer.batch(b"b", sequence=1)))
    second = response.responses[0].partition_responses[0]
    first = producer.send(topic, b"a", sequence=0)
    if second.error_code == 0:
        assert first.error_code == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    else:
        assert first.error_code == producer.send(topic, b"b", sequence=1).error_code == 0
        assert [record.value for record in kafka.records(topic)] == [b"a", b"b"]


@case(ProduceRequest, versions="latest", feature="idempotence", why=STATE, also=(*ALSO, DeleteTopicsRequest))
def test_producer_continues_in_a_recreated_topic(kafka: Kafka) -> None:
    """A producer whose topic is deleted and recreated can continue its sequence in the new topic."""
    topic, producer = kafka.topic(), idempotent(kafka)
    producer.send(topic, b"a", b"b")
    state = DeleteTopicState(name=topic.name)
    kafka.request(DeleteTopicsRequest(topics=[state], topic_names=[topic.name], timeout_ms=10_000))
    again = eventually(lambda: kafka.topic(name=topic.name))
    assert eventually(lambda: kafka.offset(again) == 0)
    continued = producer.send(again, b"c", sequence=2)
    assert (continued.error_code, continued.base_offset) == (0, 0)
