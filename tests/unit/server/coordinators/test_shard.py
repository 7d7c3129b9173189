"""A coordinator shard on Trio's virtual clock and a partition in memory: order, durability, failure, timers, waiting."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest
import trio
from trio.testing import MockClock, wait_all_tasks_blocked

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.coordinator_machine import ImageChanged
from pykbroker.core.groups.commands import (
    CommitOffsets,
    DescribeGroup,
    FetchOffsets,
    Heartbeat,
    Join,
    JoinProtocol,
    OffsetToCommit,
    Sync,
)
from pykbroker.core.groups.machine import GroupMachine
from pykbroker.core.groups.records import GroupRecord, StoredGroup, StoredMember, encode
from pykbroker.core.groups.rules import GroupRules
from pykbroker.errors import ApiError
from pykbroker.server.coordinators.shard import Shard, ShardOptions, ShardState
from tests.support.clocks import TrioClock
from tests.support.core.group_driver import cluster, durable, topic_id
from tests.support.handlers.memory_partition import MemoryLog, MemoryPartition
from tests.support.handlers.shard_harness import ShardHarness
from wire.errors import ErrorCode
from wire.records.batch import CONTROL_BIT, TRANSACTIONAL_BIT, Codec, crc32c, read_header
from wire.records.record import Record, build_batch


class GroupShard(ShardHarness):
    """A shard with the real group state machine, which is reopened after each failure."""

    def __init__(self, partition: MemoryPartition, nursery: trio.Nursery, rules: GroupRules) -> None:
        self.rules = rules
        super().__init__(lambda: GroupMachine(rules), partition, nursery)

    def on_failure(self, shard: Shard) -> None:
        super().on_failure(shard)
        self.open()

    def committed(self) -> int:
        """Return the committed offset of group "g" for t-0, which the shard must report without waiting."""
        pending = self.shard.post(FetchOffsets("g", (("t", (0,)),)))
        assert pending.is_done
        offset: int = pending.result[0].offset
        return offset


@asynccontextmanager
async def open_shard(partition: MemoryPartition | None = None, **rules: int) -> AsyncIterator[GroupShard]:
    async with trio.open_nursery() as nursery:
        yield GroupShard(partition or MemoryPartition(), nursery, GroupRules(**rules))
        nursery.cancel_scope.cancel()


def commit(offset: int, **changes: Any) -> CommitOffsets:
    return CommitOffsets(
        **{
            "group_id": "g",
            "member_id": "",
            "instance_id": None,
            "generation": -1,
            "offsets": (OffsetToCommit("t", 0, offset),),
            **changes,
        }
    )


def join(member_id: str = "", **changes: Any) -> Join:
    fields: dict[str, Any] = {
        "group_id": "g",
        "member_id": member_id,
        "instance_id": None,
        "client_id": "c",
        "client_host": "/h",
        "session_timeout_ms": 10_000,
        "rebalance_timeout_ms": 60_000,
        "protocol_type": "consumer",
        "protocols": (JoinProtocol("range", b""),),
        "requires_known_id": False,
        "fresh_uuid": "u",
    }
    return Join(**{**fields, **changes})


# --- replies --------------------------------------------------------------------------------------------------------


async def test_idle_shard_replies_inline_without_a_task(autojump_clock: MockClock) -> None:
    async with open_shard() as harness:
        pending = harness.shard.post(DescribeGroup("g"))
        assert pending.is_done
        assert pending.result is None
        assert not harness.nursery.child_tasks


async def test_applied_records_are_visible_only_once_committed(autojump_clock: MockClock) -> None:
    """A read also waits until the records that it has seen are committed."""
    async with open_shard() as harness:
        harness.partition.replicates = False
        write = harness.shard.post(commit(5))
        read = harness.shard.post(FetchOffsets("g", (("t", (0,)),)))
        await wait_all_tasks_blocked()
        assert not write.is_done
        assert not read.is_done
        harness.partition.replicate()
        assert (await write.wait()) == [ErrorCode.NONE]
        assert (await read.wait())[0].offset == 5


async def test_requests_queued_during_replication_share_one_batch(autojump_clock: MockClock) -> None:
    async with open_shard() as harness:
        harness.partition.replicates = False
        pendings = [harness.shard.post(commit(offset)) for offset in range(10)]
        await wait_all_tasks_blocked()
        assert len(harness.partition.log.batches) == 1
        harness.partition.replicate()
        await wait_all_tasks_blocked()
        assert [pending.is_done for pending in pendings] == [True] + [False] * 9
        assert len(harness.partition.log.batches) == 2
        harness.partition.replicate()
        assert [await pending.wait() for pending in pendings] == [[ErrorCode.NONE]] * 10
        assert harness.committed() == 9


async def test_many_tombstones_are_split_into_batches(autojump_clock: MockClock) -> None:
    async with open_shard() as harness:
        offsets = tuple(OffsetToCommit("t", i, i) for i in range(100))
        await harness.submit(commit(0, offsets=offsets))
        harness.partition.settings = TopicSettings(max_message_bytes=1_000)
        harness.shard.send(ImageChanged(ClusterImage(), {"t": topic_id("t")}))
        sizes = [len(batch) for batch in harness.partition.log.batches[1:]]
        assert len(sizes) == 3
        assert 950 < max(sizes) <= 1_000
        assert len(harness.partition.records()) == 200
        assert durable(harness.shard.machine) == ({}, {})


async def test_batches_use_the_configured_codec(autojump_clock: MockClock) -> None:
    """The setting is offsets.topic.compression.codec."""
    async with open_shard() as harness:
        harness.shard._options = ShardOptions(codec=Codec.GZIP)
        await harness.submit(commit(7))
        partition = harness.partition
    assert read_header(partition.log.batches[0]).codec is Codec.GZIP
    async with open_shard(MemoryPartition(partition.log)) as harness:
        await wait_all_tasks_blocked()
        assert harness.committed() == 7


# --- timers ---------------------------------------------------------------------------------------------------------


async def test_single_member_group_from_join_to_session_timeout(autojump_clock: MockClock) -> None:
    async with open_shard(initial_rebalance_delay_ms=3_000) as harness:
        started = trio.current_time()
        joined = await harness.submit(join())
        assert trio.current_time() - started == pytest.approx(3.0)
        synced = await harness.submit(Sync("g", "c-u", None, 1, None, None, {"c-u": b"a"}))
        assert synced.assignment == b"a"
        for _ in range(5):
            await trio.sleep(9)
            assert await harness.submit(Heartbeat("g", "c-u", None, joined.generation)) is ErrorCode.NONE
        await trio.sleep(10.1)
        assert (await harness.submit(DescribeGroup("g"))).state == "Empty"


async def test_background_task_ends_when_idle(autojump_clock: MockClock) -> None:
    async with open_shard() as harness:
        await harness.submit(commit(1))
        assert len(harness.nursery.child_tasks) == 1, "a task waits for the offset to expire"
        await trio.sleep(8 * 24 * 3600)
        assert not harness.nursery.child_tasks
        assert await harness.submit(DescribeGroup("g")) is None


async def test_timely_heartbeat_runs_before_the_session_timer(autojump_clock: MockClock) -> None:
    """Heartbeats that were queued during a slow append are processed before the session timeouts."""
    async with open_shard() as harness:
        await harness.submit(join())
        await harness.submit(Sync("g", "c-u", None, 1, None, None, {}))
        await trio.sleep(9)
        harness.partition.replicates = False
        harness.shard.post(commit(1, member_id="c-u", generation=1))
        heartbeat = harness.shard.post(Heartbeat("g", "c-u", None, 1))
        await trio.sleep(4)
        harness.partition.replicates = True
        harness.partition.replicate()
        assert await heartbeat.wait() is ErrorCode.NONE
        assert await harness.submit(Heartbeat("g", "c-u", None, 1)) is ErrorCode.NONE


# --- failure --------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "error", [OSError(28, "No space left on device"), ApiError(ErrorCode.NOT_ENOUGH_REPLICAS)]
)
async def test_failed_append_is_discarded_with_the_shard(autojump_clock: MockClock, error: Exception) -> None:
    async with open_shard() as harness:
        await harness.submit(commit(1))
        harness.partition.fails_with = error
        with pytest.raises(ApiError, match="NOT_COORDINATOR"):
            await harness.submit(commit(2))
        harness.partition.fails_with = None
        await wait_all_tasks_blocked()
        assert harness.committed() == 1
        assert harness.failures == 1


@pytest.mark.parametrize("is_queued", [False, True])
async def test_disk_error_is_logged_once_without_a_traceback(autojump_clock, caplog, is_queued):
    """An idle shard appends in the caller's task, and a busy one in its background task."""
    async with open_shard() as harness:
        if is_queued:
            harness.partition.replicates = False
            harness.shard.post(commit(1))
        harness.partition.fails_with = OSError(28, "No space left on device")
        pending = harness.shard.post(commit(2))
        harness.partition.replicate()
        with pytest.raises(ApiError, match="NOT_COORDINATOR"):
            await pending.wait()
    (line,) = [each for each in caplog.records if each.levelname == "ERROR"]
    assert "No space left on device" in line.getMessage()
    assert line.exc_info is None


