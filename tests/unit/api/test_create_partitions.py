"""CreatePartitions (KIP-195)."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from pykbroker.core.controller.topic_creation_rules import NewTopic
from tests.support.handlers.controller_broker import ControllerClient, controller_client
from tests.support.handlers.handler_client import versions_of
from wire.errors import ErrorCode
from wire.messages.create_partitions import CreatePartitionsAssignment, CreatePartitionsTopic


async def create_partitions(
    client: ControllerClient, *topics: Any, version: int = 3, validate_only: bool = False
) -> dict[str, Any]:
    response = await client.call(
        "CreatePartitions", version, topics=list(topics), validate_only=validate_only
    )
    return {each.name: each for each in response.results}


def new_partitions(name: str, count: int, *assignments: list[int]) -> Any:
    manual = [CreatePartitionsAssignment(broker_ids=each) for each in assignments]
    return CreatePartitionsTopic(name=name, count=count, assignments=manual or None)


@pytest.mark.parametrize("version", versions_of("CreatePartitions"))
async def test_partitions_are_added_in_every_version(tmp_path: Path, version: int) -> None:
    async with controller_client(tmp_path) as client:
        await client.broker.controller.topics.create([NewTopic("t", 1, 1)])
        results = await create_partitions(client, new_partitions("t", 3), version=version)
        assert (results["t"].error_code, results["t"].error_message) == (0, None)
        assert len(client.broker.image.topics["t"].partitions) == 3


async def test_each_topic_gets_its_own_result(tmp_path: Path) -> None:
    async with controller_client(tmp_path) as client:
        await client.broker.controller.topics.create([NewTopic(name, 2, 1) for name in "abcd"])
        results = await create_partitions(
            client,
            new_partitions("a", 3, [0]),
            new_partitions("b", 2),
            new_partitions("c", 3, [7]),
            new_partitions("d", 3),
            new_partitions("d", 4),
            new_partitions("nope", 3),
        )
        assert {name: each.error_code for name, each in results.items()} == {
            "a": 0,
            "b": ErrorCode.INVALID_PARTITIONS,
            "c": ErrorCode.INVALID_REPLICA_ASSIGNMENT,
            "d": ErrorCode.INVALID_REQUEST,
            "nope": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        }
        assert all(each.error_message for each in results.values() if each.error_code)
        sizes = {name: len(topic.partitions) for name, topic in client.broker.image.topics.items()}
        assert sizes == {"a": 3, "b": 2, "c": 2, "d": 2}


async def test_validate_only_adds_no_partitions(tmp_path: Path) -> None:
    async with controller_client(tmp_path) as client:
        await client.broker.controller.topics.create([NewTopic("t", 1, 1)])
        results = await create_partitions(client, new_partitions("t", 3), validate_only=True)
        assert results["t"].error_code == 0
        assert len(client.broker.image.topics["t"].partitions) == 1
