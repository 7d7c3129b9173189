"""Find out which partitioner has placed the keys of a topic, so that a command writes a key where its other records are.

Java's producer and librdkafka hash keys differently. With the wrong hash, the records of a key lose their order, and a
tombstone deletes nothing. A topic does not store its partitioner, so a command reads recent records, and tests both
hashes against the partitions of their keys:

    the keys                                       partitioner    a tombstone is
    all fit murmur2, or there are none             murmur2        written
    all fit only crc32, and there are MIN_KEYS     crc32          written
    all fit only crc32, but there are fewer        murmur2        refused
    fit neither                                    murmur2        refused
    may not be read by this user                   murmur2        written, with a notice

Keys fit neither after partitions were added, or if the producers differ or have a partitioner of their own. With two
partitions, 20 keys fit a hash by chance once in a million.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.client.offset_target import Target, resolve_target
from pykbroker.tools.client.partitioner import CRC32, MURMUR2, partition_for_key
from pykbroker.tools.client.record_reader import RecordReader
from pykbroker.tools.client.topic_lookup import require_topics

MIN_KEYS = 20
SAMPLED_PARTITIONS = 20
SAMPLED_OFFSETS = 100  # at the end of each partition
MAX_FETCHES = 5  # Large records would otherwise delay the command.
BOTH_OPTIONS = (
    "give --partitioner murmur2 for Java's client and kafka-python, or --partitioner crc32 for librdkafka"
)


class Placement(NamedTuple):
    """The partitioner for a topic.

    Attributes:
        misfit: Why a tombstone could miss its key, if the topic's keys contradict the partitioner.
        is_unverified: The user may not read the topic.
    """

    partitioner: str = MURMUR2
    misfit: str | None = None
    is_unverified: bool = False


class UnknownPartitioner(CommandError):
    """A record cannot be placed, because the topic's keys are unreadable, or because it is a tombstone that could miss."""


class KeyPlacer:
    """Places the keys that a command writes to one topic. It reads the topic when it first needs the partitioner.

    Args:
        given: The user's choice, which replaces the inference.
        advice: What the user can do if a tombstone is refused.

    Attributes:
        chosen: The placement, or None if it has not been needed yet.
    """

    def __init__(
        self, cluster: Cluster, topic: str, given: Placement | None, advice: str = BOTH_OPTIONS
    ) -> None:
        self.chosen = given
        self._cluster = cluster
        self._topic = topic
        self._advice = advice
        self._has_reported_unverified = False

    def resume(self, earlier: Placement | None) -> None:
        """Continue with the choice of an earlier run, if it has made one. The topic's keys may have changed since."""
        if earlier is None:
            return
        if self.chosen is None:
            self.chosen = earlier
        elif self.chosen.partitioner != earlier.partitioner:
            raise CommandError(
                f"an earlier run has placed keys with {earlier.partitioner}, so {self.chosen.partitioner} would split their"
                f" records; give --partitioner {earlier.partitioner}"
            )

    @property
    def placement(self) -> Placement:
        if self.chosen is None:
            try:
                self.chosen = infer_placement(self._cluster, self._topic)
            except CommandError as error:
                raise UnknownPartitioner(
                    f"cannot read the keys of {self._topic} to find their partitioner: {error}; {BOTH_OPTIONS}",
                    error.exit_code,
                ) from None
            if self.chosen.partitioner == CRC32:
                print_notice(
                    f"Using librdkafka's partitioner (crc32), because the keys of {self._topic} fit it."
                )
        return self.chosen

    def choose_partition(self, key: bytes, value: bytes | None, partitions: int) -> int:
        """Return the partition of a record, or raise UnknownPartitioner."""
        if value is None:
            self.check_tombstone()
        return partition_for_key(key, partitions, self.placement.partitioner)

    def check_tombstone(self) -> None:
        """Raise UnknownPartitioner if the partitioner contradicts the keys of the topic."""
        if self.placement.misfit is not None:
            raise UnknownPartitioner(
                f"a tombstone could miss its key, because {self.placement.misfit}; {self._advice}"
            )
        if self.placement.is_unverified and not self._has_reported_unverified:
            self._has_reported_unverified = True
            print_notice(
                f"Using Java's partitioner (murmur2) for tombstones. Without the READ permission on {self._topic}, it is"
                " unknown whether they reach their keys."
            )


def infer_placement(cluster: Cluster, name: str) -> Placement:
    """Apply the rule of this module to a topic."""
    try:
        partitions, keys = read_recent_keys(cluster, name)
    except CommandError as error:
        if not error.is_unauthorized:
            raise
        return Placement(is_unverified=True)

    if all_fit(keys, partitions, MURMUR2):
        return Placement()
    if not all_fit(keys, partitions, CRC32):
        return Placement(misfit=f"the recent keys of {name} fit neither Java's partitioner nor librdkafka's")
    if len(keys) < MIN_KEYS:
        return Placement(
            misfit=f"the recent keys of {name} do not fit Java's partitioner, and are too few to prove librdkafka's"
        )
    return Placement(CRC32)


def all_fit(keys: Collection[tuple[bytes, int]], partitions: int, partitioner: str) -> bool:
    return all(partition_for_key(key, partitions, partitioner) == partition for key, partition in keys)


def read_recent_keys(cluster: Cluster, name: str) -> tuple[int, set[tuple[bytes, int]]]:
    """Return the number of partitions, and some recent keys with their partitions. Offline partitions are skipped."""
    (topic,) = require_topics(cluster, [name])
    keys: set[tuple[bytes, int]] = set()
    if len(topic.partitions) == 1:
        return 1, keys

    ranges = resolve_target(cluster, [topic], Target(shift=-SAMPLED_OFFSETS), None)
    non_empty = [(number, span) for (_, number), span in sorted(ranges.items()) if span.end > span.first]
    sampled = non_empty[:SAMPLED_PARTITIONS]
    positions = {number: span.target for number, span in sampled}
    ends = {number: span.end for number, span in sampled}
    reader = RecordReader(cluster, name, positions, ends, skips_deleted=True)
    for _ in range(MAX_FETCHES):
        if not reader.unfinished_partitions():
            break
        # librdkafka sends an empty key to a random partition, like a null key.
        keys.update((each.record.key, each.partition) for each in reader.poll() if each.record.key)
    return len(topic.partitions), keys
