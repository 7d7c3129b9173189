"""A log directory whose flushes hang loses its partitions until they end, and one that is only slow keeps them."""

from __future__ import annotations

import math
from types import SimpleNamespace

import pytest
import trio

from pykbroker.config.paths import DataPaths
from pykbroker.log.flushing.flush import FlushJob
from pykbroker.log.journal.ring import Round
from pykbroker.server.partitions import flush_watchdog, journal_writer, log_flusher
from pykbroker.testing.simulated.threads import InlineThreads
from tests.support.world.admin import create_topic_on, elect_leader
from tests.support.world.client import batch_of
from tests.support.world.cluster import UNLIMITED_RETENTION
from tests.support.world.decorators import on_cluster
from tests.support.world.reassignment import reassign, state
from tests.support.world.slow_flushes import slow_down_flushes
from tests.support.world.voters import on_voting_cluster

SETTINGS = UNLIMITED_RETENTION | {"auto.leader.rebalance.enable": "false"}
SESSION_S = 6
ALL = {0, 1, 2}


class Disks:
    """Holds flushes in their threads. The devices complete no writes, unless `is_device_busy`."""

    def __init__(self):
        self.is_device_busy = False
        self.held_kinds = set()
        self._holds = lambda threads, work: False
        self._released = trio.Event()

    def hold(self, cluster, *brokers, prefix=None):
        """Hold the flushes of these brokers, or only their jobs for the logs whose paths start with `prefix`."""
        held_threads = [cluster.host(each).world.threads for each in brokers]

        def holds(threads, work):
            flush = getattr(work, "__self__", None)
            if threads not in held_threads:
                return False
            if prefix is None:
                return isinstance(flush, FlushJob | Round)
            return isinstance(flush, FlushJob) and flush.handles[0][0].path.startswith(prefix)

        self._holds = holds

    def release(self):
        self._holds = lambda threads, work: False
        self._released.set()

    async def wait_if_held(self, threads, work):
        if self._holds(threads, work):
            self.held_kinds.add(type(work.__self__))
            with trio.move_on_after(3600):  # Otherwise a failed test could not stop its brokers.
                await self._released.wait()

    def count_writes(self):
        return trio.current_time() if self.is_device_busy else 0


@pytest.fixture(autouse=True)
def disks(monkeypatch):
    disks = Disks()
    run = InlineThreads.run

    async def run_when_released(threads, work, *arguments, **options):
        await disks.wait_if_held(threads, work)
        return await run(threads, work, *arguments, **options)

    monkeypatch.setattr(InlineThreads, "run", run_when_released)
    counter = SimpleNamespace(read=disks.count_writes)
    monkeypatch.setattr(log_flusher, "find_write_counter", lambda files, path: counter)
    return disks


def is_hanging(cluster, broker_id, path="/data/log"):
    return cluster.brokers[broker_id].replicas.flusher.is_hanging(path)


async def start_topic(cluster, topic, *replicas):
    await create_topic_on(cluster, topic, *replicas)
    await cluster.produce(topic, b"one")
    await cluster.wait_until(lambda: cluster.isr(topic) == {*replicas})


async def append(cluster, broker_id, topic, index=0):
    """Append a record without waiting for its flush."""
    with trio.move_on_after(0.01):
        await cluster.send_batch(broker_id, topic, batch_of(b"unflushed"), index)


@pytest.mark.parametrize("kind", [FlushJob, Round])
@pytest.mark.parametrize("is_controller", [True, False], ids=["controller", "other"])
@on_cluster(SETTINGS)
async def test_partitions_move_and_their_replicas_return_when_the_flush_ends(
    cluster, disks, monkeypatch, is_controller, kind
):
    hanging = cluster.controller if is_controller else cluster.others(cluster.controller)[0]
    for topic in ("t", "idle"):
        await start_topic(cluster, topic, hanging, *cluster.others(hanging))
    if kind is Round:
        monkeypatch.setattr(journal_writer, "MIN_SMALL_FLUSHES", 1)
    for _ in range(3):
        await cluster.produce("t", b"more")

    disks.hold(cluster, hanging)
    with trio.fail_after(2 * SESSION_S):
        await cluster.produce("t", b"two")
    assert kind in disks.held_kinds
    assert await cluster.leader("idle") != hanging

    # The probe file could be written all the time.
    await trio.sleep(1)
    before = cluster.describe("t")
    await trio.sleep(120)
    assert cluster.describe("t") == before
    assert cluster.isr("t") == ALL - {hanging}

    disks.release()
    await cluster.wait_until_in_sync("t", "idle")
    assert await cluster.consume("t") == [b"one", b"more", b"more", b"more", b"two"]


@on_cluster(SETTINGS)
async def test_long_flush_on_a_working_device_keeps_its_leader(cluster, disks):
    await start_topic(cluster, "t", 0, 1, 2)
    before = cluster.describe("t")
    disks.is_device_busy = True
    disks.hold(cluster, 0)
    await append(cluster, 0, "t")
    await trio.sleep(flush_watchdog.MAX_FLUSH_S - 10)
    assert cluster.describe("t") == before

    disks.is_device_busy = False
    await cluster.wait_until(lambda: cluster.isr("t") == {1, 2}, 2 * SESSION_S)
    disks.release()


@on_cluster(SETTINGS)
async def test_one_stuck_log_moves_after_the_longest_flush_time(cluster, disks):
    for topic in ("stuck", "other"):
        await start_topic(cluster, topic, 0, 1, 2)
    disks.hold(cluster, 0, prefix="/data/log/stuck-0")
    await append(cluster, 0, "stuck")

    stuck_at = trio.current_time()
    while await cluster.leader("stuck") == 0:
        await cluster.produce("other", b"v")
        await trio.sleep(SESSION_S / 2)
    assert math.isclose(trio.current_time() - stuck_at, flush_watchdog.MAX_FLUSH_S, abs_tol=SESSION_S)

    disks.release()
    await cluster.wait_until_in_sync("stuck", "other")


