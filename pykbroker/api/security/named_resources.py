"""Generic access to the topics, partitions, groups and transactional IDs in requests and responses.

Everything here relies on the field names in wire/messages, so no API needs code of its own. For example, a topic list
is a field named in `TOPIC_LISTS`, and its entries have a topic name or ID and possibly a partition list.
Authorization (authorization.py) and fault injection (pykbroker.testing) use this to split a request, handle one part,
and merge the responses.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from copy import copy
from itertools import chain
from operator import attrgetter
from typing import Any, NamedTuple, TypeVar

from pykbroker.api.security.operations import SHARE_KEY_TYPE, ResourceType
from wire.schema import Array, Field, Group, WireStruct

TOPIC_LISTS = frozenset({"topics", "topic_data", "topic_partitions", "v3_and_below_topics"})
TOPIC_NAME_FIELDS = ("topic", "name", "topic_name")
PARTITION_LISTS = ("partitions", "partition_data", "partition_indexes")
INDEX_FIELDS = ("partition_index", "partition", "index")
NESTED_TOPIC_LISTS = ("groups", "transactions", "markers", "dirs")  # lists whose entries have topic lists
GROUP_LISTS = ("groups", "groups_names", "group_ids")  # lists of group IDs, or of structs with one
IDENTITY_FIELDS = ("topic", "name", "topic_name", "topic_id", "group_id", "transactional_id")
NO_ID = bytes(16)
TOPIC_RESOURCE = 2
# FindCoordinator key types
GROUP_KEY_TYPE = 0
TRANSACTION_KEY_TYPE = 1
CLUSTER_NAME = "kafka-cluster"  # the name of the cluster resource in ACLs

RESOURCE_FIELDS = {
    "topics": ResourceType.TOPIC,
    "topic_data": ResourceType.TOPIC,
    "topic_names": ResourceType.TOPIC,
    "subscribed_topic_names": ResourceType.TOPIC,
    "v3_and_below_topics": ResourceType.TOPIC,
    "group_id": ResourceType.GROUP,
    "groups": ResourceType.GROUP,
    "groups_names": ResourceType.GROUP,
    "group_ids": ResourceType.GROUP,
    "transactional_id": ResourceType.TRANSACTIONAL_ID,
    "transactional_ids": ResourceType.TRANSACTIONAL_ID,
    "v3_and_below_transactional_id": ResourceType.TRANSACTIONAL_ID,
    "transaction_states": ResourceType.TRANSACTIONAL_ID,
    "key": None,
    "coordinator_keys": None,
    "resources": None,
}
"""The resource type of each field that holds one or more resources. None means that another field gives the type."""
# By ConfigResource.Type. All other config resources are authorized as the cluster.
CONFIG_RESOURCE_TYPES = {2: ResourceType.TOPIC, 32: ResourceType.GROUP}
# By FindCoordinator key type. All other keys are authorized as groups.
KEY_RESOURCE_TYPES = {
    TRANSACTION_KEY_TYPE: ResourceType.TRANSACTIONAL_ID,
    SHARE_KEY_TYPE: ResourceType.CLUSTER,
}


class NamedPartition(NamedTuple):
    """A topic and a partition. `partition` is None if the request refers to the whole topic."""

    topic: str
    partition: int | None


Struct = TypeVar("Struct", bound=WireStruct)
TopicNames = Mapping[bytes, str]
"""Topic names by topic ID, for the newer requests that have only IDs."""
TopicResolver = Callable[[bytes], str | None]
"""Returns the name of a topic ID, or None if the ID is unknown."""


def named_partitions(request: WireStruct, names: TopicNames) -> Iterator[NamedPartition]:
    """Yield the topics and partitions that a request names, in request order."""
    for row in topics_of(request):
        topic = topic_of(row, names)
        list_field = partition_list_field(row)
        if list_field is None:
            yield NamedPartition(topic, None)
        else:
            yield from (NamedPartition(topic, index_of(each)) for each in getattr(row, list_field) or ())
    for name in getattr(request, "topic_names", ()):
        yield NamedPartition(name, None)
    for resource in getattr(request, "resources", ()):
        if resource.resource_type == TOPIC_RESOURCE:
            yield NamedPartition(resource.resource_name, None)
    for field in NESTED_TOPIC_LISTS:
        for row in getattr(request, field, None) or ():
            if hasattr(row, "topics"):
                yield from named_partitions(row, names)


def topics_of(request: WireStruct) -> Iterator[WireStruct]:
    """Yield the entries of the request's topic lists."""
    for field in TOPIC_LISTS.intersection(request.__slots__):
        yield from getattr(request, field) or ()


def groups(request: WireStruct) -> Iterator[str]:
    """Yield the group IDs that a request names."""
    if group_id := getattr(request, "group_id", ""):
        yield group_id
    for field in GROUP_LISTS:
        for row in getattr(request, field, None) or ():
            yield row if isinstance(row, str) else row.group_id
    yield from coordinator_keys(request, GROUP_KEY_TYPE)


