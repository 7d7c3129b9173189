"""A replica whose disk fails or loses power while the leader's history replaces its own."""

from __future__ import annotations

import errno
import random
from collections.abc import Callable
from contextlib import suppress
from itertools import count
from unittest.mock import Mock

import pytest

from pykbroker.testing.simulated.disk import MemoryDisk, failure
from tests.support.zk.durability import ObservedDisk
from tests.support.zk.simulated_ensemble import replica_on
from zk.database import SNAPSHOT_ON_CLOSE
from zk.ensemble.replica import Replica
from zk.errors import CorruptStore
from zk.operations import Create


def truncate(replica: Replica) -> None:
    replica.truncate(1)


def install_snapshot(replica: Replica) -> None:
    replica.install_snapshot(1, replica_on(MemoryDisk(), "/a").capture_snapshot()())


@pytest.mark.parametrize("error", [errno.EMFILE, errno.EIO])
@pytest.mark.parametrize("change", [truncate, install_snapshot])
def test_tree_matches_the_disk_after_any_failed_file_operation(
    change: Callable[[Replica], None], error: int
) -> None:
    for failing in count():
        disk = MemoryDisk()
        replica = replica_on(disk, "/a", "/b")
        disk.before = Mock(side_effect=[*[None] * failing, failure(error), *[None] * 100])
        with suppress(OSError):
            change(replica)
        if disk.before.call_count <= failing:
            break
        if replica.is_closed:
            replica.reopen()
        assert replica.database.tree.nodes == replica_on(disk.after_kill()).database.tree.nodes
        assert "/a" in replica.database.tree.nodes
    assert failing > 5
    assert "/b" not in replica.database.tree.nodes


def test_member_with_a_damaged_snapshot_becomes_provisional() -> None:
    """It has lost transactions that it acknowledged, so it must not count towards a majority."""
    disk = MemoryDisk()
    replica = replica_on(disk)
    install_snapshot(replica)
    replica.become_member(1)
    assert not replica_on(disk.after_kill()).is_provisional
    disk.atomic_write("/zk/version-2/snapshot.1", b"damaged")
    assert replica_on(disk.after_kill()).is_provisional


def test_log_is_not_replayed_without_the_snapshot_that_precedes_it() -> None:
    """The log starts with the first transaction of an epoch, so the zxids show no gap."""
    disk = MemoryDisk()
    replica = replica_on(disk)
    install_snapshot(replica)
    replica.database.begin_epoch(2)
    replica.database.submit(Create("/c"), 1)
    disk.atomic_write("/zk/version-2/snapshot.1", b"damaged")
    with pytest.raises(CorruptStore, match="the log begins after it"):
        replica_on(disk.after_kill())


async def test_close_writes_no_snapshot_after_a_failed_installation() -> None:
    disk = MemoryDisk()
    replica = replica_on(disk, *(f"/{number}" for number in range(SNAPSHOT_ON_CLOSE)))
    await replica.database.wait_flushed()
    replica.database.commit(replica.last_zxid)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(disk, "sync_directory", Mock(side_effect=failure(errno.EMFILE)))
        with pytest.raises(OSError, match="Too many"):
            install_snapshot(replica)
    await replica.database.close()
    assert "/a" in replica_on(disk).database.tree.nodes


@pytest.mark.parametrize("change", [truncate, install_snapshot])
def test_power_cut_between_any_two_file_operations_leaves_a_prefix_of_the_history(
    change: Callable[[Replica], None],
) -> None:
    disk, paths = ObservedDisk(), ["/a", "/b", "/c", "/d", "/e"]
    replica = replica_on(disk)
    for path in paths:
        # A snapshot starts a new log file, and then waits for a commit that never comes.
        if path in ("/c", "/e"):
            replica.database.storage.begin_snapshot()
        replica.database.submit(Create(path), 1)
    replica.database.begin_sync().run()
    replica = replica_on(disk := disk.after_kill())
    survivors: list[MemoryDisk] = []

    def cut_power(kind: str) -> None:
        survivors.extend(disk.after_crash(rng) for rng in (None, *map(random.Random, range(10))))

    disk.before = cut_power
    change(replica)
    assert len(survivors) > 100
    for each in survivors:
        each.before = lambda kind: None
        found = sorted(replica_on(each).database.tree.nodes.keys() & set(paths))
        assert found == paths[: max(len(found), 1)]
