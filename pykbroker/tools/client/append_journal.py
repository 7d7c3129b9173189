"""Lets `import --append` be resumed, although the topic has other records too.

Contents cannot show which records an import has written: the topic of a dead letter also has its original. The producer
ID of the batches can. So before its first write, the import saves a *journal* next to its file, with its producer ID and
the end offsets of the topic. It never updates the positions, and deletes the journal when it has finished.

`--resume` reads each partition from that end offset. The last batch of the producer has the number of records written, as
its sequence number. The import then continues as the same producer with the next sequence number. So a broker also
recognizes a batch that it had accepted, but not yet shown to readers, and never stores its records twice.

Offsets that retention or compaction has removed after that last batch may have held more. The import then refuses, as it
does without a journal. That is why the journal needs no fsync.

Example: the journal has producer 7 and the offset 500. The partition now ends at 900, and the last batch of producer 7 has
the sequence numbers 200 to 299. The import skips the first 300 records that the file has for this partition.
"""

from __future__ import annotations

import json
import os
from collections import deque
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import NamedTuple

from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.key_placement import Placement
from pykbroker.tools.client.partial_import import COMPARED_RECORDS, PartitionTail, content_hash
from pykbroker.tools.client.record_reader import RecordReader
from pykbroker.tools.client.record_writer import Producer
from pykbroker.tools.client.topic_lookup import (
    LATEST,
    await_leaders,
    format_topic_id,
    list_offsets,
    require_leaders,
    require_topics,
)
from wire.errors import WireError
from wire.messages.metadata import MetadataRequest
from wire.records.batch import advance_sequence, iterate_batches
from wire.records.compression import MAX_LIMIT
from wire.records.record import read_records

VERSION = 1
HASH_DIGITS = 12


class UnknownProgress(CommandError):
    """The topic does not show how far an import got."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"cannot tell which records the interrupted import has written: {reason}")


class Journal(NamedTuple):
    """An unfinished import. `starts` has the end offset of each partition before its first write."""

    producer: Producer
    starts: list[int]
    placement: Placement | None


class JournalFile:
    """The journal of one source and one topic, which is a hidden file next to the source."""

    def __init__(self, cluster: Cluster, topic: str, source: str) -> None:
        (metadata,) = require_topics(cluster, [topic])
        cluster_id = cluster.metadata(MetadataRequest(topics=[])).cluster_id
        absolute = os.path.abspath(source)
        identity = json.dumps([cluster_id, topic, format_topic_id(metadata), os.path.basename(absolute)])
        digest = sha256(identity.encode()).hexdigest()[:HASH_DIGITS]
        self.path = Path(os.path.dirname(absolute), f".pykbroker-import-{digest}")

    def exists(self) -> bool:
        return os.path.exists(self.path)

    def load(self) -> Journal | None:
        """Return the journal, or None if there is none. Raise UnknownProgress if it is unreadable."""
        try:
            fields = json.loads(self.path.read_bytes())
            if fields["version"] != VERSION:
                raise ValueError(f"it has the version {fields['version']}")
            placement = fields["placement"] and Placement(*fields["placement"])
            return Journal(Producer(*fields["producer"]), [*map(int, fields["starts"])], placement)
        except (FileNotFoundError, NotADirectoryError):
            return None
        except (OSError, ValueError, KeyError, TypeError) as error:
            raise UnknownProgress(f"{self.path} is unreadable ({error})") from None

    def save(self, journal: Journal) -> None:
        """Raises OSError."""
        self.path.write_text(json.dumps({"version": VERSION, **journal._asdict()}))

    def delete(self) -> None:
        with suppress(OSError):  # A read-only directory has no journal.
            self.path.unlink()


def read_starts(cluster: Cluster, topic: str) -> list[int]:
    """Return the end offset of each partition, or 0 for one that is offline, which the file may not need."""
    (metadata,) = require_topics(cluster, [topic])
    ends = list_offsets(cluster, [metadata], LATEST, skip_errors=True)
    return [ends.get((topic, number), 0) for number in range(len(metadata.partitions))]


class PartitionProgress:
    """Follows one producer through the batches of a partition.

    Attributes:
        count: The number of records that it has written, unless `has_gap`.
        has_gap: Offsets are missing after its last batch.
    """

    def __init__(self, producer: Producer, start: int) -> None:
        self.count = 0
        self.has_gap = False
        self.next_offset = start
        self.hashes: deque[tuple[int, int]] = deque(maxlen=COMPARED_RECORDS)
        self._producer = producer

    def add_batches(self, data: bytes) -> None:
        """Raises WireError."""
        for position, header in iterate_batches(data):
            self.has_gap |= header.base_offset > self.next_offset
            self.next_offset = header.next_offset
            if (header.producer_id, header.producer_epoch) != self._producer:
                continue

            # Sequence numbers wrap, and compaction may have removed earlier batches.
            first_index = self.count + advance_sequence(header.base_sequence, -self.count)
            self.count = first_index + header.last_offset_delta + 1
            self.has_gap = False
            records = read_records(data[position : position + header.size], limit=MAX_LIMIT)
            for record in records[-COMPARED_RECORDS:]:
                self.hashes.append((first_index + record.offset - header.base_offset, content_hash(record)))


def read_written(cluster: Cluster, topic: str, journal: Journal) -> dict[int, PartitionTail]:
    """Return what an import has written to each partition, as if it were alone in the topic. Raises UnknownProgress."""
    topics = await_leaders(cluster, require_topics(cluster, [topic]))
    offsets = list_offsets(cluster, topics, LATEST)
    require_leaders(topics, offsets)
    ends = {number: end for (_, number), end in offsets.items()}
    starts = dict(enumerate(journal.starts))
    if ends.keys() != starts.keys():
        raise UnknownProgress(f"the number of partitions of {topic} has changed")

    progress = {number: PartitionProgress(journal.producer, start) for number, start in starts.items()}
    reader = RecordReader(cluster, topic, starts, ends, skips_deleted=True)
    while reader.unfinished_partitions():
        for fetched in reader.fetch():
            try:
                progress[fetched.partition].add_batches(fetched.data)
            except WireError as error:
                raise UnknownProgress(f"{topic}-{fetched.partition} cannot be decoded ({error})") from None

    tails = {}
    for number, found in progress.items():
        hashes = {index: hashed for index, hashed in found.hashes if index >= found.count - COMPARED_RECORDS}
        is_complete = (
            not found.has_gap and ends[number] <= found.next_offset and starts[number] <= ends[number]
        )
        if not is_complete or (found.count and not hashes):
            raise UnknownProgress(
                f"records of {topic}-{number} have been deleted or compacted since it began"
            )
        if found.count:
            tails[number] = PartitionTail(found.count, hashes)
    return tails
