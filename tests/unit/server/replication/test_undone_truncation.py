"""A power cut after a truncation leaves a prefix of the old log or of the new one, and never a mixture."""

import errno
from pathlib import PurePosixPath
from unittest.mock import AsyncMock, Mock

import pytest
import trio
import trio.testing

from pykbroker.core.replication.throttle import ReplicationThrottle
from pykbroker.errors import ApiError
from pykbroker.log.flushing.truncation_marker import TRUNCATION_FILE
from pykbroker.log.log import Log
from pykbroker.server.replication.fetch_session import FetcherOptions
from pykbroker.server.replication.fetcher import ReplicaFetcher
from pykbroker.testing.simulated.disk import MemoryDisk, MemoryFile
from pykbroker.testing.simulated.threads import InlineThreads
from tests.support.handlers.storage_broker import StorageBroker, append_batch, topic, topic_id
from tests.support.log.log_contents import batches_of
from tests.support.seeds import seeded_random
from wire.errors import ErrorCode
from wire.messages.fetch import (
    EpochEndOffset,
    FetchableTopicResponse,
    FetchResponse,
    PartitionData,
    ReplicaState,
)
from wire.records.record import Record, build_batch

OLD = [0, 1, 1]
NEW = [0, 2, 2]


def append(partition, epoch):
    batch = build_batch([Record(0, 0, None, b"v")], base_offset=partition.log_end_offset, leader_epoch=epoch)
    partition.append_as_follower(batch, 0, 0, 0)
    # A power cut keeps a random number of a file's changes and can tear the last one, so a second change follows.
    partition.log.segments.active.trim()


def diverged_follower(has_second_segment=False):
    broker = StorageBroker(PurePosixPath("/data"), files=MemoryDisk(), threads=InlineThreads())
    broker.set_topics(topic("t", leader=1, replicas=(0, 1), leader_epoch=2))
    partition = broker.partition()
    log = partition.log
    append(partition, 0)
    log.flush()
    append(partition, 1)
    if has_second_segment:
        log.roll_segment(2, 0)
        append(partition, 1)
    # The kernel has written everything back.
    for segment in log.segments:
        segment.handle.open().fsync()
    broker.files.sync_directory(log.path)
    return broker


async def run_fetcher(broker, *rows):
    """Run a new fetcher until it has processed these responses, and sends its next request."""
    remaining = list(rows)

    async def fetch(request, on_response):
        if not remaining:
            scope.cancel()
            await trio.sleep_forever()
        response = FetchableTopicResponse(topic_id=topic_id("t"), partitions=[remaining.pop(0)])
        on_response(FetchResponse(responses=[response]))

    leader = Mock(fetch=fetch, fetch_offset_range=AsyncMock(return_value=(0, 1)), aclose=AsyncMock())
    leader.reconnect_s = 0
    fetcher = ReplicaFetcher(
        1, leader, ReplicaState, FetcherOptions(), broker.clock, Mock(), ReplicationThrottle(), Mock()
    )
    fetcher.add_partition(broker.partition())
    with trio.CancelScope() as scope:
        await fetcher.run()


async def diverging_epoch(broker):
    await run_fetcher(broker, PartitionData(diverging_epoch=EpochEndOffset(epoch=0, end_offset=1)))


async def offset_out_of_range(broker):
    await run_fetcher(broker, PartitionData(error_code=ErrorCode.OFFSET_OUT_OF_RANGE))


async def new_epoch_before_the_flush(broker):
    broker.partition().log.truncate_to(1)
    broker.update_partitions("t", leader_epoch=3)
    await run_fetcher(broker)


async def kill_before_the_flush(broker):
    broker.partition().log.truncate_to(1)
    broker.restart(crash=True)


async def kill_on_a_full_disk(broker):
    broker.files.capacity = 0
    with pytest.raises(OSError, match="No space"):
        broker.partition().log.truncate_to(1)
    broker.files.capacity = None
    broker.restart(crash=True)


