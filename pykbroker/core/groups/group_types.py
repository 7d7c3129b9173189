"""The group types. Each is a package with these modules:

    machine.py     GROUPS, its subclass of `GroupManager`
    records.py     FORMS, the formats of its records
    commands.py    its own commands (those of classic groups are in groups/commands.py)

The modules are imported when the first group of the type appears. All types share one namespace of group IDs.
"""

from __future__ import annotations

from collections.abc import Mapping
from importlib import import_module
from typing import Any

CLASSIC, CONSUMER, SHARE, STREAMS = "classic", "consumer", "share", "streams"

RECORD_TYPES: Mapping[str, tuple[int, ...]] = {
    CLASSIC: (2,),
    CONSUMER: (3, 4, 5, 6, 7, 8, 16),
    SHARE: (10, 11, 12, 13, 14, 15),
    STREAMS: (17, 19, 20, 21, 22, 23),
}
"""The record types of each group type. A record's key starts with its record type."""


def import_type_module(group_type: str, module: str) -> Any:
    return import_module(f"{__package__}.{group_type}.{module}")
