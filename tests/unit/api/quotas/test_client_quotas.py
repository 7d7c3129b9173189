"""AlterClientQuotas and DescribeClientQuotas (KIP-546)."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from tests.support.handlers.controller_broker import ControllerClient, controller_client
from tests.support.handlers.quota_requests import Entity, quota_entry
from wire.errors import ErrorCode
from wire.messages import describe_client_quotas

ALICE: Entity = {"user": "alice"}
PRODUCER_RATE = "producer_byte_rate"


async def alter(client: ControllerClient, *entries: Any, validate_only: bool = False) -> list[int]:
    response = await client.call("AlterClientQuotas", 1, entries=list(entries), validate_only=validate_only)
    return [each.error_code for each in response.entries]


async def describe(client: ControllerClient) -> list[tuple[Entity, dict[str, float]]]:
    response = await client.call("DescribeClientQuotas", 1, components=[], strict=False)
    return [
        (
            {each.entity_type: each.entity_name for each in found.entity},
            {each.key: each.value for each in found.values},
        )
        for found in response.entries
    ]


async def test_altered_quotas_are_described_and_survive_a_restart(tmp_path: Path) -> None:
    async with controller_client(tmp_path) as client:
        app: Entity = {"user": "alice", "client-id": None}
        assert await alter(
            client, quota_entry(ALICE, producer_byte_rate=5.0), quota_entry(app, request_percentage=0.5)
        ) == [0, 0]
        assert await describe(client) == [(ALICE, {PRODUCER_RATE: 5.0}), (app, {"request_percentage": 0.5})]
        assert await alter(client, quota_entry(ALICE, producer_byte_rate=None, consumer_byte_rate=7.0)) == [0]
        assert await describe(client) == [
            (ALICE, {"consumer_byte_rate": 7.0}),
            (app, {"request_percentage": 0.5}),
        ]
    async with controller_client(tmp_path) as client:
        assert len(await describe(client)) == 2


async def test_validate_only_and_invalid_entries_change_nothing(tmp_path: Path) -> None:
    async with controller_client(tmp_path) as client:
        good, bad = (
            quota_entry(ALICE, producer_byte_rate=5.0),
            quota_entry({"user": "bob"}, producer_byte_rate=0.0),
        )
        assert await alter(client, good, bad, validate_only=True) == [0, ErrorCode.INVALID_REQUEST]
        assert await describe(client) == []
        assert await alter(client, bad, good) == [ErrorCode.INVALID_REQUEST, 0]
        assert await describe(client) == [(ALICE, {PRODUCER_RATE: 5.0})]


async def test_duplicate_entity_is_rejected_and_left_unchanged(tmp_path: Path) -> None:
    async with controller_client(tmp_path) as client:
        duplicates = [quota_entry(ALICE, producer_byte_rate=rate) for rate in (5.0, 6.0)]
        other = quota_entry({"client-id": "app"}, consumer_byte_rate=1.0)
        assert await alter(client, *duplicates, other) == [ErrorCode.INVALID_REQUEST, 0]
        assert await describe(client) == [({"client-id": "app"}, {"consumer_byte_rate": 1.0})]


async def test_unknown_entity_type_in_filter_is_rejected(tmp_path: Path) -> None:
    component = describe_client_quotas.ComponentData(entity_type="nope", match_type=2, match=None)
    async with controller_client(tmp_path) as client:
        response = await client.call("DescribeClientQuotas", 0, components=[component], strict=False)
        assert (response.error_code, response.entries) == (ErrorCode.UNSUPPORTED_VERSION, None)
        assert "nope" in response.error_message
