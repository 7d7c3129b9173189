"""What a backup contains. It is stored as the file `backup.jsonl`, which lists everything else in the directory.

A *generation* is one unbroken history of a topic. It ends when the topic is deleted, or when the topic's records no longer
continue the saved ones. It then keeps its records, its settings and its groups' offsets as they were at its last run.

Offsets are those of the source. JSON has only text keys, so lists hold whatever belongs to a partition.
"""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from pykbroker.base.text.words import closest_name
from pykbroker.core.security.acls import AclEntry, ResourcePattern
from pykbroker.tools.client.acl_requests import Acl
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.quota_requests import Entity
from pykbroker.tools.client.retention import Retention
from wire.records.batch import crc32c

FORMAT_VERSION = 2
READABLE_VERSIONS = (1, 2)  # Version 1 only lacks fields that have defaults.

Quota = tuple[Entity, dict[str, float]]


class InvalidManifest(ValueError):
    """The file is damaged, or has a format that this version does not know."""


@dataclass
class Segment:
    """A file of batches. Bytes after `size` are left from a run that did not complete.

    Attributes:
        end_offset: The offset after its last batch.
        checksum: The CRC-32C of the first `size` bytes.
        deleted_ms: When a run first found that the source has deleted all of its records, or None.
        verified_ms: When a run created it or last verified it.
        damage: What was wrong with it then, or None.
    """

    base_offset: int
    end_offset: int
    size: int = 0
    checksum: int = 0
    deleted_ms: int | None = None
    verified_ms: int = 0
    damage: str | None = None


class LastBatch(NamedTuple):
    """The last batch that was read from a partition, by which the next run recognizes the same log."""

    base_offset: int
    last_offset: int
    record_count: int
    crc: int


@dataclass
class SavedPartition:
    """The committed records of a partition before `end_offset`. `log_start_offset` is the source's at the last run."""

    log_start_offset: int
    end_offset: int
    last_batch: LastBatch | None = None
    segments: list[Segment] = field(default_factory=list)


class SavedOffset(NamedTuple):
    """A committed offset, or the start offset of a share group. `deleted_ms` is when a run first missed it, or None."""

    group: str
    partition: int
    offset: int
    metadata: str = ""
    is_share_group: bool = False
    deleted_ms: int | None = None


@dataclass
class Generation:
    """One history of a topic.

    Attributes:
        directory: The number of the directory that has its segments.
        copied_ms: When those began to be copied.
        saved_ms: When its last run read the end offsets.
        overrides: The topic's own settings.
        effective: The values of `source.EFFECTIVE_SETTINGS`, which may be defaults of the source.
        end_reason: Why no further run adds to it, or None. `ended_ms` is when a run noticed that.
        is_excluded: The last run was told to leave the topic out, so this copy is outdated.
    """

    topic: str
    number: int
    topic_id: str | None
    directory: int
    copied_ms: int
    saved_ms: int = 0
    replicas: int = 1
    overrides: dict[str, str] = field(default_factory=dict)
    effective: dict[str, str] = field(default_factory=dict)
    partitions: list[SavedPartition] = field(default_factory=list)
    offsets: list[SavedOffset] = field(default_factory=list)
    end_reason: str | None = None
    ended_ms: int | None = None
    is_excluded: bool = False

    def end(self, reason: str, now_ms: int) -> None:
        self.end_reason = reason
        self.ended_ms = now_ms

    @property
    def retention(self) -> Retention:
        return Retention.from_settings(self.effective)


@dataclass
class Manifest:
    """A backup. `saved_ms` is the time of its last complete run, or None before the first."""

    cluster_id: str | None = None
    saved_ms: int | None = None
    next_directory: int = 1
    generations: list[Generation] = field(default_factory=list)
    acls: list[Acl] = field(default_factory=list)
    quotas: list[Quota] = field(default_factory=list)

    def current_generations(self) -> dict[str, Generation]:
        """Return the generation of each topic that existed at the last run."""
        return {each.topic: each for each in self.generations if each.end_reason is None}

    def generations_of(self, topic: str) -> list[Generation]:
        return [each for each in self.generations if each.topic == topic]

    def require_generations(self, topic: str) -> list[Generation]:
        """Like `generations_of`, but raise CommandError if there are none."""
        if generations := self.generations_of(topic):
            return generations
        closest = closest_name(topic, {each.topic for each in self.generations})
        raise CommandError(
            f"the backup has no topic {topic}" + (f"; did you mean {closest}?" if closest else "")
        )


def encode_manifest(manifest: Manifest) -> bytes:
    """Return two lines of JSON. The first has the format version, and the checksum of the second."""
    body = json.dumps(manifest, default=vars).encode() + b"\n"
    head = json.dumps({"format": FORMAT_VERSION, "crc32c": crc32c(body)})
    return head.encode() + b"\n" + body


def decode_manifest(data: bytes) -> Manifest:
    """Raise InvalidManifest unless `data` is an intact result of `encode_manifest`."""
    first_line, _, body = data.partition(b"\n")
    try:
        head = json.loads(first_line)
        version = head["format"]
        checksum = head["crc32c"] if version in READABLE_VERSIONS else None
    except (ValueError, KeyError, TypeError):
        raise InvalidManifest("it is damaged, or not the manifest of a backup") from None
    if version not in READABLE_VERSIONS:
        raise InvalidManifest(
            f"it has format version {version}; use the pykbroker that wrote it, or a later one"
        )
    if checksum != crc32c(body):
        raise InvalidManifest("it is damaged, because its checksum is wrong")

    manifest = Manifest(**json.loads(body))
    manifest.generations = [decode_generation(each) for each in manifest.generations]
    manifest.acls = [Acl(ResourcePattern(*pattern), AclEntry(*entry)) for pattern, entry in manifest.acls]
    return manifest


def decode_generation(document: Any) -> Generation:
    generation = Generation(**document)
    generation.offsets = [SavedOffset(*each) for each in document["offsets"]]
    generation.partitions = [
        SavedPartition(
            log_start_offset=each["log_start_offset"],
            end_offset=each["end_offset"],
            last_batch=each["last_batch"] and LastBatch(*each["last_batch"]),
            segments=[Segment(**segment) for segment in each["segments"]],
        )
        for each in document["partitions"]
    ]
    return generation
