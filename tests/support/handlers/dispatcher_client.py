"""A client of a dispatcher whose requests may wait."""

from __future__ import annotations

from typing import Any

import trio
import trio.testing

from pykbroker.api.dispatch import Dispatcher
from pykbroker.server.net.connection import DELAYED, ProtocolError
from tests.support.handlers.handler_client import (
    FakeConnection,
)
from tests.support.handlers.manual_poller import ManualPoller


class DispatcherClient(FakeConnection):
    """A connection to a dispatcher. `response` is None while a request waits."""

    closed = False

    def __init__(self, dispatcher: Dispatcher, nursery: trio.Nursery) -> None:
        super().__init__()
        self.poller = ManualPoller()
        self.dispatcher, self.spawn, self.response = dispatcher, nursery.start_soon, b""

    def close(self) -> None:
        self.closed = True
        self.dispatcher.closed(self, None)

    def send(self, frame: bytes) -> bytes:
        self.response = None
        try:
            answer = self.dispatcher.serve(self, frame, 0, len(frame))
        except ProtocolError as error:
            answer = [str(error).encode()]
        if isinstance(answer, list):
            self.complete(answer)
        elif answer is not DELAYED:
            self.spawn(self.await_response, answer)
        return self.response

    def complete(self, answer: Any) -> None:
        self.response = b"".join(map(bytes, answer))

    async def await_response(self, pending: Any) -> None:
        self.complete(await pending)
