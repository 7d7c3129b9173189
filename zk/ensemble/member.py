"""One server of an ensemble, from the network to the disk: elects, leads or follows, and serves clients meanwhile.

    member = Member(number, members, replica, ...)
    await member.run(votes=listener, peers=listener)

What is to be done is decided without IO (election.py, leading.py, following.py); here it is done, in the order in which it
was decided. Each try to lead or to follow is a term. It ends with the first trouble; then clients are disconnected, since
nobody knows what the others decide meanwhile, and the next election begins. Nothing of a term outlives it but the replica.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from functools import partial
from itertools import chain
from typing import NamedTuple

import trio

from zk.data import WatchEvent
from zk.database import StartBlocking
from zk.ensemble import effects as wanted
from zk.ensemble.clients import FollowerServer, MemberServer
from zk.ensemble.effects import Effect
from zk.ensemble.election import Election, Sends
from zk.ensemble.following import Following
from zk.ensemble.forwarded import perform
from zk.ensemble.leading import Leading
from zk.ensemble.line import Line
from zk.ensemble.packets import (
    Kind,
    Notification,
    Packet,
    ProtocolError,
    State,
    pack,
    pack_sessions,
    pack_validity,
)
from zk.ensemble.replica import Replica
from zk.ensemble.votes import Address, Connect, Votes
from zk.errors import ConnectionLoss, StorageError
from zk.expiry import monotonic_ms
from zk.jute import JuteError
from zk.server import Limits
from zk.transactions import ErrorTxn, Txn
from zk.transport import Polled

logger = logging.getLogger(__name__)

CONFIG_PATH = "/zookeeper/config"
AHEAD_S = 1.0  # a follower may decide so much earlier than its leader
RETRY_S = 0.1  # between two tries to reach the leader
PAUSE_S = 0.2  # after a term that ended at once
TOLD_AFTER_S, TOLD_AGAIN_S = 5.0, 300.0  # for whom an election waits

# What ends a term, or a connection, without anything being wrong with this server.
EXPECTED = (
    ProtocolError,
    JuteError,
    OSError,
    trio.BrokenResourceError,
    trio.ClosedResourceError,
    trio.TooSlowError,
    ConnectionLoss,
)

Serve = Callable[[MemberServer | None], Awaitable[None]]
"""Serves clients by this server until it is cancelled; None: tells them that nobody serves now."""


class Times(NamedTuple):
    """ZooKeeper's tickTime, and initLimit and syncLimit in seconds. silence_s: after which a server that says nothing counts
    as lost. A disk may hang for longer, and so has `sync_s`.
    """

    tick_s: float
    init_s: float
    sync_s: float
    silence_s: float


class Member:
    """Server `number` of `members`."""

    def __init__(
        self,
        number: int,
        members: Mapping[int, Address],
        replica: Replica,
        *,
        times: Times,
        limits: Limits,
        connect: Connect,
        polled: Callable[[trio.abc.Stream], Polled],
        serve: Serve,
        start_blocking: StartBlocking | None = None,
    ) -> None:
        """polled: has a poller watch the connection of a stream. start_blocking: how to sync; None: as the database does."""
        self.number, self.members, self.replica = number, members, replica
        self._times, self._limits = times, limits
        self._connect, self._polled, self._serve = connect, polled, serve
        self._start_blocking = start_blocking or self._start_in_task
        self._election = Election(number, frozenset(members))
        self._votes = Votes(number, members, connect, self._heard)
        self._news = trio.Event()  # of the election
        self._part: Leading | Following | None = None  # in the present term
        self._server: MemberServer | None = None  # of the present term's clients
        self._to_leader: Line | None = None
        self._has_begun = trio.Event()  # set when a term has begun
        self._is_held = False  # an effect waits for the disk: nothing is decided meanwhile
        self._keeps_durable = False  # what is written belongs to the epoch, and is synced at once
        self._term: trio.Nursery

    async def run(
        self, votes: trio.abc.Listener[trio.abc.Stream], peers: trio.abc.Listener[trio.abc.Stream]
    ) -> None:
        """Until it is cancelled, or the disk fails (`replica.database.failure`). Raises: as `Database.open`."""
        async with trio.open_nursery() as nursery:
            await nursery.start(self._votes.run, votes)
            nursery.start_soon(trio.serve_listeners, self._meet, [peers])
            while self.replica.database.failure is None:
                async with trio.open_nursery() as waiting:
                    waiting.start_soon(self._serve, None)
                    waiting.start_soon(self._tell_who_is_missing)
                    await self._elect()
                    waiting.cancel_scope.cancel()
                began = trio.current_time()
                await self._spend_term()
                if trio.current_time() - began < PAUSE_S:
                    await trio.sleep(PAUSE_S)
                await self._reopen()
            nursery.cancel_scope.cancel()

    async def _reopen(self) -> None:
        """Nobody votes with a history that the disk may not have any more."""
        while self.replica.is_closed:
            try:
                await self.replica.database.run_blocking(self.replica.reopen)
            except OSError as error:
                logger.warning("the znodes cannot be opened now: %s", error)
                await trio.sleep(TOLD_AFTER_S)

    @property
    def leads(self) -> bool:
        return isinstance(self._part, Leading)

    def _name(self, number: int) -> str:
        """For people. A follower has no number until it has said which."""
        known = self.members.get(number)
        return "a follower" if known is None else known.name or f"server {number}"

    # -- elections

    async def _elect(self) -> None:
        election, replica = self._election, self.replica
        now = trio.current_time()
        self._tell(election.look(replica.current_epoch, replica.last_zxid, now, replica.is_new))
        while election.state == State.LOOKING:
            self._news = trio.Event()
            with trio.move_on_at(election.wakes_at or 0.0):
                await self._news.wait()
            self._tell(election.tick(trio.current_time()))

    async def _tell_who_is_missing(self) -> None:
        """Soon, and then seldom. Until cancelled."""
        await trio.sleep(TOLD_AFTER_S)
        while True:
            if missing := self._votes.missing:
                reason = "more than half of the servers have to be there"
                if self._election.newcomers:
                    reason = "some servers here have no data yet, and only all together know that nothing is missing"
                logger.warning("waiting for %s: %s", ", ".join(missing), reason)
            await trio.sleep(TOLD_AGAIN_S)

    def _tell(self, sends: Sends) -> None:
        for to, notification in sends:
            self._votes.tell(to, notification)

    def _heard(self, sender: int, notification: Notification) -> None:
        self._tell(self._election.received(sender, notification, trio.current_time()))
        self._news.set()

    # -- terms

    async def _spend_term(self) -> None:
        leader = self._election.vote.leader
        try:
            await self.replica.database.come_to_rest()
            async with trio.open_nursery() as self._term:
                if leader == self.number:
                    await self._lead()
                else:
                    await self._follow(leader)
                self._term.cancel_scope.cancel()
        except* EXPECTED as group:
            role = "leading" if leader == self.number else f"following {self._name(leader)}"
            logger.warning("%s ends: %s", role, reason_of(group))
        finally:
            self._part = self._server = self._to_leader = None
            self._is_held = self._keeps_durable = False
            self.replica.database.unobserve(self)

    async def _lead(self) -> None:
        replica, times = self.replica, self._times
        leading = self._part = Leading(
            self.number,
            frozenset(self.members),
            replica.accepted_epoch,
            replica.current_epoch,
            replica,
            trio.current_time(),
            init_s=times.init_s,
            sync_s=times.sync_s,
            silence_s=times.silence_s,
            is_new=replica.is_new,
        )
        self._tell_that_it_began()
        self._keep_durable()
        while True:
            await trio.sleep(times.tick_s / 2)
            self._do_all(leading.tick(trio.current_time()))

    def _tell_that_it_began(self) -> None:
        self._has_begun.set()
        self._has_begun = trio.Event()

    async def _meet(self, stream: trio.abc.Stream) -> None:
        """A server has come that takes this one for the leader."""
        with trio.move_on_after(AHEAD_S):
            while self._election.state == State.LOOKING or self._part is None:
                await self._has_begun.wait()
        leading = self._part
        if not isinstance(leading, Leading):
            return

        def take(packet: Packet | bytes) -> None:
            is_over = self._part is not leading or self._term.cancel_scope.cancel_called
            if is_over or learner not in leading.learners:
                raise ProtocolError("nobody leads here any more")
            if not isinstance(packet, Packet):
                raise ProtocolError("a snapshot from a follower")
            self._do(leading.received(learner, packet, trio.current_time()))

        try:
            line = Line(self._polled(stream), take, lambda: self._is_held, self._sync)
        except OSError:  # gone already
            return
        learner = leading.connected(line, trio.current_time())
        try:
            await line.run(self.replica.database.run_blocking)
        except EXPECTED as error:
            logger.warning("the connection of %s ends: %s", self._name(learner.number), reason_of(error))
        finally:
            leading.lost(learner)
            line.end()

    async def _follow(self, leader: int) -> None:
        replica = self.replica
        stream = await self._reach(leader)
        following = self._part = Following(
            self.number,
            replica.accepted_epoch,
            replica.current_epoch,
            replica.last_zxid,
            replica.is_new,
            replica.needs_snapshot,
        )
        line = self._to_leader = Line(
            self._polled(stream),
            lambda packet: self._do(following.received(packet)),
            lambda: self._is_held,
            self._sync,
        )
        try:
            self._tell_that_it_began()
            self._term.start_soon(self._end_silence, line, following)
            self._do(following.begin())
            await line.run(replica.database.run_blocking)
        finally:
            line.end()

    async def _end_silence(self, line: Line, following: Following) -> None:
        silence_s, init_s = self._times.silence_s, self._times.init_s
        while True:
            ends = line.heard_at() + (silence_s if following.is_serving else init_s)
            if trio.current_time() >= ends:
                raise trio.TooSlowError
            await trio.sleep_until(min(ends, trio.current_time() + silence_s))
            # After a pause of this whole process, what has come meanwhile is taken first.
            await trio.lowlevel.checkpoint()

    async def _reach(self, leader: int) -> trio.abc.Stream:
        """It may decide a little later that it leads. Raises: OSError, TooSlowError."""
        address = self.members[leader]
        with trio.fail_after(self._times.init_s):
            for _ in range(4):
                with suppress(OSError):
                    return await self._connect(address.host, address.peers)
                await trio.sleep(RETRY_S)
            return await self._connect(address.host, address.peers)

    # -- the disk

    def _keep_durable(self) -> None:
        """From now on, and hear of it."""
        self._keeps_durable = True
        self.replica.database.observe(self)

    def _sync(self) -> None:
        """Begins a sync of all that is written, unless one is under way."""
        database = self.replica.database
        # A term that is ending may take no task any more. The next one begins with a sync.
        is_wanted = self._keeps_durable and not self._term.cancel_scope.cancel_called
        job = database.begin_sync() if is_wanted else None
        if job is not None:
            self._start_blocking(job.run, partial(database.end_sync, job))

    def _start_in_task(self, work: Callable[[], None], done: Callable[[OSError | None], None]) -> None:
        self._term.start_soon(self.replica.database.do_blocking, work, done)

    # -- what is decided is done

    def _do(self, effects: Iterable[Effect]) -> None:
        """In their order. While one waits for the disk, nobody is listened to."""
        waiting = iter(effects)
        for effect in waiting:
            if isinstance(effect, wanted.WAITS_FOR_THE_DISK):
                self._is_held = True
                self._term.start_soon(self._do_slowly, effect, waiting)
                return
            self._do_now(effect)

    async def _do_slowly(self, first: Effect, others: Iterable[Effect]) -> None:
        for effect in chain((first,), others):
            await self._do_blocking(effect)
        self._is_held = False
        leading = self._part
        for line in (
            [each.link for each in leading.learners] if isinstance(leading, Leading) else [self._to_leader]
        ):
            assert isinstance(line, Line)
            line.go_on()

    async def _do_blocking(self, effect: Effect) -> None:
        run_blocking = self.replica.database.run_blocking
        if isinstance(effect, wanted.Promise):
            await run_blocking(partial(self.replica.promise, effect.epoch))
        elif isinstance(effect, wanted.Adopt):
            await self.replica.database.come_to_rest()
            await run_blocking(partial(self.replica.adopt, effect.epoch))
            self._keep_durable()
        elif isinstance(effect, wanted.Truncate):
            logger.info("what no majority had is forgotten: the log ends at 0x%x", effect.zxid)
            await run_blocking(partial(self.replica.truncate, effect.zxid))
        elif isinstance(effect, wanted.Restore):
            logger.info("the znodes come from the leader, as they are at 0x%x", effect.zxid)
            await run_blocking(partial(self.replica.restore, effect.zxid, effect.snapshot))
        else:
            self._do_now(effect)

    def _do_all(self, effects: Iterable[Effect]) -> None:
        for effect in effects:
            self._do_now(effect)

    def _do_now(self, effect: Effect) -> None:
        """What waits for nothing."""
        database = self.replica.database
        if isinstance(effect, wanted.Send):
            line = self._to_leader if effect.to is None else effect.to.link
            assert isinstance(line, Line)
            line.put(effect.data)
        elif isinstance(effect, wanted.Log):
            if isinstance(self._server, FollowerServer):
                self._server.accept(effect.txn)
            else:
                database.accept(effect.txn)
            # Until it has adopted the epoch nobody observes the database, and `applied` is not called.
            if isinstance(self._part, Following) and not self._part.has_adopted:
                self.replica.note(effect.txn.zxid, database.storage.latest)
        elif isinstance(effect, wanted.Commit):
            database.settle(effect.zxid)
        elif isinstance(effect, wanted.Serve):
            self._begin_epoch(effect.epoch)
        elif isinstance(effect, wanted.Write):
            database.accept(Txn(0, 0, database.tree.zxid + 1, database.now_ms(), ErrorTxn(0)))
        elif isinstance(effect, wanted.Admit):
            self._term.start_soon(database.run_blocking, partial(self.replica.admit, effect.epoch))
        elif isinstance(effect, wanted.Resign):
            logger.warning("%s leads no longer: %s", self._name(self.number), effect.reason)
            self._term.cancel_scope.cancel()
        elif isinstance(effect, wanted.Drop):
            logger.warning("%s is sent away: %s", self._name(effect.learner.number), effect.reason)
            assert isinstance(effect.learner.link, Line)
            effect.learner.link.end()
        elif isinstance(effect, wanted.Touch):
            for session_id, _ in effect.sessions:
                database.sessions.touch(session_id, monotonic_ms())
        else:
            self._do_for_clients(effect)

    def _do_for_clients(self, effect: Effect) -> None:
        database, server = self.replica.database, self._server
        if isinstance(effect, wanted.Ask) and server is not None:
            perform(database, effect.request, effect.who, server.owners, effect.learner)
        elif isinstance(effect, wanted.Revalidate) and server is not None:
            is_valid = database.sessions.touch(effect.session_id, monotonic_ms())
            if is_valid:
                server.owners[effect.session_id] = effect.learner
            answer = Packet(Kind.REVALIDATE, -1, pack_validity(effect.session_id, is_valid))
            self._do_now(wanted.Send(pack(answer), effect.learner))
        elif isinstance(effect, wanted.Pong):
            sessions = server.active_sessions() if isinstance(server, FollowerServer) else []
            self._do_now(wanted.Send(pack(Packet(Kind.PING, effect.zxid, pack_sessions(sessions)))))
            # It forgets those that are over; the leader ends the others.
            database.sessions.expired(monotonic_ms(), 1_000)
        elif isinstance(server, FollowerServer) and isinstance(effect, wanted.Validated):
            server.validated(effect.session_id, effect.is_valid)
        elif isinstance(server, FollowerServer) and isinstance(effect, wanted.SyncDone):
            server.sync_done()

    def _begin_epoch(self, epoch: int) -> None:
        database = self.replica.database
        self._election.serves(epoch)
        leads = isinstance(self._part, Leading)
        # Then the passwords of its sessions were others (MemberServer.password).
        was_alone = database.tree.zxid >> 32 == 0
        if database.tree.zxid < epoch << 32:
            database.begin_epoch(epoch)
            database.settle(epoch << 32)
        node = database.tree.nodes[CONFIG_PATH]  # each server says itself what it was started with
        database.tree.nodes[CONFIG_PATH] = node._replace(data=self._configuration())
        if leads:
            server = MemberServer(database, self.number, self._limits)
        else:
            assert self._to_leader is not None
            line = self._to_leader
            server = FollowerServer(
                database, self.number, self._limits, lambda packet: line.put(pack(packet))
            )
        self._server = server
        self._term.start_soon(self._run_database, leads)
        self._term.start_soon(self._serve, server)
        logger.info("%s %s in epoch %d", self._name(self.number), "leads" if leads else "follows", epoch)
        if leads:
            with suppress(StorageError):  # a full disk: they are ended when there is room
                database.end_left_behind(all_of_them=was_alone)

    def _configuration(self) -> bytes:
        """(QuorumMaj.toString)"""
        lines = [
            f"server.{number}={each.host}:{each.peers}:{each.votes}:participant"
            for number, each in sorted(self.members.items())
        ]
        return "\n".join([*lines, "version=0"]).encode()

    async def _run_database(self, leads: bool) -> None:
        await self.replica.database.run(expires=leads)
        self._term.cancel_scope.cancel()  # the disk failed

    # -- what the database tells

    def applied(self, txn: Txn, events: tuple[WatchEvent, ...]) -> None:
        raw = self.replica.database.storage.latest
        self.replica.note(txn.zxid, raw)
        if isinstance(self._part, Leading):
            self._do_all(self._part.logged(txn.zxid, raw))

    def synced(self) -> None:
        if self._part is not None:
            self._do_all(self._part.synced(self.replica.database.durable_zxid))
            self._sync()  # what came meanwhile

    def database_closed(self) -> None:
        self._term.cancel_scope.cancel()


def reason_of(group: BaseException) -> str:
    """The first error in what a nursery gathered."""
    while isinstance(group, BaseExceptionGroup):
        group = group.exceptions[0]
    return (
        "no answer came in time"
        if isinstance(group, trio.TooSlowError)
        else str(group) or type(group).__name__
    )
