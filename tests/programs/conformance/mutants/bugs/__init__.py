"""The mutants, by area of the broker."""

from __future__ import annotations

from tests.programs.conformance.mutants.bugs import (
    admin,
    fetch,
    groups,
    offsets,
    other_brokers,
    produce,
    restarts,
    sample,
    transactions,
    wire_level,
)
from tests.programs.mutants import Bug

BUGS: tuple[Bug, ...] = (
    *produce.BUGS,
    *fetch.BUGS,
    *offsets.BUGS,
    *groups.BUGS,
    *transactions.BUGS,
    *admin.BUGS,
    *restarts.BUGS,
    *wire_level.BUGS,
    *other_brokers.BUGS,
    *sample.BUGS,
)

# These mutants show only in a cluster.
CLUSTER_ONLY = frozenset(
    {
        "fetch-session-omits-the-preferred-replica",
        "unknown-error-from-a-broker-without-the-partition",
        "unreplicated-transactional-commit-is-fatal",
    }
)

# These mutants lose, duplicate or expose records or offsets, so the suite must report them as data loss.
DATA_LOSS = (
    "a-late-batch-opens-a-transaction",
    "a-producer-is-its-connection",
    "new-epoch-takes-any-sequence",
    "one-past-the-end-is-in-range",
    "commit-of-an-old-generation",
    "deleted-group-keeps-its-offsets",
    "aborted-transactions-ahead-are-not-told",
    "the-old-producer-is-not-fenced",
    "an-abort-after-the-commit-succeeds",
    "aborted-offsets-count",
    "records-of-open-transactions-are-read",
    "the-committed-end-is-the-high-watermark",
    "a-fenced-producer-goes-on",
    "a-timeout-fences-nobody",
    "offsets-under-way-pass-for-stable",
    "an-old-coordinator-ends-transactions",
    "a-deleted-group-is-back-after-a-restart",
    "deleted-records-are-back-after-a-restart",
    "producer-ids-begin-anew-at-a-restart",
    "aborted-records-appear-after-a-restart",
    "an-open-transaction-loses-its-partitions-at-a-restart",
    "retention-deletes-compacted-topics",
    "wrapper-with-offset-zero-counts-once",
    "read-committed-returns-unstable-records",
    "commits-after-a-restart-are-ignored",
    "latest-offset-ignores-the-isolation-level",
)
