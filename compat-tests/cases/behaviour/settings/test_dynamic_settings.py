"""A change of one dynamic broker setting has its effect, and leaves all other settings and their effects alone."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

import pytest

from pykbroker_conformance.cases.behaviour.settings.effects import (
    EFFECTS,
    HOUR,
    MINUTE,
    OF_ONE_RELEASE,
    record,
)
from pykbroker_conformance.cases.behaviour.settings.test_broker_settings import default_ms
from pykbroker_conformance.frame import (
    EARLIEST,
    Alone,
    Exclusive,
    Kafka,
    NotObservable,
    Setting,
    Topic,
    case,
    eventually,
)
from pykbroker_conformance.frame.admin import (
    BROKER,
    CONFIG_APIS,
    DELETE,
    DYNAMIC_BROKER,
    DYNAMIC_DEFAULT_BROKER,
    SET,
    TOPIC,
    alter,
    describe,
    override,
)
from pykbroker_conformance.frame.histories import expect
from pykbroker_conformance.frame.logs import RETENTION
from wire.messages.incremental_alter_configs import IncrementalAlterConfigsRequest

IMMEDIATE = [name for name, effect in EFFECTS.items() if not effect.needs]
REPLICA_COUNTS = {"min.insync.replicas", "default.replication.factor"}  # One more can stop other clients.
# In Kafka 3.9, this deprecated setting also changes its two successors, which do not list it as a synonym.
TIMESTAMP_DIFFERENCE = "log.message.timestamp.difference.max.ms"
SCOPES = "broker", "cluster"

dynamic_case = partial(
    case,
    IncrementalAlterConfigsRequest,
    feature="dynamic broker configs",
    versions="latest",
    why="KIP-226; DynamicBrokerConfig",
    also=CONFIG_APIS,
    needs=(Alone(),),
    slow=True,
)


def resource_name(kafka: Kafka, scope: str) -> str:
    return str(kafka.home) if scope == "broker" else ""


def override_in(kafka: Kafka, scope: str, key: str) -> str | None:
    source = DYNAMIC_BROKER if scope == "broker" else DYNAMIC_DEFAULT_BROKER
    configs = describe(kafka, BROKER, resource_name(kafka, scope), [key]).configs
    return next((config.value for config in configs if config.config_source == source), None)


@contextmanager
def changed(kafka: Kafka, scope: str, key: str, value: Any) -> Iterator[None]:
    """Set a dynamic setting, and restore the value that it had in this scope."""
    before = override_in(kafka, scope, key)
    try:
        override(kafka, BROKER, resource_name(kafka, scope), {key: value})
        yield
    finally:
        override(kafka, BROKER, resource_name(kafka, scope), {key: before})


def wait_for_effect(kafka: Kafka, topic: Topic, name: str, is_expected: bool = True) -> None:
    def has_effect() -> bool:
        found = EFFECTS[name].is_seen(kafka, topic)
        expect("Produce", f"whether {EFFECTS[name].default_name} takes effect", found, is_expected)
        return True

    eventually(has_effect, every_s=0.05)


@pytest.mark.parametrize("name", IMMEDIATE)
@dynamic_case()
def test_effects_are_independent(kafka: Kafka, name: str) -> None:
    """A broker's own default takes effect and ends with its deletion, while a cluster-wide default keeps its effect."""
    if name in OF_ONE_RELEASE:
        kafka.require(OF_ONE_RELEASE[name])
    if name == "cleanup.policy":  # It would compact the topics of others.
        kafka.require(Exclusive())
    other = "compression.type" if name.startswith("message.timestamp") else "message.timestamp.after.max.ms"
    effect = EFFECTS[name]
    topic = kafka.topic(**effect.base)
    witness = kafka.topic()
    with changed(kafka, "cluster", EFFECTS[other].default_name, EFFECTS[other].value):
        wait_for_effect(kafka, witness, other)
        with changed(kafka, "broker", effect.default_name, effect.value):
            wait_for_effect(kafka, topic, name)
            wait_for_effect(kafka, witness, other)
        wait_for_effect(kafka, topic, name, is_expected=False)
        wait_for_effect(kafka, witness, other)


@dynamic_case()
def test_precedence_of_effects(kafka: Kafka) -> None:
    """A topic's setting beats the broker's, which beats the cluster's, in whichever order they are set and deleted."""
    inheriting = kafka.topic()
    own = kafka.topic(max_message_bytes=3_500_000)

    def wait_for_limit(topic: Topic, limit: int) -> None:
        sizes = limit - 1000, limit + 1000
        eventually(
            lambda: [not kafka.produce(topic, bytes(size)).error_code for size in sizes] == [True, False]
        )

    limits = {"broker": 1_500_000, "cluster": 2_500_000}
    for first, second in SCOPES, SCOPES[::-1]:
        with changed(kafka, first, "message.max.bytes", limits[first]):
            wait_for_limit(inheriting, limits[first])
            with changed(kafka, second, "message.max.bytes", limits[second]):
                wait_for_limit(inheriting, limits["broker"])
                wait_for_limit(own, 3_500_000)
            wait_for_limit(inheriting, limits[first])


