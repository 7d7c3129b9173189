"""Topic creation for client scenarios."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing

from pykbroker_conformance.clients.drivers.base import Driver
from pykbroker_conformance.frame import BrokerInfo, Kafka

Names = Callable[[str], str]


class MakeTopic:
    """A callable that creates a topic through the client under test and waits for its leaders.

    If the library cannot set topic configs, the suite's own client creates the topic. Waiting matters because Kafka responds
    to CreateTopics before the partitions exist, and a non-idempotent producer could reorder or lose its first batches.
    """

    def __init__(self, driver: Driver, fresh_name: Names, broker_info: BrokerInfo) -> None:
        self._driver, self._fresh_name, self._broker_info = driver, fresh_name, broker_info

    def __call__(self, what: str, partitions: int = 1, configs: dict[str, str] | None = None) -> str:
        topic = self._fresh_name(what)
        if configs and "topic configs" in self._driver.cannot:
            with closing(Kafka(self._broker_info)) as kafka:
                kafka.topic(partitions, name=topic, **configs)
        else:
            self._driver.create_topic(topic, partitions, configs)
            self.wait_for_leaders(topic, partitions)
        return topic

    def wait_for_leaders(self, topic: str, partitions: int) -> None:
        """Wait for the topic's leaders, which a restarted Kafka elects only after it accepts requests."""
        with closing(Kafka(self._broker_info)) as kafka:
            kafka.wait_for_leaders(topic, partitions)
