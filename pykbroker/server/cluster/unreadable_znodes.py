"""Logging of unreadable znodes, once for each distinct content.

The metadata is read repeatedly, and an error for every read would flood the log.
"""

from __future__ import annotations

from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster.stored_json import MalformedZnode

logger = get_logger(__name__)

MAX_TRACKED_PATHS = 10_000


class UnreadableZnodes:
    def __init__(self) -> None:
        self._logged: dict[str, int] = {}  # the hash of the logged content, by path

    def report(self, error: MalformedZnode, consequence: str) -> None:
        """Log the error unless it was logged before.

        `consequence` says what the broker does and what the operator can do.
        """
        content_hash = hash(error.data)
        if self._logged.pop(error.path, None) != content_hash:
            logger.error("%s; %s", error, consequence)
        if len(self._logged) >= MAX_TRACKED_PATHS:
            del self._logged[next(iter(self._logged))]
        self._logged[error.path] = content_hash
