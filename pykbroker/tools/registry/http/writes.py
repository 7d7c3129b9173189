"""Handlers for write requests. They turn a request into a command, and the command's result into a response."""

from __future__ import annotations

from typing import Any

from pykbroker.tools.registry.contracts import config_fields, validate_rule_set
from pykbroker.tools.registry.decisions.commands import (
    Command,
    DeleteConfig,
    DeleteContext,
    DeleteMode,
    DeleteSubject,
    DeleteVersion,
    Register,
    SetMode,
    UpdateConfig,
)
from pykbroker.tools.registry.errors import RegistryError, invalid_schema
from pykbroker.tools.registry.fields import Document, as_string
from pykbroker.tools.registry.http.reads import formatted, to_json
from pykbroker.tools.registry.http.request import RestRequest
from pykbroker.tools.registry.names import parse_context
from pykbroker.tools.registry.records import Version


def register(request: RestRequest) -> Command:
    request.validate_subject()
    if request.body.get("schemaTagsToAdd") or request.body.get("schemaTagsToRemove"):
        # Ignoring them could leave a field unencrypted.
        raise invalid_schema(
            "schemaTagsToAdd and schemaTagsToRemove are not supported; put the tags into the schema"
        )
    subject, schema = request.subject, request.schema_request()
    validate_rule_set(schema.rule_set)
    return Register(subject, schema, request.should_normalize(subject), request.flag("force"))


def register_response(request: RestRequest, version: Version) -> Any:
    response = to_json(formatted(request, version), "subject")
    sent = request.field("schema", as_string) or ""
    if (
        version.type == "PROTOBUF"
        and sent.strip()
        and not {";", "{"} & {*sent}
        and not request.param("format")
    ):
        # Return a base64 descriptor as it was sent: the Python client caches this text and decodes records with it.
        response["schema"] = sent
    return response


def delete_version(request: RestRequest) -> Command:
    return DeleteVersion(request.subject, request.version(), request.flag("permanent"))


def delete_subject(request: RestRequest) -> Command:
    return DeleteSubject(request.subject, request.flag("permanent"))


def name_in_update(field: str) -> str:
    """Return the name that a config field has in PUT requests and their responses."""
    return "compatibility" if field == "compatibilityLevel" else field


def update_config(request: RestRequest) -> Command:
    request.validate_subject(allow_global_context=True)
    converters = config_fields(is_stored=False)
    fields = {
        field: request.field(name_in_update(field), convert)
        for field, convert in converters.items()
        if name_in_update(field) in request.body
    }
    if request.body and not fields:
        known = ", ".join(map(name_in_update, converters))
        raise RegistryError(422, f"The request has no known config field. The fields are {known}.")
    validate_rule_set(fields.get("defaultRuleSet"))
    validate_rule_set(fields.get("overrideRuleSet"))
    return UpdateConfig(request.scope, fields)


def config_response(request: RestRequest, config: Document) -> Any:
    return {name_in_update(field): value for field, value in config.items()}


def delete_config(request: RestRequest) -> Command:
    return DeleteConfig(request.scope)


def set_mode(request: RestRequest) -> Command:
    request.validate_subject(allow_global_context=True)
    if "mode" not in request.body:
        raise RegistryError(422, "The request must have the field mode, as a string or null")
    return SetMode(request.scope, request.field("mode", as_string), request.flag("force"))


def delete_mode(request: RestRequest) -> Command:
    return DeleteMode(request.scope, request.flag("recursive"))


def mode_response(request: RestRequest, mode: str | None) -> Any:
    return {"mode": mode}


def delete_context(request: RestRequest) -> Command:
    try:
        return DeleteContext(parse_context(request.path_params[0]))
    except ValueError as error:
        raise RegistryError(400, str(error)) from None
