"""Keeps a broker out of another metadata store that has taken over the address of its own.

While the lookups of a name fail, connections use its last address (base/machine/resolver.py). A broker would take an empty
store there for its own after a loss, and rebuild its metadata in it. So such an address must have this cluster's ID. An
address that a lookup confirms is not checked, because a store that has really lost its data has no ID either.
"""

from __future__ import annotations

from contextlib import suppress

import trio

from pykbroker.base.machine.resolver import Resolver
from pykbroker.core.cluster import znodes
from zk.client import ClientStore
from zk.client_session import CLOSED_BY_SERVER, Connect
from zk.errors import ZkError

SESSION_TIMEOUT_MS = 5_000


class CheckedConnector:
    """Opens connections to the servers of a metadata store.

    Attributes:
        cluster_id: The ID that the store must have, or None while the broker has never joined a cluster.
    """

    def __init__(self, connect: Connect, resolver: Resolver, servers: str) -> None:
        self.cluster_id: str | None = None
        self._connect = connect
        self._resolver = resolver
        self._servers = servers

    async def connect(self, host: str, port: int) -> trio.abc.Stream:
        """Open a connection, or raise OSError. The caller sets the deadline."""
        # A lookup may succeed or fail while the connection to the last address is being opened.
        was_unconfirmed = self._resolver.uses_unconfirmed_address(host)
        stream = await self._connect(host, port)
        is_confirmed = not (was_unconfirmed or self._resolver.uses_unconfirmed_address(host))
        if is_confirmed or self.cluster_id is None:
            return stream
        if await self._read_cluster_id(stream) != self.cluster_id:
            raise OSError(
                f"the lookup of {host} failed, and the store at its last address lacks the cluster ID {self.cluster_id}"
            )
        return await self._connect(host, port)

    async def _read_cluster_id(self, stream: trio.abc.Stream) -> str | None:
        """Return the store's cluster ID if it has a readable one, and close the stream. Raise OSError if that breaks."""
        unused = [stream]
        attempt = trio.CancelScope()

        async def connect_once(host: str, port: int) -> trio.abc.Stream:
            # A retry would keep the caller from trying the other servers.
            if not unused:
                attempt.cancel()
                await trio.sleep_forever()
            return unused.pop()

        client = ClientStore(
            self._servers, timeout_ms=SESSION_TIMEOUT_MS, random_bytes=bytes, connect=connect_once
        )
        try:
            with attempt, suppress(ZkError, znodes.MalformedZnode):
                async with client.running():
                    data, _ = await client.get(znodes.CLUSTER_ID)
                    return znodes.parse_cluster_id(data)
        finally:
            await trio.aclose_forcefully(stream)
        if attempt.cancel_called:
            raise OSError(CLOSED_BY_SERVER)
        return None
