"""The warning that a broker's event loop has had almost no idle time for a minute.

Requests are timed only during the last interval before the warning, so a broker that has idle time pays nothing.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping
from functools import partial

import trio

from pykbroker.api.dispatch import Dispatcher
from pykbroker.api.quotas.request_costs import RequestCost
from pykbroker.base.machine.clock import Clock
from pykbroker.base.program_log import get_logger

logger = get_logger(__name__)

INTERVAL_S = 10
INTERVALS_PER_MINUTE = 6
SATURATED_BELOW = 0.1  # The idle fraction. docs/deploy/alerts.yml has the same.
RECOVERED_ABOVE = 0.2
MAX_NAMED_TYPES = 3
MIN_NAMED_SHARE = 0.05
ADVICE = {
    "Produce": "raise the producers' linger.ms",
    "Fetch": "raise the consumers' fetch.min.bytes and fetch.max.wait.ms",
    "OffsetCommit": "commit offsets less often",
}


async def warn_when_saturated(
    dispatcher: Dispatcher, clock: Clock, idle_fraction: Callable[[], float]
) -> None:
    """Log the beginning and the end of each saturation. `idle_fraction` covers the time since its last call."""
    while True:
        await wait_until_steady(INTERVALS_PER_MINUTE - 1, lambda: idle_fraction() < SATURATED_BELOW)
        costs: defaultdict[str, RequestCost] = defaultdict(partial(RequestCost, clock))
        began = trio.current_time()
        dispatcher.costs = costs
        await trio.sleep(INTERVAL_S)
        dispatcher.costs = None
        if idle_fraction() < SATURATED_BELOW:
            logger.warning(
                "The broker is saturated, so all clients wait: its event loop was idle for less than %d%% of the last"
                " minute. %s",
                100 * SATURATED_BELOW,
                describe_load(costs, trio.current_time() - began),
            )
            await wait_until_steady(INTERVALS_PER_MINUTE, lambda: idle_fraction() > RECOVERED_ABOVE)
            logger.info("The broker is no longer saturated")


async def wait_until_steady(intervals: int, holds: Callable[[], bool]) -> None:
    """Wait until a condition has held after each of so many consecutive intervals."""
    count = 0
    while count < intervals:
        await trio.sleep(INTERVAL_S)
        count = count + 1 if holds() else 0


def describe_load(costs: Mapping[str, RequestCost], seconds: float) -> str:
    """Return the request types that took most of the time, and what helps."""
    shares = []
    advice = []
    for name in sorted(costs, key=lambda name: costs[name].ns, reverse=True)[:MAX_NAMED_TYPES]:
        share = costs[name].ns / 1e9 / seconds
        if share < MIN_NAMED_SHARE:
            break
        shares.append(f"{name} took {share:.0%} ({costs[name].count / seconds:,.0f} requests/s)")
        if name in ADVICE:
            advice.append(ADVICE[name])
    load = ", ".join(shares) or f"No request type took {MIN_NAMED_SHARE:.0%} of the time"
    advice += ["make sure that the broker gets a whole core", "or add brokers"]
    return f"{load}. To reduce the wait, {', '.join(advice)}."
