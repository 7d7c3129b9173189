"""The distribution of checks among workers that share a broker which the suite cannot restart."""

from __future__ import annotations

from xdist.scheduler.worksteal import MIN_PENDING, WorkStealingScheduling

from pykbroker_conformance.frame.check_results import kind_of


class HostileLastScheduling(WorkStealingScheduling):
    """Hold back the hostile checks, which may crash the broker, until each worker is at its last other checks.

    Sorting is not enough, because work stealing gives the end of the list to one worker at once.
    """

    _held_back: list[int] | None = None

    def check_schedule(self) -> None:
        if self._held_back is None and self.collection:
            is_hostile = [kind_of(check) == "hostile" for check in self.collection]
            self._held_back = [index for index in self.pending if is_hostile[index]]
            self.pending[:] = [index for index in self.pending if not is_hostile[index]]
        if self._held_back and not self._has_work_to_distribute():
            self.pending.extend(self._held_back)
            self._held_back = []
        super().check_schedule()

    def _has_work_to_distribute(self) -> bool:
        """Return whether an idle worker can still get checks. Otherwise the base class would shut it down."""
        queues = [queue for node, queue in self.node2pending.items() if not node.shutting_down]
        can_steal = any(len(queue) > MIN_PENDING for queue in queues)
        return can_steal or len(self.pending) > MIN_PENDING * len(queues)
