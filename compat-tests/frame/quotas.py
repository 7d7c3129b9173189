"""Helpers for cases that exceed a quota.

with quota(kafka, {CLIENT_ID: client}, producer_byte_rate=1000):
    connection, response = until_throttled(kafka, request, client)
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from pykbroker_conformance.frame.brokers import eventually
from pykbroker_conformance.frame.connection import Connection, NoResponse
from pykbroker_conformance.frame.kafka import Kafka
from pykbroker_conformance.frame.messages import make
from pykbroker_conformance.frame.setup_steps import setup_step
from wire.messages.alter_client_quotas import AlterClientQuotasRequest
from wire.messages.describe_client_quotas import DescribeClientQuotasRequest

CLIENT_ID = "client-id"
USER = "user"
IP = "ip"
QUOTA_APIS = (AlterClientQuotasRequest, DescribeClientQuotasRequest)

Entity = Mapping[str, str | None]
"""The name for each entity type. None is the default entity."""


@contextmanager
def quota(kafka: Kafka, entity: Entity, **quotas: float) -> Iterator[None]:
    """Set an entity's quotas, and remove them on exit."""
    set_quotas(kafka, entity, quotas)
    try:
        yield
    finally:
        set_quotas(kafka, entity, dict.fromkeys(quotas))


@setup_step("set a quota")
def set_quotas(kafka: Kafka, entity: Entity, quotas: Mapping[str, float | None]) -> None:
    """Set quotas, or remove those that are None, and wait until every broker describes the result."""
    entry = {
        "entity": [{"entity_type": kind, "entity_name": name} for kind, name in entity.items()],
        "ops": [
            {"key": key, "value": float(value or 0), "remove": value is None} for key, value in quotas.items()
        ],
    }
    (result,) = kafka.request(make(AlterClientQuotasRequest, {"entries": [entry]})).entries
    assert result.error_code == 0, result.error_message
    components = [
        {"entity_type": kind, "match_type": int(name is None), "match": name} for kind, name in entity.items()
    ]
    request = make(DescribeClientQuotasRequest, {"components": components, "strict": True})

    def has_quotas(node: int) -> bool:
        found = {
            each.key: each.value for row in kafka.request(request, to=node).entries for each in row.values
        }
        return all(found.get(key) == value for key, value in quotas.items())

    for node in kafka.nodes:
        eventually(lambda node=node: has_quotas(node))


def until_throttled(kafka: Kafka, request: Any, client_id: str) -> tuple[Connection, Any]:
    """Repeat a request on a new connection until its response has a throttle time, and return both.

    A broker may describe a quota shortly before it enforces it.
    """
    connection = kafka.connection(about=request)

    def throttle_time_above_0() -> Any:
        try:
            response = connection.request(request, client_id=client_id)
        except NoResponse as error:
            return NoResponse(f"the broker delayed the client without reporting a throttle time: {error}")
        except AssertionError as error:
            return error
        return response if response.throttle_time_ms > 0 else None

    # Errors are returned, because `eventually` would retry on a connection that is no longer usable.
    outcome = eventually(throttle_time_above_0)
    if isinstance(outcome, AssertionError):
        raise outcome
    return connection, outcome


def request_once(kafka: Kafka, request: Any, client_id: str) -> Any:
    """Send a request on a connection of its own, which no earlier response has muted."""
    with kafka.connection(about=request) as connection:
        return connection.request(request, client_id=client_id)
