"""The preferred election that ends a reassignment. Without it, a leader that keeps its replica also keeps leading."""

from __future__ import annotations

from collections.abc import Iterable

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.text.words import pluralize
from pykbroker.tools.client import reassignment_requests
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.retries import RETRY_TIMEOUT_MS
from pykbroker.tools.reassignment.delays import Delays, StatusLine
from pykbroker.tools.reassignment.snapshot import read_partitions

BATCH_SIZE = 50


class PreferredElection:
    """Elects the preferred leaders of partitions, in batches.

    It waits for a preferred leader that is down. One that runs gets `RETRY_TIMEOUT_MS` to catch up, because a
    replica that stays out of sync must not block a reassignment that is otherwise complete.

    Attributes:
        pending: The partitions that do not have their preferred leader yet.
    """

    def __init__(self, cluster: Cluster, partitions: Iterable[TopicPartition], line: StatusLine) -> None:
        self._cluster = cluster
        self.pending = list(partitions)
        self._line = line
        self._delays = Delays(line.notice)
        self._clock = SystemClock()
        self._deadline_ms = self._clock.monotonic_ms() + RETRY_TIMEOUT_MS

    def step(self) -> bool:
        """Elect those that are in sync, and return whether the election is over."""
        states = read_partitions(self._cluster, {topic for topic, _ in self.pending})
        now_ms = self._clock.monotonic_ms()
        causes = {}
        electable = []
        is_waiting_for_broker = False
        for partition in self.pending:
            state = states.get(partition)
            if state is None or state.leader == state.replicas[0]:
                continue
            preferred = state.replicas[0]
            if preferred not in self._cluster.nodes():
                causes[partition] = f"the preferred leader, broker {preferred}, is down"
                is_waiting_for_broker = True
            elif preferred not in state.in_sync:
                causes[partition] = f"the preferred leader, broker {preferred}, is not in sync"
            else:
                causes[partition] = f"the controller does not elect the preferred leader, broker {preferred}"
                electable.append(partition)
        self._delays.update(causes, now_ms)

        if is_waiting_for_broker or len(causes) < len(self.pending):
            self._deadline_ms = now_ms + RETRY_TIMEOUT_MS
        self.pending = list(causes)
        if self.pending and now_ms >= self._deadline_ms:
            return True

        for first in range(0, len(electable), BATCH_SIZE):
            self._line.update(
                f"Electing the preferred leaders of {pluralize(len(electable) - first, 'partition')}"
            )
            reassignment_requests.elect_preferred_leaders(
                self._cluster, electable[first : first + BATCH_SIZE]
            )
        return not self.pending
