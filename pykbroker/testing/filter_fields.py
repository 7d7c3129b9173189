"""Finds the filters that can never match, because no request of their APIs has the filtered fields."""

from __future__ import annotations

from collections.abc import Iterable
from functools import cache
from typing import Any

from pykbroker.api.security import named_resources
from pykbroker.api.security.named_resources import GROUP_KEY_TYPE, TOPIC_RESOURCE, TRANSACTION_KEY_TYPE
from pykbroker.api.served_versions import APIS
from wire.schema import Array, Group

OPTIONAL_FIELDS = ("topic", "partition", "group", "transactional_id")


def explain_mismatch(apis: Iterable[str], selection: object) -> str | None:
    """Return why no request of these APIs can match a `Filter`, or None if one can."""
    given = [name for name in OPTIONAL_FIELDS if getattr(selection, name) is not None]
    names = sorted(apis)
    if not given or any(filterable_fields(api).issuperset(given) for api in names):
        return None
    missing = [name for name in given if not all(name in filterable_fields(api) for api in names)]
    return (
        f"no {' or '.join(names)} request names a {' and a '.join(missing)}; select the client with client_id"
    )


@cache
def filterable_fields(api: str) -> frozenset[str]:
    """Return the filters that find something in a request in which every field is set."""
    declaration, _ = next(each for each in APIS if each.name == api).messages()
    found: set[str] = set()
    for number in (GROUP_KEY_TYPE, TRANSACTION_KEY_TYPE, TOPIC_RESOURCE):
        request = sample(declaration, number)
        if any(named_resources.named_partitions(request, {})):
            found |= {"topic", "partition"}
        if any(named_resources.groups(request)):
            found.add("group")
        if any(named_resources.transactional_ids(request)):
            found.add("transactional_id")
    return frozenset(found)


def sample(kind: Any, number: int) -> Any:
    if isinstance(kind, Array):
        return [sample(kind.element, number)]
    if isinstance(kind, Group):
        return kind(**{field.name: sample(field.type, number) for field in kind.fields})
    return "name" if kind.name == "string" else number
