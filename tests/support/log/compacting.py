"""Runs a log compaction pass synchronously, with the same steps as the server."""

from __future__ import annotations

from collections.abc import Callable

from pykbroker.log.compaction.compaction_pass import CompactionJob, remove_pass_files, sync_swaps
from pykbroker.log.compaction.planning import plan_for_log, prepare_pass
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
    task = prepare_pass(log, due, budget=budget, now_ms=now_ms, unique=b"pass")
    job = CompactionJob(log.files, task, pace)
    try:
        job.build_offset_map()
        while (cleaned := job.write_next()) is not None:
            replaced = log.replace_segments(cleaned, log.token)
            assert replaced is not None
            for path in replaced:
                log.files.unlink(path)
    except BaseException:
        remove_pass_files(log.files, task)
        raise
    sync_swaps(log.files, task)
    log.cleaned_upto = job.end_offset
    return job
