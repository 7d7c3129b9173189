"""Validation of the dynamic broker settings that AlterConfigs stored. Kafka counterpart: DynamicBrokerConfig.

They pass the same checks as static settings. Another version or tool may have stored an invalid value, which must not
prevent startup. Such a value is skipped, and the caller logs it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from pykbroker.config.broker import BrokerConfig, base_setting
from pykbroker.config.loading import validate_config, validate_setting
from pykbroker.errors import ConfigError

# Kafka can change these at runtime. Here they need a restart, so AlterConfigs must not report success.
STATIC_ONLY = frozenset(
    {"listeners", "advertised.listeners", "listener.security.protocol.map", "config.providers"}
)
IN_PROCESS_STORE_HOST = "metadata.invalid"
"""The host in zookeeper.connect that stands for a test broker's in-process store."""


class DynamicValue(NamedTuple):
    """A stored dynamic value, for this broker or for the whole cluster."""

    is_per_broker: bool
    name: str
    value: str


def is_dynamic(name: str) -> bool:
    """Return whether a setting can be changed at runtime. As in Kafka, an unknown name can.

    A listener-prefixed setting is dynamic only if its base setting is. Otherwise a client that may alter configs could
    change how credentials are checked.
    """
    setting = base_setting(name)
    return setting is None or (setting.dynamic and name not in STATIC_ONLY)


def reject_passwords_in_zookeeper(before: BrokerConfig, after: BrokerConfig) -> None:
    """Raise ConfigError if a change would store a password in a ZooKeeper server, where every client can read it.

    A password that is already stored may stay, so that it blocks no other change.
    """
    servers = after.text("zookeeper.connect")
    if not servers or servers.startswith(f"{IN_PROCESS_STORE_HOST}:"):
        return
    layers = (before.broker_dynamic, after.broker_dynamic), (before.default_dynamic, after.default_dynamic)
    for old, new in layers:
        for name, value in new.items():
            setting = base_setting(name)
            if setting is not None and setting.sensitive and value != old.get(name):
                fix = (
                    "with zookeeper.connect, this password would be stored as clear text that every client of ZooKeeper"
                    " can read; set it in the broker's configuration and restart"
                )
                raise ConfigError(name, setting.redact(value), fix)


def apply_dynamic(
    static: BrokerConfig, per_broker: Mapping[str, str], cluster_wide: Mapping[str, str]
) -> tuple[BrokerConfig, list[ConfigError]]:
    """Apply the per-broker and cluster-wide dynamic settings. Return the result, and an error for each skipped value."""
    stored = [DynamicValue(True, *each) for each in per_broker.items()] + [
        DynamicValue(False, *each) for each in cluster_wide.items()
    ]
    problems: list[ConfigError] = []
    valid = []
    for each in stored:
        try:
            validate_value(each)
            valid.append(each)
        except ConfigError as error:
            problems.append(error)
    config = with_stored(static, valid)
    try:
        if valid:
            validate_config(config)
    except ConfigError:
        config = with_stored(static, consistent_values(static, valid, problems))
    return config, problems


def validate_value(stored: DynamicValue) -> None:
    if not is_dynamic(stored.name):
        setting = base_setting(stored.name)
        value = stored.value if setting is None else setting.redact(stored.value)
        raise ConfigError(
            stored.name, value, "it cannot be changed dynamically; set it statically and restart"
        )
    validate_setting(stored.name, stored.value, None)


def consistent_values(
    static: BrokerConfig, stored: Iterable[DynamicValue], problems: list[ConfigError]
) -> list[DynamicValue]:
    """Add the values one at a time, and return those that are consistent with the ones before them."""
    consistent: list[DynamicValue] = []
    for each in stored:
        try:
            validate_config(with_stored(static, [*consistent, each]))
            consistent.append(each)
        except ConfigError as error:
            problems.append(ConfigError(each.name, each.value, f"it conflicts with other settings: {error}"))
    return consistent


def with_stored(static: BrokerConfig, stored: Iterable[DynamicValue]) -> BrokerConfig:
    layers: dict[bool, dict[str, str]] = {True: {}, False: {}}
    for each in stored:
        layers[each.is_per_broker][each.name] = each.value
    return static.with_dynamic(layers[True], layers[False])
