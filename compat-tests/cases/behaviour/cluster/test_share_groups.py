"""Share groups whose partition leader moves, or is not their coordinator."""

from __future__ import annotations

from functools import partial

from pykbroker_conformance.cases.behaviour.groups.test_share_offsets import shown
from pykbroker_conformance.cases.behaviour.settings.test_group_settings import (
    DEAD_LETTERS,
    dead_letter_name,
    reject_a_record,
)
from pykbroker_conformance.frame import (
    Brokers,
    Kafka,
    case,
    eventually,
)
from pykbroker_conformance.frame.failover import ELECTION_APIS, move_leader
from pykbroker_conformance.frame.share_groups import (
    ACCEPT,
    OPEN,
    RELEASE,
    SHARE_GROUPS,
    acquired,
    partition_of,
    sharing,
)
from wire.messages.describe_share_group_offsets import DescribeShareGroupOffsetsRequest
from wire.messages.share_acknowledge import ShareAcknowledgeRequest
from wire.messages.share_fetch import ShareFetchRequest

share_case = partial(
    case,
    feature="share groups",
    versions="latest",
    why="KIP-932; SharePartitionManager",
    also=(*ELECTION_APIS, ShareFetchRequest, ShareAcknowledgeRequest),
    needs=(Brokers(3), *SHARE_GROUPS),
)


@share_case(DescribeShareGroupOffsetsRequest, versions="1+")
def test_progress_follows_the_leader(kafka: Kafka) -> None:
    """Each new leader continues with the stored acknowledgements and delivery counts, and the lag stays correct."""
    topic = kafka.topic(replicas=3)
    kafka.produce(topic, b"a", b"b")
    member = sharing(kafka, topic)
    member.take(topic)
    assert partition_of(member.acknowledge(topic, (0, 1, [RELEASE, ACCEPT]))).error_code == 0
    for count in 2, 3, 4:
        move_leader(kafka, topic)
        member.session = OPEN
        assert acquired(member.take(topic)) == [(0, 0, count)]
        assert partition_of(member.acknowledge(topic, (0, 0, RELEASE))).error_code == 0
        eventually(lambda: shown(kafka, member.group)[topic.name][0].lag == 1)


@share_case(ShareFetchRequest, why="KIP-1191", needs=(Brokers(3), *DEAD_LETTERS))
def test_dead_letter_topic_on_another_broker(kafka: Kafka) -> None:
    """A rejected record reaches a dead-letter topic that another broker leads."""
    queue = kafka.topic(name=dead_letter_name(kafka), replicas=3, errors_deadletterqueue_group_enable="true")
    move_leader(kafka, queue)
    reject_a_record(kafka, queue.name, **{"errors.deadletterqueue.copy.record.enable": "true"})
    assert eventually(lambda: kafka.records(queue))[0].value == b"rejected"
