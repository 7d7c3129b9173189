"""Model test of the replicas that a broker hosts while topics are created, reassigned, deleted and recreated.

The broker sees each new metadata image at once, but gets the controller's commands later: as a change since the last
commands, in full from a new controller, or through a restart. In between, it must never serve the log of one topic
under the ID of another.
"""

from __future__ import annotations

import errno
from dataclasses import dataclass
from pathlib import PurePosixPath
from random import Random
from unittest.mock import patch

import pytest
import trio

from pykbroker.core.cluster.image import DeletedTopic, PartitionImage, TopicImage
from pykbroker.log.directories.disk_usage import measure, snapshot_log_dirs
from pykbroker.log.directories.log_names import parse_log_name
from pykbroker.server.partitions.local_commands import LocalCommands
from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker.testing.simulated.threads import InlineThreads
from tests.support.handlers.storage_broker import StorageBroker, append_batch, batch, raised_code, topic_id
from tests.support.random_histories import run_history
from tests.support.seeds import seeded_random
from wire.errors import ErrorCode

NAMES = ("first", "second")
KEYS = [(name, index) for name in NAMES for index in range(2)]
ASSIGNMENTS = ((0,), (0,), (0, 1), (1, 0), (1,))


def copy_of(name: str) -> str:
    """Return an equal string that is another object, as one from a request is."""
    return name.encode().decode()


@dataclass
class Replica:
    """A replica that the broker must host."""

    topic_id: bytes
    state: PartitionImage
    retention_ms: int
    records: int = 0


class History:
    def __init__(self, rng: Random) -> None:
        self.rng, self.disk = rng, MemoryDisk()
        self.broker = StorageBroker(PurePosixPath("/data"), dirs=2, files=self.disk, threads=InlineThreads())
        self.image = self.commanded = self.broker.metadata.image.with_controller(0, 1)
        self.hosted: dict[tuple[str, int], Replica] = {}
        self.generation = 0
        self.may_have_deferred = False

    def random_state(self, index: int, epoch: int) -> PartitionImage:
        replicas = self.rng.choice(ASSIGNMENTS)
        return PartitionImage(index, replicas[0], epoch, replicas, replicas, epoch)

    def publish(self, topic: TopicImage) -> None:
        self.image = self.image.with_topics([topic])

    # Changes of the metadata.

    def create_topic(self) -> None:
        if (name := self.rng.choice(NAMES)) not in self.image.topics:
            self.generation += 1
            states = (self.random_state(0, 0), self.random_state(1, 0))
            self.publish(TopicImage(name, topic_id(name, self.generation), states, {"retention.ms": "1000"}))

    def delete_topic(self) -> None:
        if topic := self.image.topics.get(self.rng.choice(NAMES)):
            held = [index for (_, index), each in self.hosted.items() if each.topic_id == topic.topic_id]
            deleted = {topic.topic_id: DeletedTopic(topic.name, topic.topic_id, {0: tuple(held)})}
            self.image = self.image.without_topics([topic.name])._replace(
                deleted={**self.image.deleted, **deleted}
            )
            if self.rng.random() < 0.7:
                self.create_topic()

    def reassign(self) -> None:
        if topic := self.image.topics.get(self.rng.choice(NAMES)):
            states, index = [*topic.partitions], self.rng.randrange(2)
            states[index] = self.random_state(index, states[index].leader_epoch + 1)
            self.publish(topic._replace(partitions=tuple(states)))

    def configure(self) -> None:
        if (name := self.rng.choice(NAMES)) in self.image.topics:
            self.image = self.image.with_topic_config(name, {"retention.ms": str(self.rng.randint(1, 999))})

    # The ways in which the broker catches up with the metadata.

    def send_changes(self) -> None:
        replicas, before = self.broker.replicas, {key: each.topic_id for key, each in self.hosted.items()}
        replicas.has_new_log = trio.Event()
        self.broker.metadata.swap(self.image)
        commands = LocalCommands(0, replicas)
        commands.is_loaded = True
        commands.image_changed(self.commanded, self.image)
        self.adopt_image()
        if not self.broker.log_dirs.deferred and not self.may_have_deferred:
            new = [each for key, each in self.hosted.items() if before.get(key) != each.topic_id]
            assert replicas.has_new_log.is_set() == any(len(each.state.replicas) > 1 for each in new)
        self.may_have_deferred = True

    def send_full_state(self) -> None:
        self.image = self.image.with_controller(0, self.image.controller_epoch + 1)
        self.send_changes()

    def send_changes_to_a_full_disk(self) -> None:
        """The new logs cannot be created at first, but their replicas are hosted all the same."""
        replicas, old = self.broker.replicas, {key: each.topic_id for key, each in self.hosted.items()}
        self.open_all_logs()
        self.may_have_deferred = True
        with patch.object(
            self.broker.log_dirs, "create", side_effect=OSError(errno.ENOSPC, "the disk is full")
        ):
            self.send_changes()
            failed = [key for key, each in self.hosted.items() if old.get(key) != each.topic_id]
            for name, index in failed:
                assert raised_code(replicas.partition, copy_of(name), index) is ErrorCode.KAFKA_STORAGE_ERROR
                assert replicas.hosted_topic_id(copy_of(name)) == self.hosted[name, index].topic_id
            assert sorted(replicas.offline_replicas()) == [
                key for key in failed if len(self.hosted[key].state.isr) > 1
            ]
            assert replicas.retry_failed() == (not failed)
        assert replicas.retry_failed()

    def restart(self) -> None:
        self.broker.metadata.swap(self.image)
        self.broker.restart(crash=self.rng.random() < 0.5)
        self.adopt_image()
        self.may_have_deferred = True

    def adopt_image(self) -> None:
        old, self.hosted = self.hosted, {}
        for name, index in KEYS:
            topic, before = self.image.topics.get(name), old.get((name, index))
            if topic and 0 in topic.partitions[index].replicas:
                records = before.records if before and before.topic_id == topic.topic_id else 0
                retention_ms = int(topic.config["retention.ms"])
                self.hosted[name, index] = Replica(
                    topic.topic_id, topic.partitions[index], retention_ms, records
                )
        self.image = self.commanded = self.image._replace(deleted={})

    # Requests.

    def look_up(self) -> None:
        """Find a partition by its name and by its current topic ID, and write to it if the broker leads it."""
        replicas, (name, index) = self.broker.replicas, self.rng.choice(KEYS)
        expected, topic = self.hosted.get((name, index)), self.image.topics.get(name)
        if topic and (expected is None or expected.topic_id != topic.topic_id):
            assert raised_code(replicas.partition_by_id, topic.topic_id, index).retriable
        if expected is None:
            code = ErrorCode.NOT_LEADER_OR_FOLLOWER if topic else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            assert raised_code(replicas.partition, copy_of(name), index) is code
            assert replicas.log_ends([(name, index)]) == {}
            return
        partition, state = replicas.partition(copy_of(name), index), expected.state
        assert replicas.partition_by_id(expected.topic_id, index) is partition
        assert (partition.leader, partition.isr, partition.replicas) == (
            state.leader,
            state.isr,
            state.replicas,
        )
        assert partition.log.topic_id == expected.topic_id
        assert partition.log.settings.retention_ms == expected.retention_ms
        assert replicas.log_ends([(name, index)])[name, index][1] == expected.records
        if state.leader == 0:
            assert append_batch(partition) == expected.records
            expected.records += 1

    def open_all_logs(self) -> None:
        for _ in self.broker.replicas.open_deferred():
            pass
        self.may_have_deferred = False
        assert sorted((each.topic, each.index) for each in self.broker.replicas) == sorted(self.hosted)
        assert self.directories() == sorted(self.hosted)

    def directories(self) -> list[tuple[str, int]]:
        names = [name for each in self.broker.log_dirs.dirs for name, _ in self.disk.listdir(each.path)]
        return sorted(filter(None, map(parse_log_name, names)))

    def check(self) -> None:
        self.broker.metadata.swap(self.image)
        replicas = self.broker.replicas
        for name, index in KEYS:
            ids = {each.topic_id for (topic, _), each in self.hosted.items() if topic == name}
            assert replicas.hosted_topic_id(copy_of(name)) == next(iter(ids), None)
            assert replicas.settings.has_topic(name) == bool(ids)
            expected = self.hosted.get((name, index))
            assert replicas.leader_epoch(name, index) == (expected.state.leader_epoch if expected else -1)
        assert replicas.offline_replicas() == []
        wanted = self.rng.choice((None, self.rng.sample(KEYS, 2)))
        if self.may_have_deferred:  # The log of an earlier topic stays until the new one is opened.
            wanted = [key for key in wanted or KEYS if key not in self.hosted or self.hosted[key].records]
        usages = [measure(self.disk, each, wanted) for each in snapshot_log_dirs(self.broker.log_dirs)]
        assert sorted((key, size) for usage in usages for key, size in usage.sizes.items() if size) == [
            (key, each.records * len(batch()))
            for key, each in sorted(self.hosted.items())
            if each.records and (wanted is None or key in wanted)
        ]


