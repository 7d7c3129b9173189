"""Metadata in every version: selecting topics by name or ID, automatic creation, and offline leaders."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pykbroker.core.cluster.image import BrokerImage, Endpoint
from pykbroker.core.controller.topic_creation_rules import NewTopic
from tests.support.handlers.controller_broker import ControllerClient, controller_client
from tests.support.handlers.handler_client import HandlerClient
from wire.errors import ErrorCode
from wire.messages.metadata import MetadataRequestTopic

LATEST = 13
ALL_VERSIONS = range(LATEST + 1)
NOT_REQUESTED = -(2**31)
ZERO_ID = bytes(16)


def named(*names: str) -> list[object]:
    return [MetadataRequestTopic(name=name) for name in names]


async def create_topics(client: ControllerClient, *names: str, partitions: int = 1) -> None:
    await client.broker.controller.topics.create([NewTopic(name, partitions, 1) for name in names])


def codes(response: object) -> dict[str | None, int]:
    return {topic.name: topic.error_code for topic in response.topics}


@pytest.mark.parametrize("version", ALL_VERSIONS)
async def test_topic_is_described_in_every_version(tmp_path: Path, version: int) -> None:
    async with controller_client(tmp_path) as client:
        await create_topics(client, "t", "other", partitions=2)
        response = await client.call("Metadata", version, topics=named("t"), allow_auto_topic_creation=False)
        (broker,) = response.brokers
        assert (broker.node_id, broker.host, broker.port) == (0, "127.0.0.7", 19092)
        (topic,) = response.topics
        assert (topic.error_code, topic.name, topic.is_internal) == (0, "t", False)
        assert [each.partition_index for each in topic.partitions] == [0, 1]
        first = topic.partitions[0]
        assert (first.error_code, first.leader_id) == (0, 0)
        assert (list(first.replica_nodes), list(first.isr_nodes)) == ([0], [0])
        assert list(first.offline_replicas) == []
        image = client.broker.image
        assert response.cluster_id == (image.cluster_id if version >= 2 else None)
        assert response.controller_id == (0 if version >= 1 else -1)
        assert topic.topic_id == (image.topics["t"].topic_id if version >= 10 else ZERO_ID)
        assert first.leader_epoch == (0 if version >= 7 else -1)


@pytest.mark.parametrize("version", ALL_VERSIONS)
async def test_null_or_an_empty_list_in_v0_requests_all_topics(tmp_path: Path, version: int) -> None:
    async with controller_client(tmp_path) as client:
        await create_topics(client, "a", "b")
        everything = await client.call("Metadata", version, topics=[] if version == 0 else None)
        assert sorted(codes(everything)) == ["a", "b"]
        if version >= 1:
            nothing = await client.call("Metadata", version, topics=[])
            assert list(nothing.topics) == []
            assert len(nothing.brokers) == 1


async def test_duplicate_topic_is_returned_once(tmp_path: Path) -> None:
    async with controller_client(tmp_path) as client:
        await create_topics(client, "t")
        response = await client.call("Metadata", LATEST, topics=named("t", "t"))
        assert len(response.topics) == 1


async def test_topics_are_looked_up_by_id(tmp_path: Path) -> None:
    async with controller_client(tmp_path) as client:
        await create_topics(client, "t")
        topic_id, unknown = client.broker.image.topics["t"].topic_id, b"\x09" * 16
        requested = [MetadataRequestTopic(name=None, topic_id=each) for each in (topic_id, unknown)]
        response = await client.call("Metadata", 12, topics=requested)
        found, missing = response.topics
        assert (found.error_code, found.name, found.topic_id) == (0, "t", topic_id)
        assert (missing.error_code, missing.name) == (ErrorCode.UNKNOWN_TOPIC_ID, None)
        assert missing.topic_id == unknown


@pytest.mark.parametrize(
    ("version", "topic"),
    [
        (10, {"name": None}),
        (11, {"name": "t", "topic_id": b"\x01" * 16}),
        (12, {"name": None, "topic_id": ZERO_ID}),
    ],
)
async def test_null_name_or_topic_id_that_the_version_disallows_is_rejected(
    tmp_path: Path, version: int, topic: dict[str, object]
) -> None:
    async with controller_client(tmp_path) as client:
        response = await client.call("Metadata", version, topics=[MetadataRequestTopic(**topic)])
        assert [each.error_code for each in response.topics] == [ErrorCode.INVALID_REQUEST]


async def test_top_level_error_code_is_set_from_version_13(tmp_path: Path) -> None:
    async with controller_client(tmp_path) as client:
        response = await client.call("Metadata", 13, topics=[MetadataRequestTopic(name=None)])
        assert response.error_code == ErrorCode.INVALID_REQUEST


async def test_missing_topic_is_not_created_if_the_request_disallows_it(tmp_path: Path) -> None:
    async with controller_client(tmp_path) as client:
        response = await client.call(
            "Metadata", LATEST, topics=named("nope", "bad name", ""), allow_auto_topic_creation=False
        )
        assert codes(response) == {
            "nope": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
            "bad name": ErrorCode.INVALID_TOPIC_EXCEPTION,
            "": ErrorCode.INVALID_TOPIC_EXCEPTION,
        }
        assert client.broker.image.topics == {}


@pytest.mark.parametrize("version", [0, 3, 4, LATEST])
async def test_missing_topic_is_created_and_returned_in_the_same_response(
    tmp_path: Path, version: int
) -> None:
    async with controller_client(tmp_path, {"num.partitions": "3"}) as client:
        response = await client.call("Metadata", version, topics=named("new", "bad name"))
        assert codes(response) == {"new": 0, "bad name": ErrorCode.INVALID_TOPIC_EXCEPTION}
        created = next(topic for topic in response.topics if topic.name == "new")
        assert [each.leader_id for each in created.partitions] == [0, 0, 0]
        assert set(client.broker.image.topics) == {"new"}


@pytest.mark.parametrize(
    ("cause", "expected"),
    [
        (ErrorCode.NOT_CONTROLLER, ErrorCode.LEADER_NOT_AVAILABLE),
        (ErrorCode.KAFKA_STORAGE_ERROR, ErrorCode.LEADER_NOT_AVAILABLE),
        (ErrorCode.INVALID_REPLICATION_FACTOR, ErrorCode.INVALID_REPLICATION_FACTOR),
    ],
    ids=lambda code: code.name,
)
async def test_transient_creation_failure_returns_leader_not_available(
    tmp_path: Path, cause: ErrorCode, expected: ErrorCode
) -> None:
    """Sarama does not retry an error code that it does not expect."""
    async with controller_client(tmp_path) as client:

        async def fail(names: list[str], client: str) -> dict[str, ErrorCode]:
            return dict.fromkeys(names, cause)

        broker: Any = SimpleNamespace(
            id=client.broker.id,
            advertises=False,
            client_authorizer=None,
            config=client.broker.config,
            metadata=client.broker.metadata,
            controller=SimpleNamespace(topic_auto_creation=SimpleNamespace(create=fail)),
            controller_id=client.broker.id,
        )
        assert codes(await HandlerClient(broker).call("Metadata", LATEST, topics=named("new"))) == {
            "new": expected
        }


async def test_no_topic_is_created_when_auto_creation_is_disabled(tmp_path: Path) -> None:
    async with controller_client(tmp_path, {"auto.create.topics.enable": "false"}) as client:
        response = await client.call("Metadata", LATEST, topics=named("new"))
        assert codes(response) == {"new": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}
        await client.call("Metadata", LATEST, topics=None)
        assert client.broker.image.topics == {}


async def test_internal_topic_is_flagged_and_created_with_its_own_settings(tmp_path: Path) -> None:
    async with controller_client(tmp_path, {"offsets.topic.num.partitions": "4"}) as client:
        response = await client.call("Metadata", LATEST, topics=named("__consumer_offsets"))
        (topic,) = response.topics
        assert topic.is_internal
        assert len(topic.partitions) == 4
        assert client.broker.image.topics["__consumer_offsets"].config["cleanup.policy"] == "compact"


async def test_permanent_creation_failure_returns_its_error_code(tmp_path: Path) -> None:
    async with controller_client(tmp_path, {"default.replication.factor": "3"}) as client:
        response = await client.call("Metadata", LATEST, topics=named("new"))
        assert codes(response) == {"new": ErrorCode.INVALID_REPLICATION_FACTOR}


async def test_authorized_operations_are_returned_only_on_request(tmp_path: Path) -> None:
    async with controller_client(tmp_path) as client:
        await create_topics(client, "t")
        fields = {"include_topic_authorized_operations": True, "include_cluster_authorized_operations": True}
        for version, cluster in ((8, 8096), (10, 8096)):
            response = await client.call("Metadata", version, topics=named("t"), **fields)
            assert response.topics[0].topic_authorized_operations == 3576
            assert response.cluster_authorized_operations == cluster
        for version in (7, 11, LATEST):
            requested = {"include_topic_authorized_operations": True} if version > 7 else {}
            response = await client.call("Metadata", version, topics=named("t"), **requested)
            assert response.cluster_authorized_operations == NOT_REQUESTED
        response = await client.call("Metadata", LATEST, topics=named("t"))
        assert response.topics[0].topic_authorized_operations == NOT_REQUESTED


async def test_partition_without_a_live_leader_returns_leader_not_available(tmp_path: Path) -> None:
    async with controller_client(
        tmp_path, other_brokers=(BrokerImage(1, 0, (Endpoint("PLAINTEXT", "elsewhere", 1),)),)
    ) as client:
        await client.broker.controller.topics.create([NewTopic("t", assignments=[(0, (1,))])])
    async with controller_client(tmp_path) as client:
        response = await client.call("Metadata", LATEST, topics=named("t"))
        (partition,) = response.topics[0].partitions
        assert partition.error_code == ErrorCode.LEADER_NOT_AVAILABLE
        assert (partition.leader_id, partition.leader_epoch) == (-1, 1)
        assert (list(partition.replica_nodes), list(partition.offline_replicas)) == ([1], [1])
        old = await client.call("Metadata", 0, topics=named("t"))
        assert list(old.topics[0].partitions[0].replica_nodes) == []


async def test_leader_without_the_clients_listener_returns_an_error(tmp_path: Path) -> None:
    other = BrokerImage(1, 0, (Endpoint("INTERNAL", "elsewhere", 1),))
    async with controller_client(tmp_path, other_brokers=(other,)) as client:
        await client.broker.controller.topics.create([NewTopic("t", assignments=[(0, (1, 0)), (1, (0, 1))])])
        response = await client.call("Metadata", 6, topics=named("t"))
        led_by_1, led_by_0 = response.topics[0].partitions
        assert [each.node_id for each in response.brokers] == [0]
        assert led_by_1.error_code == ErrorCode.LISTENER_NOT_FOUND
        assert (led_by_0.error_code, list(led_by_0.offline_replicas)) == (0, [])
        response = await client.call("Metadata", 5, topics=named("t"))
        assert response.topics[0].partitions[0].error_code == ErrorCode.LEADER_NOT_AVAILABLE
        response = await client.call("Metadata", 0, topics=named("t"))
        led_by_1, led_by_0 = response.topics[0].partitions
        assert led_by_1.error_code == ErrorCode.LEADER_NOT_AVAILABLE
        assert led_by_0.error_code == ErrorCode.REPLICA_NOT_AVAILABLE
        assert (list(led_by_0.replica_nodes), list(led_by_0.isr_nodes)) == ([0], [0])
        client.connection.listener = "INTERNAL"
        client.broker.advertises = True
        response = await client.call("Metadata", LATEST, topics=named("t"))
        assert [(each.node_id, each.host) for each in response.brokers] == [(1, "elsewhere")]
        assert response.topics[0].partitions[0].error_code == 0


async def test_response_reflects_a_deleted_and_recreated_topic(tmp_path: Path) -> None:
    async with controller_client(tmp_path) as client:
        await create_topics(client, "t")
        before = await client.call("Metadata", LATEST, topics=named("t"))
        await client.broker.controller.topics.delete(["t"])
        gone = await client.call("Metadata", LATEST, topics=named("t"), allow_auto_topic_creation=False)
        assert codes(gone) == {"t": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}
        await create_topics(client, "t", partitions=2)
        again = await client.call("Metadata", LATEST, topics=named("t"))
        assert len(again.topics[0].partitions) == 2
        assert again.topics[0].topic_id != before.topics[0].topic_id
