"""Mutants of the fetch path."""

from __future__ import annotations

from tests.programs.mutants import Bug, Edit

DELAYED = "pykbroker/api/fetching/delayed.py"
READING = "pykbroker/api/fetching/reading.py"
SESSIONS = "pykbroker/core/fetch_sessions.py"
WAITERS = "pykbroker/server/partitions/waiters.py"

BUGS = (
    Bug(
        "large-batch-from-the-first-partition-only",
        apis=("Fetch",),
        symptom="A consumer is stuck at a batch larger than max_bytes, unless it is in the first requested partition.",
        similar_issue="redpanda-data/redpanda#1532",
        blind=True,
        edits=(Edit(READING, "limit, self.byte_count)", "limit, len(self.responses))"),),
    ),
    Bug(
        "only-the-first-partition-wakes",
        apis=("Fetch",),
        symptom="A waiting fetch wakes up only for records in its first partition.",
        similar_issue="KAFKA-14334",
        blind=True,
        edits=(
            Edit(
                WAITERS,
                "for partition in partitions:\n            partition.waiters.fetches[isolation][self]",
                "for partition in sorted(partitions, key=str)[:1]:\n            partition.waiters.fetches[isolation][self]",
            ),
            Edit(
                WAITERS,
                "if self._state is not CLOSED:",
                "if self._state is not CLOSED and not self._partitions:",
            ),
        ),
    ),
    Bug(
        "min-bytes-must-be-exceeded",
        apis=("Fetch",),
        symptom="A fetch keeps waiting although exactly min_bytes are available.",
        blind=True,
        edits=(Edit(WAITERS, "if self._missing_bytes <= 0", "if self._missing_bytes < 0"),),
    ),
    Bug(
        "incremental-fetch-never-waits",
        apis=("Fetch",),
        symptom="Incremental fetches return immediately, so idle consumers poll in a tight loop.",
        similar_issue="redpanda-data/redpanda#1115",
        blind=True,
        edits=(
            Edit(
                DELAYED,
                "if must_respond(fetch, fetch_pass)",
                "if fetch.plan.session or must_respond(fetch, fetch_pass)",
            ),
        ),
    ),
    Bug(
        "one-partition-forgotten-of-each-topic",
        apis=("Fetch",),
        symptom="When a fetch session drops several partitions of a topic, only one of them is removed.",
        blind=True,
        edits=(
            Edit(SESSIONS, "for index in forgotten.partitions:", "for index in forgotten.partitions[:1]:"),
        ),
    ),
    Bug(
        "new-log-start-is-omitted",
        apis=("Fetch", "DeleteRecords"),
        symptom="After DeleteRecords, an incremental fetch omits the new log start offset.",
        blind=True,
        edits=(
            Edit(
                SESSIONS,
                "\n            or self.sent_log_start_offset != response.log_start_offset\n",
                "\n",
            ),
        ),
    ),
    Bug(
        "truncation-in-the-same-epoch-is-not-seen",
        apis=("Fetch",),
        symptom="A fetch past the end of its epoch gets OFFSET_OUT_OF_RANGE instead of the diverging epoch.",
        blind=True,
        edits=(
            Edit(
                "pykbroker/log/state/epochs.py",
                "return leader_end.epoch < last_fetched_epoch or leader_end.end_offset < offset",
                "return leader_end.epoch < last_fetched_epoch",
            ),
        ),
    ),
    Bug(
        "one-past-the-end-is-in-range",
        apis=("Fetch",),
        symptom="A consumer one offset past the log end waits instead of being reset, and misses a record.",
        blind=True,
        edits=(
            Edit(
                "pykbroker/log/log.py",
                "if offset < self.log_start_offset or offset > log_end:",
                "if offset < self.log_start_offset or offset > log_end + 1:",
            ),
        ),
    ),
    Bug(
        "leader-endpoint-tag-lost-in-v16",
        apis=("Fetch",),
        symptom="A client with a stale leader epoch receives the leader's ID but not its endpoint.",
        blind=True,
        edits=(
            Edit(
                "pykbroker/api/fetching/responses.py",
                ">= FIRST_WITH_CURRENT_LEADER and has_error:",
                "> FIRST_WITH_CURRENT_LEADER and has_error:",
            ),
        ),
    ),
)
