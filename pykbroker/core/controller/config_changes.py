"""Incremental changes to an entity's configuration (KIP-339). The caller supplies the types and defaults of the settings."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from enum import IntEnum
from typing import NamedTuple

from pykbroker.core.controller.duplicate_names import repeated
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.runtime import MAX_STRING_BYTES

MAX_CONFIG_CHARS = 200_000
"""The limit on the characters in one entity's names and values. Every startup reads them, and a znode holds one megabyte."""


class Operation(IntEnum):
    """An operation of IncrementalAlterConfigs (Kafka: AlterConfigOp.OpType)."""

    SET = 0
    DELETE = 1  # Revert to the default.
    APPEND = 2  # Add the items that a list does not have yet.
    SUBTRACT = 3  # Remove items from a list.


MAX_CHANGES = 10_000


class ConfigChange(NamedTuple):
    """A change to one key. `value` may be None only for DELETE."""

    name: str
    operation: int
    value: str | None


def check_changes(changes: Sequence[ConfigChange]) -> None:
    """Check the rules that apply to every resource type, and raise INVALID_REQUEST on a violation."""
    if len(changes) > MAX_CHANGES:
        raise ApiError(
            ErrorCode.INVALID_REQUEST,
            f"Too many config changes for one resource: {len(changes)}; the limit is {MAX_CHANGES}.",
        )
    duplicates = repeated(change.name for change in changes)
    if duplicates:
        raise ApiError(
            ErrorCode.INVALID_REQUEST, f"Error due to duplicate config keys: {', '.join(sorted(duplicates))}"
        )
    nulls = [each.name for each in changes if each.value is None and each.operation != Operation.DELETE]
    if nulls:
        raise ApiError(ErrorCode.INVALID_REQUEST, f"Null value not supported for : {', '.join(nulls)}")
    unknown = [each.operation for each in changes if each.operation not in _OPERATIONS]
    if unknown:
        raise ApiError(
            ErrorCode.INVALID_REQUEST,
            f"Unknown operations type {unknown[0]}; valid types are 0 SET, 1 DELETE, 2 APPEND and 3 SUBTRACT.",
        )


_OPERATIONS = frozenset(Operation)


def apply_changes(
    current: Mapping[str, str],
    changes: Sequence[ConfigChange],
    is_list: Callable[[str], bool],
    default: Callable[[str], str | None],
) -> dict[str, str]:
    """Return the configuration after the changes. `default` gives the text of a list that the entity does not set.

    Raises:
        ApiError: INVALID_CONFIG if APPEND or SUBTRACT names a setting that is not a list, if a list would be too long
            for a response, or if the configuration would exceed `MAX_CONFIG_CHARS`.
    """
    result = dict(current)
    for change in changes:
        name = change.name
        value = change.value or ""
        if change.operation == Operation.SET:
            result[name] = value
        elif change.operation == Operation.DELETE:
            result.pop(name, None)
        else:
            operation = Operation(change.operation)
            if not is_list(name):
                raise ApiError(
                    ErrorCode.INVALID_CONFIG,
                    f"Can't {operation.name} to key {name} because its type is not LIST.",
                )
            before = [part for part in (result.get(name) or default(name) or "").split(",") if part]
            parts = [part for part in value.split(",") if part]
            if operation is Operation.APPEND:
                after = list(dict.fromkeys([*before, *parts]))
            else:
                removed = set(parts)
                after = [part for part in before if part not in removed]
            result[name] = ",".join(after)
            size = len(result[name].encode())
            if size > MAX_STRING_BYTES:
                raise ApiError(
                    ErrorCode.INVALID_CONFIG,
                    f"The value of {name} would be {size} bytes long; the limit is {MAX_STRING_BYTES}.",
                )
    if sum(len(name) + len(value) for name, value in result.items()) > MAX_CONFIG_CHARS:
        raise ApiError(
            ErrorCode.INVALID_CONFIG,
            f"The configuration would exceed the limit of {MAX_CONFIG_CHARS} characters.",
        )
    return result
