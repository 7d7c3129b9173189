"""The rules that an emulated release applies to the values of topic and broker settings.

The bounds come from the release's own definitions (`releases/settings/*.json`). A value that the release rejects is
rejected. A value that only the release accepts is replaced by the nearest one that pykbroker supports, with a warning, so
that the stored configuration stays valid without the emulation. A static setting is never replaced.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from typing import TYPE_CHECKING

from pykbroker.base.program_log import get_logger
from pykbroker.config import values
from pykbroker.config.kafka_messages import RejectedValue, invalid_value, validator_message
from pykbroker.config.setting import Setting, Table
from pykbroker.errors import ConfigError

if TYPE_CHECKING:
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.config.emulation import Definition, Release

logger = get_logger(__name__)

NUMBER_TYPES = ("short", "int", "long", "double")
DYNAMIC_RULES = {"log.roll.ms": ">=1", "log.roll.jitter.ms": ">=0", "max.connection.creation.rate": ">=1"}
"""The bounds that every release checks only when a setting is changed at runtime."""
OWN_RULES = {"log.retention.ms": ">=-1", "log.cleaner.io.max.bytes.per.second": ">=1"}
"""The bounds that pykbroker checks outside its tables."""
THREAD_COUNTS = (
    *("background.threads", "log.cleaner.threads", "num.io.threads", "num.network.threads"),
    *("num.recovery.threads.per.data.dir", "num.replica.fetchers", "remote.log.reader.threads"),
    *("remote.log.manager.copier.thread.pool.size", "remote.log.manager.expiration.thread.pool.size"),
)
"""The settings that one change can at most halve or double."""


def check_static(release: Release, given: Mapping[str, str]) -> None:
    """Raise ConfigError for a static setting with which the release would not start."""
    for name, text in given.items():
        if (definition := release.broker_settings.get(name)) is not None and text.strip():
            check_bounds(release, name, text, definition.type, definition.rule)


def topic_overrides(broker: BrokerConfig, table: Table, overrides: Mapping[str, str]) -> dict[str, str]:
    """Return a topic's overrides as pykbroker can store them, or raise ConfigError if the release rejects one."""
    release = broker.release
    assert release is not None
    result = dict(overrides)
    for name, text in overrides.items():
        definition = release.topic_settings.get(name)
        if definition is None or name not in table:
            continue
        if name in broker.behavior.false_only_topic_settings and text.strip().lower() == "true":
            raise ConfigError(name, text, f"{release} does not support it")
        if name == "message.format.version":
            check_format_version(release, name, text)
        check_bounds(release, name, text, definition.type, definition.rule)
        result[name] = supported_value(release, table[name], text, definition)
    return result


def dynamic_settings(
    broker: BrokerConfig, table: Table, stored: Mapping[str, str], changed: Mapping[str, str]
) -> dict[str, str]:
    """Return a broker's changed dynamic settings as pykbroker can store them, or raise ConfigError."""
    release = broker.release
    assert release is not None
    result = dict(changed)
    for name, text in changed.items():
        definition = release.broker_settings.get(name)
        if definition is None or text == stored.get(name):
            continue
        # DescribeConfigs does not report the mode of an internal setting, but the table has it if it is still internal.
        is_internal_here = definition.mode == "internal" and name in table and table[name].internal
        if definition.mode != "dynamic" and not is_internal_here:
            shown = table[name].redact(text) if name in table else text
            message = f"Cannot update these configs dynamically: [{name}]"
            raise RejectedValue(name, shown, f"{release} cannot change it dynamically", message)
        check_bounds(release, name, text, definition.type, DYNAMIC_RULES.get(name, definition.rule))
        if definition.type == "list" and not broker.behavior.accepts_repeats_in_broker_lists:
            items = [each.strip() for each in text.split(",")]
            if len(set(items)) < len(items):
                raise ConfigError(name, text, f"{release} rejects a repeated item; give each once")
        if name in THREAD_COUNTS:
            count = broker.integer(name)
            check_bounds(release, name, text, "int", f"{max(count // 2, 1)}..{count * 2}")
        if name in table:
            result[name] = supported_value(release, table[name], text, definition)
    return result


def check_remote_retention(broker: BrokerConfig) -> None:
    """Raise ConfigError if a period of tiered storage exceeds the retention, which Kafka checks even without it."""
    assert broker.release is not None
    retention_ms = broker.duration_ms("log.retention.ms") or -1
    for name in ("log.local.retention.ms", "log.remote.copy.lag.ms"):
        definition = broker.release.broker_settings.get(name)
        if retention_ms < 0 or definition is None or definition.mode != "dynamic":
            continue
        value = broker.integer(name)
        if value > retention_ms or (value == -1 and name == "log.local.retention.ms"):
            raise ConfigError(name, value, f"longer than the retention; give {retention_ms} or less")


def check_bounds(release: Release, name: str, text: str, kind: str, rule: str | None) -> None:
    if kind in NUMBER_TYPES:
        try:
            values.check(rule or "", values.parse(kind, text))
        except ValueError as error:
            message = validator_message(name, text, kind, rule or "", error)
            raise RejectedValue(name, text, f"{error} in {release}", message) from None


def check_format_version(release: Release, name: str, text: str) -> None:
    match = re.fullmatch(r"(\d{1,3})\.(\d{1,3})(\.\d+)*(-IV\d)?", text.strip())
    if match is None or [int(match[1]), int(match[2])] > [*map(int, release.version.split("."))]:
        raise RejectedValue(
            name,
            text,
            f"not a version that {release} knows; give {release.version} or an older one",
            invalid_value(name, text, f"Version {text} is not a valid version"),
        )


def supported_value(release: Release, setting: Setting, text: str, definition: Definition) -> str:
    """Return the nearest value that pykbroker supports, or `text` if there is none or it needs no replacement."""
    setting = setting._replace(rule=OWN_RULES.get(setting.name, setting.rule))
    if setting.accepts(text):
        return text
    nearest = text
    if setting.type in NUMBER_TYPES and (bounds := re.findall(r"-?\d+(?:\.\d+)?", setting.rule)[:2]):
        with suppress(ValueError):
            nearest = bounds[0] if float(text) < float(bounds[0]) else bounds[-1]
    elif setting.type == "string" and definition.rule == "":
        nearest = text.lower()
    if not setting.accepts(nearest):
        return text
    logger.warning("Using %s=%s: %s accepts %s, but pykbroker does not", setting.name, nearest, release, text)
    return nearest