@pytest.mark.parametrize("seed", range(8))
async def test_broker_hosts_exactly_the_replicas_of_its_last_commands(seed: int) -> None:
    history = History(seeded_random(seed))
    steps = {
        history.create_topic: 3,
        history.delete_topic: 2,
        history.reassign: 3,
        history.configure: 1,
        history.send_changes: 3,
        history.send_full_state: 2,
        history.send_changes_to_a_full_disk: 1,
        history.restart: 1,
        history.look_up: 8,
        history.open_all_logs: 2,
    }
    await run_history(history.rng, steps, 200, history.check)
    assert history.generation > 3


@pytest.mark.parametrize("epoch", range(4))
async def test_new_controller_deletes_a_reassigned_replica_unless_the_image_is_older(epoch: int) -> None:
    history = History(seeded_random(0))
    for state in (PartitionImage(0, 0, 2, (0,), (0,)), PartitionImage(0, 1, epoch, (1,), (1,))):
        history.publish(
            TopicImage("first", topic_id("first"), (state, state._replace(index=1)), {"retention.ms": "1"})
        )
        history.send_full_state()
    assert (history.broker.replicas.hosted_topic_id("first") is None) == (epoch >= 2)


async def test_topic_keeps_its_configuration_if_one_replica_replaces_the_only_other() -> None:
    history = History(seeded_random(0))
    for epoch, owners in enumerate(((0, 1), (1, 0))):
        states = [PartitionImage(index, each, epoch, (each,), (each,)) for index, each in enumerate(owners)]
        history.publish(TopicImage("first", topic_id("first"), tuple(states), {"retention.ms": "1"}))
        history.send_changes()
    assert history.broker.partition("first", 1).settings.retention_ms == 1
