"""Scale the journal down, so that a short run with few records creates, laps, fills and deletes it."""

from __future__ import annotations

import random
from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch

from pykbroker.log.journal import ring
from pykbroker.log.journal.rounds import BLOCK_BYTES
from pykbroker.server.partitions import journal_writer


@contextmanager
def small_journal(seed: int) -> Iterator[None]:
    rng = random.Random(f"{seed} journal")
    size = rng.choice((4, 16, 64)) * BLOCK_BYTES
    limits = {
        "MIN_SMALL_FLUSHES": rng.choice((1, 1, 1, 8)),
        "MAX_TAIL_BYTES": rng.choice((300, 10_000, 10_000)),
        "MAX_ROUND_BYTES": rng.choice((1, 100_000, 100_000)),
        "CHECKPOINT_INTERVAL_S": rng.choice((2.0, 60.0)),
        "MIN_ROUNDS_PER_INTERVAL": 2,
        "RETRY_S": 1.0,
    }
    with patch.object(ring, "MAX_JOURNAL_BYTES", size), patch.multiple(journal_writer, **limits):
        yield
