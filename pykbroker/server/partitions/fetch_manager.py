"""The state that all fetches of a broker share."""

from __future__ import annotations

from pykbroker.base.machine.clock import Clock
from pykbroker.config.broker import BrokerConfig
from pykbroker.core.fetch_sessions import FetchSessionCache
from pykbroker.server.partitions.fetch_cache import FetchCache
from pykbroker.server.partitions.waiters import WakeupQueue


class FetchManager:
    """The fetch sessions, the cached responses, the wakeup queues and `fetch.max.bytes`. Kafka counterpart: FetchManager."""

    def __init__(self, config: BrokerConfig, clock: Clock) -> None:
        self.sessions = FetchSessionCache(
            config.integer("max.incremental.fetch.session.cache.slots"),
            lambda: int.from_bytes(clock.random_bytes(4), "big"),
        )
        self.cache = FetchCache()
        self.wakeup_queue = WakeupQueue()
        self.producer_queue = WakeupQueue()  # Acknowledgements must not wait for slow fetches.
        self.follower_wait_ms = config.integer("replica.fetch.wait.max.ms")
        self.max_bytes = config.integer("fetch.max.bytes")

    def reconfigure(self, config: BrokerConfig) -> None:
        self.max_bytes = config.integer("fetch.max.bytes")
