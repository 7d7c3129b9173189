"""Mutants of the state of idempotent producers."""

from __future__ import annotations

from tests.programs.mutants import Bug, Edit

BUGS = (
    Bug(
        "acknowledges-whole-pipeline",
        (),
        "When a connection's oldest Produce request is committed, the later ones are acknowledged too.",
        (
            Edit(
                "pykbroker/api/producing/produce_pipeline.py",
                "            response = operation.response_if_settled()\n",
                "            operation.appender.pending.clear()\n            response = operation.response_if_settled()\n",
            ),
        ),
    ),
    Bug(
        "restores-only-last-batch",
        (),
        "After a clean shutdown, only the latest of a producer's last five batches is known.",
        (
            Edit(
                "pykbroker/log/state/snapshots.py",
                "        restore_last_batches(self._files, segments, state)\n",
                "",
            ),
        ),
    ),
    Bug(
        "follower-tracks-only-last-batch",
        (),
        "A follower updates the producer state only for the last batch of a fetch response.",
        (
            Edit(
                "pykbroker/log/log.py",
                ("        for position, header in batches:\n            self.producers.replay("),
                ("        for position, header in batches[-1:]:\n            self.producers.replay("),
            ),
        ),
    ),
    Bug(
        "snapshots-oldest-batch",
        (),
        "A snapshot stores a producer's oldest known batch instead of the latest.",
        (
            Edit(
                "pykbroker/log/state/producers.py", "last = entry.batches[-1]\n", "last = entry.batches[0]\n"
            ),
        ),
    ),
    Bug(
        "expires-producer-by-timestamp",
        (),
        "A producer expires because its records have old timestamps, although it has just written them.",
        (
            Edit(
                "pykbroker/log/state/producers.py",
                "now_ms - entry.written_ms >= expiration_ms",
                "now_ms - entry.last_timestamp >= expiration_ms",
            ),
        ),
    ),
    Bug(
        "tracks-batch-before-write",
        (),
        "After a failed write, the retry counts as a duplicate.",
        (
            Edit(
                "pykbroker/log/log.py",
                (
                    "        segment.append([prefix, *tail], size, last_offset, max_timestamp)\n\n"
                    "        # The batch is stored, so the state may change now (invariant 6).\n"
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
