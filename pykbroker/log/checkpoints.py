"""The formats of Kafka's small text files: checkpoints, meta.properties, partition.metadata and .kafka_cleanshutdown.

A checkpoint has a line with the version (0), a line with the number of entries, and one line of space-separated fields
per entry. Kafka counterparts: CheckpointFile, PartitionMetadataFile and CleanShutdownFileHandler.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping

from pykbroker.base.machine.files import Files, replace_atomically
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.uuids import format_uuid, parse_uuid

RECOVERY_POINTS = "recovery-point-offset-checkpoint"
LOG_STARTS = "log-start-offset-checkpoint"
HIGH_WATERMARKS = "replication-offset-checkpoint"
CLEANED_UPTO = "cleaner-offset-checkpoint"
CLEAN_SHUTDOWN = ".kafka_cleanshutdown"
META_PROPERTIES = "meta.properties"
PARTITION_METADATA = "partition.metadata"
IDENTITY_KEY = "place"
LOG_START_ENTRY = re.compile(r'"([^"]+)-([0-9]{1,10})":([0-9]{1,19})[,}]')

MAX_CORRUPT_BITS = 12
"""The most bits in which a corrupted topic ID may differ: two characters of its text. Random IDs do so once in 10^22."""


def format_checkpoint(lines: Iterable[str]) -> bytes:
    entries = list(lines)
    return "\n".join(("0", str(len(entries)), *entries, "")).encode()


def parse_checkpoint(data: bytes, fields: int) -> Iterator[list[str]]:
    """Yield the entries of a checkpoint, each with `fields` fields. An empty file, which Kafka creates, has none.

    Raises:
        ValueError: The file is corrupt.
    """
    lines = data.decode("utf-8").splitlines()
    if not lines:
        return
    if not data.endswith(b"\n"):
        raise ValueError("the last line is incomplete")  # an offset that lacks a digit would still parse
    if lines[0].strip() != "0":
        raise ValueError(f"unknown checkpoint version {lines[0]!r}")
    if len(lines) < 2:
        return
    expected = int(lines[1])
    if len(lines) - 2 != expected:
        raise ValueError(f"expected {expected} entries, found {len(lines) - 2}")
    for line in lines[2:]:
        parts = line.split()
        if len(parts) != fields:
            raise ValueError(f"malformed entry {line!r}")
        yield parts


def read_offsets(files: Files, directory: str, name: str) -> dict[TopicPartition, int]:
    """Return the offsets in a checkpoint file, or {} if it is missing. Raise ValueError if it is corrupt."""
    try:
        data = files.read(f"{directory}/{name}")
    except FileNotFoundError:
        return {}
    return {(topic, int(index)): int(offset) for topic, index, offset in parse_checkpoint(data, 3)}


def format_offsets(offsets: dict[TopicPartition, int]) -> bytes:
    return format_checkpoint(f"{topic} {index} {offset}" for (topic, index), offset in offsets.items())


def format_meta_properties(broker_id: int, cluster_id: str) -> bytes:
    """Return meta.properties in version 0, which Kafka uses in ZooKeeper mode."""
    return f"#\ncluster.id={cluster_id}\nversion=0\nbroker.id={broker_id}\n".encode()


def format_partition_metadata(topic_id: bytes, identity: str = "") -> bytes:
    """Return partition.metadata. `identity` is the file's own `Files.identity`, which no copy shares. Kafka ignores it."""
    extra = f"\n{IDENTITY_KEY}: {identity}" if identity else ""
    return f"version: 0\ntopic_id: {format_uuid(topic_id)}{extra}".encode()


def parse_partition_metadata(data: bytes) -> bytes:
    """Return the 16-byte topic ID. Raise ValueError if the file is corrupt."""
    fields = dict(line.partition(": ")[::2] for line in data.decode("utf-8").splitlines())
    if fields.get("version") != "0" or "topic_id" not in fields:
        raise ValueError("partition.metadata lacks version 0 or a topic_id")
    return parse_uuid(fields["topic_id"])


def read_topic_id(files: Files, directory: str) -> bytes | None:
    """Return the topic ID in a log's partition.metadata, or None if the file is missing or corrupt."""
    try:
        return parse_partition_metadata(files.read(f"{directory}/{PARTITION_METADATA}"))
    except (FileNotFoundError, ValueError):
        return None


def is_partition_metadata_copied(files: Files, directory: str) -> bool:
    """Return whether a log's partition.metadata is a copy of the file that the broker wrote."""
    path = f"{directory}/{PARTITION_METADATA}"
    try:
        _, has_identity, identity = files.read(path).decode("latin-1").partition(f"\n{IDENTITY_KEY}: ")
    except FileNotFoundError:
        return False
    return bool(has_identity) and identity != files.identity(path)


def matches_topic_id(stored_id: bytes | None, topic_id: bytes) -> bool:
    """Return whether the ID from partition.metadata may be `topic_id`. A missing or corrupt one (None) proves nothing.

    IDs are random, so two of them differ in about half of their 128 bits. One that differs in only a few is the same
    ID, corrupted. If it were taken for another topic's, the log would be set aside and replaced by an empty one.
    """
    if stored_id is None:
        return True
    differing = int.from_bytes(stored_id, "big") ^ int.from_bytes(topic_id, "big")
    return differing.bit_count() <= MAX_CORRUPT_BITS


def write_topic_id(files: Files, directory: str, topic_id: bytes, *, durable: bool = False) -> None:
    """Replace a log's partition.metadata."""
    path = f"{directory}/{PARTITION_METADATA}"
    replace_atomically(
        files, path, lambda new: format_partition_metadata(topic_id, files.identity(new)), durable
    )


def format_clean_shutdown(broker_epoch: int, log_starts: Mapping[TopicPartition, int]) -> bytes:
    """Return the content of the clean shutdown file (KIP-966). Kafka before 3.8 only checks that the file exists.

    Every broker removes this file at startup, so the log start offsets in it cannot become stale. Kafka ignores them.
    """
    entries = ",".join(f'"{topic}-{index}":{offset}' for (topic, index), offset in log_starts.items())
    extra = f',"logStartOffsets":{{{entries}}}' if entries else ""
    return f'{{"version":0,"brokerEpoch":{broker_epoch}{extra}}}'.encode()


def read_starts_at_shutdown(files: Files, directory: str) -> dict[TopicPartition, int]:
    """Return the log start offsets in the clean shutdown file. They are only evidence, so a failed read returns none."""
    try:
        text = files.read(f"{directory}/{CLEAN_SHUTDOWN}").decode("latin-1")
    except OSError:
        return {}
    return {(topic, int(index)): int(offset) for topic, index, offset in LOG_START_ENTRY.findall(text)}
