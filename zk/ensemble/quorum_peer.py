"""One server of an ensemble: it elects a leader, leads or follows for one term, and starts over (QuorumPeer).

    peer = QuorumPeer(config, replica, io)
    await peer.run(election_port, quorum_port)

A server whose disk has rejected a write stays out of elections until a write succeeds. It could otherwise win every election
and never establish an epoch, although the other servers are a healthy majority.

Links that work in only one direction are the same threat. A follower therefore waits only briefly for the first response of
its leader, and then avoids that candidate (election.py). The delay may also come from a slow disk or network, so each such
failure doubles the wait. Followers and leaders cut a longer wait short when a quorum could elect another leader.
"""

from __future__ import annotations

import logging
import math
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

import trio

from zk.ensemble.config import EnsembleConfig
from zk.ensemble.election import Election, Outbox
from zk.ensemble.election_links import ElectionLinks
from zk.ensemble.identity import PeerIdentity, PeerVerifier
from zk.ensemble.packets import Notification, PeerState
from zk.ensemble.peer_log import RateLimitedLog, describe
from zk.ensemble.replica import Replica
from zk.ensemble.status import ServerStatus, describe_followers
from zk.ensemble.term import PeerIo, Term

logger = logging.getLogger(__name__)

EARLY_FOLLOWER_S = 1.0  # A follower may finish its election this much earlier than its leader.
MIN_TERM_S = 0.2  # The pause after a term that failed at once.
FIRST_WAITING_LOG_S = 5.0
NEXT_WAITING_LOG_S = 60.0
RESPONSE_TIMEOUT_S = 2.0  # The shortest wait for a leader's epoch, unless `Timeouts.silence_s` is shorter.
RESPONSE_POLL_S = 0.1
AVOID_S = 1.5  # A failed candidate is avoided for this much longer than it took to fail.
DISK_PROBE_S = 1.0
# A disk can pass the probe and still be too full for a snapshot. Each such failure doubles the pause, up to this limit.
MAX_DISK_BACKOFF_S = 16.0


@asynccontextmanager
async def announcing_shutdown(announce_shutdown: Callable[[], None]) -> AsyncIterator[None]:
    """Notify the peers before a cancellation reaches the block, which must contain all tasks that own connections."""
    block = trio.CancelScope(shield=True)

    async def announce() -> None:
        try:
            await trio.sleep_forever()
        finally:
            block.cancel()
            announce_shutdown()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(announce)
        with block:
            yield
        nursery.cancel_scope.cancel()


