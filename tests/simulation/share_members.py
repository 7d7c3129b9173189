"""Share group members. Every record must be delivered, and no accepted record may be delivered again.

Each member opens one share session after another. Members release some records, disconnect without acknowledging
others, and sometimes hold a record for about as long as its lock lasts. If the response to an acknowledgement is lost,
either outcome is allowed.
"""

from __future__ import annotations

import random
from collections import Counter
from typing import Any

import trio

from pykbroker.testing.client import Client
from tests.simulation.clients import Producer
from tests.simulation.retrying_client import LOST, PAUSE_S, REQUEST_S, Patient
from tests.simulation.run_context import Scene, Surprise
from wire.errors import ErrorCode
from wire.messages.incremental_alter_configs import AlterableConfig, AlterConfigsResource
from wire.messages.share_acknowledge import AcknowledgementBatch, AcknowledgePartition, AcknowledgeTopic
from wire.messages.share_fetch import FetchPartition, FetchTopic

GROUP, MEMBERS = "sharers", ("member 1", "member 2", "member 3")
GROUP_RESOURCE = 32
ACCEPT, RELEASE = 1, 2
GIVEN_BACK, FORGOTTEN, SLOW = 0.05, 0.05, 0.15  # how often
HELD_S = 2.0  # a record, by one member
MOST_ROUNDS = 3  # of a session
FEW, MANY = 5, 100  # records at once
LAST_SESSIONS = 3  # in each the leader hears from the coordinator anew what the group has accepted
SETTINGS = {
    "share.auto.offset.reset": "earliest",
    "share.delivery.count.limit": "10",
    "share.record.lock.duration.ms": f"{HELD_S * 1000:.0f}",
}
END_S = 240.0


class Said:
    """Of offsets, by all members. accepted: it counts. perhaps: how often the answer was lost, or is under way."""

    def __init__(self) -> None:
        self.accepted: set[int] = set()
        self.perhaps: Counter[int] = Counter()


class Sharing:
    """A group that reads what one producer writes."""

    def __init__(self, scene: Scene, producer: Producer) -> None:
        self._producer = producer
        self._said = Said()
        self._members = [Sharer(scene, producer, name, self._said) for name in MEMBERS]

    async def run(self, until: trio.Event) -> None:
        async with trio.open_nursery() as nursery:
            for member in self._members:
                nursery.start_soon(member.run, until)

    async def finish(self) -> None:
        """Everything has come, and nothing more does. Raises: Surprise."""
        end, sessions = len(self._producer.acknowledged), 0
        with trio.move_on_after(END_S):
            while sessions < LAST_SESSIONS or self._missing(end):
                await self._members[0].share(MANY)
                await trio.sleep(PAUSE_S)
                sessions += 1
        if missing := self._missing(end):
            place = f"{self._producer.topic}-{self._producer.index}"
            raise Surprise(f"{place}: offsets {missing} were never delivered to the share group")

    def _missing(self, end: int) -> list[int]:
        said = self._said
        return [each for each in range(end) if each not in said.accepted and not said.perhaps[each]]


