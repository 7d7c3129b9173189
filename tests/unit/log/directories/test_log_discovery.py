"""Tests of finding logs and their end offsets without opening them."""

from __future__ import annotations

import pytest

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.log.checkpoints import CLEANED_UPTO, write_topic_id
from pykbroker.log.directories.log_discovery import (
    LogExtent,
    compacted_topics,
    extent_of,
    find_logs,
    topics_with_logs,
)
from pykbroker.log.log import Log
from pykbroker.testing.simulated.disk import MemoryDisk
from wire.records.record import Record, build_batch

TOPIC_ID = bytes(range(16))


def write_log(disk: MemoryDisk, path: str, topic_id: bytes | None = None) -> None:
    log = Log.open(disk, path, "t", 0, TopicSettings(segment_bytes=2000, index_interval_bytes=100), 1000)
    for _ in range(60):
        log.append(build_batch([Record(0, 1000, b"k", b"v" * 20)]), 3, 1000)
    if topic_id is not None:
        log.set_topic_id(topic_id)
    log.close()


@pytest.mark.parametrize(
    "index", [None, b"", b"\0" * 80, b"\0\0\0\1\0\0\1\0", b"\0\0\0\1\0\1\0\0", b"\xff" * 8]
)
def test_log_extent_is_found_despite_a_missing_or_corrupt_index(index: bytes | None) -> None:
    disk = MemoryDisk()
    write_log(disk, "/d/t-0")
    assert extent_of(disk, "/d/t-0") == LogExtent(3, 60, 3)
    last = max(name for name, _ in disk.listdir("/d/t-0") if name.endswith(".index"))
    if index is None:
        disk.unlink(f"/d/t-0/{last}")
    else:
        disk.atomic_write(f"/d/t-0/{last}", index)
    assert extent_of(disk, "/d/t-0") == LogExtent(3, 60, 3)


def test_log_without_a_topic_id_is_grouped_by_topic_name() -> None:
    disk = MemoryDisk()
    write_log(disk, "/d/t-0", TOPIC_ID)
    write_log(disk, "/d/t-1")
    write_log(disk, "/d/u-0")
    assert {topic: [*logs] for topic, logs in find_logs(disk, ["/d"]).items() if topic[0] == "t"} == {
        ("t", TOPIC_ID): [0, 1]
    }
    assert dict(find_logs(disk, ["/d"])) == dict(find_logs(disk, ["/d"])), "generated IDs are deterministic"
    assert find_logs(disk, ["/d"], names={bytes(16): "u"})["u", bytes(16)].keys() == {0}


def test_stray_log_is_found_on_request_and_wins_if_it_is_longer() -> None:
    disk, stray = MemoryDisk(), f"/d/t-0.{TOPIC_ID.hex()}-stray"
    write_log(disk, stray, TOPIC_ID)
    write_log(disk, f"/d/unidentified-0.{TOPIC_ID.hex()}-stray")
    disk.mkdir("/d/t-0")
    write_topic_id(disk, "/d/t-0", TOPIC_ID)
    assert find_logs(disk, ["/d"]) == {("t", TOPIC_ID): {0: ("/d/t-0", "/d/t-0", LogExtent())}}
    found = find_logs(disk, ["/d"], include_strays=True)
    assert found == {("t", TOPIC_ID): {0: (stray, "/d/t-0", LogExtent(3, 60, 3))}}
    assert topics_with_logs(disk, ["/d"]) == {TOPIC_ID}


def test_extent_of_a_log_with_an_empty_last_segment_uses_the_epoch_checkpoint() -> None:
    disk = MemoryDisk()
    write_log(disk, "/d/t-0")
    disk.atomic_write(f"/d/t-0/{60:020}.log", b"")
    assert extent_of(disk, "/d/t-0") == LogExtent(3, 60, 3)


def test_compacted_topics_come_from_the_readable_cleaner_checkpoints() -> None:
    disk = MemoryDisk.from_contents(
        {f"/a/{CLEANED_UPTO}": b"corrupt\n", f"/b/{CLEANED_UPTO}": b"0\n1\nt 0 5\n"}
    )
    assert compacted_topics(disk, ["/a", "/b"]) == {"t"}
