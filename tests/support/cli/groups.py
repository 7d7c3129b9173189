"""Set up consumer groups for the tests of the group commands."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from confluent_kafka import Consumer

from pykbroker.testing import Broker
from tests.support.cli.fixtures import Run
from tests.support.waiting import DEADLINE_S


@contextmanager
def active_consumer(broker: Broker, group: str, **more: str) -> Iterator[Consumer]:
    """Yield a member of the group that has already received a record from `orders`."""
    settings = {"group.id": group, "client.id": "app", "auto.offset.reset": "earliest", "log_level": 0}
    reader = Consumer(broker.client_settings() | settings | more)
    reader.subscribe(["orders"])
    try:
        assert reader.poll(DEADLINE_S) is not None
        yield reader
    finally:
        reader.close()


def create_lagging_group(run: Run, broker: Broker) -> None:
    """Create the topic `orders` with five records, and the group `readers` with a committed offset of 2."""
    run("topic", "create", "orders")
    for number in range(5):
        broker.produce("orders", str(number).encode())
    assert run("group", "reset", "readers", "--topic", "orders", "--to", "2", "--execute").code == 0
