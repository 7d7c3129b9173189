"""Emulation behavior that the recorded probes do not cover: version checks, settings, clusters and enabling it."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

import pytest

from pykbroker.cli.common.server_options import with_emulation
from pykbroker.config.behavior import Behavior
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.loading import load
from pykbroker.errors import ApiError, ConfigError
from pykbroker.testing import Broker
from pykbroker_conformance.frame.broker_info import BrokerInfo
from pykbroker_conformance.frame.connection import Closed, Connection
from pykbroker_conformance.frame.exchanges import Trace
from pykbroker_conformance.frame.kafka import Kafka
from pykbroker_conformance.frame.messages import make
from pykbroker_conformance.harness.rawwire import parse_address
from tests.support.waiting import eventually
from wire.errors import ErrorCode
from wire.messages.add_raft_voter import AddRaftVoterRequest
from wire.messages.api_versions import ApiVersionsRequest
from wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from wire.messages.describe_quorum import DescribeQuorumRequest
from wire.messages.describe_topic_partitions import DescribeTopicPartitionsRequest
from wire.messages.fetch import FetchRequest
from wire.messages.metadata import MetadataRequest
from wire.messages.remove_raft_voter import RemoveRaftVoterRequest
from wire.messages.unregister_broker import UnregisterBrokerRequest
from wire.messages.unregister_controller import UnregisterControllerRequest
from wire.messages.update_features import UpdateFeaturesRequest

KRAFT = {"process.roles": "broker,controller"}
HELLO = ApiVersionsRequest(client_software_name="test", client_software_version="1")
METADATA_LOG = {"topics": [{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}]}


@contextmanager
def client_of(broker: Broker) -> Iterator[Kafka]:
    kafka = Kafka(BrokerInfo(broker.bootstrap_servers))
    try:
        yield kafka
    finally:
        kafka.close()


@contextmanager
def emulating(version: str, settings: Mapping[str, object] | None = None) -> Iterator[Kafka]:
    with Broker(settings, emulate=version) as broker, client_of(broker) as kafka:
        yield kafka


@pytest.mark.parametrize(
    ("release", "request_", "version", "reason"),
    [
        ("2.8", MetadataRequest(), 12, "Kafka 2.8 in ZooKeeper mode accepts only versions 0 to 11"),
        ("4.0", FetchRequest(), 3, "Kafka 4.0 in KRaft mode accepts only versions 4 to 17"),
        ("3.7", DescribeTopicPartitionsRequest(), 0, "Kafka 3.7 in ZooKeeper mode accepts no version of it"),
        ("3.7", DescribeQuorumRequest(), 0, "DescribeQuorum v0, but the emulation of Kafka 3.7"),
    ],
)
def test_version_outside_the_release_closes_the_connection(
    release: str, request_: Any, version: int, reason: str, caplog: pytest.LogCaptureFixture
) -> None:
    with emulating(release) as kafka:
        with pytest.raises(Closed):
            kafka.connection().request(request_, version)
        eventually(lambda: reason in caplog.text)


@pytest.mark.parametrize("sasl", [None, "PLAIN"])
@pytest.mark.parametrize("version", [4, 5])
def test_newer_api_versions_request_gets_the_range_of_the_release(sasl: str | None, version: int) -> None:
    with (
        Broker(sasl=sasl, emulate="3.3") as broker,
        Connection(parse_address(broker.bootstrap_servers), Trace(), lambda _: 0) as connection,
    ):
        connection.send(HELLO, version)
        response = connection.receive(as_version=0)
        assert response.error_code == ErrorCode.UNSUPPORTED_VERSION
        assert [(row.api_key, row.min_version, row.max_version) for row in response.api_keys] == [(18, 0, 3)]
        assert connection.request(HELLO, 3).error_code == 0


@pytest.mark.parametrize(
    ("release", "settings", "error"),
    [
        ("3.9", KRAFT, ErrorCode.UNSUPPORTED_VERSION),
        ("3.9", KRAFT | {"group.coordinator.rebalance.protocols": "classic,consumer"}, ErrorCode.NONE),
        ("4.0", {}, ErrorCode.NONE),
    ],
)
def test_consumer_protocol_needs_a_setting_before_4_0(
    release: str, settings: dict[str, str], error: int
) -> None:
    with emulating(release, settings) as kafka:
        request = ConsumerGroupHeartbeatRequest(
            group_id=kafka.group(),
            rebalance_timeout_ms=1000,
            subscribed_topic_names=["t"],
            topic_partitions=[],
        )
        assert kafka.request(request, 0).error_code == error


def test_auto_created_topic_stays_unknown_for_a_moment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Behavior, "auto_creation_ms", 3_600_000)
    request = make(MetadataRequest, {"topics": [{"name": "orders"}]})
    with Broker(emulate="3.9") as broker, client_of(broker) as kafka:
        for _ in range(2):
            (topic,) = kafka.request(request).topics
            assert (topic.error_code, topic.partitions) == (ErrorCode.LEADER_NOT_AVAILABLE, [])
        broker.clock.advance(hours=1)
        (topic,) = kafka.request(request).topics
        assert (topic.error_code, len(topic.partitions)) == (0, 1)


@pytest.mark.parametrize(
    ("release", "error"),
    [("3.9", ErrorCode.INVALID_REPLICATION_FACTOR), ("4.4", ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)],
)
def test_error_of_a_failed_auto_creation(release: str, error: int) -> None:
    request = make(MetadataRequest, {"topics": [{"name": "orders"}]})
    with Broker({"default.replication.factor": "3"}, emulate=release) as broker, client_of(broker) as kafka:
        assert kafka.request(request).topics[0].error_code == error


@pytest.mark.parametrize(("release", "error"), [("2.8", 0), ("3.9", 0), ("4.0", ErrorCode.INVALID_TIMESTAMP)])
def test_future_timestamps_are_rejected_from_4_0(release: str, error: int) -> None:
    with emulating(release) as kafka:
        assert kafka.produce(kafka.topic(), b"a", timestamp_ms=2**50).error_code == error


@pytest.mark.parametrize(
    ("release", "name"),
    [("3.5", "message.timestamp.after.max.ms"), ("4.0", "message.timestamp.difference.max.ms")],
)
def test_topic_setting_of_another_release_is_rejected(release: str, name: str) -> None:
    with (
        Broker(emulate=release) as broker,
        pytest.raises(ApiError, match=f"Unknown topic config name: {name}"),
    ):
        broker.create_topic("orders", config={name: 1000})


def test_given_setting_overrides_the_default_of_the_release() -> None:
    name = "group.initial.rebalance.delay.ms"
    assert BrokerConfig({"pykbroker.emulate": "4.1"}).value(name) == "3000"
    assert BrokerConfig({"pykbroker.emulate": "4.1", name: "0"}).value(name) == "0"


def test_update_features_keeps_to_the_release() -> None:
    with emulating("4.1") as kafka:

        def update(feature: str, level: int) -> Any:
            row = {"feature": feature, "max_version_level": level, "upgrade_type": 1}
            return kafka.request(make(UpdateFeaturesRequest, {"feature_updates": [row]})).error_code

        assert update("metadata.version", 27) == update("share.version", 1) == 0
        for feature, level in ("metadata.version", 26), ("share.version", 2), ("streams.version", 1):
            assert update(feature, level) == ErrorCode.INVALID_UPDATE_VERSION
        levels = {row.name: row.max_version_level for row in kafka.request(HELLO).finalized_features}
        assert (levels["share.version"], levels["metadata.version"]) == (1, 27)


# --- the quorum of a standalone broker


def test_describe_quorum_reports_the_broker_as_the_only_voter() -> None:
    with emulating("4.4", {"broker.id": 7}) as kafka:

        def describe() -> Any:
            return kafka.request(make(DescribeQuorumRequest, METADATA_LOG)).topics[0].partitions[0]

        before = describe()
        assert (before.error_code, before.leader_id, before.leader_epoch) == (0, 7, 1)
        assert [(each.replica_id, each.log_end_offset) for each in before.current_voters] == [
            (7, before.high_watermark)
        ]
        kafka.topic()
        assert describe().high_watermark > before.high_watermark
        other = make(DescribeQuorumRequest, {"topics": [{"topic_name": "t", "partitions": [{}]}]})
        assert kafka.request(other).topics[0].partitions[0].error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        assert kafka.request(DescribeQuorumRequest()).topics == []


def test_membership_changes_get_the_errors_of_a_static_quorum() -> None:
    voter = {"voter_id": 5, "voter_directory_id": b"1" * 16}
    expected = [
        (AddRaftVoterRequest(cluster_id=None, **voter), ErrorCode.UNSUPPORTED_VERSION),
        (RemoveRaftVoterRequest(cluster_id=None, **voter), ErrorCode.UNSUPPORTED_VERSION),
        (RemoveRaftVoterRequest(cluster_id="other", **voter), ErrorCode.INCONSISTENT_CLUSTER_ID),
        (RemoveRaftVoterRequest(cluster_id=None, voter_id=5), ErrorCode.INVALID_REQUEST),
        (UnregisterBrokerRequest(broker_id=5), ErrorCode.BROKER_ID_NOT_REGISTERED),
        (UnregisterBrokerRequest(broker_id=0), ErrorCode.INVALID_REQUEST),
        (UnregisterControllerRequest(controller_id=5), ErrorCode.CONTROLLER_ID_NOT_REGISTERED),
        (UnregisterControllerRequest(controller_id=0), ErrorCode.INVALID_REQUEST),
    ]
    with emulating("4.4") as kafka:
        assert [(request, kafka.request(request).error_code) for request, _ in expected] == expected


def test_quorum_apis_need_permission_on_the_cluster() -> None:
    authorizer = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
    with emulating("4.4", authorizer) as kafka:
        for request in (
            make(DescribeQuorumRequest, METADATA_LOG),
            UnregisterBrokerRequest(),
            AddRaftVoterRequest(),
        ):
            assert kafka.request(request).error_code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED


# --- turning it on


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ({"pykbroker.emulate": "3.9"}, "Kafka 3.9 in ZooKeeper mode"),
        ({"pykbroker.emulate": " 3.6.1 ", **KRAFT}, "Kafka 3.6 in KRaft mode"),
        ({"pykbroker.emulate": "3.3", "controller.quorum.voters": "1@a:9093"}, "Kafka 3.3 in KRaft mode"),
        ({"pykbroker.emulate": "4.0", "zookeeper.connect": "a:2181"}, "Kafka 4.0 in KRaft mode"),
        ({"pykbroker.emulate": "6.2.1"}, "Kafka 2.8 in ZooKeeper mode"),
        ({"pykbroker.emulate": "7.6.0"}, "Kafka 3.6 in ZooKeeper mode"),
        ({"pykbroker.emulate": "8.1"}, "Kafka 4.1 in KRaft mode"),
        ({"pykbroker.emulate": ""}, "None"),
    ],
)
def test_settings_choose_the_release_and_its_mode(given: dict[str, str], expected: str) -> None:
    assert str(BrokerConfig(given).release) == expected


@pytest.mark.parametrize("version", ["2.7", "6.1.0", "4", "latest", "3.9-zookeeper", "../3.9"])
def test_unknown_release_fails_with_the_known_ones(version: str) -> None:
    with pytest.raises(ConfigError, match=r"give one of 2\.8, 3\.0, .* 4\.4"):
        BrokerConfig({"pykbroker.emulate": version})


def test_flag_overrides_the_setting() -> None:
    config = load(sets=with_emulation(["pykbroker.emulate=4.0"], "3.9", False)).config
    assert str(config.release) == "Kafka 3.9 in ZooKeeper mode"