@pytest.mark.parametrize("scope", SCOPES)
@dynamic_case(
    why="KAFKA-17584; DynamicLogConfig", needs=(Alone(), *RETENTION, Setting("log.retention.hours"))
)
def test_static_retention_survives_a_change(kafka: Kafka, scope: str) -> None:
    """After a change of another default, topics still keep their records for the configured retention time."""
    retention_ms = default_ms(kafka, "log.retention")
    if retention_ms < HOUR:
        raise NotObservable("the default retention is unlimited, or shorter than an hour")
    young = kafka.topic()
    old = kafka.topic()
    with changed(kafka, scope, "log.message.timestamp.after.max.ms", MINUTE):
        wait_for_effect(kafka, kafka.topic(), "message.timestamp.after.max.ms")
        kafka.produce(young, record(age_ms=retention_ms - 10 * MINUTE))
        kafka.produce(old, record(age_ms=retention_ms + MINUTE))
        eventually(lambda: kafka.offset(old, EARLIEST) == 1)
        assert kafka.offset(young, EARLIEST) == 0


@dynamic_case(
    why="KAFKA-17584; DynamicLogConfig",
    needs=(Alone(), *RETENTION, Setting("log.retention.minutes")),
    profile="expiry",
)
def test_static_retention_in_minutes_survives_a_change(kafka: Kafka) -> None:
    """After a change of another default, log.retention.minutes still decides how long topics keep their records."""
    test_static_retention_survives_a_change(kafka, "cluster")


def described(kafka: Kafka, topic: Topic) -> dict[str, Any]:
    """Return the broker's and the topic's settings, with their synonyms."""
    found = {}
    for label, kind, name in ("broker", BROKER, str(kafka.home)), ("topic", TOPIC, topic.name):
        for config in describe(kafka, kind, name, synonyms=True).configs:
            found[f"{config.name} of the {label}"] = config
    return found


def values(configs: dict[str, Any]) -> dict[str, str | None]:
    return {name: config.value for name, config in configs.items()}


def next_value(config: Any) -> str | None:
    """Return a number next to the setting's value, or None unless it is a positive integer that may change."""
    if config.name in REPLICA_COUNTS or config.name == TIMESTAMP_DIFFERENCE:
        return None
    if config.read_only or not (config.value or "").isdecimal():
        return None
    number = int(config.value)
    if number == 0:
        return None
    return str(number - 1 if number in (2**31 - 1, 2**63 - 1) else number + 1)


@pytest.mark.parametrize("scope", SCOPES)
@dynamic_case()
def test_each_numeric_setting(kafka: Kafka, scope: str) -> None:
    """A change of a numeric setting by one is described for it and its synonyms only, and its deletion restores it.

    The broker may reject a value, and then nothing changes. A topic's own setting keeps its effect throughout.
    """
    topic = kafka.topic(**{"max.message.bytes": EFFECTS["max.message.bytes"].value})
    before = described(kafka, topic)
    accepted = 0
    for config in describe(kafka, BROKER, str(kafka.home)).configs:
        value = next_value(config)
        if value is not None and config.config_source not in (DYNAMIC_BROKER, DYNAMIC_DEFAULT_BROKER):
            accepted += check_change(kafka, topic, scope, config.name, value, before)
    assert accepted, "the broker rejected every change"
    wait_for_values(kafka, topic, values(before), "after all changes were deleted,")


def check_change(
    kafka: Kafka, topic: Topic, scope: str, key: str, value: str, before: dict[str, Any]
) -> bool:
    """Set and delete one setting, and return whether the broker accepted the value."""
    name = resource_name(kafka, scope)
    if alter(kafka, BROKER, name, (key, SET, value)).error_code:
        return False
    try:
        expected = values(before) | {f"{key} of the broker": value}
        for label, config in before.items():
            if label.endswith("topic") and config.synonyms and config.synonyms[0].name == key:
                expected[label] = value
        wait_for_values(kafka, topic, expected, f"with {key}={value},")
        wait_for_effect(kafka, topic, "max.message.bytes")
    finally:
        alter(kafka, BROKER, name, (key, DELETE, None))
    return True


def wait_for_values(kafka: Kafka, topic: Topic, expected: dict[str, str | None], when: str) -> None:
    def has_values() -> bool:
        expect("DescribeConfigs", when, values(described(kafka, topic)), expected)
        return True

    eventually(has_values)
