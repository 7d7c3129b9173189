"""A damaged backup: what a later run finds and repairs, and what `restore --skip-damaged` loads."""

from __future__ import annotations

import os

import pytest

from pykbroker.base.machine.files import DiskFile, DiskFiles
from pykbroker.tools.backups import topic_copy, verification
from pykbroker.tools.backups.folder import BackupFolder
from tests.support.cli.backups import bounds, module_target, run_later, set_offset, site, unread, values

__all__ = ["module_target", "site"]


def flip(path, position):
    data = bytearray(path.read_bytes())
    data[position] ^= 1
    path.write_bytes(data)


DAMAGES = {
    "changed bit": lambda path: flip(path, -2),
    "lost end": lambda path: path.write_bytes(path.read_bytes()[:-3]),
    "missing file": lambda path: path.unlink(),
}


@pytest.mark.parametrize("damage", DAMAGES)
def test_segment_that_a_run_appends_to_is_verified_and_copied_again(site, monkeypatch, damage):
    monkeypatch.setattr(verification, "MIN_SHARE_BYTES", 0)
    site.old.produce("orders", "a")
    site.old.produce("orders", "b")
    site.backup()
    (segment,) = site.segments()
    DAMAGES[damage](segment)
    site.old.produce("orders", "c")
    assert "and was copied again" in site.backup().err
    assert site.segments() == [segment]
    site.restore()
    assert values(site.new) == ["a", "b", "c"]


def test_large_segment_is_neither_read_nor_appended_to(site, monkeypatch):
    monkeypatch.setattr(verification, "MIN_SHARE_BYTES", 0)
    monkeypatch.setattr(verification, "MAX_REOPENED_BYTES", 10)
    monkeypatch.setattr(verification, "PERIOD_MS", 1 << 60)
    site.old.produce("orders", "a")
    site.backup()
    site.old.produce("orders", "b")
    monkeypatch.setattr(BackupFolder, "damage_of", None)
    site.backup()
    assert len(site.segments()) == 2


def test_nightly_runs_verify_all_segments_within_a_week(site, monkeypatch):
    monkeypatch.setattr(verification, "MIN_SHARE_BYTES", 0)
    for name in "abcdefg":
        site.old.produce(name, "x" * 1000)
    site.backup()
    for segment in site.segments():
        flip(segment, -2)
    repairs = []
    for day in range(1, 8):
        run_later(monkeypatch, days=day)
        repairs.append(site.backup().err.count("copied again"))
    assert sum(repairs) == 7
    assert max(repairs) <= 2
    site.restore()


@pytest.mark.parametrize(("log_start_offset", "generation_count"), [(1, 2), (2, 1)])
def test_damage_that_cannot_be_repaired_is_reported_once(site, log_start_offset, generation_count):
    site.old.produce("orders", "a")
    site.old.produce("orders", "b")
    site.backup()
    flip(site.segments()[0], -2)
    site.delete_before(log_start_offset)
    site.old.produce("orders", "c")
    assert "--topic orders --generation 1 --skip-damaged` restores" in site.backup(code=1).err
    site.backup()
    assert len(site.generations()) == generation_count
    site.restore()
    assert values(site.new) == values(site.old)


@pytest.mark.parametrize(
    ("position", "intact", "lost"),
    [
        (67, "acde", "1 to 1"),  # the value
        (10, "acde", "1 to 1"),  # the length
        (0, "acde", "1 to 1"),  # the highest byte of the offset
        (7, "cde", "0 to 1"),  # its lowest bit, so that either of two batches may be wrong
    ],
)
def test_intact_records_are_restored_on_request_with_their_offsets(site, position, intact, lost):
    for value in "abcde":
        site.old.produce("orders", value)
    set_offset(site.old, "billing", 3)
    site.backup()
    (segment,) = site.segments()
    flip(segment, segment.stat().st_size // 5 + position)
    assert "--skip-damaged restores the intact records" in site.restore(code=1).err
    assert f"The records at the offsets {lost} are left out" in site.restore("--skip-damaged").err
    assert site.new.records("orders") == [
        each for each in site.old.records("orders") if each.value.decode() in intact
    ]
    assert unread(site.new, "billing") == ["d", "e"]


def test_missing_segment_is_skipped_on_request(site, monkeypatch):
    monkeypatch.setattr(topic_copy, "SEGMENT_BYTES", 1)
    for value in "ab":
        site.old.produce("orders", value)
        site.backup()
    site.segments()[1].unlink()
    assert "offsets 1 to 1 are left out" in site.restore("--skip-damaged").err
    assert (values(site.new), bounds(site.new)) == (["a"], [(0, 2)])


def test_copy_is_on_the_disk_before_it_replaces_a_damaged_segment(site, monkeypatch):
    """After a power cut, an unsynced copy could be empty, and the damaged file's intact records would be gone."""
    site.old.produce("orders", "a")
    site.backup()
    (segment,) = site.segments()
    flip(segment, -2)
    synced_inodes = set()
    replacements = []
    fsync = DiskFile.fsync
    rename = DiskFiles.rename

    def record_fsync(file):
        synced_inodes.add(os.fstat(file._fd).st_ino)
        fsync(file)

    def record_rename(files, old, new):
        if new == str(segment):
            replacements.append(os.stat(old).st_ino in synced_inodes)
        rename(files, old, new)

    monkeypatch.setattr(DiskFile, "fsync", record_fsync)
    monkeypatch.setattr(DiskFiles, "rename", record_rename)
    assert "and was copied again" in site.backup().err
    assert replacements == [True]