async def test_replication_failure_fails_all_waiting_requests(autojump_clock: MockClock) -> None:
    async with open_shard() as harness:
        parked = harness.shard.post(join())
        harness.partition.replicates = False
        pendings = [harness.shard.post(commit(n, group_id="other")) for n in range(2)]
        await wait_all_tasks_blocked()
        assert not parked.is_done
        harness.partition.lose_leadership()
        for pending in (parked, *pendings):
            with pytest.raises(ApiError, match="NOT_COORDINATOR"):
                await pending.wait()


async def test_waiting_for_replication_times_out(autojump_clock: MockClock) -> None:
    """The setting is offsets.commit.timeout.ms."""
    async with open_shard() as harness:
        harness.partition.replicates = False
        started = trio.current_time()
        with pytest.raises(ApiError, match="COORDINATOR_NOT_AVAILABLE"):
            await harness.submit(commit(1))
        assert trio.current_time() - started == pytest.approx(5.0)
        with pytest.raises(ApiError, match="COORDINATOR_NOT_AVAILABLE"):
            await harness.submit(commit(2))
        assert trio.current_time() - started == pytest.approx(10.0), "the shard paused after the timeout"


async def test_machine_bug_propagates_once_and_reloads_the_shard(autojump_clock: MockClock) -> None:
    async with open_shard() as harness:
        await harness.submit(commit(1))
        with pytest.raises(AttributeError):
            harness.shard.post("an unknown command")
        assert harness.failures == 1
        await wait_all_tasks_blocked()
        assert harness.committed() == 1


