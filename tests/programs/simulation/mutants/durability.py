"""Mutants that drop a sync, and so show only after a power cut at the worst moment or in the durability checks."""

from __future__ import annotations

from tests.programs.mutants import Bug, Edit

BUGS = (
    Bug(
        "flush-skips-segment",
        (),
        "A flush does not sync the segments.",
        (
            Edit(
                "pykbroker/log/flushing/flush_state.py",
                "            job.pin(segment.handle)\n            segment.aborted",
                "            segment.aborted",
            ),
        ),
    ),
    Bug(
        "journal-skips-replay",
        (),
        "A startup deletes the journal without writing its entries.",
        (Edit("pykbroker/log/journal/log_replay.py", "file.pwritev([data], len(data), position)", "pass"),),
    ),
    Bug(
        "journal-skips-sync",
        (),
        "A round of the journal is not synced.",
        (Edit("pykbroker/log/journal/ring.py", "self.file.fsync()", "pass"),),
    ),
    Bug(
        "journal-reuses-live-space",
        (),
        "A checkpoint frees the journal's space without flushing the logs.",
        (Edit("pykbroker/log/journal/ring.py", "if link.synced_position < position]", "if False]"),),
    ),
    Bug(
        "journal-revives-truncated-records",
        (),
        "A truncation does not limit the replay.",
        (
            Edit(
                "pykbroker/log/log.py",
                "link.limit_to(link.segment.position_of(offset))",
                "link.is_open = False",
            ),
        ),
    ),
    Bug(
        "flush-skips-directory",
        (),
        "A flush does not sync the log's directory.",
        (Edit("pykbroker/log/flushing/flush.py", "self._files.sync_directory(directory)", "pass"),),
    ),
    Bug(
        "flush-skips-topic-id",
        (),
        "No flush syncs partition.metadata.",
        (
            Edit(
                "pykbroker/log/flushing/flush_state.py",
                "if job.end_offset and not self.is_id_durable:",
                "if False:",
            ),
        ),
    ),
    Bug(
        "truncation-keeps-recovery-point",
        (),
        "After a truncation, the checkpointed recovery point still covers the offsets of the removed records.",
        (
            Edit(
                "pykbroker/log/directories/broker_logs.py",
                "self.cap_checkpoints((log.topic, log.partition), log.log_end_offset)",
                "pass",
            ),
        ),
    ),
    Bug(
        "truncation-leaves-bytes",
        (),
        "A truncation leaves the removed records in the segment's file.",
        (
            Edit(
                "pykbroker/log/segments/segment.py",
                "        self.handle.open().truncate(batch.position)\n",
                "",
            ),
        ),
    ),
    Bug(
        "checkpoint-not-synced",
        (),
        "A checkpoint is renamed into place without a sync.",
        (Edit("pykbroker/log/directories/offset_checkpoints.py", "            file.fsync()\n", ""),),
    ),
    Bug(
        "run-file-not-synced",
        (),
        "A broker registers before its run is durable.",
        (
            Edit(
                "pykbroker/log/directories/log_incarnation.py",
                "data.encode())",
                "data.encode(), durable=False)",
            ),
        ),
    ),
    Bug(
        "metadata-snapshot-not-synced",
        (),
        "The metadata store renames a snapshot without a sync.",
        (
            Edit(
                "zk/storage.py",
                "as file:\n                file.fsync()\n            self._files.rename(path",
                "as file:\n                pass\n            self._files.rename(path",
            ),
        ),
    ),
    Bug(
        "voter-epoch-not-synced",
        (),
        "A voter does not sync the directory after it has replaced an epoch file.",
        (
            Edit(
                "zk/ensemble/replica.py",
                "self._path(name))\n        self._files.sync_directory(self._directory)\n",
                "self._path(name))\n",
            ),
        ),
    ),
)
