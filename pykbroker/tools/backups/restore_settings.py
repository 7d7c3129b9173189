"""The settings of a restored topic, and those that it has while it is loaded.

A topic keeps the effective values of EFFECTIVE_SETTINGS. If one was a default of the source, and this cluster has another
default, it becomes a setting of the topic.

The *loading settings* keep the timestamps, accept every saved batch, and delete and compact nothing. Hosted clusters limit
some settings, so they change only what is in the way. They always include a retention of three centuries that no user would
choose. That *mark* identifies a topic that is being loaded, and says whether its records keep their offsets.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from pykbroker.base.text.words import parse_list
from pykbroker.tools.backups.source import MAX_MESSAGE_BYTES, MIN_ISR, TIMESTAMP_LIMITS, TIMESTAMP_TYPE

POLICY = "cleanup.policy"
BATCH_LIMITS = (MAX_MESSAGE_BYTES, "segment.bytes")
NO_LIMIT = str((1 << 63) - 1)

ORIGINAL_OFFSETS_MARK = ("retention.ms", "9999999999991")
NEW_OFFSETS_MARK = ("retention.ms", "9999999999992")
FORMER_MARK = (MAX_MESSAGE_BYTES, "2147483646")  # of pykbroker 2.0.0, which always gave new offsets

REQUIRED_VALUES = {POLICY: "delete", "retention.bytes": "-1", TIMESTAMP_TYPE: "CreateTime"}


def has_loading_mark(overrides: Mapping[str, str]) -> bool:
    return any(mark in overrides.items() for mark in (ORIGINAL_OFFSETS_MARK, NEW_OFFSETS_MARK, FORMER_MARK))


def loading_settings(
    values: Mapping[str, str], largest_batch_bytes: int, keeps_offsets: bool
) -> dict[str, str]:
    """Return what a topic with these effective values needs while it is loaded."""
    settings = dict([ORIGINAL_OFFSETS_MARK if keeps_offsets else NEW_OFFSETS_MARK])
    settings |= {name: value for name, value in REQUIRED_VALUES.items() if values.get(name) != value}
    if values.get("compression.type", "producer") != "producer":
        settings["compression.type"] = "producer"
    # Kafka 3.6 to 3.9 derive these limits from each other, and do not report the result.
    limits = [name for name in TIMESTAMP_LIMITS if name in values]
    if any(values[name] != NO_LIMIT for name in limits):
        settings |= dict.fromkeys(limits, NO_LIMIT)
    for name in BATCH_LIMITS:
        if name in values and int(values[name]) < largest_batch_bytes:
            settings[name] = str(largest_batch_bytes)
    return settings


def lost_defaults(
    saved: Mapping[str, str], values: Mapping[str, str], chosen: Collection[str], replicas: int
) -> dict[str, str]:
    """Return the `saved` effective values that differ from the topic's `values`, except for the `chosen` settings."""
    lost = {}
    for name, value in saved.items():
        if name in chosen or name not in values:
            continue
        if name == MIN_ISR:
            min_isr = min(int(value), replicas)
            if min_isr > int(values[name]):
                lost[name] = str(min_isr)
        elif set(parse_list(value)) != set(parse_list(values[name])):
            lost[name] = value
    return lost
