"""Reading the broker registrations in /brokers/ids.

If a known registration becomes unreadable, the broker keeps its last known state. Its owner rewrites it, so that
brokers which never saw the original can read it too.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from pykbroker.base.machine.clock import Clock
from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.broker_znodes import format_broker, parse_broker
from pykbroker.core.cluster.image import EMPTY_MAP, BrokerImage
from pykbroker.server.cluster.pipelined import map_concurrently
from pykbroker.server.cluster.unreadable_znodes import UnreadableZnodes
from zk.data import WatchEvent
from zk.errors import BadVersion, NoNode
from zk.store import Store


class RegisteredBrokers:
    """One broker's reader of the registrations.

    Args:
        with_awaited: Adds the brokers that count as present without being registered
            (server/controller/absent_brokers.py).
    """

    def __init__(
        self,
        broker_id: int,
        store: Store,
        clock: Clock,
        unreadable: UnreadableZnodes,
        with_awaited: Callable[[Mapping[int, BrokerImage]], dict[int, BrokerImage]],
    ) -> None:
        self._broker_id = broker_id
        self._store = store
        self._clock = clock
        self._unreadable = unreadable
        self._with_awaited = with_awaited

    async def read(
        self,
        known: Mapping[int, BrokerImage] = EMPTY_MAP,
        watch: Callable[[WatchEvent], object] | None = None,
    ) -> dict[int, BrokerImage]:
        """Return all live brokers.

        Args:
            known: The previous result.
            watch: Called when the set of brokers or a registration changes.
        """
        names, _ = await self._store.children(znodes.BROKER_IDS, watch)

        async def read(name: str) -> BrokerImage | None:
            try:
                return await self._broker(znodes.parse_broker_id(name), known, watch)
            except znodes.MalformedZnode as error:
                self._unreadable.report(
                    error, "ignoring this registration; delete it if it is not a broker's"
                )
                return None

        brokers = [each for each in await map_concurrently(names, read) if each is not None]
        return self._with_awaited({each.id: each for each in brokers})

    async def _broker(
        self,
        broker_id: int,
        known: Mapping[int, BrokerImage],
        watch: Callable[[WatchEvent], object] | None,
    ) -> BrokerImage | None:
        """Read one registration. Return None if it is gone or not yet fully written."""
        path = znodes.broker_path(broker_id)
        try:
            data, stat = await self._store.get(path, watch)
        except NoNode:
            return None
        before = known.get(broker_id)
        if before is None or before.epoch != stat.czxid:
            return None if data is None else parse_broker(broker_id, data, stat.czxid)
        try:
            return parse_broker(broker_id, data, stat.czxid)
        except znodes.MalformedZnode as error:
            self._unreadable.report(error, "keeping the previous registration until its broker rewrites it")
        if broker_id == self._broker_id:
            await self._rewrite(before, stat.version)
        return before

    async def _rewrite(self, broker: BrokerImage, version: int) -> None:
        data = format_broker(broker, self._clock.now_ms())
        try:
            await self._store.set(znodes.broker_path(broker.id), data, version)
        except (NoNode, BadVersion):
            return  # Another client has already changed it.
