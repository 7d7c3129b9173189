"""Model test of the replicas that a broker takes offline while its disks fail, and of the fetchers that it runs.

Every step is checked against the rules in the docstring of failed_log_dirs.py. The controller must be notified of every
change, and a replica must return after its disk has recovered, but not before.
"""

from __future__ import annotations

import errno
from pathlib import PurePosixPath
from random import Random
from unittest.mock import Mock

import pytest
import trio

from pykbroker.server.partitions import failed_log_dirs
from pykbroker.server.partitions.failed_log_dirs import FailedLogDirs, directory_of
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.partition_reads import READ_ALL
from pykbroker.server.replication.fetcher_manager import FetcherManager
from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker.testing.simulated.failing_disk import DiskFaults, FailingFiles
from pykbroker.testing.simulated.threads import InlineThreads
from tests.support.handlers.storage_broker import StorageBroker, append_batch, topic
from tests.support.random_histories import run_history
from tests.support.seeds import seeded_random
from wire.errors import ErrorCode
from zk.errors import ConnectionLoss

DIRECTORIES = ("/data/log0", "/data/log1")
NAMES = ("a", "b", "c", "d", "single")


class FakeFetcher:
    def __init__(self, leader: int, running: list[FakeFetcher]) -> None:
        self.leader, self.running = leader, running
        self.partitions: set[Partition] = set()
        self.add_partition, self.remove_partition = self.partitions.add, self.partitions.discard
        self.is_reachable = leader != 2

    @property
    def has_partitions(self) -> bool:
        return bool(self.partitions)

    async def run(self) -> None:
        self.running.append(self)
        try:
            await trio.sleep_forever()
        finally:
            self.running.remove(self)


class History:
    def __init__(self, rng: Random, nursery: trio.Nursery) -> None:
        self.rng, self.faults = rng, DiskFaults()
        files, threads = FailingFiles(MemoryDisk(), self.faults, DIRECTORIES[:1]), InlineThreads()
        self.broker = StorageBroker(PurePosixPath("/data"), dirs=2, files=files, threads=threads)
        self.broker.set_topics(
            *(topic(name, replicas=(0,) if name == "single" else (0, 1, 2)) for name in NAMES)
        )
        self.partitions = [self.broker.partition(name) for name in NAMES]
        for partition in self.partitions:
            append_batch(partition)
        self.running: list[FakeFetcher] = []
        self.known_leaders = {1, 2}
        self.fetchers = FetcherManager(
            lambda leader: FakeFetcher(leader, self.running) if leader in self.known_leaders else None
        )
        self.fetchers.start(nursery)
        replicas = self.broker.replicas
        self.dirs = FailedLogDirs(
            Mock(create=self.notify), 0, lambda: replicas, self.fetchers.update, files, threads
        )
        replicas.update_fetcher, replicas.failed_log_dirs = self.fetchers.update, self.dirs
        nursery.start_soon(self.dirs.run)
        self.offline: set[Partition] = set()
        self.unreadable: set[Partition] = set()
        self.reported: set[Partition] = set()
        self.notified_of: set[Partition] = set()  # The replicas that were offline at the last notification.
        self.recoveries = 0

    async def notify(self, path: str, data: bytes, sequential: bool) -> None:
        assert sequential
        await trio.lowlevel.checkpoint()
        if self.rng.random() < 0.2:
            raise ConnectionLoss(path)
        self.notified_of = {each for each in self.partitions if each.is_offline}

    def on_first_disk(self) -> list[Partition]:
        return [each for each in self.partitions if directory_of(each) == DIRECTORIES[0]]

    def change_leader(self) -> None:
        partition = self.rng.choice(self.partitions[:-1])
        leader = self.rng.choice((0, 1, 2, -1))
        isr = self.rng.choice(((0, 1, 2), (max(leader, 0),)))
        self.broker.update_partitions(
            partition.topic, leader=leader, isr=isr, leader_epoch=partition.leader_epoch + 1
        )

    def restart_leader(self) -> None:
        leader = self.rng.choice((1, 2))
        self.known_leaders ^= {leader}
        self.fetchers.reconnect(leader)

    def fail_write(self) -> None:
        partition = self.rng.choice(self.on_first_disk())
        number = self.rng.choice((errno.EIO, errno.EAGAIN, *failed_log_dirs.DISK_FULL_ERRNOS))
        is_new = partition not in self.offline and len(partition.replicas) > 1
        if is_new and number != errno.EAGAIN:
            self.faults.is_full = True
            self.offline |= {partition} if number == errno.EIO else {*self.on_first_disk()}
        partition.faults.record_write_failure(OSError(number, "the write failed"))

    def fail_read(self) -> None:
        partition = self.rng.choice(self.on_first_disk())
        self.faults.is_unreadable = True
        with pytest.raises(OSError, match="Input/output error"):
            partition.read(0, 1000, READ_ALL)
        self.unreadable.add(partition)
        if len(partition.replicas) > 1:
            self.offline.add(partition)

    def unmount(self) -> None:
        self.faults.is_full = True
        self.broker.replicas.on_directory_missing(DIRECTORIES[0])
        self.offline |= {each for each in self.on_first_disk() if len(each.replicas) > 1}

    def leader_and_isr(self) -> None:
        partition = self.rng.choice(self.partitions)
        expected = None
        if partition in self.offline and partition.isr != (0,):
            expected = ErrorCode.KAFKA_STORAGE_ERROR
            self.reported.add(partition)
        elif partition in self.reported - self.offline:
            expected = ErrorCode.NONE
            self.reported.remove(partition)
        in_doubt = partition.in_doubt or (partition.is_leader and expected is ErrorCode.KAFKA_STORAGE_ERROR)
        assert self.broker.replicas.leader_and_isr_error(partition.topic, 0) is expected
        assert partition.in_doubt == in_doubt

    async def wait_for_probes(self) -> None:
        """Repair one kind of fault or none, and wait until the disk has certainly been probed."""
        setattr(self.faults, self.rng.choice(("is_full", "is_unreadable", "delay_s")), False)
        await trio.sleep(failed_log_dirs.MAX_PROBE_INTERVAL_S + 20)
        if not self.faults.is_full:
            recovered = self.offline - (self.unreadable if self.faults.is_unreadable else set())
            self.offline -= recovered
            self.unreadable -= recovered
            self.recoveries += bool(recovered)
        elif not self.faults.is_unreadable:
            self.unreadable -= self.offline
        assert self.notified_of == self.offline

    def check(self) -> None:
        assert {each for each in self.partitions if each.is_offline} == self.offline
        leaving = [(each.topic, 0) for each in self.partitions if each in self.offline and each.isr != (0,)]
        assert self.broker.replicas.offline_replicas() == leaving
        followed = {
            leader: {each for each in self.partitions if each.leader == leader} - self.offline
            for leader in sorted(self.known_leaders)
        }
        running = sorted(((each.leader, each.partitions) for each in self.running), key=lambda pair: pair[0])
        assert running == [(leader, partitions) for leader, partitions in followed.items() if partitions]
        assert [self.fetchers.is_unreachable(each) for each in (1, 2)] == [False, bool(followed.get(2))]


