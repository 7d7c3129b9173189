"""`pykbroker kafka-transactions` with open and hanging transactions."""

from __future__ import annotations

import pytest
from confluent_kafka import Producer

from pykbroker.testing import Broker
from tests.support.cli.fixtures import CommandResult, Run
from tests.support.waiting import DEADLINE_S


def rows(done: CommandResult) -> list[dict[str, str]]:
    headers, *lines = [[cell.strip() for cell in line.split("\t")] for line in done.out.splitlines()]
    return [dict(zip(headers, line, strict=True)) for line in lines]


@pytest.mark.slower
def test_open_transaction_is_listed_and_can_be_aborted(
    run: Run, broker: Broker, monkeypatch: pytest.MonkeyPatch
) -> None:
    broker.produce("orders", "a book")
    producer = Producer(broker.client_settings() | {"transactional.id": "shop", "log_level": 0})
    producer.init_transactions(DEADLINE_S)
    producer.begin_transaction()
    producer.produce("orders", "open")
    producer.flush(DEADLINE_S)
    (listed,) = rows(run("kafka-transactions", "list"))
    assert (listed["TransactionalId"], listed["TransactionState"]) == ("shop", "Ongoing")
    (described,) = rows(run("kafka-transactions", "describe", "--transactional-id", "shop"))
    assert (described["TopicPartitions"], described["ProducerId"]) == ("orders-0", listed["ProducerId"])
    assert int(described["TransactionDurationMs"]) >= 0
    of_partition = ["--topic", "orders", "--partition", "0"]
    (state,) = rows(run("kafka-transactions", "describe-producers", *of_partition))
    assert (state["ProducerId"], state["CurrentTransactionStartOffset"]) == (listed["ProducerId"], "1")

    hanging = ["kafka-transactions", "find-hanging", "--topic", "orders", "--max-transaction-timeout", "-1"]
    assert not rows(run(*hanging)), "a transaction that its coordinator knows is not hanging"
    monkeypatch.setattr(
        "pykbroker.cli.kafka_scripts.kafka_transactions.open_transaction_partitions", lambda cluster: set()
    )
    assert [each["StartOffset"] for each in rows(run(*hanging))] == ["1"]

    wrong = run("kafka-transactions", "abort", *of_partition, "--start-offset", "0")
    assert "Could not find any open transactions starting at offset 0 on partition orders-0" in wrong.err
    assert run("kafka-transactions", "abort", *of_partition, "--start-offset", "1") == (0, "", "")
    assert run("consume", "orders", "--committed", "--stop-at-end").out == "a book\n"
    assert not rows(run(*hanging))


def test_transaction_is_terminated_by_its_id(run: Run, broker: Broker) -> None:
    producers = [
        Producer(broker.client_settings() | {"transactional.id": name, "log_level": 0})
        for name in ("shop", "till")
    ]
    for producer in producers:
        producer.init_transactions(DEADLINE_S)
        producer.begin_transaction()
        producer.produce("orders", "open")
        producer.flush(DEADLINE_S)
    listed = rows(run("kafka-transactions", "list", "--transactional-id-pattern", "s.*"))
    assert [each["TransactionalId"] for each in listed] == ["shop"]
    hanging = ["kafka-transactions", "find-hanging", "--broker-id", "0", "--max-transaction-timeout", "-1"]
    assert not rows(run(*hanging)), "transactions that their coordinator knows are not hanging"
    assert run("kafka-transactions", "forceTerminateTransaction", "--transactionalId", "shop") == (0, "", "")
    states = {
        each["TransactionalId"]: each["TransactionState"] for each in rows(run("kafka-transactions", "list"))
    }
    assert states["till"] == "Ongoing"
    assert states["shop"] != "Ongoing"
    refused = run("kafka-transactions", "list", "--topic", "orders")
    assert (
        refused.code,
        "--topic applies only to describe-producers, abort, find-hanging" in refused.err,
    ) == (
        1,
        True,
    )