class QuorumPeer:
    """A server that takes part in an ensemble.

    Args:
        identity: Returns what this server says about itself to its peers (identity.py). It must be None in an ensemble
            that Apache ZooKeeper can join.
    """

    def __init__(
        self,
        config: EnsembleConfig,
        replica: Replica,
        io: PeerIo,
        identity: Callable[[], PeerIdentity] | None = None,
    ) -> None:
        self.config = config
        self.replica = replica
        self._io = io
        self._verifier = PeerVerifier(identity, self._restart_as_provisional)
        self._election = Election(config.server_id, frozenset(config.servers))
        self._links = ElectionLinks(config, io.connect, self._verifier, self._receive_notification)
        self._log = RateLimitedLog(logger)
        self._election_changed = trio.Event()
        self._term: Term | None = None  # The current term, once it has started.
        self._term_started = trio.Event()
        self._term_scope = trio.CancelScope()
        self._disk_backoff_s = DISK_PROBE_S
        self._min_response_s = self._response_s = min(RESPONSE_TIMEOUT_S, config.timeouts.silence_s)

    @property
    def is_leader(self) -> bool:
        return self._term is not None and self._term.leader is not None

    def status(self) -> ServerStatus:
        """Return this server's view of the ensemble. Any thread may call this."""
        term = self._term
        replica = self.replica
        log = replica.current_epoch, replica.last_zxid, replica.database.committed_zxid
        if term is None or not term.is_serving:
            return ServerStatus("unattached", None, *log, {})
        if (leader := term.leader) is None:
            return ServerStatus("follower", term.leader_id, *log, {})
        return ServerStatus("leader", term.leader_id, *log, describe_followers(leader))

    def announce_shutdown(self) -> None:
        """Tell the peers that the connections will be closed on purpose."""
        if self._term is not None:
            self._term.announce_shutdown()

    async def run(
        self,
        election_port: trio.abc.Listener[trio.abc.Stream],
        quorum_port: trio.abc.Listener[trio.abc.Stream],
        must_stop: Callable[[], bool] = lambda: False,
    ) -> None:
        """Run until cancelled, until a flush fails (`replica.database.failure`), or until `must_stop` before an election.

        Raises:
            StoreOpenError: The database could not be reopened after a truncation or a snapshot.
        """
        async with trio.open_nursery() as nursery:
            await nursery.start(self._links.run, election_port)
            nursery.start_soon(trio.serve_listeners, self._accept_follower, [quorum_port])
            # An earlier peer may have left the replica closed.
            write_error = OSError("an earlier write has failed") if self.replica.is_closed else None
            while self.replica.database.failure is None:
                async with trio.open_nursery() as without_leader:
                    without_leader.start_soon(self._io.serve, None)
                    if write_error is not None:
                        await self._wait_until_writable(write_error)
                    if must_stop():
                        nursery.cancel_scope.cancel()
                        return
                    without_leader.start_soon(self._log_waiting)
                    await self._elect()
                    without_leader.cancel_scope.cancel()
                write_error = await self._run_term()
            nursery.cancel_scope.cancel()

    async def _wait_until_writable(self, error: OSError) -> None:
        directory = self.replica.database.storage.directory
        self._log.error(
            "Leaving the quorum until %s can be written again: %s; the other servers continue if they are a majority",
            directory,
            describe(error),
        )
        await trio.sleep(self._disk_backoff_s)
        self._disk_backoff_s = min(2 * self._disk_backoff_s, MAX_DISK_BACKOFF_S)
        while True:
            try:
                await self.replica.database.run_blocking(self.replica.check_writable)
            except OSError:
                await trio.sleep(DISK_PROBE_S)
            else:
                logger.info("Rejoining the quorum: %s can be written again", directory)
                return

    # -- elections

    def _restart_as_provisional(self) -> None:
        """Take back everything that this server has claimed as a full member."""
        self.replica.mark_outdated()
        self._term_scope.cancel()
        if self._election.state == PeerState.LOOKING:
            self._start_election()

    def _start_election(self) -> None:
        election = self._election
        replica = self.replica
        now = trio.current_time()
        self._send(election.start(replica.current_epoch, replica.last_zxid, now, replica.is_provisional))
        self._election_changed.set()

    async def _elect(self) -> None:
        election = self._election
        self._start_election()
        while election.state == PeerState.LOOKING:
            self._election_changed = trio.Event()
            with trio.move_on_at(election.next_tick_at or 0.0):
                await self._election_changed.wait()
            self._send(election.tick(trio.current_time()))

    async def _log_waiting(self) -> None:
        await trio.sleep(FIRST_WAITING_LOG_S)
        while True:
            if unreachable := self._links.describe_unreachable():
                requirement = "a majority of the voters must be up"
                if provisional := self._election.known_provisional():
                    names = ", ".join(map(self.config.name_of, provisional))
                    requirement = (
                        f"voters that are new or have lost data ({names}) count only when all voters are up"
                    )
                logger.warning("No quorum leader: waiting for %s; %s", ", ".join(unreachable), requirement)
            await trio.sleep(NEXT_WAITING_LOG_S)

    def _send(self, outbox: Outbox) -> None:
        for server_id, notification in outbox:
            self._links.send(server_id, notification)

    def _receive_notification(self, sender: int, notification: Notification) -> None:
        self._send(self._election.receive(sender, notification, trio.current_time()))
        self._election_changed.set()

    # -- terms

    async def _run_term(self) -> OSError | None:
        """Lead or follow as the election decided, and return the disk error that ended the term, if one did."""
        election = self._election
        started_at = trio.current_time()
        leader_id = election.vote.leader
        term = Term(
            leader_id,
            self.config,
            self.replica,
            self._io,
            self._verifier,
            self._log,
            election.epoch_established,
        )

        def on_started() -> None:
            self._term = term
            self._term_started.set()

        try:
            async with trio.open_nursery() as nursery:
                self._term_scope = nursery.cancel_scope
                nursery.start_soon(self._abandon_without_contact, term, leader_id, nursery.cancel_scope)
                await term.run(on_started)
                nursery.cancel_scope.cancel()
        finally:
            if self._term is not None:
                self._term = None
                self._term_started = trio.Event()
            election.withdraw()
            self._links.discard_notifications()
        duration_s = trio.current_time() - started_at
        if term.has_served:
            self._response_s = self._min_response_s
        has_failed = not (term.has_served or term.write_error or self.replica.needs_snapshot)
        if term.lacked_quorum if leader_id == self.config.server_id else has_failed:
            # This outlasts the attempt of another server that has just begun to follow the same candidate.
            election.avoid(leader_id, trio.current_time() + min(duration_s, self._min_response_s) + AVOID_S)
        if duration_s > MAX_DISK_BACKOFF_S:
            self._disk_backoff_s = DISK_PROBE_S
        elif duration_s < MIN_TERM_S:
            await trio.sleep(MIN_TERM_S)
        return term.write_error

    async def _abandon_without_contact(self, term: Term, leader_id: int, scope: trio.CancelScope) -> None:
        """Cancel a term whose leader and followers do not find each other in time."""
        is_leader = leader_id == self.config.server_id
        deadline = math.inf if is_leader else trio.current_time() + self._response_s
        await trio.sleep(self._min_response_s)
        while not term.has_served:
            if not term.is_in_contact and (
                trio.current_time() >= deadline or self._election.has_alternative()
            ):
                self._record_failed_contact(leader_id)
                scope.cancel()
            await trio.sleep(RESPONSE_POLL_S)

    def _record_failed_contact(self, leader_id: int) -> None:
        if leader_id == self.config.server_id:
            self._log.warning(
                "Resigning as quorum leader: the other voters did not connect; check that they can reach %s",
                self._quorum_address(leader_id),
            )
        else:
            self._log.warning(
                "Looking for another quorum leader: %s won the election, but does not respond at %s",
                self.config.name_of(leader_id),
                self._quorum_address(leader_id),
            )
            self._response_s = min(2 * self._response_s, self.config.timeouts.init_s)

    def _quorum_address(self, server_id: int) -> str:
        address = self.config.servers[server_id]
        return f"{address.host}:{address.quorum_port}"

    async def _accept_follower(self, stream: trio.abc.Stream) -> None:
        with trio.move_on_after(EARLY_FOLLOWER_S):
            await self._term_started.wait()
        # A shutdown may have closed the stream since the wakeup.
        await trio.lowlevel.checkpoint_if_cancelled()
        if self._term is None:
            return
        term_scope = self._term_scope
        try:
            await self._term.serve_follower(stream)
        except Exception:
            # The error may have interrupted a change of the leader's state, so the term must not continue.
            logger.exception("Resigning as quorum leader after an internal error on a follower's connection")
            term_scope.cancel()