@pytest.mark.parametrize("seed", range(6))
async def test_replicas_are_offline_exactly_while_their_disk_fails(
    autojump_clock: object, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    monkeypatch.setattr(failed_log_dirs, "PROBE_BYTES", 100)
    async with trio.open_nursery() as nursery:
        history = History(seeded_random(seed), nursery)
        steps = {
            history.change_leader: 4,
            history.restart_leader: 1,
            history.fail_write: 2,
            history.fail_read: 1,
            history.unmount: 0.3,
            history.leader_and_isr: 6,
            history.wait_for_probes: 4,
        }
        await run_history(history.rng, steps, 100, history.check)
        history.fetchers.stop()
        history.change_leader()
        await trio.sleep(1)
        assert not history.running
        nursery.cancel_scope.cancel()
    assert history.recoveries


async def test_disk_that_keeps_failing_is_probed_less_often(autojump_clock: object) -> None:
    """The interval doubles with each relapse, but not with each replica that fails, and returns after a quiet time."""
    async with trio.open_nursery() as nursery:
        history, outages_s = History(seeded_random(0), nursery), []
        history.rng = Mock(random=lambda: 1)
        first, second, *_ = history.on_first_disk()
        for quiet_s in (0, 1, 1, failed_log_dirs.RELAPSE_WINDOW_S + 1):
            await trio.sleep(quiet_s)
            start = trio.current_time()
            for partition in (first, second):
                partition.faults.record_write_failure(OSError(errno.EIO, "the write failed"))
            while first.is_offline:  # noqa: ASYNC110 - virtual time
                await trio.sleep(1)
            outages_s.append((trio.current_time() - start) // failed_log_dirs.MIN_PROBE_INTERVAL_S)
        nursery.cancel_scope.cancel()
    assert outages_s == [1, 2, 4, 1]