class Sharer(Patient):
    """One member."""

    def __init__(self, scene: Scene, producer: Producer, name: str, said: Said) -> None:
        super().__init__(scene)
        self._name, self._said = name, said
        self._rng = random.Random(f"{scene.seed} {name}")
        self._topic, self._index = producer.topic, producer.index
        self._topic_id = self._cluster.brokers[0].metadata.image.topics[self._topic].topic_id
        self._session_epoch = 0  # of the next request in this session

    async def run(self, until: trio.Event) -> None:
        await self._join()
        while not until.is_set():
            await self.share(self._rng.choice((FEW, MANY)))
            await self._pace.rest(2)

    async def _join(self) -> None:
        """The group begins with the topic when it has a member."""
        configs = [AlterableConfig(name=name, value=value) for name, value in SETTINGS.items()]
        resource = AlterConfigsResource(resource_type=GROUP_RESOURCE, resource_name=GROUP, configs=configs)
        while True:
            for broker_id in range(3):
                answer = await self.ask(broker_id, "IncrementalAlterConfigs", 1, resources=[resource])
                if answer is None or answer.responses[0].error_code:
                    continue
                found = await self.ask(broker_id, "FindCoordinator", 6, coordinator_keys=[GROUP])
                if found is None or found.coordinators[0].error_code:
                    continue
                answer = await self.ask(
                    found.coordinators[0].node_id,
                    "ShareGroupHeartbeat",
                    1,
                    group_id=GROUP,
                    member_id=self._name,
                    member_epoch=0,
                    subscribed_topic_names=[self._topic],
                )
                if answer is not None and not answer.error_code and answer.assignment.topic_partitions:
                    return
            await trio.sleep(PAUSE_S)

    async def share(self, most: int) -> None:
        """One session, in which so many records come at once. Raises: Surprise."""
        self.forget_leader()
        leader = await self.leader(self._topic, self._index)
        if leader is None:
            return
        self._session_epoch = 0
        with trio.move_on_after(REQUEST_S) as patience:
            try:
                async with await Client.connect(self._cluster.network, f"b{leader}", 9092) as client:
                    for _ in range(self._rng.randint(1, MOST_ROUNDS)):
                        offsets = await self._fetch(client, most)
                        if not offsets:
                            return
                        if self._rng.random() < SLOW:
                            patience.deadline += HELD_S
                            await trio.sleep(HELD_S * self._rng.uniform(0.7, 1.05))
                        if self._rng.random() >= FORGOTTEN:
                            await self._acknowledge(client, offsets)
                        patience.deadline = trio.current_time() + REQUEST_S
            except LOST:
                pass

    async def _ask(self, client: Client, api: str, **fields: Any) -> Any:
        who = {"group_id": GROUP, "member_id": self._name, "share_session_epoch": self._session_epoch}
        self._session_epoch += 1
        return await client.ask(api, 1, **who, **fields)

    async def _fetch(self, client: Client, most: int) -> list[int]:
        """Raises: Surprise."""
        partitions = [FetchPartition(partition_index=self._index)]
        wanted = [] if self._session_epoch else [FetchTopic(topic_id=self._topic_id, partitions=partitions)]
        limits = {"max_wait_ms": 100, "min_bytes": 1, "max_records": most, "batch_size": most}
        before = frozenset(self._said.accepted)
        answer = await self._ask(client, "ShareFetch", topics=wanted, **limits)
        offsets = [
            offset
            for topic in answer.responses
            for partition in topic.partitions
            for row in partition.acquired_records
            for offset in range(row.first_offset, row.last_offset + 1)
        ]
        if again := before.intersection(offsets):
            raise Surprise(f"{self._topic}-{self._index}: accepted offsets {sorted(again)} were redelivered")
        return offsets

    async def _acknowledge(self, client: Client, offsets: list[int]) -> None:
        types = [RELEASE if self._rng.random() < GIVEN_BACK else ACCEPT for _ in offsets]
        batches = [
            AcknowledgementBatch(first_offset=offset, last_offset=offset, acknowledge_types=[kind])
            for offset, kind in zip(offsets, types, strict=True)
        ]
        partition = AcknowledgePartition(partition_index=self._index, acknowledgement_batches=batches)
        topics = [AcknowledgeTopic(topic_id=self._topic_id, partitions=[partition])]
        accepted = [offset for offset, kind in zip(offsets, types, strict=True) if kind == ACCEPT]
        self._said.perhaps.update(accepted)
        answer = await self._ask(client, "ShareAcknowledge", topics=topics)
        code = answer.error_code or answer.responses[0].partitions[0].error_code
        if not code:
            self._said.accepted.update(accepted)
        if code in (ErrorCode.NONE, ErrorCode.INVALID_RECORD_STATE):  # the latter: somebody else has them
            self._said.perhaps.subtract(accepted)
