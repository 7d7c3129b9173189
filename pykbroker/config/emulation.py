"""The Kafka release that `pykbroker.emulate` names, loaded from its recording.

`releases/` has one file for each minor release and metadata mode, and `releases/settings/` the definitions of each
release's settings. compat-tests/reference/record_releases.py writes them from
real brokers. A broker without the setting does not import this module.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Mapping
from functools import cache
from typing import Any, NamedTuple

from pykbroker.config.behavior import Behavior
from pykbroker.config.tables import BROKER
from pykbroker.errors import ConfigError

SETTING = "pykbroker.emulate"
RECORDINGS = os.path.join(os.path.dirname(__file__), "releases")
QUORUM_SETTINGS = ("controller.quorum.voters", "controller.quorum.bootstrap.servers")
LEVEL_SETTINGS = {
    name: f"pykbroker.{name}" for name in ("transaction.version", "share.version", "streams.version")
}
"""Feature -> the setting that holds its level. group.version is missing because 3.7 to 3.9 enable the consumer protocol
with group.coordinator.rebalance.protocols alone, and every later release starts at level 1 like pykbroker."""
ALWAYS = {
    "group.initial.rebalance.delay.ms": "3000",
    "group.streams.initial.rebalance.delay.ms": "3000",
    "log.message.timestamp.after.max.ms": str(2**63 - 1),  # A release without this setting has no limit.
}
"""The defaults of every emulation, unless the recording has another value."""

ASSIGNMENT_INTERVALS = tuple(
    f"group.{kind}.assignment.interval.ms" for kind in ("consumer", "share", "streams")
)
"""A release without these settings assigns at once."""

Range = tuple[int, int]


class Definition(NamedTuple):
    """A setting as a release defines it.

    Attributes:
        rule: A numeric range in the notation of values.py, "" for no validator, or None for any other validator.
        mode: "dynamic", "read-only", or "internal" if DescribeConfigs omits the setting.
    """

    type: str
    default: str | None
    rule: str | None
    mode: str


class Release(NamedTuple):
    """A minor release of Apache Kafka in one metadata mode.

    Attributes:
        version: The major and minor version, such as "3.9".
        mode: "zookeeper" or "kraft".
        apis: API name -> the lowest and highest version that the release advertises.
        supported_features: Feature -> the lowest and highest level that the release supports.
        finalized_features: Feature -> its level in a new cluster.
        races: The names of the races that were seen on the release (pykbroker/races/catalog.py).
        topic_settings, broker_settings: The definitions of its settings, by name.
    """

    version: str
    mode: str
    apis: Mapping[str, Range]
    supported_features: Mapping[str, Range]
    finalized_features: Mapping[str, int]
    behavior: Behavior
    races: frozenset[str]
    topic_settings: Mapping[str, Definition]
    broker_settings: Mapping[str, Definition]

    def __str__(self) -> str:
        return f"Kafka {self.version} in {'KRaft' if self.mode == 'kraft' else 'ZooKeeper'} mode"


def selects_kraft(given: Mapping[str, str]) -> bool:
    """Return whether settings are for KRaft mode. A broker in ZooKeeper mode may name controllers too, to migrate."""
    has_quorum = any(map(given.get, QUORUM_SETTINGS))
    return bool(given.get("process.roles") or (has_quorum and not given.get("zookeeper.connect")))


def emulated_release(given: Mapping[str, str]) -> Release:
    """Return the release that these settings ask for, by Kafka's or Confluent's version. A patch version is ignored.

    Raises:
        ConfigError: The release was not recorded.
    """
    text = given[SETTING].strip()
    match = re.fullmatch(r"(\d+\.\d+)(\.\d+)?", text)
    known = recordings()
    version = "" if match is None else kafka_version(match[1])
    if version not in known:
        fix = (
            f"not a Kafka release that can be emulated; give one of {', '.join(known)},"
            " or the version of a Confluent Platform that contains it"
        )
        raise ConfigError(SETTING, text, fix)
    is_kraft = "zookeeper" not in known[version] or selects_kraft(given)
    return load_release(version, "kraft" if is_kraft else "zookeeper")


def kafka_version(version: str) -> str:
    """Return the Kafka release in a version of Confluent Platform, such as 3.6 for 7.6. Return any other unchanged."""
    if version == "6.2":
        return "2.8"
    major, _, minor = version.partition(".")
    kafka_major = {"7": "3", "8": "4"}.get(major, major)
    return f"{kafka_major}.{minor}"


@cache
def recordings() -> Mapping[str, list[str]]:
    """Return the metadata modes of each recorded release, oldest release first."""
    found: dict[str, list[str]] = {}
    for name in sorted(os.listdir(RECORDINGS)):
        if match := re.fullmatch(r"(\d+\.\d+)-(\w+)\.json", name):
            found.setdefault(match[1], []).append(match[2])
    return dict(sorted(found.items(), key=lambda item: [*map(int, item[0].split("."))]))


@cache
def load_release(version: str, mode: str) -> Release:
    with open(os.path.join(RECORDINGS, f"{version}-{mode}.json"), encoding="utf-8") as file:
        recording = json.load(file)
    with open(os.path.join(RECORDINGS, "settings", f"{version}.json"), encoding="utf-8") as file:
        settings = {
            resource: {name: Definition(*fields) for name, fields in definitions.items()}
            for resource, definitions in json.load(file).items()
        }
    levels = {name: level for name, (_, level) in recording["finalized_features"].items()}
    return Release(
        version,
        mode,
        {name: (low, high) for name, (low, high) in recording["apis"].items()},
        {name: (low, high) for name, (low, high) in recording["supported_features"].items()},
        levels,
        _behavior(recording, mode, levels, settings["broker"]),
        frozenset(name for name, (seen, _attempts) in recording["races"].items() if seen),
        settings["topic"],
        settings["broker"],
    )


def _behavior(
    recording: Mapping[str, Any], mode: str, levels: Mapping[str, int], settings: Mapping[str, Definition]
) -> Behavior:
    behavior = Behavior()
    vars(behavior).update(recording["behavior"])
    defaults = recording["defaults"]
    behavior.defaults = {
        **ALWAYS,
        **{name: "0" for name in ASSIGNMENT_INTERVALS if name not in settings},
        **_changed_defaults(settings),
        **{setting: str(levels.get(feature, 0)) for feature, setting in LEVEL_SETTINGS.items()},
        **{name: value for name, value in defaults.items() if value is not None},
    }
    behavior.topic_settings = frozenset(recording["topic_settings"])
    behavior.assigns_offline_brokers = mode == "kraft"  # ZooKeeper forgets a broker when its session ends.
    behavior.adds_partitions_during_reassignment = mode == "kraft"
    behavior.waits_for_dead_letter_topic = False
    return behavior


def _changed_defaults(settings: Mapping[str, Definition]) -> dict[str, str]:
    """Return the release's defaults for the settings in which pykbroker follows a newer Kafka."""
    return {
        name: definition.default
        for name, definition in settings.items()
        if (own := BROKER.get(name)) is not None
        and own.handling == "used"
        and own.default == own.kafka_default
        and definition.default
        and definition.default != own.default
        and own.accepts(definition.default)
    }
