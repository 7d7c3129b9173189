"""The handler for each path and method. A `*` matches any segment, which becomes one of `RestRequest.path_params`.

Every path can have the prefix `/contexts/NAME`. Unqualified subjects are then in that context.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

from pykbroker.tools.registry.decisions.commands import Command
from pykbroker.tools.registry.http import reads, writes
from pykbroker.tools.registry.http.request import RestRequest

ReadHandler = Callable[[RestRequest], Any]
"""Returns the response: a string is sent as it is, None as 204 No Content, and anything else as JSON."""


class WriteHandler(NamedTuple):
    """A request that only the leader can execute. `response` converts the command's result."""

    command: Callable[[RestRequest], Command]
    response: Callable[[RestRequest, Any], Any] = lambda request, result: result


Handlers = dict[str, ReadHandler | WriteHandler]

CONFIG: Handlers = {
    "GET": reads.get_config,
    "PUT": WriteHandler(writes.update_config, writes.config_response),
    "DELETE": WriteHandler(writes.delete_config),
}
MODE: Handlers = {
    "GET": reads.get_mode,
    "PUT": WriteHandler(writes.set_mode, writes.mode_response),
    "DELETE": WriteHandler(writes.delete_mode, writes.mode_response),
}
ROUTES: dict[str, Handlers] = {
    "": {"GET": reads.get_root, "POST": reads.get_root},
    "subjects": {"GET": reads.list_subjects},
    "subjects/*": {"POST": reads.look_up_schema, "DELETE": WriteHandler(writes.delete_subject)},
    "subjects/*/metadata": {"GET": reads.get_latest_with_metadata},
    "subjects/*/versions": {
        "GET": reads.list_versions,
        "POST": WriteHandler(writes.register, writes.register_response),
    },
    "subjects/*/versions/*": {"GET": reads.get_version, "DELETE": WriteHandler(writes.delete_version)},
    "subjects/*/versions/*/schema": {"GET": reads.get_version_text},
    "subjects/*/versions/*/referencedby": {"GET": reads.list_referrer_ids},
    "schemas": {"GET": reads.list_schemas},
    "schemas/types": {"GET": reads.list_schema_types},
    "schemas/ids/*": {"GET": reads.get_schema},
    "schemas/ids/*/schema": {"GET": reads.get_schema_text},
    "schemas/ids/*/subjects": {"GET": reads.list_subjects_by_id},
    "schemas/ids/*/versions": {"GET": reads.list_versions_by_id},
    "schemas/guids/*": {"GET": reads.get_schema_by_guid},
    "schemas/guids/*/ids": {"GET": reads.list_ids_by_guid},
    "compatibility/subjects/*/versions": {"POST": reads.check_schema},
    "compatibility/subjects/*/versions/*": {"POST": reads.check_schema},
    "config": CONFIG,
    "config/*": CONFIG,
    "mode": MODE,
    "mode/*": MODE,
    "contexts": {"GET": reads.list_contexts},
    "contexts/*": {"DELETE": WriteHandler(writes.delete_context)},
    "v1/metadata/id": {"GET": reads.get_cluster_id},
    "v1/metadata/version": {"GET": reads.get_server_version},
    "v1/metadata/deployment": {"GET": reads.get_deployment},
}
PATTERNS = [(path.split("/") if path else [], handlers) for path, handlers in ROUTES.items()]


class RouteMatch(NamedTuple):
    handlers: Handlers
    path_params: tuple[str, ...]
    context: str | None


def match_route(segments: list[str]) -> RouteMatch | None:
    context = None
    if len(segments) > 2 and segments[0] == "contexts":
        context, segments = segments[1], segments[2:]
    for pattern, handlers in PATTERNS:
        if len(pattern) == len(segments):
            pairs = list(zip(pattern, segments, strict=True))
            if all(expected in ("*", actual) for expected, actual in pairs):
                return RouteMatch(
                    handlers, tuple(actual for expected, actual in pairs if expected == "*"), context
                )
    return None
