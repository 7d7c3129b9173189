"""API handlers for the request log of `pykbroker dev` (pykbroker/testing/requests.py)."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from pykbroker.config.broker import base_setting
from pykbroker.tools.client.config_requests import BROKER
from pykbroker.tools.client.errors import NotFound
from pykbroker.tools.console.params import Params
from wire.contents import json_default

if TYPE_CHECKING:
    from pykbroker.tools.console.dev_brokers import LoggedRequest, RequestLog

MAX_REQUESTS = 200  # per response
MAX_NAMES = 5
MAX_BODY_LENGTH = 64 * 1024  # characters
HIDDEN = "(hidden)"
SECRET_FIELDS = frozenset({"auth_bytes", "hmac", "salted_password"})
POLLING_APIS = frozenset({"Fetch", "Heartbeat", "ConsumerGroupHeartbeat"})
"""The APIs that idle consumers call continuously."""


def list_requests(requests: RequestLog, params: Params) -> Any:
    """List the requests that match `search`, newest first, starting at index `from`. `polls=1` includes POLLING_APIS."""
    search = params.text("search", "").lower()
    omitted = frozenset() if search or params.number("polls", 0, 0, 1) else POLLING_APIS
    start = params.number("from", 0)
    matching = [
        (number, request)
        for number, request in reversed(requests.numbered())
        if request.api not in omitted and (not search or matches(request, search))
    ]
    rows = [request_row(number, request) for number, request in matching[start : start + MAX_REQUESTS]]
    return {"all": len(requests), "fitting": len(matching), "from": start, "rows": rows}


def matches(request: LoggedRequest, search: str) -> bool:
    """Return whether any text that the list shows of a request contains `search`, which is in lower case."""
    client = request.client_id or request.peer
    texts = [request.api, client, *request.topics, *request.groups, *request.faults, *request.errors]
    texts += [text for failure in request.failures for text in failure]
    return any(search in text.lower() for text in texts)


def request_row(number: int, request: LoggedRequest) -> dict[str, Any]:
    return {
        "number": number,
        "api": request.api,
        "version": request.version,
        "client": request.client_id,
        "peer": request.peer,
        "at_ms": request.at_ms,
        "topics": request.topics[:MAX_NAMES],
        "groups": request.groups[:MAX_NAMES],
        "faults": request.faults,
        "errors": request.errors,
        "failures": request.failures,
    }


def show_request(requests: RequestLog, params: Params) -> Any:
    """Return the request with the given `number`, including its body."""
    number = params.number("number")
    request = next((request for each, request in requests.numbered() if each == number), None)
    if request is None:
        raise NotFound("this request is no longer in the request log, which keeps only the latest")
    body = json.dumps(request.body, default=json_without_secrets, indent=2)
    return request_row(number, request) | {"body": body[:MAX_BODY_LENGTH], "size": len(body)}


def json_without_secrets(value: Any) -> Any:
    """Convert a part of a request as `json_default` does, but hide credentials and the values of sensitive settings."""
    fields = json_default(value)
    if not isinstance(fields, dict):
        return fields
    if fields.get("resource_type") == BROKER and "configs" in fields:
        fields["configs"] = [without_unknown_value(setting) for setting in fields["configs"]]
    secrets = [*SECRET_FIELDS & fields.keys()]
    setting = base_setting(fields["name"]) if fields.keys() >= {"name", "value"} else None
    if setting is not None and setting.sensitive:
        secrets.append("value")
    return fields | dict.fromkeys(secrets, HIDDEN)


def without_unknown_value(setting: Any) -> Any:
    """Hide the value of an unknown broker setting, which can be a plugin's password or a misspelled one."""
    if base_setting(setting.name) is None:
        return json_default(setting) | {"value": HIDDEN}
    return setting
