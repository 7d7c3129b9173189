"""One read of a segment, which checks its batches, its indexes, and that it ends where the log continues."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from typing import Literal, NamedTuple, cast

from pykbroker.base.machine.files import File, Files
from pykbroker.log.recovery.segment_reader import is_failed_marker
from pykbroker.log.segments.batch_scan import SCAN_CHUNK_BYTES, find_batch, header_at, scan_batches
from pykbroker.log.segments.index import MAX_RELATIVE_OFFSET, TXN_INDEX_SUFFIX
from pykbroker.log.segments.quarantine import is_all_zeros
from pykbroker.log.segments.segment import LOG_SUFFIX, offset_name
from pykbroker.log.verification.index_check import IndexCheck, Transactions
from pykbroker.log.verification.listing import LogListing
from wire.records.batch import ATTRIBUTES_OFFSET, crc32c

MAX_UNVERIFIED_BYTES = 8 * SCAN_CHUNK_BYTES
BATCHES_PER_PACE = 100  # Checking them takes up to 1 ms.

Kind = Literal["corrupt", "missing", "gap", "index", "marker"]


class Finding(NamedTuple):
    """Damage within `offsets`. A "gap" is "missing" without further evidence, so compaction may explain it."""

    kind: Kind
    offsets: range
    reason: str
    may_be_from_kafka: bool = False  # An Apache Kafka follower writes such an index (index_check.py).


class PacedReader:
    """The `pread` of a segment file for batch_scan.py, which passes the size of each read to `pace`.

    Those functions read a batch in one piece, and a corrupt length can span the whole segment. So a large read returns
    nothing unless it is a batch with a valid checksum.
    """

    def __init__(self, file: File, pace: Callable[[int], None]) -> None:
        self._file = file
        self._pace = pace

    def pread(self, length: int, position: int) -> bytes:
        if length > MAX_UNVERIFIED_BYTES and not self._is_valid_batch(position, position + length):
            return b""
        data = self._file.pread(length, position)
        self._pace(len(data))
        return data

    def _is_valid_batch(self, position: int, end: int) -> bool:
        header = header_at(self._file, position, end)
        if header is None:
            return False
        crc = 0
        for start in range(position + ATTRIBUTES_OFFSET, end, SCAN_CHUNK_BYTES):
            crc = crc32c(self.pread(min(SCAN_CHUNK_BYTES, end - start), start), crc)
        return crc == header.crc


class SegmentCheck:
    """The check of the segment at `log.bases[index]`. It stops at the first corrupt batch that a consumer can reach.

    Attributes:
        next_base: The base offset of the next segment, or None for the last one.
        next_offset: The offset after the last valid batch.
        is_compacted: Offsets are absent before or within a valid batch, which a loss of bytes cannot cause.
    """

    def __init__(self, files: Files, log: LogListing, index: int, transactions: Transactions) -> None:
        self._files = files
        self._log = log
        self._base_offset = log.bases[index]
        self._name = offset_name(self._base_offset)
        self.next_base = log.bases[index + 1] if index + 1 < len(log.bases) else None
        self._max_end_offset = self.next_base or self._base_offset + MAX_RELATIVE_OFFSET + 1
        self._indexes = IndexCheck(files, f"{log.path}/{self._name}", self._base_offset, transactions)
        self._position = 0
        self._last_gap = range(0)  # the offsets between the last two valid batches
        self.transactions = transactions
        self.next_offset = self._base_offset
        self.is_compacted = False
        self.findings: list[Finding] = []

    def run(self, pace: Callable[[int], None]) -> None:
        """Read the segment. Raise OSError if that fails, and StartError for an unsupported message format."""
        path = f"{self._log.path}/{self._name}{LOG_SUFFIX}"
        with closing(self._files.open(path, write=False)) as opened:
            size = opened.size()
            file = cast(File, PacedReader(opened, pace))
            is_ordered = self._scan(file, size, pace)
            while self._position < size and self._skip_deleted(file, size):
                is_ordered = self._scan(file, size, pace)
            if not is_ordered or self._has_raised_last_offset():
                # The checksum does not cover the offset, so the previous batch may be the damaged one.
                first_offset = self._last_gap.start if self._last_gap else self.next_offset
                self._add_corrupt(first_offset, f"has a wrong offset near byte {self._position}")
            elif self._position < size and not self._is_unwritten(file, size):
                self._add_corrupt(self.next_offset, f"has a corrupt batch at byte {self._position}")
            else:
                self._check_end()
                self._add_wrong_indexes()

    def _scan(self, file: File, size: int, pace: Callable[[int], None]) -> bool:
        """Advance past the valid batches. Return False if that ends at one whose offsets are out of order."""
        log = self._log
        batches = scan_batches(file, self._position, size, verify=True)
        for number, (position, header, batch) in enumerate(batches, 1):
            if number % BATCHES_PER_PACE == 0:
                pace(0)
            if not is_failed_marker(header):
                end_offset = header.next_offset
                if header.base_offset < self.next_offset or end_offset > self._max_end_offset:
                    return False
                self._last_gap = range(self.next_offset, header.base_offset)
                if self._last_gap or header.count <= header.last_offset_delta:
                    self.is_compacted = True
                if log.start_offset < end_offset <= log.indexed_upto:
                    self._indexes.add(position, header, batch)
                self.next_offset = end_offset
            self._position = position + len(batch)
        return True

    def _skip_deleted(self, file: File, size: int) -> bool:
        """Skip the invalid bytes at the current position if they had only deleted records, and return whether they had."""
        if self.next_offset >= self._log.start_offset:
            return False
        offsets = range(self.next_offset, self._log.start_offset + 1)
        found = find_batch(file, range(self._position + 1, size), size, offsets)
        if found is None:
            return False
        self._position, header = found
        self.next_offset = header.base_offset
        return True

    def _has_raised_last_offset(self) -> bool:
        """Return whether the log's last batch follows a gap, and would end at a checkpoint without that gap."""
        gap = self._last_gap
        if self.next_base is not None or not gap or gap.stop <= self._log.start_offset:
            return False
        return self.next_offset - (gap.stop - gap.start) in self._log.checkpointed_ends

    def _is_unwritten(self, file: File, size: int) -> bool:
        """Return whether the rest of the file is preallocated space or an unfinished append."""
        position = self._position
        if self.next_base is not None:
            return self.next_offset == self.next_base and is_all_zeros(file, position, size)
        if self.next_offset < self._log.min_end_offset:
            return False
        if is_all_zeros(file, position, min(size, position + SCAN_CHUNK_BYTES)):
            return True
        header = header_at(file, position, size)
        ends_the_file = header is not None and position + header.size == size
        offsets = range(self.next_offset, self._max_end_offset)
        if not ends_the_file and find_batch(file, range(position + 1, size), size, offsets) is None:
            return True
        # The append has finished. In a preallocated file, it may have done so after the scan.
        return find_batch(file, range(position, position + 1), size, offsets) is not None

    def _check_end(self) -> None:
        end_offset = self.next_offset
        name = self._name + LOG_SUFFIX
        if self.next_base is None:
            reason = f"the last segment {name} ends before the checkpointed offset"
            self._add("missing", end_offset, self._log.min_end_offset, reason)
        elif any(end_offset <= orphan < self.next_base for orphan in self._log.orphans):
            self._add("missing", end_offset, self.next_base, f"the segment after {name} is missing")
        elif self._indexes.has_entry_from(end_offset):
            self._add("missing", end_offset, self.next_base, f"{name} is truncated")
        elif self._log.cleaned_upto < self.next_base <= end_offset + MAX_RELATIVE_OFFSET:
            reason = f"{name} is truncated, or the segment after it is missing"
            self._add("gap", end_offset, self.next_base, reason)

    def _add_corrupt(self, first_offset: int, problem: str) -> None:
        end_offset = self.next_base or max(self._log.min_end_offset, first_offset + 1)
        self._add(
            "corrupt", min(first_offset, end_offset - 1), end_offset, f"{self._name}{LOG_SUFFIX} {problem}"
        )

    def _add_wrong_indexes(self) -> None:
        for suffix, header in self._indexes.wrong.items():
            reason = f"{self._name}{suffix} does not match the segment"
            self._add("index", header.base_offset, header.next_offset, reason)
        marker = self._indexes.raised_stable_offset
        if marker is not None:
            reason = f"{self._name}{TXN_INDEX_SUFFIX} does not match the segment"
            self._add("index", marker.base_offset, marker.next_offset, reason, may_be_from_kafka=True)

    def _add(
        self, kind: Kind, first_offset: int, end_offset: int, reason: str, may_be_from_kafka: bool = False
    ) -> None:
        """Add a finding, unless it has no offsets or they are all deleted."""
        offsets = range(max(first_offset, self._log.start_offset), end_offset)
        if offsets:
            self.findings.append(Finding(kind, offsets, reason, may_be_from_kafka))
