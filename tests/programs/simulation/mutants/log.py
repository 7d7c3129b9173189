"""Mutants of the log: recovery, truncation, retention, compaction and auxiliary files."""

from __future__ import annotations

from tests.programs.mutants import Bug, Edit

BUGS = (
    Bug(
        "keeps-truncated-producer-state",
        (),
        "A follower keeps the sequence numbers of the batches that it has truncated.",
        (
            Edit(
                "pykbroker/log/log.py",
                "self.producers = self._truncation_replay.finish(end_offset, self.segments)",
                "pass",
            ),
        ),
    ),
    Bug(
        "keeps-truncated-epoch",
        (),
        "A leader epoch that starts at the truncation offset stays in the cache.",
        (
            Edit(
                "pykbroker/log/state/epochs.py",
                "while self.starts and self.starts[-1] >= end_offset:",
                "while self.starts and self.starts[-1] > end_offset:",
            ),
        ),
    ),
    Bug(
        "lists-aborts-of-one-segment",
        (),
        "A fetch lists only the aborted transactions whose markers are in the segment that it reads.",
        (
            Edit(
                "pykbroker/log/log.py",
                "for segment in self.segments.from_offset(offset):",
                "for segment in self.segments.from_offset(offset)[:1]:",
            ),
        ),
    ),
    Bug(
        "recovers-without-aborted-transactions",
        (),
        "Recovery does not rebuild the transaction index of the segments that it scans.",
        (
            Edit(
                "pykbroker/log/recovery/log_recovery.py",
                "if state.aborted:\n            segment.aborted.append(state.aborted)\n",
                "if state.aborted:\n",
            ),
        ),
    ),
    Bug(
        "truncates-at-flushed-damage",
        (),
        "Recovery truncates at a damaged batch below the recovery point.",
        (
            Edit(
                "pykbroker/log/recovery/segment_reader.py",
                "(damage := self._flushed_damage()) is None",
                "(damage := None) is None",
            ),
        ),
    ),
    Bug(
        "acknowledges-volatile-deletion",
        (),
        "DeleteRecords responds before the log start offset is durable.",
        (
            Edit(
                "pykbroker/server/partitions/checkpointer.py",
                "while _is_pending(partition, offset):",
                "while False:",
            ),
        ),
    ),
    Bug(
        "deletes-above-high-watermark",
        (),
        "Retention deletes segments above the high watermark.",
        (
            Edit(
                "pykbroker/log/retention/decisions.py",
                "deletable = sum(end <= high_watermark for end in ends)",
                "deletable = len(ends)",
            ),
        ),
    ),
    Bug(
        "recovery-point-passes-flush",
        (),
        "Records that were appended during a flush count as flushed.",
        (
            Edit(
                "pykbroker/log/log.py",
                "self.flush_state.complete(job)",
                "job.end_offset = self.log_end_offset; self.flush_state.complete(job)",
            ),
        ),
    ),
    Bug(
        "compacts-by-aborted-record",
        (),
        "Compaction removes the last committed value of a key because of a later, aborted one.",
        (
            Edit(
                "pykbroker/log/compaction/compaction_pass.py",
                "return header.is_control or self._transactions.aborted_transaction_of(header) is not None",
                "return header.is_control",
            ),
        ),
    ),
    Bug(
        "compacts-replaced-log",
        (),
        "A compaction pass continues after its log has moved away and back, and swaps its segment into the new log.",
        (
            Edit("pykbroker/log/log.py", "        self.token.expire()\n        self.files.revoke()\n", ""),
            Edit("pykbroker/server/upkeep/log_cleaner.py", " and not is_moving", ""),
        ),
    ),
    Bug(
        "fails-after-appending-abort",
        (),
        "An abort marker is rejected after its append if the index cannot be opened, and is written again at its offset.",
        (
            Edit(
                "pykbroker/log/segments/index.py", "self._added += entries", "self._listed().extend(entries)"
            ),
        ),
    ),
    Bug(
        "failed-flush-forgets-transaction-index",
        (),
        "After a failed flush, no later flush syncs the transaction index.",
        (
            Edit(
                "pykbroker/log/flushing/flush_state.py",
                "                job.aborted.append(segment.aborted)\n",
                "                segment.aborted.unsynced = False\n",
            ),
        ),
    ),
)
