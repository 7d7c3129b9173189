"""The warning of a saturated broker, and its measurements."""

from itertools import count

import pytest
import trio

from pykbroker.assembly.saturation import INTERVAL_S, warn_when_saturated
from pykbroker.base.processes import process_stats
from tests.support.clocks import CountingClock
from tests.support.handlers.dispatch_server import Server, closing, metadata_frame, produce_frame


async def warnings_for(tmp_path, caplog, idle_fractions):
    """Return the warnings after intervals with 80 Produce requests and one Metadata request, which take 0.1 s each."""
    server = Server(tmp_path)
    clock = CountingClock()
    clock.work_ns = count(step=10**8).__next__
    with closing(server):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(warn_when_saturated, server.dispatcher, clock, iter(idle_fractions).__next__)
            await trio.sleep(1)
            for _ in idle_fractions:
                for frame in [produce_frame()] * 80 + [metadata_frame("t")]:
                    assert isinstance(server.send(frame), bytes)
                await trio.sleep(INTERVAL_S)
            nursery.cancel_scope.cancel()
    assert server.dispatcher.costs is None
    return caplog.messages


async def test_warning_names_the_request_types_and_what_helps(autojump_clock, tmp_path, caplog):
    assert await warnings_for(tmp_path, caplog, [0.05] * 6) == [
        "The broker is saturated, so all clients wait: its event loop was idle for less than 10% of the last minute."
        " Produce took 80% (8 requests/s). To reduce the wait, raise the producers' linger.ms, make sure that the"
        " broker gets a whole core, or add brokers."
    ]


@pytest.mark.parametrize(
    ("idle_fractions", "expected"),
    [([0, 0, 0, 0, 0, 0.5] * 2, 0), ([0] * 6 + [0.5] + [0] * 12, 1), ([0] * 6 + [0.5] * 6 + [0] * 6, 2)],
    ids=["bursts", "a short pause", "a minute of rest"],
)
async def test_each_saturation_is_logged_once(autojump_clock, tmp_path, caplog, idle_fractions, expected):
    assert len(await warnings_for(tmp_path, caplog, idle_fractions)) == expected


def test_waiting_for_a_cpu_is_not_idle_time(tmp_path, monkeypatch):
    stats = tmp_path / "schedstat"
    monkeypatch.setattr(process_stats, "SCHEDULER_STATS", stats)
    monkeypatch.setattr(process_stats.time, "thread_time", lambda: 0)
    clock = CountingClock()
    meter = process_stats.IdleMeter(clock)
    clock.time_ms += 4000
    stats.write_text("0 3000000000 17\n")
    assert meter.idle_fraction() == 0.25
