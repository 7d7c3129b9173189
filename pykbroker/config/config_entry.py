"""The entries of a DescribeConfigs response. Kafka counterpart: ConfigEntry."""

from __future__ import annotations

from enum import IntEnum
from typing import NamedTuple


class ConfigSource(IntEnum):
    """Where a value comes from, with its wire code (Kafka's DescribeConfigsResponse.ConfigSource).

    The first five members are in order of precedence.
    """

    TOPIC = 1
    DYNAMIC_BROKER = 2
    DYNAMIC_DEFAULT_BROKER = 3
    STATIC_BROKER = 4
    DEFAULT = 5
    CLIENT_METRICS = 7
    GROUP = 8


class ConfigSynonym(NamedTuple):
    """A setting that a value can come from. The value of a secret is None."""

    name: str
    value: str | None
    source: ConfigSource


class ConfigEntry(NamedTuple):
    """One entry of a DescribeConfigs response. The first synonym, if any, is the source of the value."""

    name: str
    value: str | None
    source: ConfigSource
    synonyms: tuple[ConfigSynonym, ...]
    read_only: bool
    sensitive: bool
    type_code: int
    doc: str | None
