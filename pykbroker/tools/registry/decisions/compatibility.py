"""Check a new schema against the earlier versions of its subject, as the compatibility level and the config require."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from pykbroker.tools.registry.contracts import property_of
from pykbroker.tools.registry.decisions.loader import invalid_schema_errors, load
from pykbroker.tools.registry.decisions.lookup import Candidate, schema_key
from pykbroker.tools.registry.decisions.request_cache import cached
from pykbroker.tools.registry.fields import Document
from pykbroker.tools.registry.records import Version
from pykbroker.tools.registry.schemas import Schema
from pykbroker.tools.registry.subjects import Subjects

MAX_QUOTED_LENGTH = 10 * 1024  # In characters, of the earlier schema.
RESERVED_FIELDS = "confluent:reserved"
"""A metadata property with the comma-separated field names that `validateFields` forbids."""


class CompatibilityLevel(NamedTuple):
    """Which schema must read whose data. A transitive level checks every earlier version, and not only the latest."""

    new_reads_old: bool
    old_reads_new: bool
    is_transitive: bool


LEVELS = {
    "NONE": CompatibilityLevel(False, False, False),
    "BACKWARD": CompatibilityLevel(True, False, False),
    "BACKWARD_TRANSITIVE": CompatibilityLevel(True, False, True),
    "FORWARD": CompatibilityLevel(False, True, False),
    "FORWARD_TRANSITIVE": CompatibilityLevel(False, True, True),
    "FULL": CompatibilityLevel(True, True, False),
    "FULL_TRANSITIVE": CompatibilityLevel(True, True, True),
}


def check_compatibility(subjects: Subjects, candidate: Candidate, earlier: Sequence[Version]) -> list[str]:
    """Return the reasons why the candidate cannot follow the earlier versions, which are given oldest first."""
    subject, metadata = candidate.version.subject, candidate.version.metadata
    config = subjects.effective_config(subject)
    validates_fields = bool(subjects.setting(subject, "validateFields"))
    messages = check_reserved_fields(candidate, earlier) if validates_fields else []
    level_name = config["compatibilityLevel"].upper()
    level = LEVELS.get(level_name, LEVELS["BACKWARD"])
    if level.new_reads_old or level.old_reads_new:
        if (group := config.get("compatibilityGroup")) is not None:
            earlier = [
                each for each in earlier if property_of(each.metadata, group) == property_of(metadata, group)
            ]
        is_lenient = config.get("compatibilityPolicy") == "LENIENT"
        for version in reversed(earlier if level.is_transitive else earlier[-1:]):
            if found := compare(subjects, candidate.schema, version, level, is_lenient):
                messages += found
                break
    if messages:
        messages.append(
            f"{{validateFields: '{str(validates_fields).lower()}', compatibility: '{level_name}'}}"
        )
    return messages


def compare(
    subjects: Subjects, new: Schema, version: Version, level: CompatibilityLevel, is_lenient: bool
) -> list[str]:
    def compute() -> list[str]:
        old = load(subjects, version)
        messages = []
        with invalid_schema_errors(new.type):
            if level.old_reads_new:
                messages += [
                    each.message("old", "new") for each in old.incompatibilities(new, is_lenient=is_lenient)
                ]
            if level.new_reads_old:
                messages += [
                    each.message("new", "old") for each in new.incompatibilities(old, is_lenient=is_lenient)
                ]
        return messages

    messages = cached(("compare", new, schema_key(subjects, version), level, is_lenient), compute)
    if not messages:
        return []
    text = version.text[:MAX_QUOTED_LENGTH] + "..." * (len(version.text) > MAX_QUOTED_LENGTH)
    return [*messages, f"{{oldSchemaVersion: {version.version}}}", f"{{oldSchema: '{text}'}}"]


def check_reserved_fields(candidate: Candidate, earlier: Sequence[Version]) -> list[str]:
    reserved = reserved_fields(candidate.version.metadata)
    released = reserved_fields(earlier[-1].metadata) - reserved if earlier else set()
    with invalid_schema_errors(candidate.schema.type):
        used = reserved.intersection(candidate.schema.field_names)
    return [
        *(
            f"The new schema no longer reserves the field {name} in its metadata."
            for name in sorted(released)
        ),
        *(f"The new schema has the field {name}, which is reserved." for name in sorted(used)),
    ]


def reserved_fields(metadata: Document | None) -> set[str]:
    return {name.strip() for name in (property_of(metadata, RESERVED_FIELDS) or "").split(",")} - {""}
