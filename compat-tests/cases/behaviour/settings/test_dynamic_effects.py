"""Broker settings that other cases take from the configuration file have the same effect when they are set dynamically."""

from __future__ import annotations

from functools import partial

import pytest

from pykbroker_conformance.cases.behaviour.quotas.test_connection_limits import (
    ALONE,
    LOOPBACK,
    count_accepted,
)
from pykbroker_conformance.cases.behaviour.settings.test_dynamic_settings import changed
from pykbroker_conformance.cases.behaviour.settings.test_group_settings import (
    DEAD_LETTERS,
    reject_a_record,
)
from pykbroker_conformance.frame import (
    Exclusive,
    Kafka,
    Setting,
    case,
    eventually,
)
from pykbroker_conformance.frame.admin import CONFIG_APIS, topic_row
from pykbroker_conformance.frame.transactions import (
    LAST_EXPLICIT_PRODUCE,
    TRANSACTION_APIS,
    active_producers,
    idempotent,
    transactional,
)
from wire.messages.describe_producers import DescribeProducersRequest
from wire.messages.incremental_alter_configs import IncrementalAlterConfigsRequest

dynamic_case = partial(
    case,
    IncrementalAlterConfigsRequest,
    feature="dynamic broker configs",
    versions="latest",
    also=CONFIG_APIS,
    slow=True,
)


@dynamic_case(why="KIP-890", also=(*CONFIG_APIS, *TRANSACTION_APIS), needs=(Exclusive(),))
def test_verification_is_switched(kafka: Kafka) -> None:
    """transaction.partition.verification.enable decides whether a partition must be added before a write."""
    topic = kafka.topic()

    def accepts_a_write() -> bool:
        producer = transactional(kafka)
        return producer.send(topic, b"a", version=LAST_EXPLICIT_PRODUCE).error_code == 0

    with changed(kafka, "cluster", "transaction.partition.verification.enable", "false"):
        eventually(accepts_a_write)
    with changed(kafka, "cluster", "transaction.partition.verification.enable", "true"):
        eventually(lambda: not accepts_a_write())


@dynamic_case(
    why="KIP-854",
    also=(*CONFIG_APIS, DescribeProducersRequest),
    needs=(Exclusive(), Setting("producer.id.expiration.check.interval.ms", at_most=1000)),
)
def test_producer_expiration_is_shortened(kafka: Kafka) -> None:
    """A shorter producer.id.expiration.ms also applies to the producers that a partition already has."""
    topic = kafka.topic()
    assert idempotent(kafka).send(topic, b"a").error_code == 0
    assert active_producers(kafka, topic)
    with changed(kafka, "cluster", "producer.id.expiration.ms", 1):
        eventually(lambda: active_producers(kafka, topic) == {})


@pytest.mark.parametrize(
    ("name", "value"),
    [("max.connections.per.ip", 25), ("max.connections.per.ip.overrides", f"{LOOPBACK}:25")],
    ids=["default", "override"],
)
@dynamic_case(why="KIP-308", needs=ALONE, profile="expiry")
def test_connections_per_address_are_limited(kafka: Kafka, name: str, value: object) -> None:
    """A new limit for an address closes its further connections, until it is deleted."""
    with changed(kafka, "cluster", name, value):
        eventually(lambda: 10 <= count_accepted(kafka, 30) <= 25)
    eventually(lambda: count_accepted(kafka, 30) == 30)


@dynamic_case(why="KIP-1191", needs=(Exclusive(), *DEAD_LETTERS))
def test_dead_letter_defaults_are_changed(kafka: Kafka) -> None:
    """The broker creates a dead-letter topic with a new prefix, once both settings allow it."""
    name = kafka.name("rejected")
    with (
        changed(kafka, "cluster", "errors.deadletterqueue.topic.name.prefix", "rejected"),
        changed(kafka, "cluster", "errors.deadletterqueue.auto.create.topics.enable", "true"),
    ):
        reject_a_record(kafka, name)
        eventually(lambda: topic_row(kafka, name).partitions)
