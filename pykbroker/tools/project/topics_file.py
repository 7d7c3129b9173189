"""Reads topics.toml, which has a table for each topic.

    ["orders.dlq"]
    partitions = 3
    replication_factor = 3
    "retention.ms" = 2592000000

Other brokers have topic settings that pykbroker does not know. So a name with dots is left for the broker to validate,
unless it looks like a misspelling of a known one.
"""

from __future__ import annotations

import tomllib
from collections.abc import Mapping
from typing import Any, NamedTuple

from pykbroker.base.text.files import read_text
from pykbroker.base.text.words import closest_name
from pykbroker.config.topic import TOPIC
from pykbroker.core.cluster.topics import invalid_topic_name, is_internal
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.registry.records import TOPIC as SCHEMAS_TOPIC

FILE_NAME = "topics.toml"
PARTITIONS = "partitions"
REPLICATION_FACTOR = "replication_factor"
MIN_INSYNC_REPLICAS = "min.insync.replicas"
MAX_COUNTS = {PARTITIONS: 2**31 - 1, REPLICATION_FACTOR: 2**15 - 1}
MIN_TYPO_SIMILARITY = 0.8
MIN_HINT_SIMILARITY = 0.5


class DeclaredTopic(NamedTuple):
    """A table of the file. None leaves a number to the broker's default, or to the existing topic."""

    name: str
    partitions: int | None
    replication_factor: int | None
    settings: Mapping[str, str]

    def fitted_to(self, broker_count: int) -> DeclaredTopic:
        """Return the topic with no more replicas than brokers, and with a min.insync.replicas that they can reach."""
        replicas = min(self.replication_factor or broker_count, broker_count)
        settings = dict(self.settings)
        minimum = settings.get(MIN_INSYNC_REPLICAS, "")
        if minimum.isdecimal() and int(minimum) > broker_count:
            settings[MIN_INSYNC_REPLICAS] = str(replicas)
        return self._replace(replication_factor=self.replication_factor and replicas, settings=settings)


def read_topics(path: str) -> dict[str, DeclaredTopic]:
    """Return the topics of the file by name. Raise StartError."""
    try:
        tables = tomllib.loads(read_text(path, "the topics"))
        return {name: parse_topic(name, table) for name, table in tables.items()}
    except ValueError as error:
        raise CommandError(f"{path}: {error}") from None
    except RecursionError:
        raise CommandError(f"{path}: it is nested too deeply") from None


def parse_topic(name: str, table: object) -> DeclaredTopic:
    if not isinstance(table, dict):
        raise ValueError(f"{name} is not a table; begin each topic with its name, as in [orders]")
    for key, value in table.items():
        if isinstance(value, dict):
            raise ValueError(explain_nesting(name, key, value))
    if reason := invalid_topic_name(name):
        raise ValueError(reason)
    if is_internal(name) or name == SCHEMAS_TOPIC:
        raise ValueError(f"the topic {name} is internal, and cannot be declared")

    try:
        settings = {key: parse_setting(key, value) for key, value in table.items() if key not in MAX_COUNTS}
        return DeclaredTopic(
            name, parse_count(table, PARTITIONS), parse_count(table, REPLICATION_FACTOR), settings
        )
    except ValueError as error:
        raise ValueError(f"topic {name}: {error}") from None


def explain_nesting(topic: str, key: str, table: dict[str, Any]) -> str:
    """Show the missing quotes. TOML gives the same nested tables for [orders.dlq] as for `retention.ms = 1`."""
    path = [key]
    value: object = table
    while isinstance(value, dict) and value:
        key, value = next(iter(value.items()))
        path.append(key)

    if isinstance(value, dict):  # an empty table
        topic_parts = path
    else:
        known = (at for at in range(len(path)) if is_known_key(".".join(path[at:])))
        topic_parts = path[: next(known, 0)]
    if topic_parts:
        name = ".".join([topic, *topic_parts])
        return f'dots nest tables in TOML, so write ["{name}"] instead of [{name}]'
    name = ".".join(path)
    return f'topic {topic}: dots nest tables in TOML, so write "{name}" = ... instead of {name} = ...'


def is_known_key(key: str) -> bool:
    return key in MAX_COUNTS or key in TOPIC


def parse_count(table: Mapping[str, object], key: str) -> int | None:
    count = table.get(key)
    if count is None:
        return None
    if type(count) is not int or not 1 <= count <= MAX_COUNTS[key]:
        raise ValueError(f"{key} is {count!r}; give a number from 1 to {MAX_COUNTS[key]}, without quotes")
    return count


def parse_setting(name: str, value: object) -> str:
    """Return the value as Kafka writes it."""
    if name not in TOPIC:
        check_other_name(name)

    items = value if isinstance(value, list) else [value]
    if not all(isinstance(item, str | int | float) for item in items):
        raise ValueError(f"{name} must be a string, a number, a boolean or a list of these")
    text = ",".join(str(item).lower() if isinstance(item, bool) else str(item) for item in items)
    return canonical_value(name, text)


def check_other_name(name: str) -> None:
    """Raise ValueError unless the name may be a setting of another broker."""
    closest = closest_name(name.lower(), [*MAX_COUNTS, *TOPIC], MIN_TYPO_SIMILARITY)
    if closest is None and "." in name:
        return
    for known in (MAX_COUNTS, TOPIC):
        closest = closest or closest_name(name.lower(), known, MIN_HINT_SIMILARITY)
    hint = f"did you mean {closest}?" if closest else f"give {', '.join(MAX_COUNTS)} or a topic setting"
    raise ValueError(f"unknown key {name}; {hint}")


def canonical_value(name: str, text: str) -> str:
    """Return a value in the spelling of DescribeConfigs. One that pykbroker rejects is left for the broker to validate."""
    setting = TOPIC.get(name)
    return setting.canonical(text) if setting is not None and setting.accepts(text) else text
