"""Reduce a response to the fields that it had in Confluent's Schema Registry before 8.0.

`pykbroker run` uses this for a registry image with an older tag. Endpoints and features of later releases stay available.
"""

from __future__ import annotations

from typing import Any

from pykbroker.tools.registry.http import reads, writes
from pykbroker.tools.registry.http.request import RestRequest
from pykbroker.tools.registry.http.routes import ReadHandler, WriteHandler
from pykbroker.tools.registry.records import AVRO

FIRST_WITH_ALL_FIELDS = (8, 0)
FIRST_TO_RETURN_MODIFIED_SCHEMAS = (7, 5)
VERSION_HANDLERS = (reads.get_version, reads.get_latest_with_metadata, reads.look_up_schema)


def as_in_release(
    release: tuple[int, int], handler: ReadHandler | WriteHandler, request: RestRequest, response: Any
) -> Any:
    """Return the response that a release of Confluent Platform gives in place of `response`."""
    if release >= FIRST_WITH_ALL_FIELDS:
        return response
    if handler is reads.list_schemas:
        return [_without_new_fields(each) for each in response]
    if handler is reads.get_schema:
        return _without_new_fields(response, "subject", "version")
    if handler in VERSION_HANDLERS:
        return _without_new_fields(response)
    is_registration = isinstance(handler, WriteHandler) and handler.command is writes.register
    if is_registration and isinstance(response, dict):  # otherwise it was relayed from the leader
        # The schema is returned only if the registry has completed it from the configuration or the previous version.
        is_modified = "metadata" in response or "ruleSet" in response or not request.body.get("schema")
        if is_modified and release >= FIRST_TO_RETURN_MODIFIED_SCHEMAS:
            return _without_new_fields(response)
        return {"id": response["id"]}
    return response


def _without_new_fields(version: dict[str, Any], *others: str) -> dict[str, Any]:
    omitted = ("guid", "ts", "deleted", *others, *(["schemaType"] if version["schemaType"] == AVRO else []))
    return {name: value for name, value in version.items() if name not in omitted}
