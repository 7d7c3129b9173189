"""Find which topic, partition or group of a response has failed, and the broker's message, for the request log."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

from pykbroker.api.security.named_resources import (
    INDEX_FIELDS,
    NO_ID,
    TopicNames,
    stated_id,
    stated_name,
    topic_of,
)
from pykbroker.errors import shorten
from wire.contents import ERROR_NAMES, fields_to_visit, is_error

NAME_FIELDS = ("resource_name", "transactional_id", "key", "user")


class Failure(NamedTuple):
    """An error in a response. `resource` is empty for an error of the whole request, and `message` if there is none."""

    resource: str
    error: str
    message: str


def failures_in(struct: Any, names: TopicNames, parent: str = "") -> Iterator[Failure]:
    """Yield the errors of a response, or of an entry in it that belongs to the resource `parent`."""
    resource = resource_of(struct, names, parent)
    for field, kind in fields_to_visit(struct._group, is_error):
        value = getattr(struct, field)
        if not value:
            continue
        if kind == "value":
            message = getattr(struct, field.replace("error_code", "error_message"), None) or ""
            yield Failure(resource, ERROR_NAMES.get(value, f"error {value}"), shorten(message))
        else:
            rows = value if kind == "rows" else [value]
            for row in rows:
                yield from failures_in(row, names, resource)


def resource_of(row: Any, names: TopicNames, parent: str) -> str:
    index = next((getattr(row, field) for field in INDEX_FIELDS if field in row._group.slots), None)
    if stated_name(row) or stated_id(row) != NO_ID:
        parent = topic_of(row, names)
    if index is not None:
        return f"{parent}-{index}"
    if group_id := getattr(row, "group_id", None):
        return f"group {group_id}"
    return next((str(getattr(row, field)) for field in NAME_FIELDS if getattr(row, field, None)), parent)
