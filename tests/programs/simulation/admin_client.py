"""An admin client that creates topics, deletes them and reassigns partitions during the faults.

Each of its topics has a producer for a while. The client then deletes records up to an offset, deletes the topic, or
recreates it. At the end of the run:

- A remaining topic has every acknowledged record after the deleted ones, unless its retention is short.
- No leader has records whose deletion was acknowledged, unless a backup was restored. This is checked continuously.
- A deleted topic is gone, and no broker has its log. The exceptions are that the cluster lost the deletion with its
  metadata, or that the topic was recreated before a broker learned of the deletion. The broker then sets the log aside,
  since it may be the only copy.
- Each partition has the replicas of its last reassignment.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from typing import Any

import trio

from pykbroker.log.directories.log_names import STRAY
from pykbroker.server.partitions.partition import Partition
from tests.programs.simulation.clients import Producer
from tests.programs.simulation.commit_check import state_of, topic_id_of
from tests.programs.simulation.retrying_client import PAUSE_S, RetryingClient
from tests.programs.simulation.run_context import (
    MOVING_TOPIC,
    SINGLE_REPLICA_TOPIC,
    InvariantViolation,
    RunContext,
)
from tests.support.faults.history_check import History, check
from tests.support.world.full_disks import BULK_PREFIX
from wire.errors import ErrorCode
from wire.messages.alter_partition_reassignments import ReassignablePartition, ReassignableTopic
from wire.messages.create_topics import CreatableTopic, CreatableTopicConfig
from wire.messages.delete_records import DeleteRecordsPartition, DeleteRecordsTopic
from wire.messages.delete_topics import DeleteTopicState
from wire.messages.metadata import MetadataRequestTopic

NAMES = ("made-1", "made-2", "made-3")
CREATED = frozenset((ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS))
GONE = frozenset((ErrorCode.NONE, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_TOPIC_ID))
# Too few brokers are up at the moment.
TOO_FEW_BROKERS = frozenset((ErrorCode.INVALID_REPLICATION_FACTOR, ErrorCode.INVALID_REPLICA_ASSIGNMENT))
END_S = 240.0


class ExpectedRecords:
    """The records that a topic of the admin client must have.

    Attributes:
        is_kept: Retention deletes nothing.
        start: The records before this offset may have been deleted.
    """

    def __init__(self, acknowledged: dict[int, int], is_kept: bool) -> None:
        self.acknowledged = acknowledged
        self.is_kept = is_kept
        self.start = 0


def check_deletions(context: RunContext, changed: Sequence[Partition]) -> None:
    for each in changed:
        offset = context.deleted_upto.get(each.topic_id, 0)
        if not each.is_leader or each.log_start_offset >= offset or context.restored_backup:
            continue
        if each.leader_epoch == state_of(context.cluster, (each.topic, 0))["leader_epoch"]:
            raise InvariantViolation(
                f"broker {each.broker_id} leads {each} with deleted records before offset {offset}"
            )


class AdminClient(RetryingClient):
    """Creates and deletes its own topics, and reassigns all others, including the internal ones."""

    def __init__(self, context: RunContext) -> None:
        super().__init__(context)
        self._rng = random.Random(f"{context.seed} administrator")
        self._reassigned: dict[str, None] = {}
        self._created: dict[str, ExpectedRecords] = {}
        self._creations = Counter[str]()  # by topic name

    async def run(self, until: trio.Event) -> None:
        while not until.is_set():
            with trio.move_on_after(self._rng.uniform(0.5, 6)):
                await until.wait()
            name = self._rng.choice(NAMES)
            if self._rng.random() < 0.3:
                await self._reassign(
                    self._rng.sample(range(3), self._rng.choice((2, 3, 3))), [await self._other_topic()]
                )
            elif self._rng.random() < 0.2:
                await self._elect_preferred_leaders()
            elif name not in self._created:
                await self._create(name)
            elif self._rng.random() < 0.5:
                await self._delete_records(name)
            else:
                await self._delete(name)
                if self._rng.random() < 0.5:
                    await self._create(name)

    async def _request_controller(
        self, api: str, version: int, codes: Callable[[Any], set[int]], **fields: Any
    ) -> set[ErrorCode]:
        """Retry a request until the controller gives a final response, and return its error codes."""
        while True:
            for broker_id in range(3):
                known = await self.request(broker_id, "Metadata", 9, topics=[])
                if known is None or known.controller_id < 0:
                    continue
                response = await self.request(known.controller_id, api, version, timeout_ms=4_000, **fields)
                if response is not None:
                    found = {ErrorCode(each) for each in codes(response)}
                    if not any(
                        (each.retriable and each not in GONE) or each in TOO_FEW_BROKERS for each in found
                    ):
                        return found
            await trio.sleep(PAUSE_S)

    async def _create(self, name: str) -> None:
        is_kept = self._rng.random() < 0.6
        configs = [] if is_kept else [CreatableTopicConfig(name="retention.ms", value="1000")]
        wanted = CreatableTopic(name=name, num_partitions=1, replication_factor=3, configs=configs)
        found = await self._request_controller(
            "CreateTopics", 5, lambda response: {each.error_code for each in response.topics}, topics=[wanted]
        )
        if not found <= CREATED:
            raise InvariantViolation(f"creating {name} failed: {found}")
        self._log(f"created topic {name}")
        self._creations[name] += 1
        producer, enough = Producer(self._context, name, 0), trio.Event()
        self._created[name] = ExpectedRecords(producer.acknowledged, is_kept)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(producer.run, enough)
            await trio.sleep(self._rng.uniform(0.2, 4))
            enough.set()

    async def _delete(self, name: str) -> None:
        """Delete a topic by its ID, so that a delayed attempt cannot delete a later topic with the same name."""
        topic_id = None
        while topic_id is None:
            for broker_id in range(3):
                known = await self.request(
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
        found = await self._request_controller(
            "DeleteTopics",
            6,
            lambda response: {each.error_code for each in response.responses},
            topics=[DeleteTopicState(name=None, topic_id=topic_id)],
        )
        if not found <= GONE:
            raise InvariantViolation(f"deleting {name} failed: {found}")
        self._log(f"deleted topic {name}")
        self._created.pop(name, None)

    async def _delete_records(self, name: str) -> None:
        written = self._created[name]
        offset = self._rng.randint(written.start, len(written.acknowledged))
        partition = DeleteRecordsPartition(partition_index=0, offset=offset)
        written.start = offset
        topics = [DeleteRecordsTopic(name=name, partitions=[partition])]
        leader = await self._current_leader(name)
        topic_id = topic_id_of(self._cluster, name)
        response = await self.request(leader, "DeleteRecords", 2, topics=topics, timeout_ms=4_000)
        if response is not None and not response.topics[0].partitions[0].error_code:
            self._context.deleted_upto[topic_id] = offset
        self._log(f"deleted the records of {name} before offset {offset}: {response}")

    async def _current_leader(self, name: str) -> int:
        """Look the leader up again, because the topic may have been recreated with lower leader epochs."""
        self._epoch = -1
        self.forget_leader()
        while (found := await self.leader(name, 0)) is None:  # noqa: ASYNC110 - it sends requests
            await trio.sleep(PAUSE_S)
        return found

    async def _other_topic(self) -> str:
        """Return a random topic that this client did not create."""
        known = None
        while known is None or not known.topics:
            await trio.sleep(PAUSE_S)
            known = await self.request(self._rng.randrange(3), "Metadata", 9, topics=None)
        lasting = {each.name for each in known.topics if not each.name.startswith(BULK_PREFIX)}
        return self._rng.choice(sorted(lasting - {*NAMES, SINGLE_REPLICA_TOPIC, MOVING_TOPIC}))

    async def _reassign(self, replicas: list[int], topics: Iterable[str]) -> None:
        """Reassign all partitions of the topics to `replicas`."""
        rows = []
        for name in topics:
            self._reassigned[name] = None
            known = None
            while known is None or not known.topics[0].partitions:
                await trio.sleep(PAUSE_S)
                known = await self.request(
                    self._rng.randrange(3), "Metadata", 9, topics=[MetadataRequestTopic(name=name)]
                )
            indexes = [each.partition_index for each in known.topics[0].partitions]
            partitions = [ReassignablePartition(partition_index=each, replicas=replicas) for each in indexes]
            rows.append(ReassignableTopic(name=name, partitions=partitions))
        found = await self._request_controller(
            "AlterPartitionReassignments",
            0,
            lambda response: {
                response.error_code,
                *(row.error_code for each in response.responses for row in each.partitions),
            },
            topics=rows,
        )
        if found != {ErrorCode.NONE}:
            raise InvariantViolation(f"reassigning {rows} failed: {found}")
        self._log(f"reassigning {[each.name for each in rows]} to {replicas}")

    async def _elect_preferred_leaders(self) -> None:
        """Request a preferred leader election for all partitions, and ignore the result."""
        for broker_id in range(3):
            known = await self.request(broker_id, "Metadata", 9, topics=[])
            if known is not None and known.controller_id >= 0:
                await self.request(
                    known.controller_id,
                    "ElectLeaders",
                    2,
                    election_type=0,
                    topic_partitions=None,
                    timeout_ms=4_000,
                )
                return

    async def finish(self) -> None:
        """Check that the remaining topics have their records, and that the deleted ones have left no logs."""
        if self._reassigned:
            await self._reassign([0, 1, 2], [*self._reassigned])
        for name, written in self._created.items():
            if not written.is_kept:
                continue
            left: list[tuple[int, bytes]] = []
            kept = {
                number: offset for number, offset in written.acknowledged.items() if offset >= written.start
            }
            with trio.move_on_after(END_S):
                while len(left) < len(kept):
                    await self._current_leader(name)
                    left += await self.read(name, 0, left[-1][0] + 1 if left else written.start)
            check(History(f"{name}-0", kept, left=left))
        for name in set(NAMES) - self._created.keys():
            if any(name in broker.metadata.image.topics for broker in self._cluster.brokers.values()):
                # A delayed CreateTopics request has arrived, or the metadata was restored from a backup.
                self._log(f"the deleted topic {name} has reappeared")
                await self._delete(name)
        with trio.move_on_after(END_S):
            while self._leftover_logs():  # noqa: ASYNC110 - polls the brokers' state
                await trio.sleep(0.5)
        if left := self._leftover_logs():
            raise InvariantViolation(f"logs of deleted topics remain: {left}")

    def _leftover_logs(self) -> list[str]:
        """Return the log directories of deleted topics that should no longer exist."""
        return [
            f"{broker.id}: {name}"
            for broker in self._cluster.brokers.values()
            for each in broker.log_dirs.dirs
            for name, is_directory in broker.log_dirs.files.listdir(each.path)
            if is_directory and name.startswith("made-") and name.rpartition("-")[0] not in self._created
            if not (
                name.endswith(STRAY)
                and (self._context.restored_backup or self._creations[name[: len(NAMES[0])]] > 1)
            )
        ]
