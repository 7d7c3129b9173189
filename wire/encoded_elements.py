"""Variants of a message in which the elements of one array stay encoded, so that a cache can look them up and reuse them.

    variant = with_encoded(FetchRequest, FetchPartition)    # `partitions` is a sequence of bytes
    element = element_of(FetchRequest, FetchPartition)      # parses one of them

Both are derived from the declaration, so they support every version that it has.
"""

from __future__ import annotations

from copy import copy
from functools import cache
from struct import pack
from typing import Any

from wire.resolve import Number
from wire.schema import VARIANT, Array, EncodedStruct, Field, Group, Message


@cache
def element_of(message: Message, element: Group) -> Message:
    """Return the declaration of one struct of a message, as a message of its own."""
    return _variant(message, element.name, element.fields)


@cache
def with_encoded(message: Message, element: Group) -> Message:
    """Return a variant of the message whose arrays of `element` hold bytes.

    Its builder accepts elements of any size, and returns those of each array as a separate buffer. Its parser assumes the
    smallest size, as of an element with only numbers and no tagged fields. So its result is valid only if `element_of` can
    parse each element.
    """
    return _variant(message, message.name, _replace(message, element))


def _variant(message: Message, name: str, fields: tuple[Field, ...]) -> Message:
    versions = str(message.versions)
    flexible = str(message.flexible)
    return Message(name, key=None, kind=VARIANT, versions=versions, flexible=flexible, fields=fields)


def _replace(group: Group, element: Group) -> tuple[Field, ...]:
    fields = tuple(map(copy, group.fields))
    for field in fields:
        if isinstance(field.type, Array) and isinstance(inner := field.type.element, Group):
            is_element = inner is element
            field.type = Array(
                EncodedStruct(inner) if is_element else Group(inner.name, _replace(inner, element))
            )
    return fields


def with_number(message: Message, version: int, buffers: list[Any], name: str, value: int) -> list[Any]:
    """Return an encoded message with another value in one field, which only numbers may precede or follow.

    The message must have no tagged fields in the latter case. A version without the field stays as it is.
    """
    shape = message.shape(version)
    fields = dict(shape.fields)
    if name not in fields:
        return buffers
    data = pack(f">{fields[name].letter}", value)
    position = [*fields].index(name)
    before = [*fields.values()][:position]
    after = [*fields.values()][position:]
    if all(isinstance(each, Number) for each in before):
        index = 0
        at = sum(each.size for each in before)
    elif all(isinstance(each, Number) for each in after):
        index = len(buffers) - 1
        at = len(buffers[index]) - sum(each.size for each in after) - (shape.tagged is not None)
    else:
        raise ValueError(f"{message.name}.{name} has no fixed position in version {version}")
    changed = buffers[index][:at] + data + buffers[index][at + len(data) :]
    return [*buffers[:index], changed, *buffers[index + 1 :]]
