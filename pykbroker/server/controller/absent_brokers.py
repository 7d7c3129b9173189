"""A grace period for brokers whose registrations have expired during a ZooKeeper outage.

If ZooKeeper is unreachable for longer than the session timeout, the sessions of all brokers expire, and each broker
registers again when it reconnects. The first one would find itself alone: clients would see one broker, and a
controller would elect it for every partition. So a broker that has itself lost ZooKeeper keeps counting the brokers
that it knew, until they return or one more session timeout has passed. A broker that has really died would not be
noticed any sooner.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

import trio

from pykbroker.core.cluster.image import BrokerImage
from zk.data import KeeperState
from zk.store import Store

FOREVER = float("inf")


class AbsentBrokers:
    """The brokers that one broker still waits for. `known` returns the brokers in its image.

    Attributes:
        until: The end of the grace period on Trio's clock, or infinity.
    """

    def __init__(self, store: Store, known: Callable[[], Mapping[int, BrokerImage]]) -> None:
        self._store = store
        self._known = known
        self._awaited: dict[int, BrokerImage] = {}
        self._disconnected_at = FOREVER
        self._has_expired = False
        self.until = FOREVER
        store.listen(self._state_changed)

    def _state_changed(self, state: KeeperState) -> None:
        now = trio.current_time()
        if state is KeeperState.DISCONNECTED:
            self._disconnected_at = now
        elif state is KeeperState.EXPIRED:
            self._await_all(FOREVER)
            self._has_expired = True
        elif state is KeeperState.SYNC_CONNECTED:
            session_s = self._store.lives_until - now
            # Other brokers may have been disconnected for longer.
            if self._has_expired or now - self._disconnected_at > session_s / 2:
                self._await_all(self._store.lives_until)
            self._disconnected_at = FOREVER
            self._has_expired = False

    def _await_all(self, until: float) -> None:
        self._awaited = dict(self._known())
        self.until = until

    def with_awaited(self, registered: Mapping[int, BrokerImage]) -> dict[int, BrokerImage]:
        """Return the registered brokers plus those that are still in their grace period."""
        if trio.current_time() >= self.until:
            self._awaited.clear()
        for broker_id, broker in registered.items():
            if broker_id in self._awaited and self._awaited[broker_id].epoch != broker.epoch:
                del self._awaited[broker_id]  # It has returned, so its next absence counts.
        if not self._awaited:
            self.until = FOREVER
        return dict(sorted({**self._awaited, **registered}.items()))
