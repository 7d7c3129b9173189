"""Rejection of unsupported settings, so that an operator never relies on security that is not enforced.

A setting that is marked `refused` may only be empty or have Kafka's default. That includes its listener-prefixed
forms, such as listener.name.external.ssl.provider. Misspellings of the settings that control access are rejected too:
Kafka ignores ssl.client.authentication=required, and accepts every client.
"""

from __future__ import annotations

from collections.abc import Container, Mapping

from pykbroker.base.text.words import closest_name
from pykbroker.config import builtin_classes
from pykbroker.config.broker import base_setting
from pykbroker.config.setting import REFUSAL_REASONS
from pykbroker.errors import ConfigError

ACCESS_SETTINGS = ("authorizer.class.name", "listener.security.protocol.map", "ssl.client.auth")
"""The settings whose misspelling would leave the broker open."""
FOREIGN_PREFIXES = ("rsm.config.", "rlmm.config.", "config.providers.", "confluent.", "metrics.context.")
"""The prefixes of settings that belong to plugins and other distributions."""

CONNECTION_SETTINGS = (
    "max.connections",
    "max.connection.creation.rate",
    "connections.max.reauth.ms",
    "connection.failed.authentication.delay.ms",
)
"""The settings that can have a listener prefix, in addition to those of TLS and SASL."""


def closest_access_setting(name: str) -> str | None:
    """Return the access control setting that an unknown name probably means, or None.

    The name must contain the setting's words, with any separators, or differ from it in a few letters.
    """
    if name.startswith(FOREIGN_PREFIXES):
        return None
    words = {each.replace(".", ""): each for each in ACCESS_SETTINGS}
    letters = "".join(filter(str.isalnum, name.lower()))
    found = next((each for each in words if each in letters), None) or closest_name(letters, words, 0.85)
    return None if found is None else words[found]


def is_read_per_listener(name: str) -> bool:
    """Return whether a listener can have its own value of this setting (listener_settings.py)."""
    return name.startswith(("ssl.", "sasl.")) or name in CONNECTION_SETTINGS


def reject_unsupported(name: str, value: str, given: Container[str]) -> None:
    """Raise ConfigError if the setting must not have this value. `given` holds the names of all given settings."""
    setting = base_setting(name)
    if setting is None:
        intended = closest_access_setting(name) if value.strip() else None
        is_per_listener = name.lower().startswith("listener") and intended == "ssl.client.auth"
        # Otherwise the correct name applies, and this one gets a warning.
        if intended and (is_per_listener or intended not in given):
            correct = f"listener.name.LISTENER.{intended}" if is_per_listener else intended
            raise ConfigError(
                name, value, f"unknown setting, so access would not be restricted; write {correct}"
            )
        return
    why = refusal_reason(name, value)
    if why is not None:
        supported = builtin_classes.SUPPORTED_CLASSES.get(setting.name, ())
        fix = f"remove it, or give {supported[0]}" if supported else "remove it"
        raise ConfigError(name, setting.redact(value), f"it {REFUSAL_REASONS[why]}; {fix}")


def reject_unsupported_security(values: Mapping[str, str], origins: Mapping[str, str]) -> None:
    """Raise one ConfigError that names all unsupported security settings, because they usually come in groups."""
    names = [name for name, value in values.items() if refusal_reason(name, value) == "security"]
    if len(names) > 1:
        sources = [origins.get(name, "") for name in names]
        first, *others = [
            variable if variable.startswith("KAFKA_") else name
            for name, variable in zip(names, sources, strict=True)
        ]
        fix = f"{first} {REFUSAL_REASONS['security']}; remove it, and for the same reason {', '.join(others)}"
        setting = base_setting(names[0])
        value = values[names[0]]
        raise ConfigError(names[0], value if setting is None else setting.redact(value), fix)


def refusal_reason(name: str, value: str) -> str | None:
    """Return the key in `REFUSAL_REASONS` that applies to this value, or None if it is allowed."""
    setting = base_setting(name)
    if setting is None or setting.handling != "refused":
        return None
    harmless = (
        "",
        setting.default,
        setting.kafka_default,
        *builtin_classes.SUPPORTED_CLASSES.get(setting.name, ()),
    )
    return None if value.strip() in harmless else setting.reason
