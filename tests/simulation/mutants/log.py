"""Mutants of the log: recovery, truncation, retention, compaction and auxiliary files."""

from __future__ import annotations

from tests.simulation.mutants.bug import Bug, Edit

BUGS = (
    Bug(
        "remembers-batches-that-are-cut",
        (),
        "A follower that cuts its log goes on knowing the sequences of what was there.",
        (Edit("pykbroker/log/segmented_log.py", "        self.producers = loaded.producers\n", ""),),
    ),
    Bug(
        "keeps-an-epoch-without-records",
        (),
        "An epoch that began where the log is cut stays.",
        (
            Edit(
                "pykbroker/log/epochs.py",
                "while self.starts and self.starts[-1] >= end_offset:",
                "while self.starts and self.starts[-1] > end_offset:",
            ),
        ),
    ),
    Bug(
        "looks-for-aborted-in-one-segment",
        (),
        "A reader is told of aborted transactions only where their markers stand in the segment that it reads.",
        (
            Edit(
                "pykbroker/log/log.py",
                "for segment in self.segments[max(bisect_right(self._bases, offset) - 1, 0) :]:",
                "for segment in self.segments[max(bisect_right(self._bases, offset) - 1, 0) :][:1]:",
            ),
        ),
    ),
    Bug(
        "recovers-without-aborted-transactions",
        (),
        "After a crash the log does not know which transactions were aborted in what it has scanned.",
        (
            Edit(
                "pykbroker/log/recovery.py",
                (
                    "                if state.aborted:\n"
                    "                    segment.aborted.append(state.aborted)\n"
                    "                    state.aborted.clear()\n"
                ),
                "                state.aborted.clear()\n",
            ),
        ),
    ),
    Bug(
        "deletes-what-is-not-committed",
        (),
        "Retention takes segments above the high watermark.",
        (
            Edit(
                "pykbroker/log/retention.py",
                "deletable = sum(end <= high_watermark for end in ends)",
                "deletable = len(ends)",
            ),
        ),
    ),
    Bug(
        "takes-for-flushed-what-came-meanwhile",
        (),
        "When a flush has ended, all that the log has by then counts as flushed.",
        (
            Edit(
                "pykbroker/log/flush.py",
                "self.recovery_point = max(self.recovery_point, job.end_offset)",
                "self.recovery_point = self.log_end_offset",
            ),
        ),
    ),
    Bug(
        "compacts-for-the-sake-of-aborted-records",
        (),
        "Compaction deletes the last value of a key for a later one whose transaction was aborted.",
        (
            Edit(
                "pykbroker/log/compaction_pass.py",
                "if header.is_control or self._transactions.aborted_transaction_of(header):",
                "if header.is_control:",
            ),
        ),
    ),
    Bug(
        "reads-a-file-behind-an-abort",
        (),
        "A marker that stands in the log is refused where a file cannot be opened, and is written again at its offset.",
        (Edit("pykbroker/log/index.py", "self._added += entries", "self._listed().extend(entries)"),),
    ),
    Bug(
        "forgets-what-a-failed-flush-has-written",
        (),
        "The file of aborted transactions is synced only by the flush that has written it, although that one has failed.",
        (
            Edit(
                "pykbroker/log/flush.py",
                "                job.aborted.append(segment.aborted)\n",
                "                segment.aborted.unsynced = False\n",
            ),
        ),
    ),
)
