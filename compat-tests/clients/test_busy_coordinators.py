"""Client libraries must recover from the errors of a coordinator that is loading or unavailable.

The error code depends on the API version that the library uses. The injected faults and the broker itself both
take it from `pykbroker/api/error_codes.py`.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import closing

import pytest

from pykbroker.testing import Broker
from pykbroker_conformance.clients import drivers
from pykbroker_conformance.clients.drivers.base import Cannot, Message
from pykbroker_conformance.clients.members import Group

PARTITIONS = 4
ASKED = ("JoinGroup", "SyncGroup", "OffsetFetch", "Heartbeat")
IN_TRANSACTIONS = ("InitProducerId", "AddPartitionsToTxn", "AddOffsetsToTxn", "TxnOffsetCommit", "EndTxn")
TIMES = 2  # failures per API


@pytest.mark.timeout(900)  # the first run builds the client program
@pytest.mark.parametrize("state", ["coordinator_loading", "coordinator_unavailable"])
@pytest.mark.parametrize("client", [*drivers.NAMES, *drivers.PROGRAMS])
def test_members_recover_from_coordinator_errors(
    client: str, state: str, client_names: Sequence[str]
) -> None:
    """Group members rebalance and keep consuming after retriable coordinator errors."""
    if client not in client_names:
        pytest.skip(f"requires --clients {client}")
    with Broker() as broker, closing(drivers.make(client, broker.bootstrap_servers)) as driver:
        driver.needs("member")
        driver.create_topic("t", PARTITIONS)
        assignor = "range" if "range" in driver.assignors else min(driver.assignors)
        with Group(driver, "g", "t", assignor) as group:
            group.join()
            group.wait_assignment_sizes(PARTITIONS)
            for api in ASKED:
                getattr(broker.faults.on(api, group="g", times=TIMES), state)()
            group.join()
            group.wait_assignment_sizes(PARTITIONS // 2, PARTITIONS // 2)
            driver.produce("t", [Message(b"%d" % i, partition=i) for i in range(PARTITIONS)])
            group.wait_processed(PARTITIONS)


@pytest.mark.timeout(900)
@pytest.mark.parametrize("state", ["coordinator_loading", "coordinator_unavailable"])
@pytest.mark.parametrize("client", [*drivers.NAMES, *drivers.PROGRAMS])
def test_transactions_recover_from_coordinator_errors(
    client: str, state: str, client_names: Sequence[str]
) -> None:
    """Transactions commit after retriable coordinator errors and after CONCURRENT_TRANSACTIONS from Produce."""
    if client not in client_names:
        pytest.skip(f"requires --clients {client}")
    if client == "kafkajs":
        raise Cannot("kafkajs abandons a transaction on any AddOffsetsToTxn error")
    with Broker() as broker, closing(drivers.make(client, broker.bootstrap_servers)) as driver:
        driver.needs("transactions", "send_offsets")
        driver.create_topic("t", 1)
        for api in IN_TRANSACTIONS:
            getattr(broker.faults.on(api, times=TIMES), state)()
        broker.faults.on("Produce", times=TIMES).fail("CONCURRENT_TRANSACTIONS")
        with driver.producer(transactional_id="p", idempotent=True) as producer:
            for value in (b"a", b"b"):
                producer.begin()
                producer.send("t", Message(value))
                producer.flush()
                producer.send_offsets("g", "t", {0: 5})
                producer.commit()
        assert [each.value for each in driver.read("t", {0: 0}, 2, committed_only=True)] == [b"a", b"b"]
        assert driver.committed("g", "t", [0]) == {0: 5}
