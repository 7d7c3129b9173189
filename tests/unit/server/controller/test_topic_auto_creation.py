"""Automatic creation of the topics that clients request and of internal topics."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import AsyncMock

import pytest
import trio

from pykbroker.core.cluster.image import TopicImage
from pykbroker.core.controller.topic_creation_rules import NewTopic
from pykbroker.errors import ApiError
from tests.support.handlers.controller_broker import create_topics, start_controller
from wire.errors import ErrorCode


async def test_auto_creation_returns_an_error_for_each_topic_that_failed(tmp_path: Path) -> None:
    async with start_controller(tmp_path, {"default.replication.factor": "1"}) as cluster:
        await create_topics(cluster, NewTopic("have.it", 1, 1))
        errors = await cluster.controller.topic_auto_creation.create(["new", "bad name", "have_it"])
        assert errors == {
            "bad name": ErrorCode.INVALID_TOPIC_EXCEPTION,
            "have_it": ErrorCode.INVALID_TOPIC_EXCEPTION,
        }
        assert set(cluster.image.topics) == {"have.it", "new"}


async def test_invalid_names_are_rejected_without_the_controller(tmp_path: Path) -> None:
    async with start_controller(tmp_path) as cluster:
        creation = cluster.controller.topic_auto_creation
        creation.create_via_controller = AsyncMock(return_value=[])
        assert await creation.create(["bad name"]) == {"bad name": ErrorCode.INVALID_TOPIC_EXCEPTION}
        creation.create_via_controller.assert_not_called()


async def test_repeated_creation_failure_is_logged_once(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """Clients repeat the request twice a second."""
    caplog.set_level("INFO")
    async with start_controller(tmp_path, {"default.replication.factor": "3"}) as cluster:
        for _ in range(5):
            await cluster.controller.topic_auto_creation.create(["orders"])
            cluster.controller.topic_auto_creation.log_creation_disabled(["bills", "events"])
    (errors,) = [line for line in caplog.messages if "orders" in line]
    (missing,) = [line for line in caplog.messages if "bills" in line]
    assert "default.replication.factor" in errors
    assert "auto.create.topics.enable=true" in missing


async def test_internal_topics_get_their_own_settings(tmp_path: Path) -> None:
    async with start_controller(tmp_path, {"offsets.topic.num.partitions": "5"}) as cluster:
        offsets = await cluster.controller.topic_auto_creation.ensure("__consumer_offsets")
        assert len(offsets.partitions) == 5
        assert offsets.config == {
            "cleanup.policy": "compact",
            "compression.type": "producer",
            "segment.bytes": "104857600",
        }
        assert await cluster.controller.topic_auto_creation.ensure("__consumer_offsets") is offsets
        await cluster.controller.topic_auto_creation.create(["__transaction_state"])
        state = cluster.image.topics["__transaction_state"]
        assert len(state.partitions) == 50
        assert state.config["cleanup.policy"] == "compact"


async def test_concurrent_ensure_calls_create_one_topic(tmp_path: Path) -> None:
    async with start_controller(tmp_path) as cluster:
        found: list[TopicImage] = []

        async def ensure() -> None:
            found.append(await cluster.controller.topic_auto_creation.ensure("__consumer_offsets"))

        async with trio.open_nursery() as nursery:
            for _ in range(3):
                nursery.start_soon(ensure)
        assert {id(each) for each in found} == {id(cluster.image.topics["__consumer_offsets"])}


async def test_ensure_raises_the_creation_error(tmp_path: Path) -> None:
    async with start_controller(tmp_path, {"offsets.topic.replication.factor": "3"}) as cluster:
        with pytest.raises(ApiError) as errors:
            await cluster.controller.topic_auto_creation.ensure("__consumer_offsets")
        assert errors.value.code is ErrorCode.INVALID_REPLICATION_FACTOR


async def test_failed_creation_makes_the_coordinator_unavailable(tmp_path: Path) -> None:
    async with start_controller(tmp_path, {"offsets.topic.replication.factor": "3"}) as cluster:
        with pytest.raises(
            ApiError, match="__consumer_offsets could not be created: Unable to replicate"
        ) as errors:
            await cluster.controller.topic_auto_creation.ensure_coordinators("__consumer_offsets")
        assert errors.value.code is ErrorCode.COORDINATOR_NOT_AVAILABLE
