"""`pykbroker transactions`."""

from __future__ import annotations

import pytest
from confluent_kafka import KafkaException, Producer

from pykbroker.testing import Broker
from tests.support.cli.fixtures import Run
from tests.support.waiting import DEADLINE_S


@pytest.mark.slower
def test_open_transaction_that_blocks_consumers_is_listed(run: Run, broker: Broker) -> None:
    run("topic", "create", "orders")
    assert "There are no transactions" in run("transactions").err
    producer = Producer(broker.client_settings() | {"transactional.id": "shop", "log_level": 0})
    producer.init_transactions(DEADLINE_S)
    producer.begin_transaction()
    producer.produce("orders", b"a book")
    producer.flush(DEADLINE_S)
    assert [row["id"] for row in run("transactions", "list", "--open", "--output", "json").json] == ["shop"]
    (described,) = run("transactions", "describe", "shop", "--output", "json").json
    assert (described["state"], described["partitions"]) == ("Ongoing", ["orders-0"])
    assert "fences its producer" in run("transactions", "abort", "shop").err
    assert run("transactions", "abort", "shop", "--yes").out == "Aborted transaction shop.\n"
    assert not run("transactions", "list", "--open").out
    with pytest.raises(KafkaException):
        producer.commit_transaction(DEADLINE_S)
    assert "is not open" in run("transactions", "abort", "shop", "--yes").err
    assert "there is no such transactional ID" in run("transactions", "describe", "nothing").err
