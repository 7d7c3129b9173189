"""Logs are created before their partitions are published, so a disk error rejects the request and leaves nothing."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import Any

import pytest
import trio

from pykbroker.core.cluster.image import PartitionImage, TopicImage
from pykbroker.core.controller.topic_creation_rules import NewPartitions, NewTopic
from pykbroker.core.replication.replica_commands import commands_for
from pykbroker.errors import ApiError
from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.server.partitions.replica_manager import DELETE_BATCH_SIZE
from tests.support.handlers.controller_broker import BROKER_ID, ControllerBroker, start_controller
from tests.support.handlers.loop_monitor import monitor_loop
from tests.support.handlers.storage_broker import StorageBroker, batch, topic
from wire.errors import ErrorCode


@pytest.fixture
def broker(tmp_path: Path) -> Iterator[StorageBroker]:
    broker = StorageBroker(tmp_path / "logs")
    yield broker
    broker.log_dirs.abandon()


@asynccontextmanager
async def with_controller(broker: StorageBroker, tmp_path: Path) -> AsyncIterator[ControllerBroker]:
    """Start a controller whose changes are applied to this broker's replicas."""

    def follow(old: object, new: object) -> None:
        broker.replicas.apply_commands(commands_for(BROKER_ID, old, new))

    async with start_controller(tmp_path, logs=broker.replicas, subscriber=follow) as cluster:
        yield cluster


def directories(broker: StorageBroker) -> list[str]:
    broker.log_dirs.purge()
    return sorted(path.name for path in (broker.path / "log0").iterdir() if path.is_dir())


def codes(results: list[object]) -> list[ErrorCode | None]:
    return [each.code if isinstance(each, ApiError) else None for each in results]


async def test_topic_whose_logs_cannot_be_created_is_rejected(broker: StorageBroker, tmp_path: Path) -> None:
    async with with_controller(broker, tmp_path) as cluster:
        before = await cluster.tree()
        broker.files.full = True
        rejected = await cluster.controller.topics.create([NewTopic("t", 2, 1)])
        assert codes(rejected) == [ErrorCode.KAFKA_STORAGE_ERROR]
        assert await cluster.tree() == before
        broker.files.full = False
        assert directories(broker) == []
        await cluster.controller.topics.create([NewTopic("t", 2, 1)])
        broker.files.full = True
        rejected = await cluster.controller.topics.create_partitions([NewPartitions("t", 4)])
        assert codes(rejected) == [ErrorCode.KAFKA_STORAGE_ERROR]
        assert len(cluster.image.topics["t"].partitions) == 2
        broker.files.full = False
        assert codes(await cluster.controller.topics.create_partitions([NewPartitions("t", 3)])) == [None]
        assert directories(broker) == ["t-0", "t-1", "t-2"]
        assert broker.partition("t", 2).log_end_offset == 0


async def test_names_that_differ_only_in_case_collide_on_a_case_insensitive_disk(
    broker: StorageBroker, tmp_path: Path
) -> None:
    """Windows and macOS have such file systems."""
    broker.log_dirs.dirs[0].ignores_case = True
    async with with_controller(broker, tmp_path) as cluster:
        create = cluster.controller.topics.create
        both = await create([NewTopic("Events", 1, 1), NewTopic("events", 1, 1), NewTopic("others", 1, 1)])
        assert codes(both) == [None, ErrorCode.INVALID_TOPIC_EXCEPTION, None]
        [rejected] = await create([NewTopic("EVENTS", 1, 1)], validate_only=True)
        assert isinstance(rejected, ApiError)
        assert "collides with topic 'Events'" in str(rejected)
        assert codes(await create([NewTopic("Events", 1, 1)])) == [ErrorCode.TOPIC_ALREADY_EXISTS]
        await cluster.controller.topics.delete(["Events"])
        assert codes(await create([NewTopic("events", 1, 1)])) == [None]


async def test_validate_only_creates_no_logs(broker: StorageBroker, tmp_path: Path) -> None:
    async with with_controller(broker, tmp_path) as cluster:
        assert codes(await cluster.controller.topics.create([NewTopic("t", 2, 1)], validate_only=True)) == [
            None
        ]
        assert directories(broker) == []


async def test_log_creation_yields_to_other_tasks(broker: StorageBroker, tmp_path: Path) -> None:
    created = 0
    max_between_turns = 0

    async def observe() -> None:
        nonlocal max_between_turns
        while True:
            before = created
            await trio.lowlevel.checkpoint()
            max_between_turns = max(max_between_turns, created - before)

    @contextmanager
    def counted(planned: TopicImage, partitions: Sequence[PartitionImage]) -> Iterator[None]:
        nonlocal created
        created += len(partitions)
        yield

    broker.replicas.creating_logs = counted
    async with with_controller(broker, tmp_path) as cluster, trio.open_nursery() as nursery:
        nursery.start_soon(observe)
        await cluster.controller.topics.create([NewTopic(f"t{number}", 1, 1) for number in range(40)])
        await cluster.controller.topics.create([NewTopic("wide", 40, 1)])
        nursery.cancel_scope.cancel()
    assert created == 80
    assert max_between_turns <= 8  # The observer may run first in one loop iteration and last in the next.


@pytest.mark.parametrize(("topics", "partitions"), [(1, 3 * DELETE_BATCH_SIZE), (3 * DELETE_BATCH_SIZE, 1)])
async def test_many_partitions_are_opened_lazily_and_deleted_in_batches(
    topics: int, partitions: int, broker: StorageBroker, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    count, deleted = 3 * DELETE_BATCH_SIZE, 0
    delete = broker.log_dirs.delete

    def counted(*log: Any) -> None:
        nonlocal deleted
        deleted += 1
        delete(*log)

    monkeypatch.setattr(broker.log_dirs, "delete", counted)
    async with with_controller(broker, tmp_path) as cluster:
        names = [f"t{number}" for number in range(topics)]
        await cluster.controller.topics.create([NewTopic(name, partitions, 1) for name in names])
        keys = [(name, index) for name in names for index in range(partitions)]
        assert {broker.replicas.leader_epoch(*place) for place in keys} == {0}
        assert list(broker.replicas) == []
        assert broker.partition(names[-1], partitions - 1).is_leader
        with monitor_loop(lambda: deleted) as monitor:
            await cluster.controller.topics.delete(names)
        assert deleted == count
        assert monitor.max_per_iteration <= DELETE_BATCH_SIZE
    assert directories(broker) == []


def test_startup_deletes_an_empty_stray_log_and_keeps_one_with_records(broker: StorageBroker) -> None:
    """A kill between creating the logs and writing the metadata leaves such empty logs."""
    broker.set_topics(topic("used"))
    broker.partition("used").append_as_leader(batch(), AppendOrigin.CLIENT)
    broker.set_topics(topic("unused"))
    broker.metadata.swap(broker.metadata.image.without_topics(["used", "unused"]))
    broker.restart(crash=True)
    (stray,) = directories(broker)
    assert stray.startswith("used-0.")
    assert stray.endswith("-stray")
