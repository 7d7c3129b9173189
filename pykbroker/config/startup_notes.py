"""The log lines about settings at startup: a summary of the ignored ones, a few notes, and warnings about unknown names."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.config.authorizer import CLASS, SUPER_USERS
from pykbroker.config.broker import PLUGIN_SETTINGS, base_setting
from pykbroker.config.builtin_classes import SUPPORTED_CLASSES
from pykbroker.config.jaas import unusable_file
from pykbroker.config.refused_settings import FOREIGN_PREFIXES, is_read_per_listener
from pykbroker.config.setting import IGNORE_REASONS
from pykbroker.config.tables import BROKER

if TYPE_CHECKING:
    from logging import Logger

MAX_NAMED_SETTINGS = 5
JAAS = "sasl.jaas.config"

INJECTED = ("KAFKA_SERVICE_", "KAFKA_PORT")
"""The prefixes of the variables that Kubernetes injects into every container if there is a service named "kafka"."""


_REPLACED = {
    "port": "listeners",
    "host.name": "listeners",
    "advertised.port": "advertised.listeners",
    "advertised.host.name": "advertised.listeners",
}
"""Settings that Kafka 3.0 removed, with their replacements."""


class StartupNotes(NamedTuple):
    """The lines to log. `summary` and `lines` are logged at INFO level, and `details` at DEBUG level."""

    summary: str | None
    lines: tuple[str, ...]
    warnings: tuple[str, ...]
    details: tuple[str, ...]

    def log(self, logger: Logger) -> None:
        for warning in self.warnings:
            logger.warning("%s", warning)
        for line in self.lines:
            logger.info("%s", line)
        if self.summary:
            logger.info("%s", self.summary)
        for detail in self.details:
            logger.debug("%s", detail)


def collect_notes(
    values: Mapping[str, str],
    origins: Mapping[str, str],
    skipped: Sequence[str],
    controller_listeners: Sequence[str],
) -> StartupNotes:
    """Return the log lines for settings that loaded successfully.

    Args:
        origins: The file, variable or option that set each value.
        skipped: The KAFKA_* variables that are not settings.
        controller_listeners: The names of the node's controller listeners.
    """
    ignored: list[str] = []
    for name in sorted(values):
        setting = base_setting(name)
        if setting is None:
            if name.startswith(FOREIGN_PREFIXES) and not name.startswith("config.providers."):
                ignored.append(name)
        elif values[name] in SUPPORTED_CLASSES.get(setting.name, ()) or setting.reason == "detected":
            continue  # pykbroker already behaves as this value asks.
        elif setting.handling != "used" or (name != setting.name and not is_read_per_listener(setting.name)):
            ignored.append(name)
    lines = []
    effective = set(origins.values())  # KAFKA_OPTS has an effect if it names a JAAS file.
    reported = [
        variable for variable in skipped if not variable.startswith(INJECTED) and variable not in effective
    ]
    if reported:
        lines.append(
            f"Ignoring environment variables for Kafka's JVM or other programs: {', '.join(reported)}"
        )
    if values.get(SUPER_USERS) and not values.get(CLASS):
        lines.append(f"{SUPER_USERS} has no effect without {CLASS}: every client may do everything")
    if JAAS in values and (missing := unusable_file(values[JAAS])) is not None:
        path, reason = missing
        lines.append(f"Cannot use the JAAS file {path} (from {origins.get(JAAS)}): {reason}")
    if controller_listeners:
        lines.append(
            f"Listener {', '.join(controller_listeners)} is a controller listener, and does not accept clients"
        )
    details = [f"Ignoring {name}: {_ignore_reason(name)}" for name in ignored]
    details += [f"Ignoring {variable}: it is not a setting" for variable in skipped]
    return StartupNotes(
        _summary(ignored), tuple(lines), tuple(unknown_name_warnings(values, origins)), tuple(details)
    )


def unknown_name_warnings(
    values: Mapping[str, str], origins: Mapping[str, str] = {}, outcome: str = " and is ignored"
) -> list[str]:
    """Return a warning for each unknown name. `outcome` is the part of the sentence that says what happens to it."""
    return [
        _unknown_warning(name, origins.get(name), outcome)
        for name in sorted(values)
        if base_setting(name) is None and not name.startswith(FOREIGN_PREFIXES)
    ]


def _summary(ignored: Sequence[str]) -> str | None:
    if not ignored:
        return None
    count = "1 setting has" if len(ignored) == 1 else f"{len(ignored)} settings have"
    names = ", ".join(ignored[:MAX_NAMED_SETTINGS])
    if len(ignored) > MAX_NAMED_SETTINGS:
        return f"{count} no effect here, such as {names} (--log-level debug lists them)"
    return f"{count} no effect here: {names} (--log-level debug says why)"


def _ignore_reason(name: str) -> str:
    setting = base_setting(name)
    if setting is None:
        return "it belongs to a plug-in"
    if setting.handling == "refused":
        return "it has Kafka's default value"
    if name != setting.name:
        return "it cannot be set for a single listener"
    return f"it {IGNORE_REASONS[setting.reason]}"


def _unknown_warning(name: str, origin: str | None, outcome: str) -> str:
    where = f" (from {origin})" if origin else ""
    near = BROKER.closest_name(name) or PLUGIN_SETTINGS.closest_name(name)
    hint = f"; nearest: {near}" if near else ""
    if name in _REPLACED:
        hint = f": Kafka 3.0 replaced it with {_REPLACED[name]}, such as PLAINTEXT://localhost:9092"
    elif f"pykbroker.{name}" in BROKER:
        hint = f"; use pykbroker.{name}"
    return f"{name}{where} is not a setting{outcome}{hint}"
