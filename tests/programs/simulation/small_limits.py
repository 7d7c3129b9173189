"""Lower the broker's internal size limits, so that a short run takes the paths that are meant for large loads.

Each of these constants only selects between equivalent paths, or splits work into steps, so every invariant still
applies. FoundationDB's simulation varies its "knobs" in the same way.
"""

from __future__ import annotations

import gc
from collections.abc import Collection, Iterator
from contextlib import ExitStack, contextmanager
from importlib import import_module
from unittest.mock import patch

import trio

from pykbroker.api import context
from pykbroker.base.machine.time_slice import TimeSlice

# The value of each constant, and the modules in `pykbroker` that define or import it.
LIMITS: dict[str, tuple[int, tuple[str, ...]]] = {
    "LARGE_BATCH_BYTES": (400, ("log.log", "log.directories.move_copy", "server.replication.fetcher")),
    "SMALL_BATCH_BYTES": (100, ("api.producing.appender",)),
    "SLOW_RECORD_COUNT": (2, ("log.batches.validate",)),
    "MAX_INLINE_BYTES": (300, ("log.segments.timestamp_search", "server.replication.fetcher")),
    "HEADERS_PER_STEP": (2, ("log.segments.timestamp_search",)),
    "HEADER_SCAN_BYTES": (200, ("log.segments.segment",)),
    "MAX_CACHED_POSITIONS": (1, ("log.segments.segment",)),
    "CHECKPOINT_SNAPSHOT_BYTES": (300, ("log.log", "log.directories.recovery_job")),
    "SCAN_CHUNK_BYTES": (
        150,
        (
            "log.segments.batch_scan",
            "log.recovery.segment_reader",
            "log.recovery.failed_markers",
            "log.verification.segment_check",
        ),
    ),
    "FEW_PRODUCERS": (0, ("log.state.producers",)),
    "MAX_SEGMENTS_PER_FLUSH": (2, ("log.flushing.flush_state",)),
    "CLOSE_BATCH_SIZE": (1, ("log.directories.log_closing",)),
    "CHUNK_BYTES": (500, ("log.directories.move_copy", "log.segments.quarantine")),
    "PACE_BYTES": (200, ("log.compaction.compaction_pass", "log.retention.timestamp_check")),
    "WRITE_BUFFER_BYTES": (200, ("log.compaction.segment_writer",)),
    "MAX_MERGED_SEGMENTS": (2, ("log.compaction.decisions",)),
    "DELETE_BATCH_SIZE": (
        1,
        (
            "log.log",
            "log.retention.decisions",
            "server.upkeep.retention",
            "server.partitions.replica_manager",
        ),
    ),
    "MAX_PRODUCER_EPOCH": (3, ("core.transactions.fencing", "core.transactions.machine")),
    "MAX_INLINE_MARKERS": (1, ("server.coordinators.markers",)),
    "MARKERS_PER_YIELD": (1, ("server.coordinators.markers",)),
    "CHECKS_PER_YIELD": (1, ("server.coordinators.markers",)),
    "MAX_PARTITIONS_PER_REQUEST": (1, ("server.coordinators.markers",)),
    "COMMANDS_PER_TURN": (1, ("server.coordinators.shard",)),
    "TIMERS_PER_TURN": (1, ("server.coordinators.shard",)),
    "RECORDS_PER_TURN": (1, ("server.coordinators.shard",)),
    "REPLIES_PER_TURN": (1, ("server.coordinators.shard",)),
    "READ_BYTES": (300, ("server.coordinators.shard_replay",)),
    "RECORDS_PER_YIELD": (1, ("server.coordinators.shard_replay",)),
    "UNPARK_BATCH_SIZE": (1, ("server.partitions.waiters",)),
    "MAX_RUNNING_FETCHES": (1, ("server.partitions.waiters",)),
    "UPDATE_BATCH_SIZE": (1, ("server.partitions.partition_settings",)),
    "MAX_REPLICAS_PER_REQUEST": (1, ("server.controller.channel_manager",)),
    "DECISION_BATCH_SIZE": (1, ("server.controller.partition_state_machine",)),
    "PREPARED_PER_STEP": (1, ("api.fetching.preparation",)),
    "PARTITIONS_PER_STEP": (1, ("api.fetching.reading",)),
    "MAX_OPENED_AT_ONCE": (1, ("server.partitions.replica_manager",)),
    "MANY_PARTITIONS": (4, ("core.replication.fetch_timing",)),
    "PARTITIONS_PER_BATCH": (2, ("server.controller.batches",)),
}
# These steps yield only at the end of a time slice, and virtual time does not pass during a computation.
TIME_SLICED_STEPS = ("PREPARED_PER_STEP", "PARTITIONS_PER_STEP")


class ExpiredTimeSlice(TimeSlice):
    """A time slice that lets other tasks run before every step."""

    async def yield_if_due(self) -> None:
        await trio.lowlevel.checkpoint()


@contextmanager
def small_limits(names: Collection[str]) -> Iterator[None]:
    """Lower the named limits within the block."""
    # A module that is first imported within the block would keep a lowered value.
    targets = [(import_module(f"pykbroker.{module}"), name) for name in names for module in LIMITS[name][1]]
    with ExitStack() as stack:
        for module, name in targets:
            stack.enter_context(patch.object(module, name, LIMITS[name][0]))
        if any(name in TIME_SLICED_STEPS for name in names):
            stack.enter_context(patch.object(context, "TimeSlice", ExpiredTimeSlice))
        if "LARGE_BATCH_BYTES" in names and gc.isenabled():
            # A `BatchFile` deletes its file when it is collected, and the time of a collection depends on earlier runs.
            gc.disable()
            stack.callback(gc.enable)
        yield
