"""Requests with a thousand entries or more, which a broker may handle on another path than short ones."""

from __future__ import annotations

from functools import partial

from pykbroker_conformance.frame import (
    LATEST,
    Codec,
    Kafka,
    Record,
    batch,
    case,
    eventually,
    now_ms,
)
from pykbroker_conformance.frame.consumer_groups import CONSUMER_GROUPS, described, joined
from pykbroker_conformance.frame.groups import commit, fetched
from pykbroker_conformance.frame.partitions import (
    fetch_of,
    fetch_partition,
    offsets_of,
    parts,
    produce_to,
    topic_with,
)
from pykbroker_conformance.frame.transactions import TRANSACTION_APIS, added, transactional
from wire.errors import ErrorCode
from wire.messages.add_partitions_to_txn import AddPartitionsToTxnRequest
from wire.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from wire.messages.fetch import FetchRequest
from wire.messages.find_coordinator import FindCoordinatorRequest
from wire.messages.list_offsets import ListOffsetsRequest
from wire.messages.offset_commit import OffsetCommitRequest
from wire.messages.offset_fetch import OffsetFetchRequest
from wire.messages.produce import ProduceRequest
from wire.schema import Message

COUNT = 2500
UNKNOWN = dict.fromkeys(range(1, COUNT), ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)

list_case = partial(case, feature="large requests", versions="latest", why="KafkaApis")


@list_case(FetchRequest, ListOffsetsRequest)
def test_one_known_partition_among_many(kafka: Kafka, api: Message) -> None:
    """Each of 2,500 partitions gets its own result."""
    topic = topic_with(kafka, b"a")
    if api is FetchRequest:
        request = fetch_of(*((topic, fetch_partition(index)) for index in range(COUNT)))
    else:
        request = offsets_of(*((topic, index, LATEST) for index in range(COUNT)))
    assert {index: row.error_code for _, index, row in parts(kafka.request(request))} == {0: 0} | UNKNOWN


@list_case(AddPartitionsToTxnRequest, versions="3", also=TRANSACTION_APIS)
def test_transaction_with_many_unknown_partitions(kafka: Kafka) -> None:
    """Each unknown partition gets its error, and the known one is not added."""
    topic = kafka.topic()
    codes = added(kafka.request(transactional(kafka).adding({topic.name: list(range(COUNT))})))
    assert {index: code for (_, index), code in codes.items()} == {
        0: ErrorCode.OPERATION_NOT_ATTEMPTED
    } | UNKNOWN


@list_case(OffsetFetchRequest, also=(OffsetCommitRequest,))
def test_offsets_of_many_partitions(kafka: Kafka) -> None:
    """OffsetFetch returns each of 2,500 partitions once, with -1 for those without an offset."""
    topic = kafka.topic()
    group = kafka.group()
    assert commit(kafka, group, topic, 7) == 0
    _, topics = fetched(kafka, group, {topic: list(reversed(range(COUNT)))})
    found = sorted(
        (row.partition_index, row.committed_offset) for result in topics for row in result.partitions
    )
    assert found == [(0, 7), *((index, -1) for index in UNKNOWN)]


@list_case(FindCoordinatorRequest, versions="4", why="KIP-699")
def test_many_coordinators(kafka: Kafka) -> None:
    """FindCoordinator returns a coordinator for each of 1,000 groups."""
    group = kafka.group()
    request = FindCoordinatorRequest(coordinator_keys=[f"{group}-{number:03}" for number in range(1000)])
    eventually(
        lambda: (
            sorted(row.key for row in kafka.request(request).coordinators if not row.error_code)
            == request.coordinator_keys
        )
    )


@list_case(
    ConsumerGroupHeartbeatRequest, why="KIP-848", also=(ConsumerGroupDescribeRequest,), needs=CONSUMER_GROUPS
)
def test_consumer_with_many_topic_names(kafka: Kafka) -> None:
    """A member that subscribes to 2,500 names gets the partitions of the one topic that exists."""
    topic = kafka.topic(2)
    names = [topic.name, *(f"{topic.name}-{number}" for number in UNKNOWN)]
    member = joined(kafka, topic, subscribed_topic_names=names)
    assert sorted(described(kafka, member.group).members[0].subscribed_topic_names) == sorted(names)
    assert member.leave().error_code == 0


@list_case(ProduceRequest, why="LogValidator")
def test_invalid_record_at_the_end_of_a_large_batch(kafka: Kafka) -> None:
    """One record without a key fails a compressed batch of 2,500 for a compacted topic, but not another partition's."""
    topic = kafka.topic(2, cleanup_policy="compact")
    valid = [Record(0, now_ms(), b"key", bytes(1000))] * COUNT
    entries = (
        (topic, 0, batch(*valid, b"no key", codec=Codec.GZIP)),
        (topic, 1, batch(*valid, codec=Codec.GZIP)),
    )
    codes = {index: row.error_code for _, index, row in parts(kafka.request(produce_to(*entries)))}
    assert codes == {0: ErrorCode.INVALID_RECORD, 1: 0}
    assert [kafka.offset(topic, partition=index) for index in (0, 1)] == [0, COUNT]
