"""Delay the flush jobs of one broker of a simulated cluster."""

import trio

from pykbroker.server.partitions.log_flusher import LogFlusher


def slow_down_flushes(monkeypatch, broker_id, seconds=8):
    run_flush = LogFlusher._run_in_task

    async def flush_slowly(self, flush, job):
        if flush.partition.broker_id == broker_id:
            await trio.sleep(seconds)
        await run_flush(self, flush, job)

    monkeypatch.setattr(LogFlusher, "_run_in_task", flush_slowly)
