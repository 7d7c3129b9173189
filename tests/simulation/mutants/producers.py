"""Mutants of the state of idempotent producers."""

from __future__ import annotations

from tests.simulation.mutants.bug import Bug, Edit

BUGS = (
    Bug(
        "knows-one-batch-after-a-restart",
        (),
        "Of the last five batches of a producer only the latest is known after a clean stop.",
        (
            Edit(
                "pykbroker/log/recovery.py",
                "                restore_last_batches(self.pool.files, loaded.segments, state)\n",
                "",
            ),
        ),
    ),
    Bug(
        "follows-only-the-last-batch",
        (),
        "Of several batches in one answer a follower takes in the producer of the last one.",
        (
            Edit(
                "pykbroker/log/log.py",
                ("        for position, header in batches:\n            self.producers.replay("),
                ("        for position, header in batches[-1:]:\n            self.producers.replay("),
            ),
        ),
    ),
    Bug(
        "notes-the-oldest-batch",
        (),
        "A snapshot has the oldest of a producer's batches that are known, not the latest.",
        (Edit("pykbroker/log/producers.py", "last = entry.batches[-1]\n", "last = entry.batches[0]\n"),),
    ),
    Bug(
        "forgets-producers-of-old-records",
        (),
        "A producer is forgotten when its records are old, though it has written them just now.",
        (
            Edit(
                "pykbroker/log/producers.py",
                "now_ms - entry.written_ms >= expiration_ms",
                "now_ms - entry.last_timestamp >= expiration_ms",
            ),
        ),
    ),
    Bug(
        "notes-a-batch-before-it-is-written",
        (),
        "Where the disk refuses a batch, the next try counts as a repetition.",
        (
            Edit(
                "pykbroker/log/log.py",
                (
                    "        segment.append([prefix, *tail], size, last_offset, max_timestamp)\n"
                    "        if has_producer:\n"
                    "            self.producers.update(header, base_offset, records, now_ms)\n"
                ),
                (
                    "        if has_producer:\n"
                    "            self.producers.update(header, base_offset, records, now_ms)\n"
                    "        segment.append([prefix, *tail], size, last_offset, max_timestamp)\n"
                    "        if has_producer:\n"
                ),
            ),
        ),
    ),
)
