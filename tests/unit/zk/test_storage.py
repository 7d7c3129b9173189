"""Recovery from the transaction log and snapshots, with files that are torn or corrupt at every byte."""

from __future__ import annotations

from zlib import adler32

import pytest

from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.zk.stored_tree import StoredTree, reopen
from zk import txnlog
from zk.errors import CorruptStore, DirectoryInUse, ForeignDirectory, NodeExists, ZkError
from zk.operations import Create, Delete, Multi, SetData
from zk.storage import Recovery
from zk.tree import Node, Tree

DATA = "/zk/version-2"


def with_file(disk: MemoryDisk, name: str, data: bytes) -> MemoryDisk:
    image = disk.contents() | {f"{DATA}/{name}": data}
    return MemoryDisk.from_contents(image)


OPERATIONS = (
    Create("/a", b"1"),
    Create("/a/b", None),
    SetData("/a", b""),
    Multi((Create("/a/s-", b"x" * 50, sequential=True), Delete("/a/b"))),
    Create("/e", ephemeral=True),
)


@pytest.fixture
def stored() -> StoredTree:
    stored = StoredTree(MemoryDisk())
    stored.write(*OPERATIONS)
    return stored


def test_log_replay_restores_the_tree(stored: StoredTree) -> None:
    again = reopen(stored.disk)
    assert again.tree.nodes == stored.tree.nodes
    assert again.tree.zxid == stored.tree.zxid == 5
    assert again.recovery == Recovery(0, 5, 0, ())


def test_torn_last_record_is_truncated_and_earlier_records_survive(stored: StoredTree) -> None:
    raw = stored.disk.contents()[f"{DATA}/log.1"]
    before = dict(stored.tree.nodes)
    last = Create("/last", b"data", sequential=True)
    stored.write(last)
    whole = stored.disk.contents()[f"{DATA}/log.1"]
    for size in range(len(raw), len(whole)):
        torn = StoredTree(with_file(stored.disk, "log.1", whole[:size]))
        assert torn.tree.nodes == before
        assert torn.recovery.truncated_bytes == size - len(raw)
        cut = whole[len(raw) : size]
        assert torn.disk.contents().get(f"{DATA}/cut.log.1", b"") == cut.rstrip(b"\0")
        torn.write(last)
        assert reopen(torn.disk).tree.nodes == stored.tree.nodes


def test_corrupt_last_record_is_not_applied(stored: StoredTree) -> None:
    raw = stored.disk.contents()[f"{DATA}/log.1"]
    before = dict(stored.tree.nodes)
    stored.write(Create("/last", b"data"))
    whole = stored.disk.contents()[f"{DATA}/log.1"]
    for position in range(len(raw), len(whole)):
        wrong = whole[:position] + bytes([whole[position] ^ 0x10]) + whole[position + 1 :]
        assert StoredTree(with_file(stored.disk, "log.1", wrong)).tree.nodes == before


def test_trailing_zeros_are_treated_as_padding(stored: StoredTree) -> None:
    raw = stored.disk.contents()[f"{DATA}/log.1"]
    padded = StoredTree(with_file(stored.disk, "log.1", raw + bytes(5000)))
    assert padded.tree.nodes == stored.tree.nodes
    padded.write(Create("/more"))
    assert "/more" in reopen(padded.disk).tree.nodes


def test_corrupt_record_in_the_middle_fails_startup_and_is_kept(stored: StoredTree) -> None:
    raw = bytearray(stored.disk.contents()[f"{DATA}/log.1"])
    raw[60] ^= 1
    disk = with_file(stored.disk, "log.1", bytes(raw))
    with pytest.raises(CorruptStore, match=r"log\.1 is corrupt at byte 16, .*backup"):
        StoredTree(disk)
    assert not disk.locks
    assert disk.contents()[f"{DATA}/log.1"] == raw


@pytest.mark.parametrize("size", range(17))
def test_log_with_a_torn_header_is_usable(size: int) -> None:
    disk = MemoryDisk.from_contents({f"{DATA}/log.1": txnlog.HEADER[:size]})
    stored = StoredTree(disk)
    stored.write(Create("/a"))
    assert "/a" in reopen(disk).tree.nodes


def test_recovery_loads_the_snapshot_and_replays_the_later_log(stored: StoredTree) -> None:
    stored.storage.write_snapshot(stored.snapshot())
    stored.write(Create("/after", b"x"))
    again = reopen(stored.disk)
    assert again.tree.nodes == stored.tree.nodes
    assert again.recovery == Recovery(5, 1, 0, ())
    assert again.sessions == {7: 6000}
    assert again.tree.ephemerals == stored.tree.ephemerals
    assert f"{DATA}/log.6" in stored.disk.contents()


