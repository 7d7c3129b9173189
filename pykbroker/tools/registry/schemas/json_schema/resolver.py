"""Resolve `$ref` within a JSON Schema and the schemas that it was registered with. Nothing is ever fetched.

Resolution is as tolerant as in Confluent's registry: a pointer need not be percent-encoded, and
`#/$defs/X` also finds `#/definitions/X`.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple
from urllib.parse import unquote, urljoin

from pykbroker.tools.registry.schemas.java_json import children
from pykbroker.tools.registry.schemas.json_schema.keywords import (
    MODERN_DRAFTS,
    REFERENCE_KEYWORDS,
    Json,
    draft_of,
    is_schema,
)

MAX_BASE_URI_LENGTH = 2048
"""A longer base URI is not applied, because every relative `$id` would make a copy of it."""


class Scope(NamedTuple):
    """Where a `$ref` appears: the base URI that `$id` has set, and the root of its document."""

    base: str
    document: Json


def join_uri(base: str, reference: str) -> str:
    """Resolve a URI against a base URI and remove its fragment. A malformed URI is taken literally."""
    address = reference.partition("#")[0]
    if not address:
        return base
    try:
        return urljoin(base if len(base) <= MAX_BASE_URI_LENGTH else "", address).removeprefix("./")
    except ValueError:
        return address


def declared_id(node: Json, draft: str) -> str:
    value = (
        node.get("id" if draft == "Draft4" and "id" in node else "$id") if isinstance(node, dict) else None
    )
    return value if isinstance(value, str) else ""


class Resolver:
    """An index of every `$id` and anchor in a schema and its references.

    Args:
        references: The referenced documents, each with the name of its reference.
    """

    def __init__(self, root: Json, references: Iterable[tuple[str, Json]]) -> None:
        self.root = root
        self.draft = draft_of(root)
        self._scopes: dict[int, Scope] = {}
        self._targets: dict[tuple[str, str], Json] = {}
        """Schemas by URI and anchor. The anchor is empty for the root of a resource."""
        base = join_uri("", declared_id(root, self.draft))
        self._index(root, "")
        indexed = set()
        for name, document in references:
            self._targets.setdefault((join_uri(base, name), ""), document)
            self._targets.setdefault((join_uri("", name), ""), document)
            if id(document) not in indexed:
                indexed.add(id(document))
                self._index(document, join_uri(base, name))

    def _index(self, document: Json, address: str) -> None:
        draft = draft_of(document)
        self._targets.setdefault((address, ""), document)
        pending = [(document, Scope(address, document))]
        while pending:
            node, scope = pending.pop()
            if isinstance(node, dict):
                own = declared_id(node, draft)
                if own and not own.startswith("#"):
                    scope = scope._replace(base=join_uri(scope.base, own))
                    self._targets.setdefault((scope.base, ""), node)
                for anchor in own.partition("#")[2], node.get("$anchor"), node.get("$dynamicAnchor"):
                    if anchor and isinstance(anchor, str):
                        self._targets.setdefault((scope.base, anchor), node)
                if any(keyword in node for keyword in REFERENCE_KEYWORDS):
                    self._scopes[id(node)] = scope
            pending += [
                (child, scope) for child in reversed(children(node)) if isinstance(child, dict | list)
            ]

    def resolve(self, node: Mapping[str, Json], reference: str) -> Json | None:
        """Return the schema that a reference in `node` points to, or None if there is none.

        A reference to a meta-schema resolves to `true`.
        """
        scope = self._scopes[id(node)]
        address, _, fragment = reference.partition("#")
        uri = join_uri(scope.base, address)
        fallback = self._targets.get((join_uri("", address), "")) if address else scope.document
        is_anchor = fragment[:1] not in ("", "/")
        if is_anchor and ((uri, fragment) in self._targets or self.draft in MODERN_DRAFTS):
            return self._targets.get((uri, fragment))
        # In the older drafts, Confluent takes an unknown anchor for a pointer, and ignores the text before the first slash.
        for resource in self._targets.get((uri, "")), fallback:
            target = follow_pointer(resource, fragment)
            if is_schema(target):
                return target
        return True if uri.partition("://")[2].startswith("json-schema.org/") else None


def follow_pointer(document: Json, pointer: str) -> Json | None:
    """Return the value at a JSON pointer, or None if there is none."""
    target = at_pointer(document, pointer)
    if target is None and pointer.startswith("/$defs/"):
        return at_pointer(document, pointer.replace("$defs", "definitions", 1))
    return target


def at_pointer(value: Json, pointer: str) -> Json | None:
    for token in pointer.split("/")[1:]:
        name = unquote(token).replace("~1", "/").replace("~0", "~")
        if isinstance(value, dict):
            value = value.get(name)
        elif isinstance(value, list) and name.isdecimal() and len(name) < 10 and int(name) < len(value):
            value = value[int(name)]
        else:
            return None
    return value
