"""Tests of the copy of the cluster metadata in the log directories, including its earlier format."""

from __future__ import annotations

from pykbroker.log.directories.metadata_copy import (
    FILE_NAME,
    ChangeCount,
    CopyVersion,
    MetadataCopy,
    read,
    read_count,
    write,
)
from pykbroker.testing.simulated.disk import MemoryDisk


def test_latest_copy_is_used() -> None:
    disk = MemoryDisk.from_contents({f"/old/{FILE_NAME}": b"1 transactions 70\n1\n/a old\n", "/new/x": b""})
    assert read(disk, ["/old", "/new"]) == MetadataCopy(ChangeCount(70, "transactions"), {"/a": b"old"})
    write(disk, ["/new"], MetadataCopy(ChangeCount(5, "transactions", 1), {"/a": b"new"}))
    for paths in (["/old", "/new"], ["/new", "/old"]):
        assert read_count(disk, paths) == ChangeCount(5, "transactions", 1)
        assert read(disk, paths).znodes == {"/a": b"new"}


def test_torn_copy_is_ignored() -> None:
    for data in (b"", b"\0" * 50, b"1 transactions 7\n2\n/a x\n", b"1 transactions 7\n/a x\n"):
        assert read(MemoryDisk.from_contents({f"/d/{FILE_NAME}": data}), ["/d"]).znodes == {}
    disk = MemoryDisk.from_contents({"/d/x": b""})
    write(disk, ["/d"], MetadataCopy(ChangeCount(5, "transactions"), {"/a": b"new", "/b": b"other"}))
    whole = disk.read(f"/d/{FILE_NAME}")
    for position in range(whole.index(b"\n") + 1, len(whole)):
        torn = whole[:position] + bytes(len(whole) - position)
        assert read(MemoryDisk.from_contents({f"/d/{FILE_NAME}": torn}), ["/d"]) == MetadataCopy()


def test_copy_round_trips_with_its_servers_and_version() -> None:
    disk = MemoryDisk.from_contents({"/d/x": b""})
    assert read_count(disk, ["/d"]) == ChangeCount()
    copy = MetadataCopy(
        ChangeCount(5, "transactions", 1), {"/a": b"a b"}, "localhost:2181", CopyVersion(1, 2, 3)
    )
    write(disk, ["/d"], copy)
    assert read(disk.after_crash(), ["/d"]) == copy
    disk.atomic_write(f"/d/{FILE_NAME}", b"9 transactions 5\n")
    assert read_count(disk, ["/d"]) == ChangeCount(), "the format version is unknown"