async def test_closed_shard_rejects_requests(autojump_clock: MockClock) -> None:
    async with open_shard() as harness:
        parked = harness.shard.post(join())
        await wait_all_tasks_blocked()
        harness.shard.close()
        await wait_all_tasks_blocked()
        assert not harness.nursery.child_tasks
        with pytest.raises(ApiError, match="NOT_COORDINATOR"):
            harness.shard.post(DescribeGroup("g"))
        if not parked.is_done:
            pytest.fail("a request is still waiting")


async def test_shard_waiting_for_the_controller_can_be_closed(autojump_clock: MockClock) -> None:
    """Another broker may be the leader by now, so no event on this partition would wake the shard."""
    async with open_shard() as harness:
        await harness.submit(commit(7))
        harness.shard.close()
        harness.partition.is_leader = False
        harness.open()
        await wait_all_tasks_blocked()
        harness.shard.close()
        await wait_all_tasks_blocked()
        assert not harness.nursery.child_tasks


async def test_full_queue_rejects_requests(autojump_clock: MockClock, monkeypatch: Any) -> None:
    monkeypatch.setattr("pykbroker.server.coordinators.shard.MAX_QUEUED_REQUESTS", 3)
    async with open_shard() as harness:
        harness.partition.replicates = False
        for n in range(4):
            harness.shard.post(commit(n))
        with pytest.raises(ApiError, match="COORDINATOR_NOT_AVAILABLE"):
            harness.shard.post(commit(4))


# --- cancellation ---------------------------------------------------------------------------------------------------


async def test_cancelled_caller_leaves_no_state(autojump_clock: MockClock) -> None:
    """The connection closes while its JoinGroup request waits."""
    async with open_shard(initial_rebalance_delay_ms=3_000) as harness:
        with trio.move_on_after(1):
            await harness.submit(join())
        assert not harness.shard._waiting
        await trio.sleep(200)
        assert (await harness.submit(DescribeGroup("g"))).state == "Empty", (
            "the member never syncs, so it is removed"
        )


# --- loading --------------------------------------------------------------------------------------------------------


async def test_restart_replays_the_log(autojump_clock: MockClock) -> None:
    partition = MemoryPartition()
    async with open_shard(partition) as harness:
        await harness.submit(join())
        await harness.submit(Sync("g", "c-u", None, 1, None, None, {"c-u": b"a"}))
        await harness.submit(commit(7, member_id="c-u", generation=1))
    async with open_shard(MemoryPartition(partition.log)) as harness:
        assert harness.shard.state is ShardState.LOADING
        assert (await harness.submit(DescribeGroup("g"))).state == "Stable", "a request waits for the load"
        assert harness.committed() == 7
        assert await harness.submit(Heartbeat("g", "c-u", None, 1)) is ErrorCode.NONE
        await trio.sleep(10.1)
        assert (await harness.submit(DescribeGroup("g"))).state == "Empty"


