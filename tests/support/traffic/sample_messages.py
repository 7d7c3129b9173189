"""Encode sample messages, and feed them to the tap's `Conversation` without sockets."""

from __future__ import annotations

from typing import Any

from pykbroker.tools.traffic.conversation import Conversation, Exchange, ExchangeListener, Peers, Timestamp
from pykbroker.tools.traffic.frames import MemoryBudget
from wire.framing import frame
from wire.headers import build_request_header, build_response_header

NOON_MS = 1_000_000_000_000


class ExchangeCollector(ExchangeListener):
    """Collect all completed exchanges, in order."""

    def __init__(self) -> None:
        self.exchanges: list[Exchange] = []

    def on_response(self, exchange: Exchange) -> None:
        self.exchanges.append(exchange)


class ConversationDriver(ExchangeCollector):
    """Feed a `Conversation`, and collect its exchanges and notices."""

    def __init__(self, budget: int = 1 << 20) -> None:
        super().__init__()
        self.notices: list[str] = []
        self.budget = MemoryBudget(budget)
        tap_address = lambda host, port: ("tap", port + 1)  # noqa: E731
        peers = Peers(1, "client:1", "broker:2")
        self.conversation = Conversation(peers, self, self.notices.append, self.budget, tap_address)

    def feed_request(self, data: bytes, ms: int = 0) -> None:
        self.conversation.feed_requests(data, Timestamp(NOON_MS + ms, ms * 1_000_000))

    def feed_response(self, data: bytes, ms: int = 0) -> bytes:
        return self.conversation.feed_responses(data, Timestamp(NOON_MS + ms, ms * 1_000_000))


def request(message: Any, version: int, correlation_id: int, client_id: str = "me", **fields: Any) -> bytes:
    head = build_request_header(message.key, version, correlation_id, client_id)
    return frame([head, *map(bytes, message.build(version, message(**fields)))])


def response(message: Any, version: int, correlation_id: int, **fields: Any) -> bytes:
    head = build_response_header(message.key, version, correlation_id)
    return frame([head, *map(bytes, message.build(version, message(**fields)))])


def exchange(request_bytes: bytes, response_bytes: bytes) -> Exchange:
    driver = ConversationDriver()
    driver.feed_request(request_bytes)
    driver.feed_response(response_bytes, 2)
    return driver.exchanges[0]
