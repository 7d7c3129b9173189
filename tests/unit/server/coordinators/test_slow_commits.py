"""The members of every type of group keep their sessions while the coordinator's disk is slow, unless they are gone."""

from __future__ import annotations

from contextlib import asynccontextmanager

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from pykbroker.core.coordinator_machine import ImageChanged
from pykbroker.core.groups.commands import (
    CommitOffsets,
    DeleteGroup,
    FetchOffsets,
    Heartbeat,
    Join,
    JoinProtocol,
    Leave,
    LeavingMember,
    OffsetToCommit,
    Sync,
)
from pykbroker.core.groups.consumer.commands import ConsumerHeartbeat
from pykbroker.core.groups.machine import GroupMachine
from pykbroker.core.groups.rules import GroupRules
from pykbroker.core.groups.share.commands import ShareHeartbeat
from pykbroker.core.groups.streams.commands import StreamsHeartbeat
from pykbroker.core.groups.streams.records import Tasks
from pykbroker.core.groups.streams.rules import StreamsRules
from pykbroker.errors import ApiError
from tests.support.core.group_driver import cluster
from tests.support.core.streams_members import Settings, topology
from tests.support.handlers.memory_partition import MemoryPartition
from tests.support.handlers.shard_harness import ShardHarness
from wire.errors import ErrorCode

SESSION_S = 45
OFFSETS = (OffsetToCommit("t", 0, 1),)
OTHER_COMMIT = CommitOffsets("other", "", None, -1, OFFSETS)
KINDS = ("classic", "consumer", "share", "streams")


class SlowPartition(MemoryPartition):
    """A partition whose uncommitted records wait for this broker's flush."""

    def awaits_flush(self, offset):
        return self.high_watermark < offset


class Member:
    """A member of the group "g"."""

    def __init__(self, harness, kind, name):
        self.harness = harness
        self.kind = kind
        self.id = f"c-{name}"
        self.name = name
        self.epoch = 0

    def join_command(self):
        if self.kind == "classic":
            member_id = self.id if self.epoch else ""
            protocols = (JoinProtocol("range", b""),)
            return Join(
                "g",
                member_id,
                None,
                "c",
                "/h",
                SESSION_S * 1000,
                60_000,
                "consumer",
                protocols,
                self.name,
                False,
            )
        if self.kind == "consumer":
            return ConsumerHeartbeat("g", self.id, 0, rebalance_timeout_ms=60_000, topics=["t"], owned={})
        if self.kind == "share":
            return ShareHeartbeat("g", self.id, 0, topics=["missing"])
        return StreamsHeartbeat(
            "g",
            self.id,
            0,
            rebalance_timeout_ms=60_000,
            topology=topology("t"),
            owned=Tasks(),
            process_id="p",
        )

    async def join(self):
        result = await self.harness.submit(self.join_command())
        assert result.error is ErrorCode.NONE
        if self.kind == "classic":
            self.epoch = result.generation
            await self.harness.submit(Sync("g", self.id, None, self.epoch, None, None, {}))
        else:
            self.epoch = result.epoch

    def heartbeat(self, epoch=None, **fields):
        epoch = self.epoch if epoch is None else epoch
        if self.kind == "classic":
            return self.harness.shard.post(Heartbeat("g", self.id, None, epoch))
        command = {"consumer": ConsumerHeartbeat, "share": ShareHeartbeat, "streams": StreamsHeartbeat}
        return self.harness.shard.post(command[self.kind]("g", self.id, epoch, **fields))

    def commit(self):
        return self.harness.shard.post(CommitOffsets("g", self.id, None, self.epoch, OFFSETS))

    def leave(self):
        if self.kind == "classic":
            return self.harness.shard.post(Leave("g", (LeavingMember(self.id),)))
        return self.heartbeat(epoch=-1)

    @property
    def is_in_group(self):
        return self.id in self.harness.machine.groups["g"].members


def error_of(result):
    return getattr(result, "error", result)


@asynccontextmanager
async def member_of(kind, partition_class=SlowPartition):
    """Yield the only member of a stable group. From then on, records are committed only by `flush_after`."""
    rules = GroupRules(types={"streams": StreamsRules.resolve(Settings())})
    async with trio.open_nursery() as nursery:
        harness = ShardHarness(lambda: GroupMachine(rules), partition_class(), nursery)
        harness.shard.send(ImageChanged(cluster(t=2)))
        member = Member(harness, kind, "a")
        await member.join()
        harness.partition.replicates = False
        yield member
        nursery.cancel_scope.cancel()


async def flush_after(harness, seconds):
    await trio.sleep(seconds)
    harness.partition.replicate()
    await wait_all_tasks_blocked()


async def test_own_flush_is_no_replication_timeout(autojump_clock, caplog):
    async with member_of("classic") as member:
        first = member.commit()
        queued = member.commit()
        await flush_after(member.harness, 23)
        await flush_after(member.harness, 23)
        assert (first.result, queued.result) == ([ErrorCode.NONE], [ErrorCode.NONE])
    assert "are waiting for the disk" in caplog.text
    assert "COORDINATOR_NOT_AVAILABLE" not in caplog.text


@pytest.mark.parametrize("partition_class", [SlowPartition, MemoryPartition])
@pytest.mark.parametrize("kind", KINDS)
async def test_heartbeats_do_not_wait_for_the_commit_of_offsets(autojump_clock, kind, partition_class):
    async with member_of(kind, partition_class) as member:
        if kind == "share":
            member.harness.shard.post(OTHER_COMMIT)
        else:
            member.commit()
        end_offset = member.harness.partition.log.log_end_offset
        for _ in range(5):
            await trio.sleep(SESSION_S / 2)
            assert error_of(member.heartbeat().result) is ErrorCode.NONE
        assert error_of(member.heartbeat(epoch=99).result) is not ErrorCode.NONE
        assert member.harness.partition.log.log_end_offset == end_offset

        await flush_after(member.harness, 1)
        await trio.sleep(SESSION_S / 2)
        assert member.is_in_group


