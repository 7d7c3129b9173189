"""Runs a log compaction pass synchronously, with the same steps as the server."""

from __future__ import annotations

from collections.abc import Callable

from pykbroker.log.compaction.compaction_pass import CompactionJob, plan_for_log
from pykbroker.log.log import Log


def compact(
    log: Log,
    now_ms: int,
    budget: int = 1 << 20,
    pace: Callable[[int], None] = lambda count: None,
    stable_offset: int | None = None,
) -> CompactionJob | None:
    """Run one pass and return its job, or return None if the log is not due."""
    upto = log.log_end_offset if stable_offset is None else stable_offset
    due = plan_for_log(log, upto, log.settings, now_ms)
    if not due.is_due:
        return None
    log.flush()
    job = CompactionJob(log, due, log.settings, budget, now_ms, pace)
    job.build_offset_map()
    while (new := job.write_next()) is not None:
        replaced = job.swap_in(log, new)
        assert replaced is not None
        for path in replaced:
            log.pool.files.unlink(path)
    job.finish()
    log.cleaned_upto = job.end_offset
    return job
