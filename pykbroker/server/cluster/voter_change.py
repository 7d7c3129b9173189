"""A change of the voters without a stop: which list a voter runs, and when it switches to another.

A new list forms a quorum only when all of its voters run it (zk/ensemble/change_rules.py). A voter that switched as soon as
its settings changed would leave the previous quorum for nothing, and a rolling restart or a typo would stop the cluster. So
the change is *pending*, and the voter keeps serving in its previous list until all voters of the new one are ready. Each
then restarts its `QuorumPeer`, but not its process.

Each voter has a *target*, which is the list in its settings unless the record binds it to another. It polls the other voters
of its target with `qrum`, and is *ready* if all of them respond and have the same target, and the change is safe. A new
voter runs its target from the start, but polls too, so that a wrong address in its settings also changes nothing.

    stable  --the settings change-->  pending  --all are ready-->  switching  --the record is logged-->  bound
                                         ^                             |                                  |
                                         +-- a pause <-- no record ----+          stable <-- admitted ----+

Safety depends only on `choose`, and not on when a voter switches or goes back. Everything else keeps the quorum available.

Example: 1,2,3 becomes 1,2,4. Node 4 and node 1 have the new list, and report that node 2 has not. Node 2 reads it, polls,
and is ready. Within a second the others see that, and are ready too. All three now poll five times a second, so the nodes 1
and 2 switch at almost the same time, and the metadata pauses for little more than one election.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

import trio

from pykbroker.base.program_log import get_logger
from pykbroker.config.kraft_quorum import VOTERS, QuorumPlan, Voter
from pykbroker.server.cluster.quorum_status import ChangeStatus, QuorumStatus, request_status
from pykbroker.server.cluster.voter_membership import ids_of, member_of, recorded_voters
from zk.ensemble.change_rules import MAY_CHOOSE, RECOVER, TAKE_BACK, find_unsafe_change, required_voters
from zk.ensemble.node_ids import (
    NO_CHANGE,
    NO_DATA,
    NO_RECORD,
    NOT_RUNNING,
    NodeIds,
    format_ids,
    is_addresses_only,
)
from zk.ensemble.peer_log import RateLimitedLog

if TYPE_CHECKING:
    from zk.client_session import Connect
    from zk.ensemble.replica import Replica

logger = get_logger(__name__)

POLL_S = 1.0
# The interval for `FAST_PERIOD_S` after a voter has become ready. A poll can cost a TLS handshake.
FAST_POLL_S = 0.2
FAST_PERIOD_S = 3.0
TIMEOUT_S = 2.0  # for a poll, and for reading the settings
WARN_AFTER_S = 10.0
# The time for the new list to log its record, and the pause after a failure. Large metadata needs the later attempts.
ATTEMPTS_S = (8.0, 32.0), (16.0, 128.0), (32.0, 512.0)


class VoterChange:
    """Chooses the list that a voter runs. Call its methods on the voter's event loop.

    Attributes:
        voters: The list that the voter runs. Its owner assigns the result of `choose`.
        status: The result of the last poll. Any thread may read it.
    """

    def __init__(
        self, node_id: int, plan: QuorumPlan, replica: Replica, cluster_id: Callable[[], str | None]
    ) -> None:
        self._node_id = node_id
        self._replica = replica
        self._cluster_id = cluster_id
        self._read_voters = plan.read_voters
        self._in_settings = plan.voters  # The last list that was read, even if it was ignored.
        self._configured = plan.voters
        # Two logs, so that a line at level INFO does not suppress the same line as a warning.
        self._log_info = RateLimitedLog(logger).info
        self._log_warning = RateLimitedLog(logger).warning
        self._switching_from: NodeIds | None = None  # None outside an attempt to switch.
        self._attempt_started_at = -math.inf
        self._failed_attempts = 0
        self._pending_since = math.inf
        self._fast_until = -math.inf
        self.voters: tuple[Voter, ...] = NOT_RUNNING
        self.voters = self.choose()
        self.status = self._new_status()._replace(obstacle="its first poll is outstanding")

    def choose(self) -> tuple[Voter, ...]:
        """Return the list to run in the next term. A list keeps the addresses with which the voter began to run it."""
        if self._replica.is_closed:  # Its files may have another record than its tree.
            return self.voters
        admitted = member_of(self._replica)
        recorded = recorded_voters(self._replica, self._configured)
        required = required_voters(self._node_id, admitted, ids_of(recorded), ids_of(self.voters))
        if required is not MAY_CHOOSE:
            chosen = recorded if required == ids_of(recorded) else self.voters
        elif self._is_pending() and admitted != self._switching_from:
            chosen = recorded
        elif admitted != NO_DATA and recorded == NO_RECORD:
            # Without a record, the voter could not go back. So only a restart changes its list.
            chosen = self._configured if self.voters == NOT_RUNNING else self.voters
        else:
            chosen = self._configured
        return self.voters if ids_of(chosen) == ids_of(self.voters) else chosen

    def must_switch(self) -> bool:
        return self.choose() != self.voters

    def hosts(self) -> list[str]:
        return [each.host for each in dict.fromkeys((*self.voters, *self._configured))]

    def _is_pending(self) -> bool:
        """Return whether the settings have a new list, and the voter can still keep its previous one."""
        admitted = member_of(self._replica)
        recorded = ids_of(recorded_voters(self._replica, self._configured))
        return admitted != NO_DATA and admitted == recorded and admitted != ids_of(self._configured)

    def _target(self) -> tuple[Voter, ...]:
        return self._configured if self._is_pending() else self.voters

    def _new_status(self) -> ChangeStatus:
        """Return what the voter knows without a poll."""
        admitted = member_of(self._replica)
        target = ids_of(self._target())
        is_changing = admitted not in (NO_DATA, target) and not is_addresses_only(target)
        return ChangeStatus(
            node_id=self._node_id,
            member_of=admitted,
            target=target,
            previous=admitted if is_changing else NO_CHANGE,
            is_bound=is_changing and not self._is_pending(),
            cluster_id=self._cluster_id(),
        )

    async def wait_for_switch(self, connect: Connect, has_leader: Callable[[], bool]) -> None:
        """Follow the settings and poll the other voters, until this voter must run another list."""
        if is_addresses_only(ids_of(self._configured)):
            await trio.sleep_forever()
        while not self.must_switch():
            is_fast = self._switching_from is not None or trio.current_time() < self._fast_until
            await trio.sleep(FAST_POLL_S if is_fast else POLL_S)
            await self._read_settings()
            if self._switching_from is not None:
                self._check_attempt()
            elif not self.must_switch():
                await self._poll(connect, has_leader())

    async def _read_settings(self) -> None:
        voters = self._in_settings
        if self._read_voters is not None:
            with trio.move_on_after(TIMEOUT_S):
                voters = await self._read_voters()
        if voters == self._in_settings:
            return
        self._in_settings = voters

        names = format_ids(ids_of(voters))
        if self._node_id not in ids_of(voters):
            logger.info(
                "The edited %s (%s) lacks this node, which votes until the others have switched. Then stop it, or restart"
                " it as a broker",
                VOTERS,
                names,
            )
        elif len(voters) == 1:
            text = "Ignoring the edited %s (%s): a voter continues alone only after `pykbroker recover`"
            logger.warning(text, VOTERS, names)
        else:
            has_only_moved = ids_of(voters) == ids_of(self.voters) and voters != self.voters
            remark = "; their new addresses take effect when this node restarts" if has_only_moved else ""
            logger.info("Read the edited %s: %s%s", VOTERS, names, remark)
            self._configured = voters
            self._switching_from = None
            self._failed_attempts = 0

    # -- attempts

    def _attempt_limits(self, attempt: int) -> tuple[float, float]:
        return ATTEMPTS_S[min(attempt, len(ATTEMPTS_S) - 1)]

    def _start_attempt(self, status: ChangeStatus) -> None:
        names = format_ids(status.previous), format_ids(status.target)
        logger.info("Switching from the voters %s to %s: all of them are ready", *names)
        self._switching_from = status.member_of
        self._attempt_started_at = trio.current_time()
        self.status = status._replace(obstacle="the new voters are forming a quorum")

    def _check_attempt(self) -> None:
        """End the attempt once the record binds this voter, or if the record does not come in time."""
        attempt_s, pause_s = self._attempt_limits(self._failed_attempts)
        if not self._is_pending():
            self._switching_from = None
            self._failed_attempts = 0
            self._fast_until = trio.current_time() + FAST_PERIOD_S
        elif trio.current_time() >= self._attempt_started_at + attempt_s:
            self._switching_from = None
            self._failed_attempts += 1
            obstacle = (
                f"the new voters formed no quorum within {attempt_s:g} s, and retry within {pause_s:g} s"
            )
            logger.warning("Returning to the voters %s: %s", format_ids(self.status.previous), obstacle)
            self.status = self._new_status()._replace(waiting_for=(self._node_id,), obstacle=obstacle)

    def _is_pausing(self, has_leader: bool) -> bool:
        """Return whether the previous list should serve for a while. If it has no leader, a long pause helps no one."""
        if not self._failed_attempts or not self._is_pending():
            return False
        attempt_s, pause_s = self._attempt_limits(self._failed_attempts - 1)
        paused_s = trio.current_time() - (self._attempt_started_at + attempt_s)
        return paused_s < (pause_s if has_leader else attempt_s)

    # -- polls

    async def _poll(self, connect: Connect, has_leader: bool) -> None:
        """Update the status, and begin to switch if all voters are ready."""
        if self._is_pausing(has_leader):
            return
        status = self._new_status()
        is_stable = not status.is_pending and (has_leader or not self._replica.is_provisional)
        if is_stable:
            self._publish(status._replace(is_ready=True))
            return

        others = [each for each in self._target() if each.id != self._node_id]
        responses: dict[Voter, QuorumStatus | str] = {}

        async def request(voter: Voter) -> None:
            with trio.move_on_after(TIMEOUT_S):
                responses[voter] = await request_status(connect, voter)

        async with trio.open_nursery() as nursery:
            for voter in others:
                responses[voter] = f"no response within {TIMEOUT_S:g} s"
                nursery.start_soon(request, voter)

        if status != self._new_status():  # This voter was admitted meanwhile, or has logged a record.
            return
        own_history = self._replica.current_epoch, self._replica.last_zxid
        status = evaluate_poll(status, own_history, responses)
        if status.is_ready and not status.waiting_for and self._is_pending():
            self._start_attempt(status)
        else:
            self._publish(status)

    def _publish(self, status: ChangeStatus) -> None:
        now = trio.current_time()
        before = self.status
        self.status = status
        if not status.is_pending:
            self._pending_since = math.inf
            self._fast_until = -math.inf
            if before.is_pending and status.member_of == status.target:
                logger.info("No change of the voters is pending: they are %s", format_ids(status.target))
            return

        was_ready = before.is_ready and before.target == status.target
        if status.is_ready and not was_ready:
            self._fast_until = now + FAST_PERIOD_S
        self._pending_since = min(self._pending_since, now)
        log = self._log_info if now < self._pending_since + WARN_AFTER_S else self._log_warning
        log("%s", status.describe())


def evaluate_poll(
    own: ChangeStatus, own_history: tuple[int, int], responses: Mapping[Voter, QuorumStatus | str]
) -> ChangeStatus:
    """Add to a voter's status whether it is ready, and what the change waits for.

    Args:
        own_history: The voter's current epoch and last zxid.
        responses: The status of each other voter of the target, or why it has sent none.
    """
    obstacles: dict[int | None, str] = {}
    peers: list[ChangeStatus] = []
    histories = {own.node_id: own_history}
    for voter, response in responses.items():
        if isinstance(response, str):
            obstacles[voter.id] = f"node {voter.id} does not respond at {voter} ({response})"
        elif (peer := response.change) is None:
            obstacles[voter.id] = f"node {voter.id} runs alone"
        elif peer.node_id != voter.id:
            obstacles[voter.id] = f"the address of node {voter.id}, {voter}, leads to node {peer.node_id}"
        elif own.cluster_id and peer.cluster_id and peer.cluster_id != own.cluster_id:
            obstacles[voter.id] = (
                f"node {voter.id} has the cluster ID {peer.cluster_id}, but node {own.node_id} has {own.cluster_id}"
            )
        else:
            peers.append(peer)
            histories[peer.node_id] = response.epoch, response.last_zxid
            if peer.target != own.target:
                verb = "must first complete the recorded change to" if peer.is_bound else "has"
                obstacles[voter.id] = f"node {voter.id} {verb} the voters {format_ids(peer.target)}"

    # A new voter learns from the others that it is part of a change, and not of a new cluster.
    earlier_lists = [each.member_of for each in (own, *peers) if each.member_of not in (NO_DATA, own.target)]
    own = own._replace(previous=earlier_lists[0] if earlier_lists else NO_CHANGE)
    if obstacles:
        return own._replace(waiting_for=tuple(obstacles), obstacle="; ".join(obstacles.values()))

    if reason := find_unsafe_change(own.target, {each.node_id: each.member_of for each in (own, *peers)}):
        advice = TAKE_BACK
        if any(each.is_bound for each in (own, *peers)):
            latest = max(histories, key=histories.__getitem__)
            advice = (
                f"{RECOVER}. Of these voters, node {latest} has the latest, in epoch {histories[latest][0]}"
            )
        return own._replace(obstacle=f"{reason}. {advice}")

    unready = [each for each in peers if not each.is_ready]
    reasons = "; ".join(f"node {each.node_id} is not ready ({each.obstacle})" for each in unready)
    return own._replace(
        is_ready=True,
        waiting_for=tuple(each.node_id for each in unready),
        obstacle=reasons or "the new voters are forming a quorum",
    )
