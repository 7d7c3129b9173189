"""Tolerant reading of stored topic and group configs, which another version or tool may have written.

An invalid value is ignored and the default applies, unless the default could delete records that should be kept. A
topic with an invalid retention limit or cleanup policy keeps its records until the setting is corrected.
"""

from __future__ import annotations

from collections.abc import Mapping

from pykbroker.base.program_log import get_logger
from pykbroker.config.setting import Table

logger = get_logger(__name__)

RETAIN_FOREVER: Mapping[str, str] = {
    "cleanup.policy": "delete",
    "retention.ms": "-1",
    "retention.bytes": "-1",
}
"""The settings with which a topic never deletes a record."""


def drop_invalid_values(entity: str, table: Table, config: Mapping[str, str]) -> dict[str, str]:
    """Return the config without its invalid values, and log an error for each. Unknown names are kept.

    An invalid retention limit becomes unlimited, and an invalid cleanup policy disables all deletion.
    """
    kept = {}
    fallbacks: dict[str, str] = {}
    for name, value in config.items():
        setting = table.get(name)
        try:
            if setting is not None:
                setting.parse(value)
            kept[name] = value
        except ValueError as error:
            logger.error("Ignoring the stored setting %s=%s of %s: %s", name, value, entity, error)
            if name == "cleanup.policy":
                fallbacks |= RETAIN_FOREVER
            elif name in RETAIN_FOREVER:
                fallbacks[name] = RETAIN_FOREVER[name]
    return kept | fallbacks
