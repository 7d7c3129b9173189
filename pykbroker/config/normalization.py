"""Normalization of the setting names and values that users write in a file, an environment variable or --set."""

from __future__ import annotations

import os
from collections.abc import Mapping

from pykbroker.base.text.paths import parse_path
from pykbroker.base.text.words import match_name, parse_list, strip_quotes
from pykbroker.config.broker import PLUGIN_SETTINGS, base_setting
from pykbroker.config.builtin_classes import SHORT_NAMES
from pykbroker.config.tables import BROKER
from pykbroker.errors import ConfigError

PATH_SUFFIXES = ("log.dir", "log.dirs", ".location")
"""The suffixes of settings whose values are paths."""


def canonical_name(name: str) -> str:
    """Return Kafka's spelling of a name such as `NUM_PARTITIONS`, or the name itself if it matches no setting."""
    return name if base_setting(name) else match_name(name, (*BROKER, *PLUGIN_SETTINGS)) or name


def with_canonical_names(values: Mapping[str, str]) -> dict[str, str]:
    """Convert the names to Kafka's spelling.

    If a setting also appears in Kafka's spelling, that entry wins. The other keeps its name and is reported as unknown.
    """
    canonical = {name: canonical_name(name) for name in values}
    return {name if spelling in values else spelling: values[name] for name, spelling in canonical.items()}


def normalize_value(name: str, text: str, origin: str, is_resolved: bool = False) -> str:
    """Remove quotes and spaces from a value and expand paths, or raise ConfigError.

    Args:
        origin: The file, variable or option that the value comes from.
        is_resolved: Config providers have already replaced their placeholders.
    """
    setting = base_setting(name)
    if setting is None or setting.sensitive:
        return text  # A secret can contain # and quotes.
    if not is_resolved and has_placeholder(text):
        return text
    is_list, is_path = setting.type == "list", setting.name.endswith(PATH_SUFFIXES)
    if is_path and (existing := existing_literal_paths(text, is_list)):
        return existing
    # Kafka would make the comment part of the value, such as a directory's name.
    if " #" in text.replace("\t", " "):
        fix = "# starts a comment only at the beginning of a line; move the comment to its own line"
        raise ConfigError(name, text, f"{fix} (from {origin})")
    parts = parse_list(text) if is_list else [strip_quotes(text)]
    if is_path:
        try:
            parts = [parse_path(part) if part else part for part in parts]
        except ValueError as error:
            raise ConfigError(name, text, f"{error} (from {origin})") from None
    short_names = SHORT_NAMES.get(setting.name, {})
    return ",".join(short_names.get(part, part) for part in parts)


def has_placeholder(text: str) -> bool:
    """Return whether a value contains a ${PROVIDER:...} placeholder (config_providers.py)."""
    _, opened, rest = text.partition("${")
    return bool(opened) and ":" in rest.partition("}")[0]


def existing_literal_paths(text: str, is_list: bool) -> str | None:
    """Return the paths exactly as written, including any quotes, if all of them exist.

    Kafka reads paths literally. So did earlier versions of pykbroker, apart from removing one pair of quotes around the
    whole value, so directories with such names can hold records.
    """
    text = text.strip()
    without_quotes = text[1:-1] if len(text) > 1 and text[0] == text[-1] and text[0] in "\"'" else text
    for written in (text, without_quotes):
        parts = [part.strip() for part in written.split(",")] if is_list else [written]
        if all(map(os.path.lexists, parts)):
            return ",".join(parts)
    return None
