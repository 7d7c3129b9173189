"""Runs a compaction pass in a worker thread."""

from __future__ import annotations

from pykbroker.base.machine.files import Files
from pykbroker.base.machine.threads import Threads
from pykbroker.log.compaction.compaction_pass import CompactionJob, PassSummary
from pykbroker.server.upkeep.cleaner.running_pass import RunningPass
from pykbroker.server.upkeep.cleaner.throttle import throttle


async def run_in_thread(running: RunningPass, files: Files, threads: Threads) -> PassSummary:
    def pause(seconds: float) -> None:
        threads.pause(seconds)
        running.check_aborted()

    def pace(count: int) -> None:
        threads.share_gil()
        throttle(count, running.bytes_per_second, pause)

    job = CompactionJob(files, running.task, pace)
    await threads.run(job.build_offset_map)
    while (cleaned := await threads.run(job.write_next)) is not None:
        running.swap_in(cleaned)
    return await threads.run(job.finish)
