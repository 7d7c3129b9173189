"""An admin client that creates topics, deletes them and reassigns partitions during the faults.

Each of its topics has a producer for a while. The client then deletes records up to an offset, deletes the topic, or
recreates it. At the end of the run:

- A remaining topic has every acknowledged record after the deleted ones, unless its retention is short.
- A deleted topic is gone, and no broker has its log. The exceptions are that the cluster lost the deletion with its
  metadata, or that the topic was recreated before a broker learned of the deletion. The broker then sets the log aside,
  since it may be the only copy.
- Each partition has the replicas of its last reassignment.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable, Iterable
from typing import Any

import trio

from pykbroker.log.log_names import STRAY
from tests.simulation.clients import Producer
from tests.simulation.history_check import History, check
from tests.simulation.retrying_client import PAUSE_S, Patient
from tests.simulation.run_context import ALONE, Scene, Surprise
from wire.errors import ErrorCode
from wire.messages.alter_partition_reassignments import ReassignablePartition, ReassignableTopic
from wire.messages.create_topics import CreatableTopic, CreatableTopicConfig
from wire.messages.delete_records import DeleteRecordsPartition, DeleteRecordsTopic
from wire.messages.delete_topics import DeleteTopicState
from wire.messages.metadata import MetadataRequestTopic

NAMES = ("made-1", "made-2", "made-3")
MADE = frozenset((ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS))
GONE = frozenset((ErrorCode.NONE, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_TOPIC_ID))
TOO_FEW = frozenset(  # brokers are there just now
    (ErrorCode.INVALID_REPLICATION_FACTOR, ErrorCode.INVALID_REPLICA_ASSIGNMENT)
)
END_S = 240.0


class Written:
    """What one of his topics must have. start: all before it may be deleted. is_kept: what is behind it stays."""

    def __init__(self, acknowledged: dict[int, int], is_kept: bool) -> None:
        self.acknowledged = acknowledged
        self.is_kept = is_kept
        self.start = 0


class Administrator(Patient):
    """He moves what others have made, and the brokers' own topics."""

    def __init__(self, scene: Scene) -> None:
        super().__init__(scene)
        self._rng = random.Random(f"{scene.seed} administrator")
        self._moved: dict[str, None] = {}
        self._made: dict[str, Written] = {}
        self._times = Counter[str]()  # that a topic of each name was made

    async def run(self, until: trio.Event) -> None:
        while not until.is_set():
            with trio.move_on_after(self._rng.uniform(0.5, 6)):
                await until.wait()
            name = self._rng.choice(NAMES)
            if self._rng.random() < 0.3:
                await self._move(self._rng.sample(range(3), self._rng.choice((2, 3, 3))), [await self._any()])
            elif self._rng.random() < 0.2:
                await self._elect()
            elif name not in self._made:
                await self._make(name)
            elif self._rng.random() < 0.5:
                await self._delete_records(name)
            else:
                await self._delete(name)
                if self._rng.random() < 0.5:
                    await self._make(name)

    async def _controller(
        self, api: str, version: int, codes: Callable[[Any], set[int]], **fields: Any
    ) -> set[ErrorCode]:
        """What the controller says, once it can."""
        while True:
            for broker_id in range(3):
                known = await self.ask(broker_id, "Metadata", 9, topics=[])
                if known is None or known.controller_id < 0:
                    continue
                answer = await self.ask(known.controller_id, api, version, timeout_ms=4_000, **fields)
                if answer is not None:
                    found = {ErrorCode(each) for each in codes(answer)}
                    if not any((each.retriable and each not in GONE) or each in TOO_FEW for each in found):
                        return found
            await trio.sleep(PAUSE_S)

    async def _make(self, name: str) -> None:
        is_kept = self._rng.random() < 0.6
        configs = [] if is_kept else [CreatableTopicConfig(name="retention.ms", value="1000")]
        wanted = CreatableTopic(name=name, num_partitions=1, replication_factor=3, configs=configs)
        found = await self._controller(
            "CreateTopics", 5, lambda answer: {each.error_code for each in answer.topics}, topics=[wanted]
        )
        if not found <= MADE:
            raise Surprise(f"creating {name} failed: {found}")
        self._say(f"created topic {name}")
        self._times[name] += 1
        producer, enough = Producer(self._scene, name, 0), trio.Event()
        self._made[name] = Written(producer.acknowledged, is_kept)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(producer.run, enough)
            await trio.sleep(self._rng.uniform(0.2, 4))
            enough.set()

    async def _delete(self, name: str) -> None:
        """By its id, so that a try that is answered late deletes no other one of that name."""
        topic_id = None
        while topic_id is None:
            for broker_id in range(3):
                known = await self.ask(
                    broker_id,
                    "Metadata",
                    10,
                    topics=[MetadataRequestTopic(name=name)],
                    allow_auto_topic_creation=False,
                )
                if known is not None and not known.topics[0].error_code:
                    topic_id = known.topics[0].topic_id
                    break
            else:
                await trio.sleep(PAUSE_S)
        found = await self._controller(
            "DeleteTopics",
            6,
            lambda answer: {each.error_code for each in answer.responses},
            topics=[DeleteTopicState(name=None, topic_id=topic_id)],
        )
        if not found <= GONE:
            raise Surprise(f"deleting {name} failed: {found}")
        self._say(f"deleted topic {name}")
        self._made.pop(name, None)

    async def _delete_records(self, name: str) -> None:
        written = self._made[name]
        offset = self._rng.randint(written.start, len(written.acknowledged))
        partition = DeleteRecordsPartition(partition_index=0, offset=offset)
        written.start = offset
        topics = [DeleteRecordsTopic(name=name, partitions=[partition])]
        leader = await self._leader_now(name)
        answer = await self.ask(leader, "DeleteRecords", 2, topics=topics, timeout_ms=4_000)
        self._say(f"deleted the records of {name} before offset {offset}: {answer}")

    async def _leader_now(self, name: str) -> int:
        """Now; topics of one name have nothing in common."""
        self._epoch = -1
        self.forget_leader()
        while (found := await self.leader(name, 0)) is None:  # noqa: ASYNC110 - it asks
            await trio.sleep(PAUSE_S)
        return found

    async def _any(self) -> str:
        """A topic that he has not made."""
        known = None
        while known is None or not known.topics:
            await trio.sleep(PAUSE_S)
            known = await self.ask(self._rng.randrange(3), "Metadata", 9, topics=None)
        return self._rng.choice(sorted({each.name for each in known.topics} - {*NAMES, ALONE}))

    async def _move(self, replicas: list[int], topics: Iterable[str]) -> None:
        """All partitions of each topic."""
        rows = []
        for name in topics:
            self._moved[name] = None
            known = None
            while known is None or not known.topics[0].partitions:
                await trio.sleep(PAUSE_S)
                known = await self.ask(
                    self._rng.randrange(3), "Metadata", 9, topics=[MetadataRequestTopic(name=name)]
                )
            indexes = [each.partition_index for each in known.topics[0].partitions]
            partitions = [ReassignablePartition(partition_index=each, replicas=replicas) for each in indexes]
            rows.append(ReassignableTopic(name=name, partitions=partitions))
        found = await self._controller(
            "AlterPartitionReassignments",
            0,
            lambda answer: {
                answer.error_code,
                *(row.error_code for each in answer.responses for row in each.partitions),
            },
            topics=rows,
        )
        if found != {ErrorCode.NONE}:
            raise Surprise(f"reassigning {rows} failed: {found}")
        self._say(f"reassigning {[each.name for each in rows]} to {replicas}")

    async def _elect(self) -> None:
        """The preferred leaders, wherever that can be."""
        for broker_id in range(3):
            known = await self.ask(broker_id, "Metadata", 9, topics=[])
            if known is not None and known.controller_id >= 0:
                await self.ask(
                    known.controller_id,
                    "ElectLeaders",
                    2,
                    election_type=0,
                    topic_partitions=None,
                    timeout_ms=4_000,
                )
                return

    async def finish(self) -> None:
        """Everything is as he has left it. Raises: Surprise."""
        if self._moved:
            await self._move([0, 1, 2], [*self._moved])
        for name, written in self._made.items():
            if not written.is_kept:
                continue
            left: list[tuple[int, bytes]] = []
            kept = {
                number: offset for number, offset in written.acknowledged.items() if offset >= written.start
            }
            with trio.move_on_after(END_S):
                while len(left) < len(kept):
                    await self._leader_now(name)
                    left += await self.read(name, 0, left[-1][0] + 1 if left else written.start)
            check(History(f"{name}-0", kept, left=left))
        for name in set(NAMES) - self._made.keys():
            if any(name in broker.metadata.image.topics for broker in self._cluster.brokers.values()):
                # The answer to a creation was late, or the znodes are older ones.
                self._say(f"the deleted topic {name} has reappeared")
                await self._delete(name)
        with trio.move_on_after(END_S):
            while self._left():  # noqa: ASYNC110 - brokers are looked at from outside
                await trio.sleep(0.5)
        if left := self._left():
            raise Surprise(f"logs of deleted topics remain: {left}")

    def _left(self) -> list[str]:
        """Logs that no partition has."""
        return [
            f"{broker.id}: {name}"
            for broker in self._cluster.brokers.values()
            for each in broker.log_dirs.dirs
            for name, is_directory in broker.log_dirs.files.listdir(each.path)
            if is_directory and name.startswith("made-") and name.rpartition("-")[0] not in self._made
            if not (
                name.endswith(STRAY) and (self._scene.took_back or self._times[name[: len(NAMES[0])]] > 1)
            )
        ]
