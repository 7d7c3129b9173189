"""Every bound that Kafka defines for a topic setting or a dynamic broker setting, as recorded from its ConfigDef."""

from __future__ import annotations

import json
from collections.abc import Callable
from functools import cache, partial
from importlib.resources import files
from typing import NamedTuple

from pykbroker.config.emulation import Definition
from pykbroker_conformance.frame import (
    Alone,
    Kafka,
    NotObservable,
    case,
)
from pykbroker_conformance.frame.admin import BROKER, SET, TOPIC, alter, create_one, describe, replace
from pykbroker_conformance.frame.histories import expect
from wire.errors import ErrorCode
from wire.messages.alter_configs import AlterConfigsRequest
from wire.messages.create_topics import CreateTopicsRequest
from wire.messages.describe_configs import DescribeConfigsRequest
from wire.messages.incremental_alter_configs import IncrementalAlterConfigsRequest

bounds_case = partial(
    case,
    feature="bounds of settings",
    versions="latest",
    why="LogConfig; ConfigDef.Range",
    also=(DescribeConfigsRequest,),
)


class Bounds(NamedTuple):
    """The values at a setting's bounds, and those just beyond them."""

    valid: list[int]
    invalid: list[int]


@cache
def recorded_bounds(release: str, resource: str) -> dict[str, Bounds]:
    recording = files("pykbroker.config") / "releases" / "settings" / f"{release}.json"
    found = {}
    for name, fields in json.loads(recording.read_text())[resource].items():
        definition = Definition(*fields)
        if definition.rule and definition.mode == "dynamic":
            found[name] = parse_rule(definition.rule)
    return found


def parse_rule(rule: str) -> Bounds:
    """Parse a rule such as `>=0`, `1..17` or `1..9 or -1`."""
    if rule.startswith(">="):
        lowest = int(rule.removeprefix(">="))
        return Bounds([lowest], [lowest - 1])
    interval, *others = rule.split(" or ")
    lowest, highest = map(int, interval.split(".."))
    return Bounds([lowest, highest, *map(int, others)], [lowest - 1, highest + 1])


def bounds_of(kafka: Kafka, kind: int, name: str) -> dict[str, Bounds]:
    """Return the bounds of the settings that the broker describes. Without a release line, both must agree on them."""
    resource = "topic" if kind == TOPIC else "broker"
    first, *others = (recorded_bounds(release, resource) for release in kafka.either(v3="3.9", v4="4.4"))
    described = {config.name for config in describe(kafka, kind, name).configs if not config.read_only}
    found = {
        key: bounds
        for key, bounds in first.items()
        if key in described and all(other.get(key) == bounds for other in others)
    }
    if not found:
        raise NotObservable(f"DescribeConfigs shows no {resource} setting that has a bound")
    return found


def check_topic_bounds(kafka: Kafka, api: str, validate: Callable[[str, str, str], int]) -> None:
    topic = kafka.topic()
    for key, bounds in bounds_of(kafka, TOPIC, topic.name).items():
        expected = dict.fromkeys(bounds.valid, "NONE") | dict.fromkeys(bounds.invalid, "INVALID_CONFIG")
        for value, error in expected.items():
            expect(
                api,
                f"the error for {key}={value}",
                ErrorCode(validate(topic.name, key, str(value))).name,
                error,
            )


@bounds_case(CreateTopicsRequest)
def test_bounds_of_a_new_topic(kafka: Kafka) -> None:
    """CreateTopics accepts each setting at its bounds, and returns INVALID_CONFIG beyond them."""

    def validate(_topic: str, key: str, value: str) -> int:
        return create_one(kafka, kafka.name("topic"), configs=[(key, value)], validate_only=True).error_code

    check_topic_bounds(kafka, "CreateTopics", validate)


@bounds_case(IncrementalAlterConfigsRequest)
def test_bounds_of_a_changed_setting(kafka: Kafka) -> None:
    """IncrementalAlterConfigs accepts each topic setting at its bounds, and returns INVALID_CONFIG beyond them."""

    def validate(topic: str, key: str, value: str) -> int:
        return alter(kafka, TOPIC, topic, (key, SET, value), validate_only=True).error_code

    check_topic_bounds(kafka, "IncrementalAlterConfigs", validate)


@bounds_case(AlterConfigsRequest)
def test_bounds_of_a_replaced_setting(kafka: Kafka) -> None:
    """AlterConfigs accepts each topic setting at its bounds, and returns INVALID_CONFIG beyond them."""

    def validate(topic: str, key: str, value: str) -> int:
        return replace(kafka, TOPIC, topic, (key, value), validate_only=True).error_code

    check_topic_bounds(kafka, "AlterConfigs", validate)


@bounds_case(IncrementalAlterConfigsRequest, why="KIP-226; DynamicBrokerConfig.validate", needs=(Alone(),))
def test_bounds_of_a_broker_setting(kafka: Kafka) -> None:
    """A value beyond the bounds of a dynamic broker setting returns INVALID_REQUEST or INVALID_CONFIG."""
    broker = str(kafka.home)
    for key, bounds in bounds_of(kafka, BROKER, broker).items():
        for value in bounds.invalid:
            code = alter(kafka, BROKER, broker, (key, SET, str(value)), validate_only=True).error_code
            assert code in (ErrorCode.INVALID_REQUEST, ErrorCode.INVALID_CONFIG), f"{key}={value}"
