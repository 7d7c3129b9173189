"""Finds what a reset has removed apart from topics and records, by comparing the broker before and after it."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import suppress
from typing import TYPE_CHECKING

import trio

from pykbroker.core.cluster.topics import OFFSETS_TOPIC
from pykbroker.testing.data.group_contents import group_names

if TYPE_CHECKING:
    from pykbroker.assembly.broker import Broker as Server
    from pykbroker.testing.client_isolation.wider_fixtures import Snapshot

GROUPS_TIMEOUT_S = 1.0


async def list_groups(server: Server) -> list[str]:
    """Return the broker's groups. Raise ApiError or TimeoutError if a fault keeps the coordinator from listing them."""
    topic = server.metadata.image.topics.get(OFFSETS_TOPIC)
    if topic is None:
        return []
    with trio.move_on_after(GROUPS_TIMEOUT_S):
        return await group_names(server, range(len(topic.partitions)))
    raise TimeoutError("the group coordinator does not respond")


def describe_losses(before: Snapshot, after: Snapshot) -> Iterator[str]:
    """Describe the settings, users, quotas, ACLs and schemas that only the first snapshot has."""
    for name, topic in before.setup.topics.items():
        if after.setup.topics.get(name, topic) != topic:
            yield f"the changes to the topic {name}"
    for entity, config in before.setup.configs.items():
        restored = after.setup.configs.get(entity, {})
        for name, text in config.items():
            if restored.get(name) != text:
                yield f"{name} of {entity}"
    for principal in sorted({entry.principal for _, entry in before.setup.acls - after.setup.acls}):
        yield f"ACLs of {principal}"
    kept = set(after.schemas)
    for key, value in before.schemas:
        if key and value and (key, value) not in kept:
            # Any client can write malformed records to the registry's topic.
            with suppress(ValueError, KeyError, TypeError):
                yield from describe_registry_record(key, value)


def describe_registry_record(key: bytes, value: bytes) -> Iterator[str]:
    fields = json.loads(key)
    if fields["keytype"] == "SCHEMA" and not json.loads(value)["deleted"]:
        yield f"schemas of the subject {fields['subject']}"
    elif fields["keytype"] in ("CONFIG", "MODE"):
        yield f"the schema registry's settings for {fields.get('subject') or 'all subjects'}"