def test_kill_at_any_step_of_a_snapshot_recovers_the_same_tree() -> None:
    """The steps are: before the snapshot, with a partial one, before the purge, and after the purge."""
    stored = StoredTree(MemoryDisk())
    for round_ in range(4):
        stored.write(Create(f"/n{round_}", b"x"), SetData(f"/n{round_}", b"y"))
        snapshot = stored.snapshot()
        expected = dict(stored.tree.nodes)
        before = stored.disk.contents()
        assert reopen(stored.disk).tree.nodes == expected
        stored.storage.write_snapshot(snapshot)
        unpurged = MemoryDisk.from_contents(before | stored.disk.contents())
        assert StoredTree(unpurged).tree.nodes == expected
        assert reopen(stored.disk).tree.nodes == expected
        half = dict(before)
        half[f"{DATA}/.snapshot"] = b"ZKSN"
        assert StoredTree(MemoryDisk.from_contents(half)).tree.nodes == expected
    names = sorted(path.rpartition("/")[2] for path in stored.disk.contents() if "version-2/" in path)
    assert names == ["log.7", "snapshot.6", "snapshot.8"]


def test_corrupt_snapshot_falls_back_to_the_previous_one_and_the_log() -> None:
    stored = StoredTree(MemoryDisk())
    for name in ("/a", "/b", "/c"):
        stored.write(Create(name, b"x" * 20), Create(name + name))
        stored.storage.write_snapshot(stored.snapshot())
    stored.write(Create("/d"))
    raw = stored.disk.contents()[f"{DATA}/snapshot.6"]
    for damaged in (raw[:50], raw[:-20], b"", raw[:100] + b"?" + raw[101:], bytes(len(raw))):
        again = StoredTree(with_file(stored.disk, "snapshot.6", damaged))
        assert again.tree.nodes == stored.tree.nodes
        assert again.recovery.snapshot_zxid == 4
        assert again.recovery.bad_snapshots[0].startswith("snapshot.6: ")


@pytest.mark.slower
def test_snapshot_with_any_corrupt_byte_is_not_loaded(stored: StoredTree) -> None:
    stored.storage.write_snapshot(stored.snapshot())
    raw = stored.disk.contents()[f"{DATA}/snapshot.5"]
    for position in range(len(raw) - 5):  # The checksum does not cover the final "/".
        wrong = raw[:position] + bytes([raw[position] ^ 0x04]) + raw[position + 1 :]
        again = StoredTree(with_file(stored.disk, "snapshot.5", wrong))
        assert again.recovery.snapshot_zxid == 0
        assert again.tree.nodes == stored.tree.nodes


def test_missing_log_file_fails_startup(stored: StoredTree) -> None:
    for name in ("/b", "/c", "/d"):
        stored.write(Create(name))
        stored.snapshot()  # This rolls the log, but the snapshot is never written.
    image = stored.disk.contents()
    del image[f"{DATA}/log.7"]
    with pytest.raises(CorruptStore, match="0x7 to 0x7 are missing"):
        StoredTree(MemoryDisk.from_contents(image))
    del image[f"{DATA}/log.1"]
    with pytest.raises(CorruptStore, match="0x1 to 0x7 are missing"):
        StoredTree(MemoryDisk.from_contents(image))


def test_log_that_ends_before_the_snapshot_is_not_appended_to(stored: StoredTree) -> None:
    """After a power cut the snapshot can be durable although the last transactions before it are not."""
    raw = stored.disk.contents()[f"{DATA}/log.1"]
    stored.write(Create("/lost"))
    stored.storage.write_snapshot(stored.snapshot())
    again = StoredTree(with_file(stored.disk, "log.1", raw))
    assert "/lost" in again.tree.nodes
    again.write(Create("/next"))
    assert set(again.disk.contents()) >= {f"{DATA}/log.1", f"{DATA}/log.7"}
    assert reopen(again.disk).tree.nodes == again.tree.nodes


def test_sync_covers_rolled_files_and_directories() -> None:
    stored = StoredTree(MemoryDisk())
    stored.write(*OPERATIONS)
    first = stored.storage.unsynced()
    assert first is not None
    first.run()
    assert reopen(stored.disk, power_cut=True).tree.nodes == stored.tree.nodes
    stored.write(Create("/after-the-sync-in-the-same-file"))
    stored.snapshot()
    stored.write(Create("/in-the-next-file"))
    stored.storage.synced(first)
    stored.sync()
    assert reopen(stored.disk, power_cut=True).tree.nodes == stored.tree.nodes
    assert stored.storage.unsynced() is None


def test_first_sync_covers_the_files_of_a_killed_process() -> None:
    """It covers the rolled file, the current file, and their directory entries."""
    stored = StoredTree(MemoryDisk())
    stored.write(Create("/a", b""))
    stored.snapshot()
    stored.write(Create("/b", b""))
    after = StoredTree(stored.disk.after_kill())
    assert after.storage.is_dirty
    after.sync()
    assert {"/a", "/b"} <= StoredTree(after.disk.after_crash()).tree.nodes.keys()


