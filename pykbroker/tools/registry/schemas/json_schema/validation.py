"""Validate a new JSON Schema as Confluent's registry does.

Confluent loads a schema but does not check it against its meta-schema. So it rejects a keyword with the wrong kind of value,
a malformed pattern and an unresolved `$ref`, but only in the subschemas that are reachable from the root. It accepts the
small flaws that people and generators leave in schemas, such as an empty or duplicated `required`.
"""

from __future__ import annotations

from typing import NamedTuple

from pykbroker.errors import shorten
from pykbroker.tools.registry.schemas import java_json
from pykbroker.tools.registry.schemas.json_schema import java_regex
from pykbroker.tools.registry.schemas.json_schema.keywords import (
    MODERN_DRAFTS,
    REFERENCE_KEYWORDS,
    VALIDATED_BY_DRAFT,
    Json,
    subschemas,
)
from pykbroker.tools.registry.schemas.json_schema.resolver import Resolver
from pykbroker.tools.registry.schemas.schema import InvalidSchema

MAX_QUOTED_LENGTH = 200
DEPENDS_ON = {"then": "if", "else": "if", "minContains": "contains", "maxContains": "contains"}
"""In the modern drafts, Confluent loads these keywords only together with another one."""


class Location(NamedTuple):
    """A path as a linked list, so that subschemas share the path of their parent."""

    parent: Location | None
    step: str | int

    def __str__(self) -> str:
        steps, location = [], self
        while location.parent is not None:
            steps.append(shorten(str(location.step), MAX_QUOTED_LENGTH))
            location = location.parent
        return "/".join([shorten(str(location.step), MAX_QUOTED_LENGTH), *reversed(steps)])


def validate(resolver: Resolver) -> None:
    """Raise InvalidSchema for the first error in the resolver's root schema."""
    keywords = VALIDATED_BY_DRAFT[resolver.draft]
    is_modern = resolver.draft in MODERN_DRAFTS
    pending = [(resolver.root, Location(None, "#"))]
    seen = set()
    while pending:
        node, parent = pending.pop()
        if not isinstance(node, dict) or id(node) in seen:
            continue
        seen.add(id(node))
        ignores_siblings = "$ref" in node and not is_modern
        for keyword in ["$ref"] if ignores_siblings else node:
            if keyword not in keywords or (is_modern and DEPENDS_ON.get(keyword, keyword) not in node):
                continue
            shape, value, location = keywords[keyword], node[keyword], Location(parent, keyword)
            if not shape.accepts(value):
                raise InvalidSchema(f"expected {shape.description} at {location}, found {quoted(value)}")
            if keyword in REFERENCE_KEYWORDS:
                target = resolver.resolve(node, value)
                if target is None:
                    cause = "it is in neither this schema nor its references, and fetching is disabled"
                    raise InvalidSchema(f"cannot resolve {quoted(value)} at {location}: {cause}")
                pending.append((target, Location(None, value)))
            elif keyword in ("pattern", "patternProperties"):
                for pattern in [value] if keyword == "pattern" else value:
                    validate_pattern(pattern, location)
            for step, subschema in subschemas(shape, value):
                pending.append((subschema, location if step is None else Location(location, step)))


def validate_pattern(pattern: str, location: Location) -> None:
    try:
        java_regex.translate(pattern)
    except ValueError as error:
        raise InvalidSchema(f"invalid regex {quoted(pattern)} at {location}: {error}") from None


def quoted(value: Json) -> str:
    return shorten(java_json.dumps(value), MAX_QUOTED_LENGTH)
