"""Disconnect admin clients that are waiting for a former controller.

A librdkafka admin client looks up the controller once, when it connects. If that broker is hung or dead, or if there
was no controller, the client waits for its own timeout of a minute, even though a new controller has long been elected. It
looks again only after a reconnect. So the broker closes a connection if its last request was a Metadata request without
topics and the controller has changed since. Nothing is lost: no request is in progress, and all clients reconnect.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

import trio

from pykbroker.core.cluster.image import NO_CONTROLLER
from pykbroker.server.net.connection import Connection

CHECK_INTERVAL_S = 1.0


class ReportedController(NamedTuple):
    """The controller ID that a Metadata response reported, and that request's correlation ID."""

    correlation_id: int
    controller_id: int


class WaitingAdminClients:
    """Track the connections that were last sent a controller ID. `controller_id` returns the ID that clients get now."""

    def __init__(self, controller_id: Callable[[], int]) -> None:
        self._controller_id = controller_id
        self._reported: dict[Connection, ReportedController] = {}
        self._has_clients = trio.Event()  # set when a client is added
        self._token = trio.lowlevel.current_trio_token()

    def record(self, client: Connection, correlation_id: int, controller_id: int) -> None:
        """Record the controller ID sent in response to a Metadata request without topics. Worker threads may call this."""
        self._reported[client] = ReportedController(correlation_id, controller_id)
        if trio.lowlevel.in_trio_run():
            self._has_clients.set()
        else:
            self._token.run_sync_soon(lambda: self._has_clients.set())

    async def run(self) -> None:
        """Close the connections whose controller ID is outdated, until cancelled."""
        while True:
            if not self._reported:
                self._has_clients = trio.Event()
                await self._has_clients.wait()
            await trio.sleep(CHECK_INTERVAL_S)
            current_id = self._controller_id()
            for client, reported in list(self._reported.items()):
                if (
                    client.closed
                    or client.waiting
                    or client.context.correlation_id != reported.correlation_id
                ):
                    del self._reported[client]
                elif current_id not in (reported.controller_id, NO_CONTROLLER):
                    del self._reported[client]
                    client.close()