def test_first_sync_covers_a_snapshot_that_a_killed_process_had_only_renamed() -> None:
    stored = StoredTree(MemoryDisk())
    stored.write(Create("/a"))
    killed: list[MemoryDisk] = []
    stored.disk.before = lambda kind: (
        killed.append(stored.disk.after_kill()) if kind == "open directory" else None
    )
    stored.storage.write_snapshot(stored.snapshot())
    killed[0].before = lambda kind: None
    restarted = StoredTree(killed[0])
    assert restarted.recovery == Recovery(1, 0, 0, ())
    restarted.sync()
    assert "/a" in reopen(restarted.disk, power_cut=True).tree.nodes


def test_zxid_may_jump_to_the_start_of_a_later_epoch(stored: StoredTree) -> None:
    stored.tree.zxid = (3 << 32) - 1
    stored.write(Create("/elected"))
    assert reopen(stored.disk).tree.nodes == stored.tree.nodes


def test_log_that_lacks_the_first_transactions_of_an_epoch_fails_startup() -> None:
    """This happens when all snapshots are deleted after the log was purged."""
    stored = StoredTree(MemoryDisk())
    stored.tree.zxid = 1 << 32
    for name in ("a", "b", "c"):
        stored.write(Create(f"/{name}"))
        stored.storage.write_snapshot(stored.snapshot())
    stored.write(Create("/d"))
    disk = stored.disk.after_kill()
    for name, _ in disk.listdir(DATA):
        if name.startswith("snapshot."):
            disk.unlink(f"{DATA}/{name}")
    with pytest.raises(CorruptStore, match="are missing before"):
        StoredTree(disk)


def test_locked_directory_foreign_directory_and_foreign_log_are_rejected() -> None:
    stored = StoredTree(MemoryDisk())
    with pytest.raises(DirectoryInUse, match="/zk is in use"):
        StoredTree(stored.disk)
    stored.storage.close()
    StoredTree(stored.disk)
    foreign = MemoryDisk.from_contents({"/zk/homework.txt": b""})
    with pytest.raises(ForeignDirectory, match=r"homework\.txt"):
        StoredTree(foreign)
    assert set(foreign.contents()) == {"/zk/homework.txt"}
    not_a_log = MemoryDisk.from_contents({f"{DATA}/log.1": b"#!/bin/sh\necho hello world\n"})
    with pytest.raises(CorruptStore, match="not a transaction log"):
        StoredTree(not_a_log)


def test_unsupported_transaction_type_is_named_in_the_error(stored: StoredTree) -> None:
    raw = b"\0" * 19 + b"\6" + b"\0" * 8 + (16).to_bytes(4, "big")  # zxid 6, reconfig
    record = adler32(raw).to_bytes(8, "big") + len(raw).to_bytes(4, "big") + raw + b"B"
    log = stored.disk.contents()[f"{DATA}/log.1"]
    with pytest.raises(CorruptStore, match="type 16"):
        StoredTree(with_file(stored.disk, "log.1", log + record))


def test_rejected_operation_writes_nothing(stored: StoredTree) -> None:
    before = stored.disk.contents()
    with pytest.raises(NodeExists):
        stored.write(Create("/a"))
    with pytest.raises(ZkError):
        stored.write(Multi((Create("/z"), Create("/a"))))
    assert stored.disk.contents() == before


def test_snapshot_with_an_orphaned_znode_is_rejected() -> None:
    tree = Tree()
    node: Node = tree.nodes["/"]
    with pytest.raises(KeyError):
        tree.load(1, {"/": node, "/a/b": node})


@pytest.mark.parametrize("has_rolled", [False, True])
def test_transactions_of_a_failed_fsync_are_durable_after_a_restart(
    stored: StoredTree, has_rolled: bool
) -> None:
    if has_rolled:
        stored.snapshot()
        stored.write(Create("/rolled"))
    stored.disk.fsync_fails = True
    with pytest.raises(OSError, match="Input/output"):
        stored.sync()

    restarted = reopen(reopen(stored.disk).disk)
    restarted.write(Create("/later"))
    restarted.sync()

    assert reopen(restarted.disk, power_cut=True).tree.nodes.keys() == restarted.tree.nodes.keys()


def test_secret_of_a_failed_fsync_is_durable_after_a_restart(stored: StoredTree) -> None:
    stored.disk.fsync_fails = True
    with pytest.raises(OSError, match="Input/output"):
        stored.storage.secret(lambda size: b"1" * size)

    restarted = reopen(stored.disk)
    secret = restarted.storage.secret(lambda size: b"2" * size)

    assert reopen(restarted.disk, power_cut=True).storage.secret(lambda size: b"3" * size) == secret
