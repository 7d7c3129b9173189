"""The state that all fetches of a broker share."""

from __future__ import annotations

from pykbroker.config.broker import BrokerConfig
from pykbroker.core.fetch_sessions import FetchSessionCache
from pykbroker.machine.clock import Clock
from pykbroker.server.partitions.waiters import FetchWakeupQueue


class FetchManager:
    """The fetch session cache, the wakeup queue and `fetch.max.bytes`. Kafka counterpart: FetchManager."""

    def __init__(self, config: BrokerConfig, clock: Clock) -> None:
        self.sessions = FetchSessionCache(
            config.integer("max.incremental.fetch.session.cache.slots"),
            lambda: int.from_bytes(clock.random_bytes(4), "big"),
        )
        self.wakeup_queue = FetchWakeupQueue()
        self.max_bytes = config.integer("fetch.max.bytes")

    def reconfigure(self, config: BrokerConfig) -> None:
        self.max_bytes = config.integer("fetch.max.bytes")