@pytest.mark.parametrize("kind", KINDS)
async def test_heartbeat_waits_for_an_uncommitted_record_of_its_group(autojump_clock, kind):
    async with member_of(kind) as member:
        member.leave()
        heartbeat = member.heartbeat()
        await wait_all_tasks_blocked()
        assert not heartbeat.is_done
        await flush_after(member.harness, 1)
        assert error_of(heartbeat.result) is ErrorCode.UNKNOWN_MEMBER_ID


async def test_heartbeat_waits_for_the_uncommitted_deletion_of_its_group(autojump_clock):
    async with member_of("classic") as member:
        member.leave()
        await flush_after(member.harness, 1)
        member.harness.shard.post(DeleteGroup("g"))
        assert not member.heartbeat().is_done


@pytest.mark.parametrize("kind", KINDS[1:])
async def test_heartbeat_that_writes_waits_for_its_turn_and_keeps_the_session(autojump_clock, kind):
    async with member_of(kind) as member:
        harness = member.harness
        harness.shard.post(OTHER_COMMIT)
        heartbeat = member.heartbeat(rack_id="r")
        assert harness.machine.groups["g"].members[member.id].metadata.rack_id is None

        await flush_after(harness, 2 * SESSION_S)
        assert not heartbeat.is_done
        await flush_after(harness, 2 * SESSION_S)
        assert heartbeat.result.error is ErrorCode.NONE
        await trio.sleep(SESSION_S / 2)
        assert member.is_in_group


@pytest.mark.parametrize(("flush_s", "count"), [(100, 2), (0.5, 200)])
@pytest.mark.parametrize("kind", ["classic", "consumer", "streams"])
async def test_member_whose_heartbeat_follows_its_commits_keeps_its_session(
    autojump_clock, kind, flush_s, count
):
    async with member_of(kind) as member:
        for _ in range(count):
            commit = member.commit()
            await flush_after(member.harness, flush_s)
            assert commit.result == [ErrorCode.NONE]
        await trio.sleep(SESSION_S / 2)
        assert member.is_in_group
        await trio.sleep(SESSION_S + flush_s)
        assert not member.is_in_group


async def test_member_whose_heartbeat_follows_an_offset_fetch_keeps_its_session(autojump_clock):
    async with member_of("classic") as member:
        member.harness.shard.post(OTHER_COMMIT)
        member.harness.shard.post(FetchOffsets("g", None))
        await flush_after(member.harness, 2 * SESSION_S)
        await trio.sleep(SESSION_S / 2)
        assert member.is_in_group


async def test_member_that_waits_for_its_commit_can_still_rejoin(autojump_clock):
    async with member_of("classic") as member:
        member.harness.shard.post(Member(member.harness, "classic", "b").join_command())
        member.commit()
        await flush_after(member.harness, 100)
        await trio.sleep(1)
        joined = await member.harness.submit(member.join_command())
        assert (joined.error, len(joined.members)) == (ErrorCode.NONE, 2)


@pytest.mark.parametrize("flush_s", [0.5, 5])
async def test_dead_member_expires_while_another_one_commits_without_a_pause(autojump_clock, flush_s):
    async with member_of("consumer") as member:
        dead = Member(member.harness, "consumer", "b")
        member.harness.shard.post(dead.join_command())
        await flush_after(member.harness, 0)
        assert dead.is_in_group

        for _ in range(round(SESSION_S / flush_s) + 4):
            member.commit()
            await flush_after(member.harness, flush_s)
        assert (member.is_in_group, dead.is_in_group) == (True, False)


async def test_member_keeps_its_session_after_a_replication_timeout(autojump_clock):
    async with member_of("classic", MemoryPartition) as member:
        for _ in range(20):
            with pytest.raises(ApiError, match="COORDINATOR_NOT_AVAILABLE"):
                await member.commit().wait()
        await flush_after(member.harness, 0)
        await trio.sleep(SESSION_S / 2)
        assert member.is_in_group


@pytest.mark.parametrize("is_alive", [True, False])
@pytest.mark.parametrize("kind", KINDS)
async def test_heartbeat_that_arrived_while_the_event_loop_was_blocked_keeps_the_session(
    autojump_clock, kind, is_alive
):
    async with member_of(kind) as member:
        await wait_all_tasks_blocked()
        autojump_clock.jump(2 * SESSION_S)
        await wait_all_tasks_blocked()
        if is_alive:
            assert error_of(member.heartbeat().result) is ErrorCode.NONE
        await trio.sleep(2)
        assert member.is_in_group == is_alive


async def test_lag_monitor_does_not_keep_a_dead_member_while_the_disk_is_slow(autojump_clock):
    async with member_of("classic") as dead:
        harness = dead.harness
        with trio.fail_after(SESSION_S + 10):
            while "g" in harness.machine.groups and dead.is_in_group:
                harness.shard.post(OTHER_COMMIT)
                harness.shard.post(FetchOffsets("g", None))
                await flush_after(harness, 1.2)


async def test_committing_member_does_not_suspend_the_rebalance_timeout(autojump_clock):
    async with member_of("classic") as member:
        harness = member.harness
        join = harness.shard.post(Member(harness, "classic", "b").join_command())
        with trio.fail_after(70):
            while not join.is_done:
                member.commit()
                await flush_after(harness, 1.2)
