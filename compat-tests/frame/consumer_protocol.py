"""The subscriptions and assignments that classic consumers embed in JoinGroup and SyncGroup."""

from __future__ import annotations

from typing import Any

from pykbroker_conformance.frame.messages import make
from wire.schema import Message
from wire.stored.consumer_protocol import ConsumerProtocolAssignment, ConsumerProtocolSubscription

VERSION = 1  # The first one with owned partitions.
PREFIX_BYTES = 2


def cooperative_subscription(topics: list[str], owned: dict[str, list[int]]) -> bytes:
    return _encode(ConsumerProtocolSubscription, {"topics": topics, "owned_partitions": _rows(owned)})


def assignment(partitions: dict[str, list[int]]) -> bytes:
    return _encode(ConsumerProtocolAssignment, {"assigned_partitions": _rows(partitions)})


def assigned_partitions(data: bytes) -> dict[str, list[int]]:
    version = int.from_bytes(data[:PREFIX_BYTES], "big")
    fields, _ = ConsumerProtocolAssignment.parse(version, bytes(data), PREFIX_BYTES)
    return {row.topic: sorted(row.partitions) for row in fields.assigned_partitions}


def _rows(partitions: dict[str, list[int]]) -> list[dict[str, Any]]:
    return [{"topic": name, "partitions": indexes} for name, indexes in partitions.items()]


def _encode(schema: Message, fields: dict[str, Any]) -> bytes:
    return VERSION.to_bytes(PREFIX_BYTES, "big") + b"".join(schema.build(VERSION, make(schema, fields)))
