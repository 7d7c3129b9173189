"""Which writes a log directory still accepts, and who has filled it. Kafka has no counterpart.

On a disk that is really full, offset commits and transactions fail too, and so one producer would stop every application.
The last megabytes are therefore a *margin*. The *main* topics, which got a large share of the recent writes, get none of it.
The others get a part, so that a small service keeps working beside a runaway producer. The rest remains for the internal
topics, transaction markers and the metadata store. `pykbroker.log.dir.max.bytes` can also *block* single topics
(server/upkeep/size_limit).

    topic       a leader rejects clients' records            a follower stops fetching
    main        with less free space than the margin         with less than 3/4 of the margin
    other       with less than 1/2 of the margin             with less than 3/8 of the margin
    blocked     always                                       if the directory is far above its limit
    internal    never                                        never

Followers stop later than leaders, and never at a transaction marker. So if all disks fill together, the ISRs stay large
enough, and open transactions can still end. A rejection is reported like a failed write, and failed_log_dirs.py then moves
the affected replicas to other brokers where that helps.

A periodic measurement would come too late, because a producer can write the whole margin in a tenth of a second. So the
writes are counted. Each append adds its size to `unsampled_bytes`, and the one that reaches SAMPLE_BYTES is a *sample*. A
sample records its topic and client, which shows who writes most without a table of all clients. It also measures the free
space once a quarter of the distance to the margin is used up. That happens on the event loop, like the append itself, so no
write is rejected because a measurement is outdated. For the same reason, every rejection is preceded by a measurement.

Example: a disk of 200 MB has a margin of 12.5 MB. With 52.5 MB free, the next measurement follows after 10 MB, the one after
it after 7.5 MB, and so on. The batch that crosses the margin is stored, and the next one of a main topic is rejected.
"""

from __future__ import annotations

import errno
from collections import Counter, deque
from collections.abc import Collection
from contextlib import suppress
from typing import NamedTuple

import trio

from pykbroker.base.machine.files import Files
from pykbroker.base.machine.threads import Threads
from pykbroker.base.text.words import format_bytes
from pykbroker.core.cluster.topics import is_internal
from pykbroker.core.size_limit import SETTING
from pykbroker.log.directories.log_dir import LOCK
from wire.errors import WireError
from wire.records.batch import iterate_batches

# The margin is this fraction of the disk, within these bounds. Many disks are shared and nearly full, so it stays small.
MARGIN_SHARE = 16
MIN_MARGIN_BYTES = 4 * 1024 * 1024
MAX_MARGIN_BYTES = 32 * 1024 * 1024
MAX_UNMEASURED_BYTES = 16 * 1024 * 1024  # Other programs write to the disk too.
OTHER_TOPICS_FACTOR = 1 / 2
FOLLOWERS_FACTOR = 3 / 4
RECOVERY_FACTOR = 5 / 4
# A main topic has this fraction of the sampled bytes, and of the margin. The latter matters after a restart.
MAIN_TOPIC_SHARE = 1 / 8
SAMPLE_BYTES = 64 * 1024
MAX_SAMPLES = 1024
UNKNOWN = float("inf")


class LackOfSpace(OSError):
    """A write was rejected although the disk would have taken it."""


class Sample(NamedTuple):
    """A write, which stands for all `byte_count` bytes since the previous sample."""

    topic: str
    writer: str
    byte_count: int


