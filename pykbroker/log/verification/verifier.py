"""The verification of whole logs, which a broker may be changing. Kafka has no counterpart.

1. It writes nothing and takes no lock.
2. Retention, truncation and compaction can each look like damage for a moment. So a finding counts only if a second
   read of the checkpoints, the file names and the segment gives the same one.
3. A gap between two segments is damage unless compaction has reached it. The cleaner checkpoint shows that. A follower
   that copied a compacted log has none, so compacted batches in the segment before the gap, or in a later one, count too.

docs/decisions/0017-damaged-replicas.md#what-verify-logs-cannot-find lists the damage that it cannot find.
"""

from __future__ import annotations

import errno
import os
from bisect import bisect_right
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from pykbroker.base.machine.files import Files
from pykbroker.errors import StartError
from pykbroker.log.segments.segment import LOG_SUFFIX, offset_name
from pykbroker.log.verification.index_check import Transactions
from pykbroker.log.verification.listing import DirectoryCheckpoints, LogListing
from pykbroker.log.verification.segment_check import Finding, SegmentCheck

MAX_READS = 6  # of one segment


@dataclass(slots=True)
class LogReport:
    """The result for one log. `error` says why it was not verified completely."""

    path: str
    start_offset: int | None = None
    end_offset: int | None = None
    findings: list[Finding] = field(default_factory=list)
    error: str = ""


class LogVerifier:
    """Verifies one log after another.

    Args:
        pace: Called with the size of each read of a segment, and with 0 after many small batches. It may sleep.
        pause: Called before a repeated read, to let a running broker finish its change.
    """

    def __init__(self, files: Files, pace: Callable[[int], None], pause: Callable[[], None]) -> None:
        self._files = files
        self._pace = pace
        self._pause = pause
        self._checkpoints: DirectoryCheckpoints | None = None  # Thousands of logs share them.

    def verify(self, path: str) -> LogReport | None:
        """Verify the log at an absolute path. Return None if the broker has deleted or moved it meanwhile."""
        report = LogReport(path)
        try:
            report.error = self._checkpoints_of(path).error
            for _ in self.verify_in_steps(report):
                pass
        except (OSError, StartError) as error:
            is_gone = isinstance(error, FileNotFoundError) and not self._files.exists(path)
            if is_gone and self._files.exists(os.path.dirname(path)):
                return None
            report.error = str(error)
        return report

    def _checkpoints_of(self, path: str) -> DirectoryCheckpoints:
        directory = os.path.dirname(path)
        if self._checkpoints is None or self._checkpoints.path != directory:
            self._checkpoints = DirectoryCheckpoints(self._files, directory)
        return self._checkpoints

    def _list_again(self, path: str) -> LogListing:
        if not self._checkpoints_of(path).is_shut_down:
            self._pause()
        self._checkpoints = None
        return LogListing(self._files, path, self._checkpoints_of(path))

    def verify_in_steps(self, report: LogReport, first_offset: int = 0) -> Iterator[int]:
        """Fill `report` from the segment with `first_offset` on, and yield the base offset of each further segment.

        Raises:
            OSError, StartError: A file cannot be read, or has an unsupported message format.
        """
        log = LogListing(self._files, report.path, self._checkpoints_of(report.path))
        if _missing_start(log) or not log.bases:
            earlier = _missing_start(log)
            log = self._list_again(log.path)
            if earlier and earlier == _missing_start(log):
                report.findings.append(Finding("missing", earlier, "the first segments are missing"))
        if log.marked:
            report.findings.append(
                Finding("marker", log.marked, "the broker has marked the replica as damaged")
            )
        if not log.bases and not log.is_swapping:
            report.error = "it has no segment"
            return
        offset: int | None = max([first_offset, log.start_offset, *log.bases[:1]])
        report.start_offset = offset
        transactions = Transactions()
        while offset is not None:
            log, check = self._check_segment(log, offset, transactions)
            report.findings += check.findings
            is_corrupt = any(finding.kind == "corrupt" for finding in check.findings)
            if check.is_compacted and not is_corrupt:
                report.findings = [finding for finding in report.findings if finding.kind != "gap"]
            # The markers of the open transactions may be among the damaged batches.
            is_damaged = any(not finding.may_be_from_kafka for finding in check.findings)
            # They may also be among the batches without complete indexes, which the check skips.
            has_skipped_batches = check.next_offset > log.indexed_upto
            transactions = Transactions() if is_damaged or has_skipped_batches else check.transactions
            report.end_offset = None if is_corrupt else check.next_offset
            offset = check.next_base
            if offset is not None:
                yield offset

    def _check_segment(
        self, log: LogListing, offset: int, transactions: Transactions
    ) -> tuple[LogListing, SegmentCheck]:
        """Check the segment with `offset` until the result is certain, and return it with the latest listing."""
        earlier: list[tuple[int, str]] = []
        for attempt in range(MAX_READS):
            if attempt:
                log = self._list_again(log.path)
                # Compaction may have removed a transaction that the scan still holds open.
                if any(self._version(path) != version for path, version in transactions.sources.items()):
                    transactions = Transactions()
            if log.is_swapping or not log.bases:
                continue
            index = max(bisect_right(log.bases, offset) - 1, 0)
            if log.bases[index] != offset or log.start_offset > offset:
                transactions = Transactions()  # The scan does not continue where it was.
            check = SegmentCheck(self._files, log, index, transactions.copy())
            path = f"{log.path}/{offset_name(log.bases[index])}{LOG_SUFFIX}"
            version = self._version(path)
            try:
                check.run(self._pace)
            except FileNotFoundError:
                continue
            # The end of a finding grows with the log.
            found = [(finding.offsets.start, finding.reason) for finding in check.findings]
            if not found or found == earlier:
                if check.transactions.first_offsets:
                    check.transactions.sources[path] = version
                else:
                    check.transactions.sources.clear()
                return log, check
            earlier = found
        if log.is_swapping:
            raise OSError(
                errno.EBUSY, "a compaction is unfinished; the broker completes it when it opens the log"
            )
        raise OSError(errno.EBUSY, f"the segment with offset {offset} keeps changing, or cannot be opened")

    def _version(self, path: str) -> object:
        """Return a value that changes when compaction replaces the file. An inode number alone can be reused."""
        try:
            return self._files.identity(path), self._files.size(path)
        except FileNotFoundError:
            return None


def _missing_start(log: LogListing) -> range:
    """Return the offsets before the first segment that the log should have."""
    if log.is_swapping:
        return range(0)
    if not log.bases:
        return range(log.start_offset, log.min_end_offset)
    expected = [log.bases[0], *log.orphans]
    if log.start_at_shutdown is not None:
        expected.append(log.start_at_shutdown)
    return range(max(min(expected), log.start_offset), log.bases[0])
