"""A streams member with a user endpoint can join early (all-differences.md: streams-endpoint-missing-topic)."""

from contextlib import closing

from pykbroker.testing import Broker
from pykbroker_conformance.frame.broker_info import BrokerInfo
from pykbroker_conformance.frame.kafka import Kafka
from pykbroker_conformance.frame.streams_groups import StreamsMember, topology
from wire.messages.streams_group_heartbeat import Endpoint


def test_member_with_an_endpoint_joins_before_its_source_topic_exists():
    with Broker() as broker, closing(Kafka(BrokerInfo(broker.bootstrap_servers))) as kafka:
        group = kafka.group()
        member = StreamsMember(kafka, group, topology("sub", "late"), user_endpoint=Endpoint("host", 8080))
        assert member.join().error_code == 0
        broker.create_topic("late")
        member.settle({"sub": [0]})
