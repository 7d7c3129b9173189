"""A helper that waits for committed offsets."""

from __future__ import annotations

import time

from pykbroker_conformance.clients.drivers.base import BrokerError, Driver

COORDINATOR_LOAD_IN_PROGRESS, NOT_COORDINATOR = 14, 16


def wait_committed(driver: Driver, group: str, topic: str, expected: dict[int, int | None]) -> None:
    """Wait up to 15 s until the client sees these committed offsets.

    Not every client retries while the coordinator loads: librdkafka raises the error, and aiokafka reports no offset.
    kafka-python also does not wait for a just-committed transaction to reach the group coordinator.
    """
    deadline = time.monotonic() + 15
    actual: object = None
    while actual != expected:
        assert time.monotonic() < deadline, actual
        try:
            actual = driver.committed(group, topic, list(expected))
        except BrokerError as error:
            if error.code not in (COORDINATOR_LOAD_IN_PROGRESS, NOT_COORDINATOR):
                raise
            actual = error
