"""Carries schemas across a reset, as records of the registry's topic.

A serializer caches the ID of each schema that it has registered. So the schemas of earlier tests stay as soft-deleted
versions: their IDs still resolve and are never given to another schema, but their subjects look empty.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.testing.data import contents
from pykbroker.tools.registry.records import MALFORMED, SCHEMA, TOPIC, read_version
from pykbroker.tools.registry.subjects import reference_targets
from wire.records.record import Record

if TYPE_CHECKING:
    from pykbroker.assembly.broker import Broker as Server

SchemaRecord = tuple[bytes | None, bytes | None]  # A key and a value.


async def read_records(server: Server) -> list[SchemaRecord]:
    return [(each.key, each.value) for each in await contents.records(server, TOPIC, uncommitted=False)]


def soft_deleted(records: Iterable[SchemaRecord]) -> list[SchemaRecord]:
    """Return a soft-deleted record for the last version of each ID in each subject, and for each referenced version."""
    versions = {}
    for key, value in records:
        with suppress(*MALFORMED):
            if key and value and json.loads(key)["keytype"] == SCHEMA:
                document = json.loads(value) | {"deleted": True}
                versions[key] = read_version(document, 0), json.dumps(document).encode()
    last = {(each.subject, each.id): (each.subject, each.version) for each, _ in versions.values()}
    needed = set(last.values())
    for version, _ in versions.values():
        needed.update(reference_targets(version))
    return [(key, value) for key, (each, value) in versions.items() if (each.subject, each.version) in needed]


async def write_records(server: Server, records: Sequence[SchemaRecord]) -> None:
    """Create the registry's topic with these records."""
    await contents.create_topic(server, TOPIC, 1, {"cleanup.policy": "compact"})
    partition = server.replicas.partition(TOPIC, 0)
    now_ms = server.clock.now_ms()
    new_records = [Record(0, now_ms, key, value, ()) for key, value in records]
    for batch in contents.build_batches(new_records, partition.settings.max_message_bytes):
        appended = partition.append_as_leader(batch, AppendOrigin.CLIENT)
        await partition.wait_high_watermark(appended.last_offset + 1)