async def test_slow_load_returns_load_in_progress(
    autojump_clock: MockClock,
) -> None:
    partition = MemoryPartition()
    async with open_shard(partition) as harness:
        await harness.submit(commit(7))
    async with open_shard(MemoryPartition(partition.log)) as harness:
        async with harness.lock:  # another shard is being replayed
            await wait_all_tasks_blocked()
            with pytest.raises(ApiError, match="COORDINATOR_LOAD_IN_PROGRESS"):
                await harness.submit(commit(8))
        await wait_all_tasks_blocked()
        assert harness.committed() == 7, "the rejected commit must not be applied"


async def test_failed_load_fails_waiting_requests(autojump_clock: MockClock) -> None:
    partition = MemoryPartition()
    async with open_shard(partition) as harness:
        await harness.submit(commit(7))
    partition.log.read_error = OSError(5, "Input/output error")
    async with open_shard(MemoryPartition(partition.log)) as harness:
        with pytest.raises(ApiError, match="NOT_COORDINATOR"):
            await harness.submit(DescribeGroup("g"))


async def test_topic_deletion_during_loading_is_applied_afterwards(autojump_clock: MockClock) -> None:
    partition = MemoryPartition()
    async with open_shard(partition) as harness:
        await harness.submit(commit(7))
    async with open_shard(MemoryPartition(partition.log)) as harness:
        harness.shard.send(ImageChanged(ClusterImage(), {"t": topic_id("t")}))
        await wait_all_tasks_blocked()
        assert harness.committed() == -1


async def test_unreadable_log_closes_the_shard(autojump_clock: MockClock) -> None:
    partition = MemoryPartition()
    async with open_shard(partition) as harness:
        await harness.submit(commit(7))
    partition.log.read_error = OSError(5, "Input/output error")
    async with open_shard(MemoryPartition(partition.log)) as harness:
        await wait_all_tasks_blocked()
        with pytest.raises(ApiError, match="NOT_COORDINATOR"):
            harness.shard.post(DescribeGroup("g"))


async def test_unknown_record_types_and_null_keys_are_skipped(autojump_clock: MockClock) -> None:
    partition = MemoryPartition()
    async with open_shard(partition) as harness:
        await harness.submit(commit(7))
    unknown = [Record(0, 0, b"\0\3" + b"consumer group", b"\0\0"), Record(0, 0, None, b"x")]
    append(partition, build_batch(unknown))
    async with open_shard(MemoryPartition(partition.log)) as harness:
        await wait_all_tasks_blocked()
        assert harness.committed() == 7


def group_record(**changes: Any) -> Record:
    """Return the record of generation 1 of group "h", in Kafka's format."""
    stored = StoredGroup(
        "consumer", 1, "range", "m", -1, (StoredMember("m", None, "c", "/h", 1, 1, b"", b""),)
    )
    key, value = encode(GroupRecord("h", stored._replace(**changes)))
    return Record(0, 0, key, value)


DUPLICATE_MEMBERS = (StoredMember("m", None, "c", "/h", 1, 1, b"", b""),) * 2
KEY = group_record().key
INVALID_RECORDS = {
    "a key without a version": Record(0, 0, b"\0", b"x"),
    "a key that is not UTF-8": Record(0, 0, b"\0\2\0\2\xff\xfe", b"x"),
    "a truncated value": Record(0, 0, KEY, b"\0\3garbage"),
    "an empty value": Record(0, 0, KEY, b""),
    "a value of an unknown version": Record(0, 0, KEY, b"\0\x63"),
    "two members of the same id": group_record(members=DUPLICATE_MEMBERS),
}


@pytest.mark.parametrize("name", INVALID_RECORDS)
async def test_invalid_record_is_skipped_and_logged(
    autojump_clock: MockClock, caplog: pytest.LogCaptureFixture, name: str
) -> None:
    """A client with write access to the topic can append anything, and the other groups must keep working."""
    partition = MemoryPartition()
    append(partition, build_batch([INVALID_RECORDS[name]]))
    async with open_shard(partition) as harness:
        await wait_all_tasks_blocked()
        assert await harness.submit(commit(7)) == [ErrorCode.NONE]
    async with open_shard(MemoryPartition(partition.log)) as harness:
        await wait_all_tasks_blocked()
        assert harness.committed() == 7
    lines = [line.getMessage() for line in caplog.records]
    assert len(lines) == 2, lines
    assert "Skipped 1 invalid records or batches" in lines[0]
    assert "the first was the record at offset 0: " in lines[0]