class DirectorySpace:
    """The space of one log directory.

    Attributes:
        is_restricted: Some writes may be rejected. Appends need no check while this is false.
        has_recovered: False from when the directory is full until it is clear of the margin, so that no replica flaps.
        unsampled_bytes: Writers add to this, and call `take_sample` when it reaches SAMPLE_BYTES.
        blocked_topics: The topics that the size limit has blocked.
        wakeup: Set when the directory has grown as `wake_after` has requested, or the settings have changed.
    """

    def __init__(self, files: Files, path: str) -> None:
        self.path = path
        self.is_restricted = False
        self.has_recovered = True
        self.unsampled_bytes = 0
        self.free_bytes = UNKNOWN
        self.margin_bytes = MIN_MARGIN_BYTES
        self.blocked_topics: frozenset[str] = frozenset()
        self.wakeup = trio.Event()
        self._files = files
        self._blocks_followers = False
        self._bytes_until_measurement = 0.0
        self._bytes_until_wakeup = UNKNOWN
        self._samples: deque[Sample] = deque(maxlen=MAX_SAMPLES)
        self._main_topics: Collection[str] | None = None  # Caches `_find_main_topics` until the next sample.

    # Counting and measuring.

    def take_sample(self, topic: str, writer: str) -> None:
        byte_count = self.unsampled_bytes
        self.unsampled_bytes = 0
        self._samples.append(Sample(topic, writer, byte_count))
        self._main_topics = None

        self._bytes_until_measurement -= byte_count
        if self._bytes_until_measurement <= 0:
            self._measure()
        self._bytes_until_wakeup -= byte_count
        if self._bytes_until_wakeup <= 0:
            self.wakeup.set()

    def wake_after(self, byte_count: float) -> None:
        """Replace `wakeup` with an event that is set after this many further bytes."""
        self._bytes_until_wakeup = byte_count
        self.wakeup = trio.Event()

    def describe_main_writer(self) -> str:
        """Return a sentence that says who has written most recently, and to which topic."""
        written: Counter[tuple[str, str]] = Counter()
        for sample in self._samples:
            written[sample.topic, sample.writer] += sample.byte_count
        if not written:
            return "Little or nothing has been written to it since the broker started"
        (((topic, writer), byte_count),) = written.most_common(1)
        total = written.total()
        return f"Of the last {format_bytes(total)}, {writer} wrote {byte_count / total:.0%} to topic {topic}"

    def find_growing_topic(self, byte_count: int) -> str | None:
        """Return the topic that has got most of this many latest bytes, or None if nothing was sampled."""
        written: Counter[str] = Counter()
        for sample in reversed(self._samples):
            written[sample.topic] += sample.byte_count
            byte_count -= sample.byte_count
            if byte_count <= 0:
                break
        return max(written, key=written.__getitem__, default=None)

    async def refresh(self, threads: Threads) -> None:
        """Measure the free space in a worker thread, or raise OSError."""
        self._update(*await threads.run(self._files.space, self.path))

    def _measure(self) -> None:
        # If the directory was unmounted, its lock file is missing. The write then reports that.
        with suppress(OSError):
            self._update(*self._files.space(f"{self.path}/{LOCK}"))

    def _update(self, total_bytes: int, free_bytes: int) -> None:
        self.free_bytes = free_bytes if total_bytes else UNKNOWN  # Some file systems report only zeros.
        self.margin_bytes = min(max(total_bytes // MARGIN_SHARE, MIN_MARGIN_BYTES), MAX_MARGIN_BYTES)
        self._bytes_until_measurement = min((self.free_bytes - self.margin_bytes) / 4, MAX_UNMEASURED_BYTES)
        self.has_recovered = self.free_bytes >= self.margin_bytes * (
            1 if self.has_recovered else RECOVERY_FACTOR
        )
        self.is_restricted = self.is_full or bool(self.blocked_topics)

    # The restrictions.

    def block(self, topics: frozenset[str], blocks_followers: bool) -> None:
        self.blocked_topics = topics
        self._blocks_followers = blocks_followers
        self.is_restricted = self.is_full or bool(topics)

    @property
    def is_full(self) -> bool:
        return self.free_bytes < self.margin_bytes

    def may_rejoin(self, topic: str) -> bool:
        """Return whether there is enough space again for an offline replica of this topic."""
        return is_internal(topic) or (self.has_recovered and topic not in self.blocked_topics)

    def rejection(self, topic: str, is_leader: bool) -> LackOfSpace | None:
        """Return why a replica takes no records according to the last measurement, or None."""
        if is_internal(topic):
            return None
        if topic in self.blocked_topics and (is_leader or self._blocks_followers):
            return LackOfSpace(errno.EFBIG, f"the log directory exceeds {SETTING}")
        if not self.is_full:
            return None

        if self._main_topics is None:
            self._main_topics = self._find_main_topics()
        needed_bytes: float = self.margin_bytes
        if topic not in self._main_topics:
            needed_bytes *= OTHER_TOPICS_FACTOR
        if not is_leader:
            needed_bytes *= FOLLOWERS_FACTOR
        if self.free_bytes >= needed_bytes:
            return None
        return LackOfSpace(
            errno.ENOSPC, f"the disk is full, with only {format_bytes(int(self.free_bytes))} free"
        )

    def _find_main_topics(self) -> Collection[str]:
        written: Counter[str] = Counter()
        for sample in self._samples:
            written[sample.topic] += sample.byte_count
        min_bytes = MAIN_TOPIC_SHARE * max(written.total(), self.margin_bytes)
        return {topic for topic, byte_count in written.items() if byte_count >= min_bytes}

    def current_rejection(self, topic: str, is_leader: bool) -> LackOfSpace | None:
        """Like `rejection`, but notice at once that space has been freed."""
        if self.is_full:
            self._measure()
        return self.rejection(topic, is_leader)


class DirectorySpaces(dict[str, DirectorySpace]):
    """The space of each of a broker's log directories, by its path."""

    def __init__(self, files: Files) -> None:
        self._files = files

    def __missing__(self, path: str) -> DirectorySpace:
        self[path] = DirectorySpace(self._files, path)
        return self[path]

    def for_log(self, log_path: str) -> DirectorySpace:
        path, _, _ = log_path.rpartition("/")
        return self[path]


def has_only_markers(records: bytes | memoryview) -> bool:
    try:
        return all(header.is_control for _, header in iterate_batches(records))
    except WireError:  # The append reports that.
        return False