async def truncation_by_recovery(broker):
    segment = broker.partition().log.segments[0]
    file = segment.handle.open()
    file.truncate(segment.position_of(1))
    file.fsync()
    broker.restart(crash=True)


@pytest.mark.parametrize("has_second_segment", [False, True])
@pytest.mark.parametrize(
    "truncate",
    [
        diverging_epoch,
        offset_out_of_range,
        new_epoch_before_the_flush,
        kill_before_the_flush,
        kill_on_a_full_disk,
        truncation_by_recovery,
    ],
)
async def test_power_cut_does_not_join_removed_and_new_batches(truncate, has_second_segment):
    broker = diverged_follower(has_second_segment)
    await truncate(broker)
    partition = broker.partition()
    log = partition.log
    assert log.log_end_offset == 1
    synced = Log.open(broker.files.after_crash(), log.path, "t", 0, log.settings, 0, recovery_point=1)
    assert (synced.log_end_offset, synced.truncated_bytes) == (1, 0)
    assert not broker.files.exists(f"{log.path}/{TRUNCATION_FILE}")
    append(partition, 2)
    if not has_second_segment:
        log.roll_segment(2, 0)
        append(partition, 2)
    for seed in range(100):
        disk = broker.files.after_crash(seeded_random(seed))
        recovered = Log.open(disk, log.path, "t", 0, log.settings, 0, recovery_point=1)
        epochs = [header.partition_leader_epoch for header, _ in batches_of(recovered)]
        assert epochs in (OLD[: len(epochs)], NEW[: len(epochs)])


async def test_new_leader_rejects_appends_until_it_has_flushed_its_truncation():
    broker = diverged_follower()
    partition = broker.partition()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(broker.upkeep._flush_by_time)
        await trio.testing.wait_all_tasks_blocked()
        partition.log.truncate_to(1)
        broker.update_partitions("t", leader=0, leader_epoch=3)
        with pytest.raises(ApiError, match="truncation") as raised:
            append_batch(partition, b"v")
        assert raised.value.code.retriable
        await trio.testing.wait_all_tasks_blocked()
        append_batch(partition, b"v")
        nursery.cancel_scope.cancel()
    assert partition.log_end_offset == 2


async def test_marker_that_an_older_version_has_kept_rejects_no_append():
    broker = StorageBroker(PurePosixPath("/data"), files=MemoryDisk(), threads=InlineThreads())
    broker.set_topics(topic("t"))
    append_batch(broker.partition(), b"v")
    broker.files.open(f"{broker.partition().log.path}/{TRUNCATION_FILE}", create=True).close()
    broker.restart()
    list(broker.replicas.open_deferred())
    broker.recover_logs()
    append_batch(broker.partition(), b"v")
    assert broker.partition().log_end_offset == 2


async def test_failed_sync_of_a_truncation_takes_the_log_offline(monkeypatch):
    partition = diverged_follower().partition()
    monkeypatch.setattr(MemoryFile, "fsync", Mock(side_effect=OSError(errno.EIO, "broken")))
    partition.log.truncate_to(1)
    with pytest.raises(OSError, match="broken"):
        await partition.flush()
    with pytest.raises(OSError, match="offline"):
        append(partition, 2)


@pytest.mark.parametrize("is_job_older", [False, True])
def test_follower_rejects_appends_after_a_flush_that_missed_the_truncation(monkeypatch, is_job_older):
    partition = diverged_follower(has_second_segment=True).partition()
    log = partition.log
    append(partition, 1)
    if is_job_older:
        job = log.begin_flush()
        log.truncate_to(3)
    else:
        monkeypatch.setattr("pykbroker.log.flushing.flush_state.MAX_SEGMENTS_PER_FLUSH", 1)
        log.truncate_to(3)
        job = log.begin_flush()
    job.run()
    log.end_flush(job)
    with pytest.raises(ApiError, match="truncation"):
        append(partition, 2)
