"""State that a partition keeps when an election or a reassignment gives it another leader."""

from __future__ import annotations

from functools import partial

from pykbroker_conformance.frame import (
    EARLIEST,
    LATEST,
    Brokers,
    Kafka,
    Topic,
    batch,
    batches_in,
    case,
    eventually,
    fetch_request,
    now_ms,
    produce_request,
)
from pykbroker_conformance.frame.failover import ELECTION_APIS, move_leader, partition_state
from pykbroker_conformance.frame.log_state import LOG_STATE_APIS, LogState
from pykbroker_conformance.frame.partitions import deletion_of, epochs_of, offsets_of, part
from pykbroker_conformance.frame.transactions import (
    TRANSACTION_APIS,
    committed_values,
    idempotent,
    transactional,
)
from wire.errors import ErrorCode
from wire.messages.delete_records import DeleteRecordsRequest
from wire.messages.fetch import FetchRequest
from wire.messages.init_producer_id import InitProducerIdRequest
from wire.messages.list_offsets import ListOffsetsRequest
from wire.messages.offset_for_leader_epoch import OffsetForLeaderEpochRequest
from wire.messages.produce import ProduceRequest

ALSO = (*ELECTION_APIS, ProduceRequest, FetchRequest)

move_case = partial(case, feature="leader changes", versions="latest", also=ALSO, needs=(Brokers(2),))


def topic_with_two_epochs(kafka: Kafka) -> tuple[Topic, int, int]:
    """Return a topic and the leader epochs of its offsets 0 to 1 and of its offset 2."""
    topic = kafka.topic(replicas=2)
    kafka.produce(topic, b"a", b"b")
    first = partition_state(kafka, topic).leader_epoch
    move_leader(kafka, topic)
    assert kafka.produce(topic, b"c").base_offset == 2
    return topic, first, partition_state(kafka, topic).leader_epoch


def reassign_to_another_broker(kafka: Kafka, topic: Topic) -> None:
    """Move the only replica, so that the new leader has to build its state from the records that it copies."""
    leader = kafka.leader(topic)
    move_leader(kafka, topic, [next(node for node in kafka.nodes if node != leader)])


@move_case(FetchRequest, why="KIP-101")
def test_batches_keep_their_leader_epoch(kafka: Kafka) -> None:
    """A new leader has a higher epoch, and each batch keeps the epoch in which it was appended."""
    topic, first, second = topic_with_two_epochs(kafka)
    assert second > first
    assert [header.partition_leader_epoch for header in batches_in(kafka.fetch(topic).records)] == [
        first,
        second,
    ]


@move_case(OffsetForLeaderEpochRequest, why="KIP-279; redpanda-data/redpanda#12063; twmb/franz-go@b05c3b9a")
def test_end_offset_of_an_earlier_epoch(kafka: Kafka) -> None:
    """The new leader answers a request for an earlier epoch with that epoch and the start offset of the next one."""
    topic, first, second = topic_with_two_epochs(kafka)
    results = [part(kafka.request(epochs_of((topic, 0, epoch))), topic) for epoch in (first, second)]
    assert [(each.leader_epoch, each.end_offset) for each in results] == [(first, 2), (second, 3)]


@move_case(ListOffsetsRequest, why="KIP-320; twmb/franz-go@06e62e6d")
def test_listed_offset_has_the_epoch_of_its_record(kafka: Kafka) -> None:
    """ListOffsets returns the leader epoch of the record that it found, and the current epoch for the latest offset."""
    topic, first, second = topic_with_two_epochs(kafka)
    times = (EARLIEST, now_ms() - 3_600_000, LATEST)
    results = [part(kafka.request(offsets_of((topic, 0, time))), topic) for time in times]
    assert [(each.offset, each.leader_epoch) for each in results] == [(0, first), (0, first), (3, second)]


@move_case(FetchRequest, why="KIP-320; redpanda-data/redpanda#17674")
def test_fetch_with_the_former_leader_epoch(kafka: Kafka) -> None:
    """A Fetch with the former leader's epoch returns FENCED_LEADER_EPOCH, so that the consumer checks for truncation."""
    topic, first, second = topic_with_two_epochs(kafka)
    assert kafka.fetch(topic, current_leader_epoch=first).error_code == ErrorCode.FENCED_LEADER_EPOCH
    assert kafka.fetch(topic, current_leader_epoch=second).error_code == 0