def transactional_ids(request: WireStruct) -> Iterator[str]:
    """Yield the transactional IDs that a request names."""
    for field in ("transactional_id", "v3_and_below_transactional_id"):
        if getattr(request, field, None):
            yield getattr(request, field)
    for row in getattr(request, "transactions", None) or ():
        yield row.transactional_id
    yield from getattr(request, "transactional_ids", ())
    yield from coordinator_keys(request, TRANSACTION_KEY_TYPE)


def coordinator_keys(request: WireStruct, key_type: int) -> Iterator[str]:
    if getattr(request, "key_type", None) == key_type:
        yield from filter(None, (getattr(request, "key", ""), *getattr(request, "coordinator_keys", ())))


def first_resource_name(request: WireStruct, kind: ResourceType, names: TopicNames) -> str:
    """Return the name of the request's first resource of this type, for a log line."""
    if kind is ResourceType.TOPIC:
        subscribed = getattr(request, "subscribed_topic_names", None) or ()
        return next(chain(subscribed, (each.topic for each in named_partitions(request, names))), "")
    if kind is ResourceType.GROUP:
        return next(groups(request), "")
    return next(transactional_ids(request), "") if kind is ResourceType.TRANSACTIONAL_ID else CLUSTER_NAME


def topic_of(row: WireStruct, names: TopicNames) -> str:
    """Return the name of a topic entry, or its topic ID in hex if the ID is unknown."""
    return known_name(row, names) or bytes(getattr(row, "topic_id", NO_ID)).hex()


def known_name(row: WireStruct, names: TopicNames) -> str | None:
    """Return the name of a topic entry, or None if its topic ID is unknown."""
    return stated_name(row) or names.get(stated_id(row))


def stated_name(row: WireStruct) -> str:
    """Return the name that a topic entry contains, which is empty if it has none."""
    for field in TOPIC_NAME_FIELDS:
        if getattr(row, field, None):
            return str(getattr(row, field))
    return ""


def stated_id(row: WireStruct) -> bytes:
    return bytes(getattr(row, "topic_id", NO_ID))


def has_only_topic_ids(struct: Group, version: int) -> bool:
    """Return whether this version of a message or struct has topic entries with an ID and no name, at any depth."""
    fields = [field for field in struct.fields if version in field.versions]
    field_names = {field.name for field in fields}
    if "topic_id" in field_names:
        return field_names.isdisjoint(TOPIC_NAME_FIELDS)
    inner = (field.type.element if isinstance(field.type, Array) else field.type for field in fields)
    return any(isinstance(each, Group) and has_only_topic_ids(each, version) for each in inner)


def partition_list_field(row: WireStruct) -> str | None:
    """Return the name of a topic entry's partition list field, if it has one."""
    return next((field for field in PARTITION_LISTS if field in row._group.slots), None)


def index_of(row: WireStruct | int) -> int:
    """Return the index of a partition entry, which is a struct or a plain number."""
    if isinstance(row, int):
        return row
    return int(next(getattr(row, field) for field in INDEX_FIELDS if field in row._group.slots))


def indexes_of(topic_row: WireStruct) -> Iterable[int]:
    """Return the partition indexes of a topic entry. This is several times faster than `index_of` for each."""
    list_field = partition_list_field(topic_row)
    rows: Any = None if list_field is None else getattr(topic_row, list_field)
    if not rows:
        return ()
    if isinstance(rows[0], int):
        return list(rows)
    index_field = next(field for field in INDEX_FIELDS if field in rows[0]._group.slots)
    return map(attrgetter(index_field), rows)


def split(
    request: Struct, names: TopicNames, selects: Callable[[NamedPartition], bool]
) -> tuple[Struct, Struct | None]:
    """Split a request into the selected partitions and the rest (None if nothing remains).

    A request without a top-level topic list cannot be split, and is selected as a whole.
    """
    fields = [field for field in ("topics", "topic_data") if getattr(request, field, None)]
    if len(fields) != 1:
        return request, None
    (field,) = fields
    selected: list[WireStruct] = []
    rest: list[WireStruct] = []
    for row in getattr(request, field):
        topic = topic_of(row, names)
        list_field = partition_list_field(row)
        if list_field is None:
            (selected if selects(NamedPartition(topic, None)) else rest).append(row)
            continue
        for rows, is_selected in ((selected, True), (rest, False)):
            partitions = [
                each
                for each in getattr(row, list_field)
                if selects(NamedPartition(topic, index_of(each))) is is_selected
            ]
            if partitions:
                rows.append(with_field(row, list_field, partitions))
    return with_field(request, field, selected), with_field(request, field, rest) if rest else None


NamePredicate = Callable[[str | None], bool]
"""A predicate on resource names. It gets None for a topic ID whose name is unknown."""


def name_getter(field: Field, version: int) -> Callable[[WireStruct], str | bytes] | None:
    """Return a function that gets the name or else the ID from an entry of a topic list, if each has only one of them."""
    if not isinstance(field.type, Array) or not isinstance(entry := field.type.element, Group):
        return None
    known = [
        each.name
        for each in entry.fields
        if each.name in (*TOPIC_NAME_FIELDS, "topic_id") and version in each.versions
    ]
    return attrgetter(known[0]) if len(known) == 1 else None


