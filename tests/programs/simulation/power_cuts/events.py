"""The events after which a history cuts the power. Each makes another replica responsible for the committed records.

An event returns as soon as it has taken effect on the main topic. It may leave brokers down and links blocked. It gives up
after a while, because its requests can fail.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any

import trio

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.core.cluster.image import PartitionImage
from tests.programs.simulation.retrying_client import CONNECTION_ERRORS
from tests.programs.simulation.run_context import TOPIC, RunContext
from tests.support.world.voters import VotingCluster
from wire.messages.alter_partition_reassignments import ReassignablePartition, ReassignableTopic
from wire.messages.alter_replica_log_dirs import AlterReplicaLogDir, AlterReplicaLogDirTopic
from wire.messages.elect_leaders import TopicPartitions

TIMEOUT_S = 20.0
POLL_S = 0.02
PAUSES_S = (0.0, 0.05, 0.3, 1.5)


class Events:
    def __init__(self, context: RunContext, rng: random.Random) -> None:
        self._context = context
        self._cluster = context.cluster
        self._log = context.log
        self._rng = rng

    async def kill(self) -> None:
        """Restart a broker. Its records are still only in the page cache when the next process opens them."""
        broker_id = self._leader()
        self._log(f"--- killing broker {broker_id}")
        self._cluster.kill(broker_id)
        await self._cluster.start(broker_id)

    async def nothing(self) -> None:
        """Let the power cut meet the clients' usual work."""

    async def shrink_to_one(self) -> None:
        """Take all brokers but one down, one after the other, and wait until they have left the ISR."""
        cluster = self._cluster
        last = self._rng.choice(self._state().replicas)
        for other in cluster.others(last):
            await self._take_down(other)
            await self._wait_until(lambda: {*self._state().isr} <= cluster.brokers.keys())

    async def fail_over(self) -> None:
        """Take successive leaders down. Blocked links leave the replicas with different uncommitted records."""
        cluster = self._cluster
        # A quorum needs two of its three voters.
        max_down = 1 if isinstance(cluster, VotingCluster) else max(len(self._state().replicas) - 1, 1)
        down: list[int] = []
        for _ in range(self._rng.randint(1, 4)):
            cluster.heal()
            if len(down) == max_down:
                await cluster.start(down.pop(self._rng.randrange(max_down)))
                await self._pause()
            leader = self._leader()
            if leader not in cluster.brokers:
                return
            if max_down > 1:
                await self._block_followers(leader)
            await self._take_down(leader)
            down.append(leader)
            await self._wait_until(lambda: self._leader() in cluster.brokers)

    async def elect(self) -> None:
        """Give every partition another preferred replica, and elect it."""
        states = self._states()
        await self._reassign({key: [*each.replicas[1:], each.replicas[0]] for key, each in states.items()})
        await self._elect_preferred()

    async def reassign(self) -> None:
        """Move every partition to random brokers, and wait until the former replicas are removed."""
        brokers = sorted(self._cluster.brokers)
        targets = {
            key: self._rng.sample(brokers, self._rng.randint(1, len(brokers) - 1)) for key in self._states()
        }
        await self._reassign(targets)
        await self._wait_until(lambda: {*self._state().replicas} == {*targets[TOPIC, 0]})

    async def cancel_reassignment(self) -> None:
        """Let an added replica lead and commit, while another cannot catch up. Then cancel the reassignment."""
        cluster = self._cluster
        stuck = self._rng.choice(cluster.others(cluster.controller))
        added, *original = self._rng.sample(cluster.others(stuck), len(cluster.brokers) - 1)
        await self._reassign(dict.fromkeys(self._states(), original))
        await self._wait_until(
            lambda: all({*each.replicas} == {*original} for each in self._states().values())
        )

        cluster.pause(stuck)
        await self._reassign(dict.fromkeys(self._states(), (added, stuck)))
        await self._wait_until(lambda: added in self._state().isr)
        await self._elect_preferred()
        await self._pause()

        await self._reassign(dict.fromkeys(self._states()))
        await self._wait_until(lambda: added not in self._state().replicas)

    async def move_logs(self) -> None:
        """Move the logs of the main topic's leader to its other log directory, before or after an election."""
        cluster = self._cluster
        broker_id = self._leader()
        if len(cluster.brokers) > 1 and self._rng.random() < 0.5:
            await self.elect()
        replicas = cluster.brokers[broker_id].replicas
        replica = replicas.partition(TOPIC, 0)
        log = replica.log
        path = next(each for each in cluster.paths.log_dirs if not log.path.startswith(f"{each}/"))
        topics = [AlterReplicaLogDirTopic(name=each.topic, partitions=[each.index]) for each in replicas]
        self._log(f"--- moving the logs of broker {broker_id} to {path}")
        await self._request(
            broker_id, "AlterReplicaLogDirs", dirs=[AlterReplicaLogDir(path=path, topics=topics)]
        )
        await self._wait_until(lambda: replica.log is not log)

    async def _take_down(self, broker_id: int) -> None:
        way = self._rng.choice(("stop", "kill", "kill", "power cut"))
        self._log(f"--- {way}: broker {broker_id}")
        if way == "stop":
            await self._cluster.stop(broker_id)
        else:
            self._cluster.kill(broker_id, self._rng if way == "power cut" else None)
        self._context.pace.speed_up()

    async def _block_followers(self, leader: int) -> None:
        for follower in self._cluster.others(leader):
            if self._rng.random() < 0.4:
                self._log(f"--- blocking the link between the brokers {leader} and {follower}")
                self._cluster.block_link(leader, follower)
        await self._pause()

    async def _reassign(self, targets: Mapping[TopicPartition, Sequence[int] | None]) -> None:
        """Start reassignments. The target None cancels one."""
        self._log(f"--- reassigning {targets}")
        topics: dict[str, list[ReassignablePartition]] = {}
        for (topic, index), target in targets.items():
            replicas = None if target is None else list(target)
            topics.setdefault(topic, []).append(
                ReassignablePartition(partition_index=index, replicas=replicas)
            )
        await self._request(
            self._cluster.controller,
            "AlterPartitionReassignments",
            topics=[ReassignableTopic(name=name, partitions=rows) for name, rows in topics.items()],
            timeout_ms=10_000,
        )

    async def _elect_preferred(self) -> None:
        self._log("--- electing the preferred replicas")
        rows = [TopicPartitions(topic=topic, partitions=[index]) for topic, index in self._states()]
        await self._request(self._cluster.controller, "ElectLeaders", election_type=0, topic_partitions=rows)

    async def _request(self, broker_id: int, api: str, **fields: Any) -> None:
        self._context.pace.speed_up()
        if broker_id in self._cluster.brokers:
            with suppress(*CONNECTION_ERRORS), trio.move_on_after(TIMEOUT_S):
                await self._cluster.request(broker_id, api, **fields)

    async def _wait_until(self, condition: Callable[[], bool]) -> None:
        with suppress(trio.TooSlowError):
            await self._cluster.wait_until(condition, TIMEOUT_S, POLL_S)

    async def _pause(self) -> None:
        self._context.pace.speed_up()
        await trio.sleep(self._rng.choice(PAUSES_S))

    def _leader(self) -> int:
        return self._state().leader

    def _state(self) -> PartitionImage:
        return self._states()[TOPIC, 0]

    def _states(self) -> dict[TopicPartition, PartitionImage]:
        """Return each partition as the broker with its latest state knows it."""
        states: dict[TopicPartition, PartitionImage] = {}
        for broker in self._cluster.brokers.values():
            for topic in broker.metadata.image.topics.values():
                for each in topic.partitions:
                    key = topic.name, each.index
                    if key not in states or states[key].partition_epoch < each.partition_epoch:
                        states[key] = each
        return states
