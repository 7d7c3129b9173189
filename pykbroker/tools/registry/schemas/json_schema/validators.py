"""Validate values and match patterns with jsonschema-rs, which the `registry` extra installs.

The library never fetches a reference here, and abandons a pattern that backtracks too often.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache

import jsonschema_rs as rs

from pykbroker.tools.registry.schemas.json_schema import java_regex
from pykbroker.tools.registry.schemas.json_schema.keywords import (
    ALL_KEYWORDS,
    REFERENCE_KEYWORDS,
    Json,
    subschemas,
    well_formed,
)
from pykbroker.tools.registry.schemas.json_schema.resolver import Resolver

VALUE_OPTIONS = rs.FancyRegexOptions(backtrack_limit=100_000)
TRANSLATED_OPTIONS = rs.FancyRegexOptions(backtrack_limit=100_000, syntax="engine")
NAME_OPTIONS = rs.FancyRegexOptions(
    backtrack_limit=10_000, size_limit=2**20, dfa_size_limit=2**18, syntax="engine"
)
"""The library holds the GIL, so the limits are tighter for the property names that the registry itself matches."""
MAX_MATCHED_LENGTH = 1000
"""The length limit for both the pattern and the property name."""
BUNDLE_URI = "urn:pykbroker:bundle"


def compile_schema(
    schema: Json, documents: Iterable[tuple[str, Json]], draft: str, options: rs.FancyRegexOptions
) -> rs.Validator:
    # The retriever fetches nothing. It lets a referenced document mention others that the schema does not need.
    registry = rs.Registry(list(documents), draft=getattr(rs, draft), retriever=lambda uri: True)
    validator: rs.Validator = getattr(rs, f"{draft}Validator")(
        schema, registry=registry, offline=True, pattern_options=options
    )
    return validator


def compile_unchecked(schema: Json, draft: str, options: rs.FancyRegexOptions) -> rs.Validator:
    """Compile a schema without the meta-schema check, which the library applies only to the root document."""
    return compile_schema({"$ref": BUNDLE_URI}, [(BUNDLE_URI, schema)], draft, options)


class Bundle:
    """Copy a schema that Confluent accepts and the library rejects into one document that the library accepts.

    The copy has only well-formed validation keywords, patterns in Rust's syntax, and references to numbered definitions.
    Dynamic references become static ones.
    """

    def __init__(self, resolver: Resolver) -> None:
        self._resolver = resolver
        self._targets = [resolver.root]
        self._numbers = {id(resolver.root): 0}

    def document(self) -> Json:
        # The list of targets grows during the loop.
        definitions = {str(number): self._copy(target) for number, target in enumerate(self._targets)}
        return {"allOf": [{"$ref": "#/definitions/0"}], "definitions": definitions}

    def _copy(self, node: Json) -> Json:
        if not isinstance(node, dict):
            return node is not False
        copy: dict[str, Json] = {}
        for keyword, value in well_formed(node).items():
            if keyword in REFERENCE_KEYWORDS:
                target = self._resolver.resolve(node, value)
                if id(target) not in self._numbers:
                    self._numbers[id(target)] = len(self._targets)
                    self._targets.append(target)
                copy["$ref"] = f"#/definitions/{self._numbers[id(target)]}"
            elif keyword in ALL_KEYWORDS:
                copy[keyword] = value.copy() if isinstance(value, dict | list) else value
                for key, subschema in subschemas(ALL_KEYWORDS[keyword], value):
                    if key is None:
                        copy[keyword] = self._copy(subschema)
                    else:
                        copy[keyword][key] = self._copy(subschema)
        if "pattern" in copy:
            copy["pattern"] = java_regex.translate(copy["pattern"])
        if "patternProperties" in copy:
            patterns = copy["patternProperties"].items()
            copy["patternProperties"] = {java_regex.translate(pattern): item for pattern, item in patterns}
        return copy


@lru_cache(maxsize=128)
def compile_pattern(pattern: str) -> rs.Validator:
    return compile_unchecked({"pattern": java_regex.translate(pattern)}, "Draft7", NAME_OPTIONS)


def matches(pattern: str, name: str) -> bool:
    """Return whether a Java pattern occurs in a property name. Raise ValueError if that cannot be determined."""
    if max(len(pattern), len(name)) > MAX_MATCHED_LENGTH:
        raise ValueError("the pattern or the name is too long")
    return compile_pattern(pattern).is_valid(name)
