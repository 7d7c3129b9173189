"""A joining member does not wait for a killed one if pykbroker.group.expire.disconnected.members is set."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest
import trio

from pykbroker.assembly.broker import Broker
from pykbroker.testing.simulated.client import Client
from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.world.broker import running_broker
from tests.support.world.client import connect, create_topic
from tests.support.world.decorators import in_world
from wire.errors import ErrorCode
from wire.messages.join_group import JoinGroupRequestProtocol

SETTING = "pykbroker.group.expire.disconnected.members"
WITHIN_SESSION_S = 20


class ClassicMember:
    def __init__(self, client: Client, instance_id: str | None = None) -> None:
        self.client = client
        self.instance_id = instance_id
        self.id = ""

    async def send_join(self) -> None:
        await self.client.send(
            "JoinGroup",
            5,
            group_id="g",
            member_id=self.id,
            group_instance_id=self.instance_id,
            session_timeout_ms=45_000,
            rebalance_timeout_ms=300_000,
            protocol_type="other",
            protocols=[JoinGroupRequestProtocol(name="range", metadata=b"")],
        )

    async def receive_join(self) -> Any:
        response = await self.client.receive("JoinGroup", 5)
        self.id = response.member_id
        return response

    async def begin_join(self) -> None:
        await self.send_join()
        if self.instance_id is None:
            assert (await self.receive_join()).error_code == ErrorCode.MEMBER_ID_REQUIRED
            await self.send_join()

    async def join(self) -> None:
        await self.begin_join()
        joined = await self.receive_join()
        synced = await self.client.request(
            "SyncGroup", 3, group_id="g", member_id=self.id, generation_id=joined.generation_id
        )
        assert synced.error_code == 0

    async def heartbeat(self) -> None:
        await self.client.request("Heartbeat", group_id="g", member_id=self.id, generation_id=1)


class ConsumerMember:
    """A KIP-848 member. In version 0, the coordinator chooses its ID."""

    def __init__(self, client: Client, instance_id: str | None = None) -> None:
        self.client = client
        self.instance_id = instance_id
        self.id = ""
        self.epoch = 0

    async def heartbeat(self, **fields: Any) -> Any:
        response = await self.client.request(
            "ConsumerGroupHeartbeat", 0, group_id="g", member_id=self.id, member_epoch=self.epoch, **fields
        )
        assert response.error_code == 0
        self.id = response.member_id
        self.epoch = response.member_epoch
        return response

    async def join(self) -> Any:
        return await self.heartbeat(
            instance_id=self.instance_id,
            rebalance_timeout_ms=300_000,
            subscribed_topic_names=["t"],
            topic_partitions=[],
        )

    begin_join = join


both_protocols = pytest.mark.parametrize("member_type", [ClassicMember, ConsumerMember])


@asynccontextmanager
async def group_of_one(
    world: MemoryWorld, member_type: type, instance_id: str | None = None, is_enabled: bool = True
) -> AsyncIterator[tuple[Broker, Any, Any]]:
    """Yield a broker, the member of its group, and a member that has not joined yet."""
    settings = {"offsets.topic.num.partitions": "1"}
    if is_enabled:
        settings[SETTING] = "true"
    async with running_broker(world.host("a"), settings) as broker:
        old = member_type(await connect(world, "a"), instance_id)
        await create_topic(old.client, "t")
        await old.client.request("FindCoordinator", 3, key="g")
        await old.join()
        await trio.sleep(2)
        yield broker, old, member_type(await connect(world, "a"))


def member_ids(broker: Broker) -> set[str]:
    (machine,) = broker.groups.machines()
    return set(machine.groups["g"].members)


@both_protocols
@pytest.mark.parametrize("joins_first", [False, True])
@in_world()
async def test_member_expires_two_seconds_after_it_disconnected(world, member_type, joins_first, caplog):
    async with group_of_one(world, member_type) as (broker, old, new):
        if joins_first:
            await new.begin_join()
            await trio.sleep(1)
            await old.client.aclose()
        else:
            await old.client.aclose()
            await new.begin_join()
        await trio.sleep(1.9)
        assert member_ids(broker) == {old.id, new.id}
        await trio.sleep(0.4)
        assert member_ids(broker) == {new.id}
    (line,) = [each for each in caplog.messages if SETTING in each]
    assert f"member {old.id} of group g: it disconnected 2 s ago" in line


@in_world()
async def test_member_stays_until_a_join_which_gets_its_partitions_at_once(world):
    async with group_of_one(world, ConsumerMember) as (broker, old, new):
        await old.client.aclose()
        await trio.sleep(WITHIN_SESSION_S)
        assert member_ids(broker) == {old.id}
        response = await new.join()
        assert [list(each.partitions) for each in response.assignment.topic_partitions] == [[0]]


@both_protocols
@pytest.mark.parametrize(
    "reason",
    ["default settings", "static", "silent", "reconnected", "other connection", "closed by the broker"],
)
@in_world()
async def test_member_keeps_its_session(world, member_type, reason):
    instance_id = "one" if reason == "static" else None
    is_enabled = reason != "default settings"
    async with group_of_one(world, member_type, instance_id, is_enabled) as (broker, old, new):
        if reason == "closed by the broker":
            (listener,) = broker.ports.listeners
            min(listener.connections, key=lambda connection: connection.number).close()
        if reason == "other connection":
            old.client = await connect(world, "a")
            await old.heartbeat()
        if reason != "silent":
            await old.client.aclose()
        await new.begin_join()
        if reason == "reconnected":
            await trio.sleep(1.5)
            old.client = await connect(world, "a")
            await old.heartbeat()
        await trio.sleep(WITHIN_SESSION_S)
        assert member_ids(broker) == {old.id, new.id}


@in_world()
async def test_members_that_were_killed_during_a_rebalance_expire(world):
    """One has only received its ID, and the JoinGroup of the other waits for it."""
    async with group_of_one(world, ClassicMember) as (broker, old, new):
        pending = ClassicMember(await connect(world, "a"))
        await pending.send_join()
        await pending.receive_join()
        await old.send_join()
        await old.client.aclose()
        await trio.sleep(1)
        await pending.client.aclose()
        await new.begin_join()
        await trio.sleep(3)
        assert member_ids(broker) == {new.id}


@both_protocols
@in_world()
async def test_member_that_disconnects_between_its_heartbeats_keeps_its_session(world, member_type):
    async with group_of_one(world, member_type) as (broker, old, new):
        await old.client.aclose()
        await trio.sleep(3)
        old.client = await connect(world, "a")
        await old.heartbeat()
        await old.heartbeat()
        await old.client.aclose()
        await new.begin_join()
        await trio.sleep(WITHIN_SESSION_S)
        assert member_ids(broker) == {old.id, new.id}
