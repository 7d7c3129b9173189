"""What is told of the settings at start: one line for all that is ignored, a few notes, a warning for each unknown name."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.config.authorizer import CLASS, SUPER_USERS
from pykbroker.config.broker import BROKER, PLUG_INS, base_setting
from pykbroker.config.kafkas_classes import SERVED
from pykbroker.config.refused_settings import FOREIGN_PREFIXES, is_read_per_listener
from pykbroker.config.setting import REASONS

if TYPE_CHECKING:
    from logging import Logger

JAAS = "sasl.jaas.config"

INJECTED = ("KAFKA_SERVICE_", "KAFKA_PORT")
"""How variables begin that Kubernetes gives to every container beside a service called "kafka"."""


_REPLACED = {
    "port": "listeners",
    "host.name": "listeners",
    "advertised.port": "advertised.listeners",
    "advertised.host.name": "advertised.listeners",
}
"""Settings that old files have still."""


class Notes(NamedTuple):
    """summary: one line, or None. lines: notes. warnings: unknown names. details: for the debug level."""

    summary: str | None
    lines: tuple[str, ...]
    warnings: tuple[str, ...]
    details: tuple[str, ...]

    def log(self, logger: Logger) -> None:
        """Tells all of it at the level where it belongs."""
        for warning in self.warnings:
            logger.warning("%s", warning)
        for line in self.lines:
            logger.info("%s", line)
        if self.summary:
            logger.info("%s", self.summary)
        for detail in self.details:
            logger.debug("%s", detail)


def collect(
    values: Mapping[str, str], origins: Mapping[str, str], skipped: Sequence[str], unopened: Sequence[str]
) -> Notes:
    """The notes on settings that loaded.

    values: name -> text as merged. origins: name -> where from. skipped: KAFKA_* variables that are no settings.
    unopened: names of listeners that belong to a quorum.
    """
    ignored: list[str] = []
    for name in sorted(values):
        setting = base_setting(name)
        if setting is None:
            if name.startswith(FOREIGN_PREFIXES) and not name.startswith("config.providers."):
                ignored.append(name)
        elif values[name] in SERVED.get(setting.name, ()) or setting.why == "seen":
            continue  # what it asks for is done anyway
        elif setting.handling != "used" or (name != setting.name and not is_read_per_listener(setting.name)):
            ignored.append(name)
    lines = []
    acting = set(origins.values())  # KAFKA_OPTS may name a JAAS file
    told = [variable for variable in skipped if not variable.startswith(INJECTED) and variable not in acting]
    if told:
        lines.append(
            f"for Kafka's Java process or other programs, and without effect here: {', '.join(told)}"
        )
    if values.get(SUPER_USERS) and not values.get(CLASS):
        lines.append(f"everybody may do what {SUPER_USERS} may: there is no {CLASS}")
    if JAAS in values:
        from pykbroker.config.jaas import unread_file

        if (missing := unread_file(values[JAAS])) is not None:
            path, reason = missing
            lines.append(f"{origins.get(JAAS)} names {path} for logins: {reason}")
    if unopened:
        lines.append(f"listener {', '.join(unopened)} is for a quorum, and not for clients")
    details = [f"setting {name} is ignored: {_why(name)}" for name in ignored]
    details += [f"{variable} is no setting and is skipped" for variable in skipped]
    return Notes(_summary(ignored), tuple(lines), tuple(unknown_names(values, origins)), tuple(details))


def unknown_names(
    values: Mapping[str, str], origins: Mapping[str, str] = {}, outcome: str = " and is ignored"
) -> list[str]:
    """A warning for each name that is no setting. outcome: what comes of that."""
    return [
        _unknown(name, origins.get(name), outcome)
        for name in sorted(values)
        if base_setting(name) is None and not name.startswith(FOREIGN_PREFIXES)
    ]


def _summary(ignored: Sequence[str]) -> str | None:
    if not ignored:
        return None
    count = "1 setting has" if len(ignored) == 1 else f"{len(ignored)} settings have"
    return f"{count} no effect here (--log-level debug names them)"


def _why(name: str) -> str:
    setting = base_setting(name)
    if setting is None:
        return "it belongs to a plug-in"
    if setting.handling == "refused":
        return "it has Kafka's default value"
    if name != setting.name:
        return "it is for one listener, and counts only for all"
    return f"it {REASONS[setting.why]}"


def _unknown(name: str, origin: str | None, outcome: str) -> str:
    where = f" (from {origin})" if origin else ""
    near = BROKER.nearest(name) or PLUG_INS.nearest(name)
    hint = f"; nearest: {near}" if near else ""
    if name in _REPLACED:
        hint = f": since Kafka 3.0 {_REPLACED[name]} says it, as in PLAINTEXT://localhost:9092"
    return f"{name}{where} is not a setting of Kafka's{outcome}{hint}"
