"""The discovery of the logs in the log directories, and of where each ends, without opening them.

Metadata recovery needs this before there is cluster metadata that says which logs are valid
(server/znode_recovery/restore_from_logs.py, recover.py). The scan starts at the last index entry of the last segment,
so a large log costs no more than a small one. It changes nothing and verifies no checksums, so a batch that a crash
tore may count as complete.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from hashlib import sha256
from typing import NamedTuple

from pykbroker.base.machine.files import File, Files
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.log.checkpoints import CLEANED_UPTO, read_offsets, read_topic_id
from pykbroker.log.directories.log_names import STRAY, parse_log_name
from pykbroker.log.segments.index import OffsetIndex
from pykbroker.log.segments.segment import INDEX_SUFFIX, LOG_SUFFIX
from pykbroker.log.state.epochs import LeaderEpochCache
from wire.records.batch import HEADER_SIZE, MAGIC_V2, BatchHeader, read_header

STRAY_NAME = re.compile(r"(.+)\.[0-9a-f]{32}" + STRAY)
NO_EPOCH = -1


class LogExtent(NamedTuple):
    """Where a log ends and starts.

    Attributes:
        written_epoch: The leader epoch of the last record.
        end_offset: The offset after the last record.
        latest_epoch: The latest leader epoch that the log knows, even without records.
        start_offset: The base offset of the first segment.
    """

    written_epoch: int = NO_EPOCH
    end_offset: int = 0
    latest_epoch: int = NO_EPOCH
    start_offset: int = 0


class FoundLog(NamedTuple):
    """A log at `path`. `home` is its regular path, which differs if the log was set aside."""

    path: str
    home: str
    extent: LogExtent


FoundLogs = dict[tuple[str, bytes], dict[int, FoundLog]]
"""Logs by (topic name, topic ID), then by partition."""


def find_logs(
    files: Files,
    directories: Iterable[str],
    *,
    include_strays: bool = False,
    names: Mapping[bytes, str] | None = None,
) -> FoundLogs:
    """Find all logs. Of two for the same partition, keep the more up-to-date one.

    Args:
        include_strays: Also find logs that were set aside.
        names: Topic names by ID. A stray log's name may be shortened, and a regular log may have lost its topic ID.
    """
    logs: FoundLogs = {}
    without_id: list[tuple[TopicPartition, str]] = []
    for directory in directories:
        for name, is_directory in files.listdir(directory):
            marked = STRAY_NAME.fullmatch(name) if include_strays else None
            key: TopicPartition | None = parse_log_name(marked[1] if marked else name)
            path = f"{directory}/{name}"
            if key is None or not is_directory:
                continue
            topic_id = read_topic_id(files, path)
            if topic_id is None:
                if not marked:
                    without_id.append((key, path))
                continue
            topic = (names or {}).get(topic_id, key[0]) if marked else key[0]
            _add_log(logs, (topic, topic_id), key[1], path, f"{directory}/{topic}-{key[1]}", files)
    ids = dict(logs.keys())  # Each key is a topic's name and ID.
    ids |= {topic: topic_id for topic_id, topic in (names or {}).items()}
    for (topic, index), path in without_id:
        _add_log(logs, (topic, ids.get(topic) or derive_topic_id(topic)), index, path, path, files)
    return logs


def topics_with_logs(files: Files, directories: Iterable[str]) -> set[bytes | None]:
    """Return the IDs of the topics that have a log. The set includes None if a log has no topic ID."""
    return {
        read_topic_id(files, f"{directory}/{name}")
        for directory in directories
        for name, is_directory in files.listdir(directory)
        if is_directory and parse_log_name(name) is not None
    }


def _add_log(
    logs: FoundLogs, topic: tuple[str, bytes], index: int, path: str, home: str, files: Files
) -> None:
    log = FoundLog(path, home, extent_of(files, path))
    other = logs.setdefault(topic, {}).setdefault(index, log)
    # Of two logs with the same extent, the one that was not set aside wins.
    if (log.extent, path == home) > (other.extent, other.path == other.home):
        logs[topic][index] = log


def derive_topic_id(topic: str) -> bytes:
    """Derive an ID for a topic whose logs have none, as before Kafka 2.8. All brokers derive the same one."""
    return sha256(topic.encode()).digest()[:16]


def compacted_topics(files: Files, directories: Iterable[str]) -> frozenset[str]:
    """Return the topics that have an entry in a cleaner checkpoint."""
    topics: set[str] = set()
    for directory in directories:
        try:
            topics |= {topic for topic, _ in read_offsets(files, directory, CLEANED_UPTO)}
        except ValueError:
            continue
    return frozenset(topics)


def extent_of(files: Files, path: str) -> LogExtent:
    epochs = LeaderEpochCache(files, path)
    epochs.load()  # Without it, the last batches give the epoch.
    written = NO_EPOCH
    end = 0
    stems = [name.removesuffix(LOG_SUFFIX) for name, _ in files.listdir(path) if name.endswith(LOG_SUFFIX)]
    stems = sorted(each for each in stems if each.isdecimal())
    if stems:
        for last_epoch, next_offset in _last_batches(files, path, stems[-1]):
            written = last_epoch
            end = next_offset
    if written == NO_EPOCH and end:
        written = epochs.epoch_of(end - 1)
    return LogExtent(written, end, max(epochs.latest, written), int(stems[0]) if stems else 0)


def _last_batches(files: Files, path: str, stem: str) -> Iterator[tuple[int, int]]:
    """Yield a segment's base offset without an epoch, then (leader epoch, next offset) of its last batches."""
    yield NO_EPOCH, int(stem)
    name = f"{stem}{LOG_SUFFIX}"
    size = files.size(f"{path}/{name}")
    position = _last_indexed(files, f"{path}/{stem}{INDEX_SUFFIX}")
    file = files.open(f"{path}/{name}", write=False)
    try:
        for start in (position, 0):  # fall back to the start if the index is corrupt
            has_batches = False
            for header in _batches_from(file, start, size):
                yield header.partition_leader_epoch, header.next_offset
                has_batches = True
            if has_batches:
                return
    finally:
        file.close()


def _batches_from(file: File, position: int, size: int) -> Iterator[BatchHeader]:
    while position + HEADER_SIZE <= size:
        header = read_header(file.pread(HEADER_SIZE, position), 0)
        position += header.size
        if header.magic != MAGIC_V2 or header.size < HEADER_SIZE or position > size:
            return
        yield header


def _last_indexed(files: Files, path: str) -> int:
    """Return the position of the last indexed batch, or 0 if it is unknown."""
    try:
        index = OffsetIndex.decode(files.read(path))
    except FileNotFoundError:
        return 0
    return 0 if index is None else index.last_position
