"""One operator history: three nodes on virtual time, and the steps of a plan."""

from __future__ import annotations

import random
from typing import NamedTuple

import trio

from pykbroker.testing.simulated.world import MemoryWorld
from tests.programs.simulation.operators.plans import Plan
from tests.programs.simulation.operators.steps import MIN_ISR, Operator
from tests.programs.simulation.run_context import TOPIC
from tests.programs.simulation.runs import FAILED, logging_to, reason
from tests.programs.simulation.timeline import Timeline
from tests.programs.simulation.wakeup_check import checking_wakeups
from tests.programs.simulation.watchdog import run_with_watchdog
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from tests.support.world.voters import VotingCluster

SETTINGS = UNLIMITED_RETENTION | {
    "offsets.topic.num.partitions": "1",
    "replica.lag.time.max.ms": "10000",
    "log.retention.check.interval.ms": "5000",
}
MAX_HISTORY_S = 3600


class Outcome(NamedTuple):
    plan: Plan
    acknowledged: int
    failure: str | None

    def __str__(self) -> str:
        if self.failure is not None:
            return f"seed {self.plan.seed} {FAILED}: {self.failure}"
        return f"seed {self.plan.seed}: {self.acknowledged} acknowledged"


def outcome(plan: Plan, timeline: Timeline | None = None) -> Outcome:
    """Run the plan, and record its events in `timeline` if there is one."""
    rng = random.Random(plan.seed)
    world = MemoryWorld(plan.seed, lambda _start, _end: rng.uniform(0.0001, 0.005))
    with logging_to(timeline):
        try:
            acknowledged = run_with_watchdog(world, _run, world, plan, timeline or Timeline())
            return Outcome(plan, acknowledged, None)
        except Exception as error:
            return Outcome(plan, 0, reason(error))


async def _run(world: MemoryWorld, plan: Plan, timeline: Timeline) -> int:
    settings = SETTINGS | ({"log.flush.interval.messages": "1"} if plan.flushes else {})
    if plan.place == "server.properties":
        settings[MIN_ISR] = str(plan.min_isr)
    kind = VotingCluster if plan.uses_quorum else Cluster
    async with kind.running(world, **settings) as cluster, trio.open_nursery() as nursery:
        cluster.restart_on_failure = True
        operator = Operator(cluster, nursery, plan, lambda text: timeline.add(trio.current_time(), text))
        operator.ledger.has_old_timestamps = any(each.action == "expire_records" for each in plan.steps)
        with trio.fail_after(MAX_HISTORY_S), checking_wakeups(cluster):
            await cluster.create_topic(TOPIC, 2, plan.replicas, {"retention.ms": "86400000"})
            await cluster.request_controller("FindCoordinator", 3, key="g")
            await trio.sleep(0.2)
            await operator.set_min_isr(plan.place, plan.min_isr)
            await operator.start_all()
            await operator.check()
            for step in plan.steps:
                await operator.perform(step)
            await operator.start_all()
            await operator.check()
        nursery.cancel_scope.cancel()
    return operator.ledger.acknowledged