def split_by_resource(
    request: Struct, fields: Iterable[str], kind: ResourceType, resolve: TopicResolver, accepts: NamePredicate
) -> tuple[Struct | None, Struct | None]:
    """Split a request by its resources of one type into the accepted and the rejected part. An empty part is None.

    `fields` are the `RESOURCE_FIELDS` of the request's version. A request that names a single resource is accepted or
    rejected as a whole.
    """
    if kind is ResourceType.CLUSTER and "resources" not in fields:
        return (request, None) if accepts(CLUSTER_NAME) else (None, request)
    for field in fields:
        value = getattr(request, field)
        if isinstance(value, str):
            if resource_type_of(request, field, value) is kind and not accepts(value):
                return None, request
            continue
        accepted: list[WireStruct] = []
        rejected: list[WireStruct] = []
        for row in value or ():
            accepted_row, rejected_row = split_row(request, field, row, kind, resolve, accepts)
            if accepted_row is not None:
                accepted.append(accepted_row)
            if rejected_row is not None:
                rejected.append(rejected_row)
        if rejected:
            return with_field(request, field, accepted) if accepted else None, with_field(
                request, field, rejected
            )
    return request, None


def split_row(
    request: WireStruct,
    field: str,
    row: Struct,
    kind: ResourceType,
    resolve: TopicResolver,
    accepts: NamePredicate,
) -> tuple[Struct | None, Struct | None]:
    """Split one list entry like `split_by_resource`. A group entry may contain topics."""
    row_kind = resource_type_of(request, field, row)
    if row_kind is not kind:
        return (
            split_by_resource(row, ("topics",), kind, resolve, accepts)
            if has_topics(kind, row)
            else (row, None)
        )
    return (row, None) if all(map(accepts, resource_names(row_kind, row, resolve))) else (None, row)


def filter_visible(
    response: Struct,
    fields: Iterable[str],
    kind: ResourceType,
    resolve: TopicResolver,
    is_visible: NamePredicate,
) -> Struct:
    """Return a copy of the response with only the visible resources of one type. `fields` are as for `split_by_resource`."""
    for field in fields:
        rows = []
        for row in getattr(response, field) or ():
            row_kind = resource_type_of(response, field, row)
            if row_kind is not kind:
                rows.append(
                    filter_visible(row, ("topics",), kind, resolve, is_visible)
                    if has_topics(kind, row)
                    else row
                )
            elif is_visible(resource_names(row_kind, row, resolve)[0]):
                rows.append(row)
        response = with_field(response, field, rows)
    return response


def has_topics(kind: ResourceType, row: object) -> bool:
    return kind is ResourceType.TOPIC and hasattr(row, "topics")


def resource_type_of(struct: Any, field: str, row: Any) -> ResourceType:
    kind = RESOURCE_FIELDS[field]
    if kind is not None:
        return kind
    if field == "resources":
        return CONFIG_RESOURCE_TYPES.get(row.resource_type, ResourceType.CLUSTER)
    return KEY_RESOURCE_TYPES.get(struct.key_type, ResourceType.GROUP)


def resource_names(kind: ResourceType, row: Any, resolve: TopicResolver) -> list[str | None]:
    """Return the names of the resources that an entry refers to. None stands for a topic ID that is unknown.

    Only a topic entry can have two: the name that it states, and then the name of its ID. They need not be the same topic.
    """
    if isinstance(row, str):
        return [row]
    if kind is ResourceType.CLUSTER:
        return [CLUSTER_NAME]
    if hasattr(row, "resource_name"):
        return [row.resource_name]
    if kind is not ResourceType.TOPIC:
        return [row.group_id if kind is ResourceType.GROUP else row.transactional_id]

    name = stated_name(row)
    topic_id = stated_id(row)
    if not name:
        return [resolve(topic_id)]
    return [name] if topic_id == NO_ID else [name, resolve(topic_id)]


def with_field(struct: Struct, field: str, value: object) -> Struct:
    """Return a copy of the struct with one field replaced."""
    result = copy(struct)
    setattr(result, field, value)
    return result


def merge(response: Struct, other: Struct) -> Struct:
    """Return a copy of the response with the list entries of `other` added. Entries for the same resource are merged."""
    merged = copy(response)
    for field in response._group.fields:
        own_rows = getattr(response, field.name)
        other_rows = getattr(other, field.name)
        if isinstance(other_rows, list | tuple) and other_rows:
            rows = list(own_rows or ())
            positions: dict[tuple[str | bytes, ...], int] = {}
            for at, row in enumerate(rows):
                positions.setdefault(identity(row), at)
            for row in other_rows:
                key = identity(row)
                at = positions.setdefault(key, len(rows)) if key else len(rows)
                if at == len(rows):
                    rows.append(row)
                else:
                    rows[at] = merge(rows[at], row)
            setattr(merged, field.name, rows)
    return merged


def identity(row: object) -> tuple[str | bytes, ...]:
    """Return the fields that identify an entry's topic, group or transactional ID. Other entries have none."""
    return tuple(getattr(row, field) for field in IDENTITY_FIELDS if hasattr(row, field))
