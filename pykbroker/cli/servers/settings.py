"""`pykbroker settings`: describe the settings, or print the KAFKA_* environment variables as a server.properties."""

from __future__ import annotations

import os
import sys

from pykbroker.base.text.words import match_name
from pykbroker.cli.common.command_tree import command
from pykbroker.cli.common.options import argument, flag
from pykbroker.config.broker import PLUGIN_SETTINGS, base_setting
from pykbroker.config.dynamic import STATIC_ONLY
from pykbroker.config.group import GROUP
from pykbroker.config.loading import environ_layers, load, merge
from pykbroker.config.property_lines import escaped_line
from pykbroker.config.setting import HIDDEN, IGNORE_REASONS, REFUSAL_REASONS, Setting
from pykbroker.config.tables import BROKER
from pykbroker.config.topic import TOPIC
from pykbroker.config.values import describe_valid_values


@command("pykbroker settings", "pykbroker settings log.retention.ms")
def settings(
    name: str | None = argument(),
    from_environment: bool = flag(
        "Print the KAFKA_* environment variables as a server.properties, with the source of each line."
    ),
    show_passwords: bool = flag("With --from-environment, do not hide passwords."),
) -> int:
    """List all settings, or describe one.

    The description gives the setting's effect in pykbroker, its default and its type.
    """
    if from_environment:
        return print_file(show_passwords)
    tables = {"broker": BROKER, "broker's plug-ins": PLUGIN_SETTINGS, "topic": TOPIC, "group": GROUP}
    if name is None:
        for kind, table in tables.items():
            print(f"# {kind}")
            for setting in table.rows():
                default = "null" if setting.default is None else setting.default
                print(f"{setting.name}  {setting.type}  {default!s}  {setting.handling}")
        return 0
    name = match_name(name, [each for table in tables.values() for each in table]) or name
    matches = [(kind, table[name]) for kind, table in tables.items() if name in table]
    base = base_setting(name)
    if not matches and base is not None:
        matches = [("broker, for one listener", base)]
    for kind, setting in matches:
        print(describe_setting(kind, setting))
    if not matches:
        closest = next(
            (table.closest_name(name) for table in tables.values() if table.closest_name(name)), None
        )
        hint = f"; did you mean {closest}?" if closest else ""
        print(f"pykbroker: {name} is not a Kafka setting{hint}", file=sys.stderr)
        return 1
    return 0


def describe_setting(kind: str, setting: Setting) -> str:
    """Describe a setting in several lines."""
    handling = setting.handling
    if handling == "ignored":
        handling += f": it {IGNORE_REASONS[setting.reason]}"
    elif handling == "refused":
        handling += f", unless it is Kafka's default: it {REFUSAL_REASONS[setting.reason]}"
    default = "none" if setting.default is None else setting.default or "(empty)"
    if setting.kafka_default != setting.default:
        default += f" (Kafka: {'none' if setting.kafka_default is None else setting.kafka_default})"
    lines = [
        f"{setting.name}  ({kind})",
        f"  {setting.doc}",
        f"  type         {setting.type}: {describe_valid_values(setting.type, setting.rule)}",
        f"  default      {default}",
        f"  update mode  {'read-only' if setting.name in STATIC_ONLY else setting.mode}",
        f"  status       {handling}",
    ]
    return "\n".join(lines)


def print_file(show_passwords: bool) -> int:
    """Print the environment variables as a file, then validate the settings as startup would."""
    defaults, given, skipped = environ_layers(os.environ)
    values, origins = merge([defaults, given])
    for name in sorted(origins.keys() & values.keys()):
        setting = base_setting(name)
        is_secret = setting is None or setting.sensitive  # an unknown setting may be a password
        value = HIDDEN if is_secret and values[name] and not show_passwords else values[name]
        print(f"# {origins[name]}\n{escaped_line(name, value, origins[name])}")
    if skipped:
        print(f"# not settings: {', '.join(skipped)}")
    if not origins:
        print("# no KAFKA_* environment variable names a setting")
    load(environ=os.environ)
    return 0