@move_case(ProduceRequest, why="Partition.makeFollower")
def test_former_leader_rejects_records(kafka: Kafka) -> None:
    """The former leader returns NOT_LEADER_OR_FOLLOWER, even on a connection that it accepted records on before."""
    topic = kafka.topic(replicas=2)
    request = produce_request(topic, batch(b"a"))
    connection = kafka.connection(about=request)
    assert part(connection.request(request), topic).error_code == 0
    move_leader(kafka, topic)
    assert kafka.produce(topic, b"b").base_offset == 1  # Returns once the former leader is a follower.
    stale = produce_request(topic, batch(b"stale"), acks=1)
    assert part(connection.request(stale), topic).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER


@move_case(FetchRequest, why="DelayedFetch.tryComplete")
def test_waiting_fetch_ends_when_the_replica_moves(kafka: Kafka) -> None:
    """A Fetch that waits on a broker returns an error as soon as the partition has moved away."""
    topic = kafka.topic()
    request = fetch_request(topic, max_wait_ms=120_000)
    connection = kafka.connection(about=request)
    connection.send(request)
    reassign_to_another_broker(kafka, topic)
    assert part(connection.receive(), topic).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER


@move_case(
    ProduceRequest, why="KIP-98; AutoMQ/automq#437", also=(*ALSO, InitProducerIdRequest), guards_data=True
)
def test_retry_after_a_reassignment(kafka: Kafka) -> None:
    """The new leader of a reassigned partition recognizes retries of a producer's last batches, and a sequence gap."""
    topic, producer = kafka.topic(), idempotent(kafka)
    for _ in range(3):
        producer.send(topic, b"a", b"b")
    reassign_to_another_broker(kafka, topic)
    retries = [producer.send(topic, b"a", b"b", sequence=sequence) for sequence in (0, 2, 4)]
    assert [(each.error_code, each.base_offset) for each in retries] == [(0, 0), (0, 2), (0, 4)]
    assert producer.send(topic, b"gap", sequence=7).error_code == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert producer.send(topic, b"c").base_offset == 6


@move_case(FetchRequest, why="KIP-98; AutoMQ/automq#2920", also=(*ALSO, *TRANSACTION_APIS), guards_data=True)
def test_transactions_after_a_reassignment(kafka: Kafka) -> None:
    """The new leader of a reassigned partition hides aborted records, and hides an open transaction until it commits."""
    topic, producer = kafka.topic(), transactional(kafka)
    producer.write(topic, b"aborted")
    producer.abort()
    producer.write(topic, b"open")
    reassign_to_another_broker(kafka, topic)
    assert committed_values(kafka, topic) == []
    producer.commit()
    eventually(lambda: committed_values(kafka, topic) == [b"open"])


@move_case(DeleteRecordsRequest, why="KIP-107; DelayedDeleteRecords", guards_data=True)
def test_deleted_records_stay_deleted(kafka: Kafka) -> None:
    """The new leader has the log start offset that DeleteRecords set on the former one."""
    topic = kafka.topic(replicas=2)
    for value in (b"a", b"b", b"c"):
        kafka.produce(topic, value)
    assert part(kafka.request(deletion_of((topic, 0, 2))), topic).error_code == 0
    move_leader(kafka, topic)
    assert kafka.offset(topic, EARLIEST) == 2
    assert kafka.fetch(topic, 0).error_code == ErrorCode.OFFSET_OUT_OF_RANGE


@move_case(FetchRequest, why="UnifiedLog.appendAsFollower", also=(*ALSO, *LOG_STATE_APIS))
def test_log_state(kafka: Kafka) -> None:
    """A follower that becomes the leader has the same offsets, transactions, timestamps and producer state."""
    topic = kafka.topic(replicas=2)
    state = LogState(kafka, topic)
    move_leader(kafka, topic)
    state.assert_unchanged()


@case(
    DeleteRecordsRequest,
    versions="latest",
    feature="failover",
    why="KIP-107; DelayedDeleteRecords",
    needs=(Brokers(3),),
)
def test_deletion_without_time_for_the_followers(kafka: Kafka) -> None:
    """DeleteRecords reports the new low watermark only if it succeeds, and a retry after a timeout does."""
    topic = kafka.topic(replicas=3)
    assert kafka.produce(topic, b"deleted", b"kept").error_code == 0
    row = part(kafka.request(deletion_of((topic, 0, 1), timeout_ms=0)), topic)
    assert (row.error_code, row.low_watermark == 1) in ((ErrorCode.REQUEST_TIMED_OUT, False), (0, True))
    row = part(kafka.request(deletion_of((topic, 0, 1))), topic)
    assert (row.error_code, row.low_watermark) == (0, 1)
