"""A member whose disk fails while the leader's history takes the place of its own."""

from __future__ import annotations

import errno
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from itertools import count
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
import trio

from pykbroker.testing.disk import MemoryDisk, failure
from tests.zk.network import Network, run_here
from zk.database import SNAPSHOT_ON_CLOSE, Database
from zk.ensemble.member import Member, Times
from zk.ensemble.replica import Replica
from zk.errors import CorruptStore
from zk.operations import Create
from zk.server import Limits


def replica_on(disk: MemoryDisk, *paths: str) -> Replica:
    """It creates these znodes."""
    opened = partial(Database.open, "/zk", now_ms=lambda: 0, files=disk, run_blocking=run_here)
    replica = Replica(disk, opened, knows_newcomers=True)
    for path in paths:
        replica.database.submit(Create(path), 1)
    return replica


def truncate(replica: Replica) -> None:
    replica.truncate(1)


def restore(replica: Replica) -> None:
    replica.restore(1, replica_on(MemoryDisk(), "/a").picture()())


@pytest.mark.parametrize("error", [errno.EMFILE, errno.EIO])
@pytest.mark.parametrize("change", [truncate, restore])
def test_after_any_call_has_failed_it_has_in_memory_what_its_disk_has(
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


def test_it_is_a_newcomer_if_the_snapshot_of_its_leader_is_damaged() -> None:
    """It has promised what it does not have any more, and must not win an election with that."""
    disk = MemoryDisk()
    replica = replica_on(disk)
    restore(replica)
    replica.admit(1)
    assert not replica_on(disk.after_kill()).is_new
    disk.atomic_write("/zk/version-2/snapshot.1", b"damaged")
    assert replica_on(disk.after_kill()).is_new


def test_no_log_is_replayed_without_the_snapshot_that_stands_before_it() -> None:
    """Its first transaction is that of an epoch, so no number shows the gap."""
    disk = MemoryDisk()
    replica = replica_on(disk)
    restore(replica)
    replica.database.begin_epoch(2)
    replica.database.submit(Create("/c"), 1)
    disk.atomic_write("/zk/version-2/snapshot.1", b"damaged")
    with pytest.raises(CorruptStore, match="the log begins behind it"):
        replica_on(disk.after_kill())


async def test_a_stop_writes_no_snapshot_of_a_history_that_is_half_given_up() -> None:
    disk = MemoryDisk()
    replica = replica_on(disk, *(f"/{number}" for number in range(SNAPSHOT_ON_CLOSE)))
    await replica.database.come_to_rest()
    replica.database.settle(replica.last_zxid)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(disk, "sync_directory", Mock(side_effect=failure(errno.EMFILE)))
        with pytest.raises(OSError, match="Too many"):
            restore(replica)
    await replica.database.close()
    assert "/a" in replica_on(disk).database.tree.nodes


async def test_it_votes_again_only_when_its_files_are_open(autojump_clock: Any) -> None:
    async def spend_term() -> None:
        disk.before = Mock(side_effect=[failure(errno.EMFILE)] * 3 + [None] * 100)
        with pytest.raises(OSError, match="Too many"):
            truncate(replica)

    async def elect() -> None:
        was_closed.append(replica.is_closed)
        if len(was_closed) == 2:
            scope.cancel()
        await trio.lowlevel.checkpoint()

    disk, was_closed = MemoryDisk(), list[bool]()
    replica, others = replica_on(disk, "/a", "/b"), AsyncMock()
    member: Any = Member(
        1, {}, replica, times=Times(1, 1, 1, 1), limits=Limits(), connect=others, polled=others, serve=others
    )
    member._spend_term, member._elect = spend_term, elect
    with trio.CancelScope() as scope:
        await member.run(Network(), Network())
    assert was_closed == [False, False]
