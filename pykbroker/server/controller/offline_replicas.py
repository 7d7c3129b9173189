"""The controller's handling of replicas whose disk has failed or is full.

The broker announces the failure with a znode below /log_dir_event_notification. The controller sends it LeaderAndIsr
for all of its replicas, and it responds with KAFKA_STORAGE_ERROR for each one that it cannot write. That error counts
in any LeaderAndIsr response, because a new broker or a new topic can have it too. As in a controlled shutdown, the
replica leaves the ISR if another one is in sync. It rejoins by fetching, like any follower.

Kafka counterparts: LogDirEventNotificationHandler, KafkaController.processLeaderAndIsrResponseReceived.
"""

from __future__ import annotations

from collections.abc import Callable, Collection

import trio

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster import znodes
from pykbroker.errors import ApiError
from pykbroker.server.cluster.watches import consume_children
from pykbroker.server.controller.partition_state_machine import PartitionStateMachine
from zk.store import Store

logger = get_logger(__name__)

RETRY_S = 0.5


class OfflineReplicas:
    """Removes offline replicas from their ISRs while this broker is the controller.

    Args:
        local_offline: Returns this broker's own offline replicas.
        resend: Sends LeaderAndIsr for all replicas to another broker.
    """

    def __init__(
        self,
        store: Store,
        broker_id: int,
        state_machine: PartitionStateMachine,
        local_offline: Callable[[], Collection[TopicPartition]],
        resend: Callable[[int], object],
    ) -> None:
        self._store = store
        self._broker_id = broker_id
        self._state_machine = state_machine
        self._local_offline = local_offline
        self._resend = resend
        self._offline: dict[int, set[TopicPartition]] = {}  # The reports that are not handled yet, by broker.
        self._has_reports = trio.Event()

    def report(self, broker_id: int, keys: Collection[TopicPartition]) -> None:
        """Record that a broker cannot write these partitions."""
        if keys:
            self._offline.setdefault(broker_id, set()).update(keys)
            self._has_reports.set()

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            self.report(self._broker_id, self._local_offline())
            nursery.start_soon(
                consume_children, self._store, znodes.LOG_DIR_EVENTS, self._handle_notification
            )
            while True:
                await self._has_reports.wait()
                self._has_reports = trio.Event()
                while self._offline:
                    broker_id, keys = self._offline.popitem()
                    try:
                        await self._state_machine.remove_offline_replicas(broker_id, keys)
                    except ApiError as error:
                        logger.warning("Cannot remove offline replicas from their ISRs; retrying: %s", error)
                        self._offline.setdefault(broker_id, set()).update(keys)
                        await trio.sleep(RETRY_S)

    async def _handle_notification(self, path: str, data: bytes | None) -> None:
        broker_id = znodes.parse_log_dir_event(path, data)
        if broker_id == self._broker_id:
            self.report(broker_id, self._local_offline())
        else:
            self._resend(broker_id)
