"""A schema registry without a topic, which applies each decision from its serialized records."""

from __future__ import annotations

import json
from typing import Any

from pykbroker.tools.registry.decisions.commands import Command, Register, SchemaRequest
from pykbroker.tools.registry.decisions.decide import decide
from pykbroker.tools.registry.records import Version, parse_key, parse_value, serialize_key, serialize_value
from pykbroker.tools.registry.subjects import Subjects

Log = dict[int, tuple[bytes, bytes | None]]
"""Keys and values by offset."""


def record(name: str = "Order", **fields: Any) -> str:
    """Return an Avro record schema. Each keyword is a field with its type, or with a (type, default) pair."""
    declarations = [
        {"name": field, "type": kind[0], "default": kind[1]}
        if isinstance(kind, tuple)
        else {"name": field, "type": kind}
        for field, kind in fields.items()
    ]
    return json.dumps({"type": "record", "name": name, "fields": declarations}, separators=(",", ":"))


class History:
    def __init__(self) -> None:
        self.log: Log = {}
        self.subjects = Subjects()

    def execute(self, command: Command) -> Any:
        decision = decide(self.subjects, command)
        for key, value in decision.changes:
            written_value = None if value is None else serialize_value(value)
            self.log[len(self.log)] = serialize_key(key), written_value
            self.subjects.apply(*read(serialize_key(key), written_value))
        assert all(self.subjects.reflects(change) for change in decision.changes)
        return decision.result

    def register(self, subject: str, text: str, **fields: Any) -> Version:
        version: Version = self.execute(Register(subject, SchemaRequest(text, **fields)))
        return version


def read(key: bytes, value: bytes | None) -> tuple[Any, Any]:
    return parse_key(key), parse_value(value)


def replayed(log: Log) -> Subjects:
    found = Subjects()
    for key, value in log.values():
        found.apply(*read(key, value))
    return found


def compacted(log: Log, with_tombstones: bool) -> Log:
    """Keep the last record of each key. Compaction keeps tombstones only for a while."""
    latest = {key: offset for offset, (key, _) in log.items()}
    return {
        offset: log[offset]
        for offset in sorted(latest.values())
        if with_tombstones or log[offset][1] is not None
    }


def contents(subjects: Subjects) -> Any:
    """Return everything that a client can observe."""
    versions = [version for name in subjects.names(True) for version in subjects.versions(name, True)]
    settings = subjects.configs, subjects.modes, subjects.contexts
    ids = {
        (version.subject, version.id): subjects.by_id(version.id, subject=version.subject)
        for version in versions
    }
    referrers = {
        version.key: subjects.referrers(version.subject, version.version, True) for version in versions
    }
    return versions, settings, subjects.highest_ids, ids, referrers
