"""The state that all fetches of a broker share."""

from __future__ import annotations

from pykbroker.config.broker import BrokerConfig
from pykbroker.core.fetch_sessions import FetchSessions
from pykbroker.machine.clock import Clock
from pykbroker.server.partitions.fetch_waiters import Awakening


class Fetches:
    """The fetch session cache, the wakeup queue and `fetch.max.bytes`. Kafka counterpart: FetchManager."""

    def __init__(self, config: BrokerConfig, clock: Clock) -> None:
        self.sessions = FetchSessions(
            config.integer("max.incremental.fetch.session.cache.slots"),
            lambda: int.from_bytes(clock.random_bytes(4), "big"),
        )
        self.awakening = Awakening()
        self.max_bytes = config.integer("fetch.max.bytes")

    def reconfigure(self, config: BrokerConfig) -> None:
        self.max_bytes = config.integer("fetch.max.bytes")