@on_cluster(SETTINGS, brokers=0)
async def test_directory_without_device_statistics_gets_more_time(cluster, disks, monkeypatch):
    monkeypatch.setattr(log_flusher, "find_write_counter", lambda files, path: None)
    await cluster.start(0)
    await start_topic(cluster, "t", 0)
    disks.hold(cluster, 0)
    await append(cluster, 0, "t")
    await trio.sleep(flush_watchdog.MIN_BLIND_TIMEOUT_S)
    assert not is_hanging(cluster, 0)
    await cluster.wait_until(lambda: is_hanging(cluster, 0), 20)
    disks.release()


@on_cluster(SETTINGS, brokers=1)
async def test_pause_of_the_process_is_no_hang(cluster, disks):
    await start_topic(cluster, "t", 0)
    disks.hold(cluster, 0)
    await append(cluster, 0, "t")
    broker = cluster.brokers[0]
    cluster.pause(0)
    await trio.sleep(10 * SESSION_S)
    cluster.resume(0)
    await trio.sleep(SESSION_S / 2)
    assert not broker.replicas.flusher.is_hanging("/data/log")
    disks.release()


@on_cluster(SETTINGS, brokers=0)
async def test_healthy_directory_commits_while_another_has_used_up_its_jobs(cluster, disks):
    cluster.paths = DataPaths(("/bad", "/good"), "/data/zk")
    await cluster.start(0)
    log_dirs = cluster.brokers[0].log_dirs
    count = log_flusher.MAX_JOBS_PER_DIRECTORY + 1
    for index in range(count):
        log_dirs.set_preferred_dir(("bad", index), log_dirs.dirs[0])
    log_dirs.set_preferred_dir(("good", 0), log_dirs.dirs[1])
    await cluster.create_topic("bad", count, replicas=1)
    await cluster.create_topic("good", replicas=1)

    disks.hold(cluster, 0, prefix="/bad")
    for index in range(count):
        await append(cluster, 0, "bad", index)
    with trio.fail_after(1):
        await cluster.produce("good", b"v")
    await trio.sleep(2 * SESSION_S)
    assert (is_hanging(cluster, 0, "/bad"), is_hanging(cluster, 0, "/good")) == (True, False)
    disks.release()


@pytest.mark.parametrize("replicas", [(0,), (0, 1)], ids=["only replica", "only in-sync replica"])
@on_cluster(SETTINGS)
async def test_write_without_another_leader_waits_and_gets_no_error(cluster, disks, replicas):
    await start_topic(cluster, "t", *replicas)
    await cluster.stop(1)
    await cluster.wait_until(lambda: cluster.isr("t") == {0})

    async def write():
        row = await cluster.send_batch(0, "t", batch_of(b"two"), timeout_ms=120_000)
        assert row.error_code == 0

    disks.hold(cluster, 0)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(write)
        await trio.sleep(60)
        assert is_hanging(cluster, 0)
        disks.release()
    assert await cluster.consume("t") == [b"one", b"two"]


@on_cluster(SETTINGS)
async def test_replica_that_joins_the_isr_during_the_hang_takes_over(cluster, disks):
    await start_topic(cluster, "t", 0, 1)
    await cluster.stop(1)
    disks.hold(cluster, 0)
    await append(cluster, 0, "t")
    await trio.sleep(5 * SESSION_S)

    await cluster.start(1)
    await cluster.wait_until(lambda: cluster.isr("t") == {1})
    await cluster.produce("t", b"two")
    disks.release()
    await cluster.wait_until(lambda: cluster.isr("t") == {0, 1})


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("min_isr", ["1", "2"])
@on_voting_cluster(SETTINGS)
async def test_cluster_returns_after_all_its_disks_have_hung(cluster, disks, min_isr):
    await cluster.create_topic("t", settings={"min.insync.replicas": min_isr})
    await cluster.produce("t", b"one")
    await cluster.wait_until_in_sync("t")

    disks.hold(cluster, *ALL)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cluster.produce, "t", b"two")
        await trio.sleep(60)
        assert all(is_hanging(cluster, each) for each in ALL)
        disks.release()
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == [b"one", b"two"]


@on_cluster(SETTINGS, brokers=4, delay_s=0.001, within_s=900)
async def test_cancellation_keeps_the_only_flushed_copy_on_a_hanging_disk(cluster, disks, monkeypatch):
    """The replica on that disk is no candidate any more, and the only candidate has not flushed yet."""
    original, added, unreachable = cluster.others(cluster.controller)
    await create_topic_on(cluster, "t", original)
    for each in (original, added):
        cluster.block_link(unreachable, each)
    assert await reassign(cluster, (added, unreachable)) is None
    await cluster.wait_until(lambda: added in state(cluster).isr)
    assert await elect_leader(cluster, "t", False) == 0
    await cluster.produce("t", b"a", b"b")

    slow_down_flushes(monkeypatch, original, 4)
    disks.hold(cluster, added)
    await append(cluster, added, "t")
    await cluster.wait_until(lambda: state(cluster).leader == original)
    assert await reassign(cluster, None) is None

    cluster.kill(original)
    cluster.host(original).crash()
    disks.release()
    cluster.heal()
    await cluster.start(original)
    await cluster.produce("t", b"c")
    assert (await cluster.consume("t"))[:2] == [b"a", b"b"]
