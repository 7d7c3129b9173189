"""Logs are opened on first use. Until then they can still be led, stopped, deleted and checkpointed."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import trio

from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.server.partitions.record_deletion import delete_records
from tests.support.handlers.storage_broker import StorageBroker, batch, topic, topic_id, values


@pytest.fixture
def broker(tmp_path: Path) -> Iterator[StorageBroker]:
    """A broker whose topic "t" has two partitions with three records each, and log start offset 1."""
    broker = StorageBroker(tmp_path, dirs=2)
    broker.set_topics(topic("t", 2))
    for index in (0, 1):
        partition = broker.partition("t", index)
        for value in (b"a", b"b", b"c"):
            partition.append_as_leader(batch(value), AppendOrigin.CLIENT)
        delete_records(partition, 1)
    yield broker
    broker.log_dirs.abandon()


def is_clean(tmp_path: Path) -> list[bool]:
    return [(tmp_path / name / ".kafka_cleanshutdown").exists() for name in ("log0", "log1")]


def test_startup_opens_no_log_until_it_is_used(broker: StorageBroker) -> None:
    broker.restart()
    assert (broker.log_dirs.logs, list(broker.replicas)) == ({}, [])
    assert [broker.replicas.leader_epoch("t", index) for index in (0, 1, 2)] == [0, 0, -1]
    partition = broker.replicas.partition_by_id(topic_id("t"), 1)
    assert (partition.log_start_offset, partition.high_watermark) == (1, 3)
    assert values(partition.read(1, 1000).records) == [b"b", b"c"]
    assert list(broker.replicas) == [partition]
    assert broker.partition("t", 1) is partition


def test_offsets_of_a_deferred_log_survive_several_restarts(broker: StorageBroker, tmp_path: Path) -> None:
    for crash in (False, False, True, False, True):
        broker.restart(crash=crash)
        trio.run(broker.upkeep.checkpoint)
    for index in (0, 1):
        partition = broker.partition("t", index)
        assert (partition.log_start_offset, partition.high_watermark, partition.log_end_offset) == (1, 3, 3)


def test_shutdown_is_not_clean_while_a_crashed_log_is_unrecovered(
    broker: StorageBroker, tmp_path: Path
) -> None:
    broker.recovers = False
    broker.restart(crash=True)
    (job := broker.log_dirs.queued.popleft()).run()
    broker.replicas.end_recovery(job)
    assert broker.replicas.close()
    assert is_clean(tmp_path) == [True, False]
    broker.start()
    broker.recover_logs()
    assert broker.replicas.close()
    assert is_clean(tmp_path) == [True, True]
    broker.start()


async def test_deferred_logs_are_opened_in_the_background_only_after_a_crash(
    broker: StorageBroker, tmp_path: Path, autojump_clock: Any
) -> None:
    broker.restart(crash=True)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(broker.upkeep.run)
        await trio.sleep(1)
        nursery.cancel_scope.cancel()
    assert len(broker.log_dirs.logs) == 2
    broker.restart()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(broker.upkeep.run)
        await trio.sleep(1)
        nursery.cancel_scope.cancel()
    assert not broker.log_dirs.logs


def test_deferred_log_is_deleted_with_its_topic(broker: StorageBroker, tmp_path: Path) -> None:
    broker.restart()
    broker.delete_topics("t")
    assert broker.replicas.hosted_topic_id("t") is None
    assert broker.log_dirs.purge() == 2
    broker.set_topics(topic("t", 2, generation=1))
    assert broker.partition("t", 1).log_end_offset == 0


def test_deferred_log_opens_in_the_latest_leader_epoch(broker: StorageBroker) -> None:
    broker.restart()
    broker.update_partitions("t", leader_epoch=4)
    partition = broker.partition()
    assert (partition.leader_epoch, partition.epoch_end_offset(4)) == (4, (4, 3))


@pytest.mark.parametrize("was_restarted", [False, True])
def test_newer_leader_and_isr_replaces_the_deferred_one(tmp_path: Path, was_restarted: bool) -> None:
    """Otherwise opening the deferred logs would apply the older state, and lead in an outdated epoch."""
    broker = StorageBroker(tmp_path)
    with broker.replicas.creating_logs(topic("t"), topic("t").partitions):
        broker.set_topics(topic("t"))
    if was_restarted:
        broker.restart()
    assert list(broker.replicas) == []
    broker.update_partitions("t", replicas=(0, 1), isr=(0, 1), leader=1, leader_epoch=7)
    (partition,) = broker.replicas
    assert not list(broker.replicas.open_deferred())
    assert broker.partition("t") is partition
    assert (partition.is_leader, partition.leader_epoch) == (False, 7)
    broker.log_dirs.abandon()
