"""The acknowledged writes of an operator history, and the checks that the cluster keeps them.

1. The cluster gives up no write that a disk still has. A power cut loses none, unless a disk was replaced since.
2. A node that truncates an acknowledged write keeps it in quarantine.
3. A write stays readable at the partition's leader. Only a crash may hide it, and only for a while.
4. A leader does not reuse the offsets of deleted records while another log ends after them.

Each write has a unique marker: a record's value, or the metadata of an offset commit. The checks read the segment files
themselves, so they depend neither on the brokers' recovery nor on the format of their metadata.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from itertools import count
from typing import NamedTuple

import trio

from pykbroker.core.cluster.topics import OFFSETS_TOPIC
from tests.programs.simulation.run_context import BROKERS, TOPIC, InvariantViolation
from tests.support.world.cluster import Cluster
from wire.errors import ErrorCode
from wire.messages.fetch import FetchPartition, FetchTopic
from wire.messages.offset_commit import OffsetCommitRequestPartition, OffsetCommitRequestTopic
from wire.records.batch import HEADER_SIZE, compute_crc, read_header
from wire.records.record import Record, build_batch

Key = tuple[str, int]

PARTITIONS = ((TOPIC, 0), (TOPIC, 1), (OFFSETS_TOPIC, 0))
DATA_PARTITIONS = PARTITIONS[:2]
MARKER = re.compile(rb"<write (\d+)>")
WRITE_TIMEOUT_S = 1.0
READABLE_WITHIN_S = 20.0  # A new leader may first have to wait for its followers.
CONNECTION_ERRORS = (OSError, trio.BrokenResourceError)


class Acknowledgement(NamedTuple):
    """When a write was acknowledged, and at which offset. An offset commit has the offset -1."""

    at: float
    offset: int


class Ledger:
    """Writes to each partition, and remembers the acknowledged writes that must survive.

    Attributes:
        has_old_timestamps: The next records are older than any retention time.
    """

    def __init__(self, cluster: Cluster, log: Callable[[str], None]) -> None:
        self._cluster = cluster
        self._log = log
        self._numbers = count()
        self._acknowledged: dict[int, Acknowledgement] = {}
        self._expected: dict[Key, set[int]] = {key: set() for key in PARTITIONS}
        self._kept: dict[Key, set[int]] = {key: set() for key in PARTITIONS}  # acknowledged and not deleted
        self._held: dict[tuple[int, Key], set[int]] = {}  # what each node's log had at the last check
        self._may_be_hidden: set[int] = set()
        self._may_be_unflushed: set[int] = set()
        self._deleted_end: dict[Key, int] = {}
        self.has_old_timestamps = False

    @property
    def acknowledged(self) -> int:
        return len(self._acknowledged)

    def leaders(self, key: Key) -> list[int]:
        """Return the running brokers that consider themselves the leader."""
        states = {
            each: broker.metadata.image.partition(*key) for each, broker in self._cluster.brokers.items()
        }
        return [each for each, state in states.items() if state is not None and state.leader == each]

    # Writing.

    async def write_all(self) -> list[Key]:
        """Try one write with acks=all on each partition, and return the partitions on which it failed."""
        failed = dict.fromkeys(PARTITIONS)

        async def write(key: Key, leader: int) -> None:
            number = next(self._numbers)
            with suppress(*CONNECTION_ERRORS), trio.move_on_after(WRITE_TIMEOUT_S):
                error_code, offset = await self._send(key, leader, f"<write {number}>")
                if not error_code:
                    self._log(f"broker {leader} acknowledged write {number} to {key[0]}-{key[1]}")
                    self._record(key, leader, number, offset)
                    failed.pop(key, None)

        async with trio.open_nursery() as nursery:
            for key in PARTITIONS:
                for leader in self.leaders(key):
                    nursery.start_soon(write, key, leader)
        return [*failed]

    async def _send(self, key: Key, leader: int, marker: str) -> tuple[int, int]:
        """Return the error code and the offset of a write."""
        if key[0] == TOPIC:
            time_ms = 0 if self.has_old_timestamps else self._cluster.record_time_ms()
            batch = build_batch([Record(0, time_ms, None, marker.encode(), ())])
            response = await self._cluster.send_batch(leader, TOPIC, batch, key[1])
            return response.error_code, response.base_offset
        row = OffsetCommitRequestPartition(partition_index=0, committed_offset=0, committed_metadata=marker)
        topics = [OffsetCommitRequestTopic(name=TOPIC, partitions=[row])]
        response = await self._cluster.request(leader, "OffsetCommit", 7, group_id="g", topics=topics)
        return response.topics[0].partitions[0].error_code, -1

    def _record(self, key: Key, leader: int, number: int, offset: int) -> None:
        self._require(key, (leader,), f"the log of its leader {leader}")
        if 0 <= offset < self._deleted_end.get(key, 0):
            raise InvariantViolation(
                f"an outdated log leads: {key[0]}-{key[1]} reuses offset {offset}, but another log ended at"
                f" {self._deleted_end[key]}"
            )
        self._acknowledged[number] = Acknowledgement(trio.current_time(), offset)
        if not (self.has_old_timestamps and key[0] == TOPIC):
            self._expected[key].add(number)
            self._kept[key].add(number)

    # What the operator and the faults excuse.

    def expect_only(self, brokers: Collection[int], keys: Collection[Key] = PARTITIONS) -> None:
        """Stop expecting the writes that none of these brokers has on its disk."""
        for key in keys:
            self._expected[key] &= self._stored(key, brokers)
        self._lower_deleted_ends(brokers, keys)

    def forget_flushes(self) -> None:
        """Record that a replaced disk may have had the only flushed copy of any write so far."""
        self._may_be_unflushed = set(self._acknowledged)

    def excuse_unflushed(self) -> None:
        """Stop expecting the writes that a power cut has lost because of `forget_flushes`."""
        for key in PARTITIONS:
            self._expected[key] -= self._may_be_unflushed - self._stored(key, BROKERS)
        if self._may_be_unflushed:
            self._lower_deleted_ends(BROKERS, PARTITIONS)

    def _lower_deleted_ends(self, brokers: Collection[int], keys: Iterable[Key]) -> None:
        for key in keys:
            ends = [end for node in brokers for _, end in self._segments(node, key)]
            self._deleted_end[key] = min(self._deleted_end.get(key, 0), max(ends, default=0))

    def allow_deletion(self, key: Key) -> None:
        """Stop expecting the partition's writes so far."""
        self._expected[key].clear()
        self._kept[key].clear()

    def record_deletion(self, key: Key, end_offset: int) -> None:
        self._deleted_end[key] = end_offset

    def forget_disk(self, node: int) -> None:
        """Record that a node may have lost any of its records by other means than a truncation."""
        for key in PARTITIONS:
            self._held.pop((node, key), None)

    def allow_hiding(self, newer_than_s: float = math.inf) -> None:
        """Let the writes of this age be unreadable until `require_readable`."""
        since = trio.current_time() - newer_than_s
        self._may_be_hidden |= {number for number, each in self._acknowledged.items() if each.at >= since}

    def require_readable(self) -> None:
        self._may_be_hidden.clear()

    # Checks.

    def check(self) -> None:
        """Check that each expected write is on some disk, and that each truncated one is in quarantine."""
        for key in PARTITIONS:
            self._require(key, BROKERS, "all logs")
            for node in BROKERS:
                earlier, self._held[node, key] = self._held.get((node, key), set()), self._stored(key, [node])
                if gone := (earlier & self._kept[key]) - self._held[node, key] - self._set_aside(node, key):
                    raise InvariantViolation(
                        f"truncated writes are not in quarantine: {sorted(gone)} of {key[0]}-{key[1]} on node {node}"
                    )

    async def check_readable(self) -> None:
        """Check that the leader of each partition, if it serves consumers, returns the newest expected write."""
        for key in DATA_PARTITIONS:
            if numbers := self._expected[key] - self._may_be_hidden:
                with trio.move_on_after(READABLE_WITHIN_S):
                    while await self._is_hidden(key, max(numbers)):  # noqa: ASYNC110 - it sends requests
                        await trio.sleep(0.5)
                    continue
                raise InvariantViolation(
                    f"a readable write is hidden: {max(numbers)} of {key[0]}-{key[1]}, led by {self.leaders(key)}"
                )

    async def _is_hidden(self, key: Key, number: int) -> bool:
        offset = self._acknowledged[number].offset
        row = FetchPartition(partition=key[1], fetch_offset=offset, partition_max_bytes=1)
        found = []
        for leader in self.leaders(key):
            with suppress(*CONNECTION_ERRORS), trio.move_on_after(WRITE_TIMEOUT_S):
                response = await self._cluster.request(
                    leader, "Fetch", 10, max_bytes=1, topics=[FetchTopic(topic=key[0], partitions=[row])]
                )
                (result,) = response.responses[0].partitions
                if result.error_code in (ErrorCode.NONE, ErrorCode.OFFSET_OUT_OF_RANGE):
                    found.append(b"<write %d>" % number in bytes(result.records or b""))
        return bool(found) and not any(found)

    def _require(self, key: Key, brokers: Iterable[int], where: str) -> None:
        if missing := self._expected[key] - self._stored(key, brokers):
            raise InvariantViolation(
                f"acknowledged writes were given up: {sorted(missing)} of {key[0]}-{key[1]} are missing from {where}"
            )

    # Reading the disks.

    def _stored(self, key: Key, brokers: Iterable[int]) -> set[int]:
        return {number for node in brokers for numbers, _ in self._segments(node, key) for number in numbers}

    def _segments(self, node: int, key: Key) -> Iterator[tuple[set[int], int]]:
        """Yield the writes and the end offset of each segment of a log, up to its first damaged batch."""
        disk, directory = (
            self._cluster.host(node).disk,
            f"{self._cluster.paths.log_dirs[0]}/{key[0]}-{key[1]}",
        )
        for name in sorted(name for name, _ in disk.listdir(directory)) if disk.exists(directory) else ():
            if name.endswith(".log"):
                data, found, end = disk.read(f"{directory}/{name}"), set(), int(name.removesuffix(".log"))
                while len(data) >= HEADER_SIZE:
                    header = read_header(data)
                    if (
                        not HEADER_SIZE <= header.size <= len(data)
                        or compute_crc(data, 0, header.size) != header.crc
                    ):
                        break
                    found.update(map(int, MARKER.findall(data[: header.size])))
                    data, end = data[header.size :], header.next_offset
                yield found, end

    def _set_aside(self, node: int, key: Key) -> set[int]:
        """Return the writes in the node's quarantine files."""
        files = self._cluster.host(node).disk.contents().items()
        kept = (data for path, data in files if f"/{key[0]}-{key[1]}" in path and path.endswith(".cut"))
        return {int(number) for data in kept for number in MARKER.findall(data)}