async def test_unreadable_batch_is_skipped(autojump_clock: MockClock) -> None:
    partition = MemoryPartition()
    whole = build_batch([Record(0, 0, b"key", b"value")])
    rest = whole[21:-3] + b"\xff\xff\xff"
    append(partition, whole[:17] + crc32c(rest).to_bytes(4, "big") + rest)
    async with open_shard(partition) as harness:
        await wait_all_tasks_blocked()
        assert await harness.submit(commit(7)) == [ErrorCode.NONE]


@pytest.mark.parametrize("generation", [2**31 - 1, -(2**31)])
async def test_stored_group_at_the_generation_limit_does_not_fail_the_shard(
    autojump_clock: MockClock, generation: int
) -> None:
    partition = MemoryPartition()
    append(partition, build_batch([group_record(generation=generation)]))
    async with open_shard(partition) as harness:
        assert (await harness.submit(join(group_id="h"))).generation >= 0
        assert harness.failures == 0


class FaultyMachine(GroupMachine):
    """A group state machine whose named method raises an AssertionError."""

    def __init__(self, rules: GroupRules, method: str) -> None:
        super().__init__(rules)
        setattr(self, method, self.fail)

    def fail(self, *_: Any) -> Any:
        raise AssertionError("a bug")


async def test_bug_during_activation_closes_only_that_shard(autojump_clock: MockClock) -> None:
    """Activation runs while the image is applied if the log is empty, and otherwise in the broker's nursery."""
    log = MemoryLog()
    for _ in range(2):
        partition = MemoryPartition(log)
        async with open_shard(partition) as harness:
            shard = Shard(
                "shard",
                0,
                FaultyMachine(harness.rules, "on_loaded"),
                partition,
                TrioClock(),
                harness.nursery,
                harness.on_failure,
            )
            shard.open(harness.lock)
            await wait_all_tasks_blocked()
            assert shard.state is ShardState.CLOSED
            await harness.submit(commit(7))


async def test_bug_in_an_internal_command_does_not_propagate(autojump_clock: MockClock) -> None:
    """A topic deletion, for example, must not fail because a shard fails to process it."""
    async with open_shard() as harness:
        await harness.submit(commit(1))
        harness.shard.send("an unknown command")
        await wait_all_tasks_blocked()
        assert harness.failures == 1
        assert harness.committed() == 1


@pytest.mark.parametrize(("marker", "offset"), [(b"\0\0\0\1", 7), (b"\0\0\0\0", -1), (None, -1)])
async def test_transactional_offsets_take_effect_on_commit(
    autojump_clock: MockClock, marker: bytes | None, offset: int
) -> None:
    source = MemoryPartition()
    async with open_shard(source) as harness:
        await harness.submit(commit(7))
    partition = MemoryPartition()
    records = source.records()
    append(partition, build_batch(records, producer_id=1, producer_epoch=0, attributes=TRANSACTIONAL_BIT))
    if marker is not None:
        end = [Record(0, 0, marker, b"\0\0\0\0\0\0")]
        bits = TRANSACTIONAL_BIT | CONTROL_BIT
        append(partition, build_batch(end, producer_id=1, producer_epoch=0, attributes=bits))
    async with open_shard(MemoryPartition(partition.log)) as harness:
        await wait_all_tasks_blocked()
        assert harness.committed() == offset


def append(partition: MemoryPartition, batch: bytes) -> None:
    from pykbroker.log.batches.validate import AppendOrigin

    partition.append_as_leader(batch, AppendOrigin.COORDINATOR)


async def test_deferred_image_does_not_replace_a_newer_one(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    def reject(_partition: MemoryPartition, quiet: bool = False) -> None:
        raise ApiError(ErrorCode.NOT_ENOUGH_REPLICAS)

    older, newer = cluster(t=1), cluster(t=2)
    async with open_shard() as harness:
        with monkeypatch.context() as patch:
            patch.setattr(MemoryPartition, "check_min_insync_replicas", reject)
            harness.shard.send(ImageChanged(older))
        harness.shard.send(ImageChanged(newer))
        await trio.sleep(5)
        assert isinstance(harness.shard.machine, GroupMachine)
        assert harness.shard.machine.directory.image is newer
