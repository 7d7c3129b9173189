"""Subscriptions by regular expression (KIP-848) whose matches change or are not all permitted."""

from __future__ import annotations

from functools import partial

from pykbroker_conformance.frame import (
    AUTHORIZER,
    Credentials,
    Kafka,
    Listener,
    case,
    eventually,
)
from pykbroker_conformance.frame.acls import APIS, TOPICS, restricted
from pykbroker_conformance.frame.consumer_groups import CONSUMER_GROUPS, Consumer, joined
from pykbroker_conformance.frame.group_settings import undelayed_group
from wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest

pattern_case = partial(
    case,
    ConsumerGroupHeartbeatRequest,
    versions="1+",
    feature="consumer groups",
    why="KIP-848; GroupMetadataManager.refreshRegularExpressions",
    needs=CONSUMER_GROUPS,
)


@pattern_case(
    also=APIS, needs=(*CONSUMER_GROUPS, AUTHORIZER, Listener("SASL_PLAINTEXT"), Credentials("PLAIN", "alice"))
)
def test_pattern_skips_forbidden_topics(kafka: Kafka) -> None:
    """A regular expression matches only the topics that the member may describe."""
    forbidden, allowed = (kafka.topic() for _ in range(2))
    group = undelayed_group(kafka, "consumer")
    # The coordinator now knows both.
    assert joined(kafka, forbidden, allowed, group=group).leave().error_code == 0
    alice = kafka.login("SASL_PLAINTEXT", "alice")
    with restricted(kafka, (TOPICS, forbidden.name)):
        member = Consumer(alice, group, subscribed_topic_regex=f"{forbidden.name}|{allowed.name}")
        assert member.join().error_code == 0
        member.settle({allowed.id: [0]})


@pattern_case(slow=True)
def test_pattern_matches_a_later_topic(kafka: Kafka) -> None:
    """A member gets a matching topic that is created later, and loses all matches when it drops its expression."""
    first = kafka.topic()
    member = joined(kafka, first, group=undelayed_group(kafka, "consumer"))
    member.fields |= {"subscribed_topic_names": []}
    member.settle({})
    member.fields |= {"subscribed_topic_regex": f"{first.name}.*"}
    member.settle({first.id: [0]})
    later = kafka.topic(name=f"{first.name}-later")
    # Kafka evaluates the expressions of a group at most every 10 s.
    eventually(lambda: member.settle() == {first.id: [0], later.id: [0]}, timeout_s=30)
    member.fields |= {"subscribed_topic_regex": ""}
    member.settle({})
