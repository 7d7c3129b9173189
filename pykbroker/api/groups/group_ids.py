"""The check of a request's group ID."""

from __future__ import annotations

from pykbroker.errors import ApiError
from wire.errors import ErrorCode


def require_group_id(group_id: str) -> None:
    """Raise INVALID_GROUP_ID for an empty ID. As in Kafka, every broker does so, not only the ID's coordinator."""
    if not group_id:
        raise ApiError(ErrorCode.INVALID_GROUP_ID)
