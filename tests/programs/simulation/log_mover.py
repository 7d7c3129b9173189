"""An operator that keeps moving logs between each broker's two log directories, undoes moves, and changes settings.

It has no checks of its own. The other clients and the durability checks notice if a move loses or changes a record.
"""

from __future__ import annotations

import random

import trio

from tests.programs.simulation.retrying_client import RetryingClient
from tests.programs.simulation.run_context import BROKERS, TOPIC, RunContext
from wire.messages.alter_replica_log_dirs import AlterReplicaLogDir, AlterReplicaLogDirTopic
from wire.messages.incremental_alter_configs import AlterableConfig, AlterConfigsResource

TOPIC_RESOURCE, BROKER_RESOURCE = 2, 4
RATES = ("2000", "20000", "1000000")  # bytes per second
TOPIC_SETTINGS = {
    "leader.replication.throttled.replicas": ("*", "0:1", ""),
    "follower.replication.throttled.replicas": ("*", "0:2", ""),
    "index.interval.bytes": ("1", "4096"),
    "segment.ms": ("2000", "604800000"),
}
BROKER_SETTINGS = {
    "replica.alter.log.dirs.io.max.bytes.per.second": RATES,
    "leader.replication.throttled.rate": RATES,
    "follower.replication.throttled.rate": RATES,
}
MAX_PAUSE_S = 3.0
MOVES_ALL = 0.5  # a probability
UNDOES = 0.5  # a probability
MAX_UNDO_DELAY_S = 1.0


class LogMover(RetryingClient):
    """Sends its requests to random brokers, and ignores the responses."""

    def __init__(self, context: RunContext) -> None:
        super().__init__(context)
        self._rng = random.Random(f"{context.seed} log mover")

    async def run(self, until: trio.Event) -> None:
        while not until.is_set():
            broker_id = self._rng.choice(BROKERS)
            await (self._move if self._rng.random() < 0.8 else self._configure)(broker_id)
            await self._pace.rest(4)
            await trio.sleep(self._rng.choice((0, self._rng.uniform(0, MAX_PAUSE_S))))

    async def _move(self, broker_id: int) -> None:
        """Request a move of the main topic's log or of all logs, which may cancel a move in progress."""
        broker = self._cluster.brokers.get(broker_id)
        names = [*broker.metadata.image.topics] if broker and self._rng.random() < MOVES_ALL else [TOPIC]
        topics = [AlterReplicaLogDirTopic(name=name, partitions=[0]) for name in names]
        path, other_path = self._rng.sample(self._cluster.paths.log_dirs, 2)
        await self._request_move(broker_id, AlterReplicaLogDir(path=path, topics=topics))
        if self._rng.random() < UNDOES:
            await trio.sleep(self._rng.uniform(0, MAX_UNDO_DELAY_S))
            await self._request_move(broker_id, AlterReplicaLogDir(path=other_path, topics=topics))

    async def _request_move(self, broker_id: int, destination: AlterReplicaLogDir) -> None:
        await self.request(broker_id, "AlterReplicaLogDirs", 2, dirs=[destination])
        await self.request(broker_id, "DescribeLogDirs", 4, topics=None)

    async def _configure(self, broker_id: int) -> None:
        resources = [
            AlterConfigsResource(
                resource_type=kind,
                resource_name=name,
                configs=[
                    AlterableConfig(name=key, value=self._rng.choice(values))
                    for key, values in choices.items()
                ],
            )
            for kind, name, choices in (
                (TOPIC_RESOURCE, TOPIC, TOPIC_SETTINGS),
                (BROKER_RESOURCE, str(broker_id), BROKER_SETTINGS),
            )
        ]
        await self.request(broker_id, "IncrementalAlterConfigs", 1, resources=resources)

    async def finish(self) -> None:
        """Do nothing."""
