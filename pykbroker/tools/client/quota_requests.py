"""Quota requests for users, client IDs and IP addresses: DescribeClientQuotas and AlterClientQuotas."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError, require_success
from wire.messages.alter_client_quotas import (
    AlterClientQuotasRequest,
    EntityData,
    OpData,
    RequestEntryData,
)
from wire.messages.describe_client_quotas import (
    ComponentData,
    DescribeClientQuotasRequest,
)

ENTITY_TYPES = {"user": "user", "client": "client-id", "ip": "ip"}
"""Maps the words of the command line to Kafka's entity types."""

EXACT, DEFAULT, ANY = 0, 1, 2
"""The match types of a filter component."""


ABSENT = ""

Entity = dict[str, str | None]
"""Maps entity types to names. None is the default entity."""


def quota_rows(cluster: Cluster, kind: str, entity: Entity | None) -> list[dict[str, Any]]:
    """Return a table row for each quota of an entity, or of all entities of this kind if `entity` is None."""
    rows: list[dict[str, Any]] = []
    for names, values in describe_client_quotas(
        cluster, {ENTITY_TYPES[kind]: ""} if entity is None else entity, entity is not None
    ):
        entity_names = {
            word: names.get(type, ABSENT)
            for word, type in ENTITY_TYPES.items()
            if word != "ip" or type in names
        }
        entity_columns: dict[str, Any] = {
            word: "(default)" if name is None else name or None for word, name in entity_names.items()
        }
        rows += [entity_columns | {"quota": key, "value": as_number(value)} for key, value in values.items()]
    return sorted(rows, key=lambda row: [str(each) for each in row.values()])


def describe_client_quotas(
    cluster: Cluster, entity: Entity, strict: bool = True
) -> list[tuple[Entity, dict[str, float]]]:
    """Describe quotas. An empty name matches all names. `strict` excludes entities that have further components."""
    components = [
        ComponentData(
            entity_type=type,
            match_type=DEFAULT if name is None else EXACT if name else ANY,
            match=name or None,
        )
        for type, name in entity.items()
    ]
    response = cluster.send(DescribeClientQuotasRequest(components=components, strict=strict))
    require_success(response, "quotas", "DESCRIBE_CONFIGS")
    return [
        (
            {part.entity_type: part.entity_name for part in entry.entity},
            {each.key: each.value for each in entry.values},
        )
        for entry in response.entries or ()
    ]


def as_number(value: float) -> int | float:
    return int(value) if value.is_integer() else value  # Kafka accepts infinite quotas.


def alter_quotas(
    cluster: Cluster, entity: Entity, changes: Mapping[str, str | None], dry_run: bool = False
) -> None:
    """Set each quota to its value, or remove it if the value is None."""
    operations = [
        OpData(key=name, value=0.0 if value is None else parse_quota(name, value), remove=value is None)
        for name, value in changes.items()
    ]
    names = [EntityData(entity_type=type, entity_name=name) for type, name in entity.items()]
    request = AlterClientQuotasRequest(
        entries=[RequestEntryData(entity=names, ops=operations)], validate_only=dry_run
    )
    response = cluster.send_to_controller(request)
    for row in response.entries:
        require_success(row, "quota", "ALTER_CONFIGS")


def parse_quota(name: str, text: str) -> float:
    try:
        return float(text)
    except ValueError:
        raise CommandError(f"{name}={text}: give a number", exit_code=2) from None
