"""One attempt of a server to lead or to follow: the I/O around the ZAB state machines (leader.py, follower.py).

The state machines do no I/O, so that they can be tested exhaustively. Each packet or tick makes them return a list of
*effects*, such as "write this epoch to the disk" and "send this acknowledgement". A `Term` feeds them, and performs their
effects. Its difficulty is that the disk is slow and the order matters: a peer must never learn of something that a power
cut can take back.

An election starts a term, which then passes through these phases:

    phase            begins with               transactions are                 clients are
    connecting       `run`                     none                             rejected
    synchronizing    the first packet          logged, and flushed together     rejected
    flushing         the effect AdoptEpoch     flushed as they are logged       rejected
    serving          the effect Serve          the same                         served
    ended            the first failure         none                             disconnected

In any phase, the term is also *paused* while one of the DURABLE_EFFECTS waits for the disk in a worker thread.

Invariants:

1. The effects of a packet are performed in order. The rest of the list waits for a durable effect, and no packet of any
   link is processed meanwhile, because the state machine already acts as if all of the list had happened.
2. A state machine learns that a transaction is durable only from `synced`. So no acknowledgement precedes its flush. One
   flush runs at a time, and covers everything that was logged before it began.
3. Committed metadata is never discarded without a copy. If the leader's history lacks some, the tree is quarantined first.
4. The first failure ends the term: an error of the disk, the loss of the leader, or a leader's resignation. All clients
   and peers are then disconnected, because this server cannot know what the others decide in the meantime. The loss of
   one follower only closes its link.
5. Only the replica outlives a term. The next one begins with a flush and new state machines, so nothing needs to be undone.

Example: server 3 returns after a crash, and follows server 1, which leads epoch 5. Its log ends with a proposal of epoch
4 that was never committed. LEADER_INFO returns the effects AcceptEpoch and Send, so the term pauses, writes the epoch,
sends ACK_EPOCH and resumes. TRUNC removes the proposal, in another pause and without a quarantine. The missing
transactions are logged as they arrive. NEW_LEADER returns AdoptEpoch, which flushes them all before the acknowledgement
leaves. After UP_TO_DATE the server serves clients, until server 1 is silent for too long. Then `run` returns, and the
next election begins.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial
from itertools import chain
from typing import NamedTuple

import trio

from zk.data import WatchEvent
from zk.database import StartBlocking
from zk.ensemble import effects, packets
from zk.ensemble.config import Connect, EnsembleConfig
from zk.ensemble.effects import Effect
from zk.ensemble.follower import Follower
from zk.ensemble.forwarded import process_forwarded
from zk.ensemble.identity import IdentityMismatch, PeerVerifier
from zk.ensemble.leader import Leader
from zk.ensemble.learner import LearnerHandler
from zk.ensemble.packets import Packet, PacketType, ProtocolError, pack
from zk.ensemble.peer_link import PeerClosed, PeerLink, PeerShutdown
from zk.ensemble.peer_log import RateLimitedLog, describe
from zk.ensemble.replica import Replica
from zk.ensemble.servers import FollowerServer, LeaderServer, QuorumServer
from zk.ensemble.voter_set import VoterKey, recording_operation
from zk.errors import ConnectionLoss, StorageError
from zk.expiry import monotonic_ms
from zk.jute import JuteError
from zk.transactions import ErrorTxn, Txn
from zk.transport import PolledTransport

logger = logging.getLogger(__name__)

CONFIG_PATH = "/zookeeper/config"
CONNECT_ATTEMPTS = 5
CONNECT_RETRY_S = 0.1
RECORD_COMMIT_S = 1.0

# The errors that end a term or a connection without indicating a bug.
EXPECTED_ERRORS = (
    ProtocolError,
    JuteError,
    OSError,
    trio.BrokenResourceError,
    trio.ClosedResourceError,
    trio.TooSlowError,
    ConnectionLoss,
)


class PeerIo(NamedTuple):
    """The I/O that the owner of a server provides.

    Attributes:
        connect: Opens a connection to a peer.
        polled: Hands the connection of a stream over to a poller.
        serve: Serves clients with the given server until cancelled. With None it rejects them.
        start_blocking: Runs a flush in a thread. None uses the database's threads.
    """

    connect: Connect
    polled: Callable[[trio.abc.Stream], PolledTransport]
    serve: Callable[[QuorumServer | None], Awaitable[None]]
    start_blocking: StartBlocking | None = None


class Term:
    """One term under the leader `leader_id`, which may be this server.

    Args:
        on_serving: Called with the epoch when this server starts to serve clients.

    Attributes:
        leader: The leader's state machine, while this server leads.
        write_error: The disk error that ended the term, if one did.
        lacked_quorum: This server was the leader, and too few followers were connected when the term ended.
    """

    def __init__(
        self,
        leader_id: int,
        config: EnsembleConfig,
        replica: Replica,
        io: PeerIo,
        verifier: PeerVerifier,
        log: RateLimitedLog,
        on_serving: Callable[[int], None],
    ) -> None:
        self.leader: Leader | None = None
        self.write_error: OSError | None = None
        self.lacked_quorum = False
        self._leader_id = leader_id
        self._config = config
        self._replica = replica
        self._io = io
        self._verifier = verifier
        self._log = log
        self._on_serving = on_serving
        self._identities: dict[int, str | None] = {}  # Those of this leader's followers, by server ID.
        self._follower: Follower | None = None
        self._server: QuorumServer | None = None
        self._leader_link: PeerLink | None = None
        self._is_paused = False  # An effect waits for the disk, so no packet is processed.
        self._is_flushing = False  # Every transaction now belongs to the epoch, and is flushed at once.
        self._nursery: trio.Nursery

    @property
    def leader_id(self) -> int:
        return self._leader_id

    @property
    def is_serving(self) -> bool:
        """Whether the epoch is established, and this server has not left it."""
        return self._server is not None and not self._nursery.cancel_scope.cancel_called

    async def run(self, on_started: Callable[[], None]) -> None:
        """Run until the term ends. Call `on_started` once this server accepts followers or has reached its leader."""
        is_leader = self._leader_id == self._config.server_id
        try:
            await self._replica.database.wait_flushed()
            async with trio.open_nursery() as self._nursery:
                await (self._lead(on_started) if is_leader else self._follow(on_started))
                self._nursery.cancel_scope.cancel()
        except* StorageError as group:
            self.write_error = self.write_error or _first_error(group)
        except* IdentityMismatch:
            pass  # The verifier has logged it.
        except* PeerShutdown:
            logger.info("Stopped following %s: it is shutting down", self._config.name_of(self._leader_id))
        except* EXPECTED_ERRORS as group:
            role = "leading the quorum" if is_leader else f"following {self._config.name_of(self._leader_id)}"
            self._log.warning("Stopped %s: %s", role, describe(group))
        finally:
            self.lacked_quorum = self.leader is not None and not self.leader.is_quorum_connected
            for link in self._links():
                link.close()
            self.leader = None
            self._follower = None
            self._is_flushing = False
            self._replica.database.unobserve(self)

    @property
    def has_served(self) -> bool:
        return self._server is not None

    @property
    def is_in_contact(self) -> bool:
        """Whether this server's leader has responded with its epoch, or a quorum is connected to this leader."""
        if self.leader is not None:
            return self.leader.is_quorum_connected
        return self._follower is not None and self._follower.epoch > 0

    def announce_shutdown(self) -> None:
        for link in self._links():
            link.announce_shutdown()

    def _links(self) -> list[PeerLink]:
        if self.leader is not None:
            return [_link_of(each) for each in self.leader.learners]
        return [] if self._leader_link is None else [self._leader_link]

    def _open_link(self, stream: trio.abc.Stream, on_packet: Callable[[Packet | bytes], None]) -> PeerLink:
        return PeerLink(self._io.polled(stream), on_packet, lambda: self._is_paused, self._start_flush)

    # -- leading

    async def _lead(self, on_started: Callable[[], None]) -> None:
        identity = self._verifier.own_identity
        leader = Leader(self._config, self._replica, trio.current_time(), identity)
        self.leader = leader
        on_started()
        while True:
            await trio.sleep(self._config.timeouts.tick_s / 2)
            self._perform_now(leader.tick(trio.current_time()))

    async def serve_follower(self, stream: trio.abc.Stream) -> None:
        """Serve a follower's connection until it is closed. Return at once if this server does not lead."""
        leader = self.leader
        if leader is None:
            return

        def on_packet(packet: Packet | bytes) -> None:
            if self._nursery.cancel_scope.cancel_called or learner not in leader.learners:
                link.close()
                return
            if not isinstance(packet, Packet):
                raise ProtocolError("it sent a snapshot to its leader")
            if packet.type == PacketType.FOLLOWER_INFO:
                learner.key = self._verify_follower(leader, packet)
            self._perform(leader.receive(learner, packet, trio.current_time()))

        try:
            link = self._open_link(stream, on_packet)
        except OSError:  # The follower has already disconnected.
            return

        learner = leader.add_learner(link, trio.current_time())
        try:
            await link.run(self._replica.database.run_blocking)
        except (IdentityMismatch, StorageError):
            pass  # Both are logged elsewhere.
        except PeerShutdown:
            logger.info("Follower %s is shutting down", self._config.name_of(learner.server_id))
        except EXPECTED_ERRORS as error:
            name = self._config.name_of(learner.server_id)
            self._log.warning("Lost the connection to follower %s: %s", name, describe(error))
            if isinstance(error, PeerClosed | ConnectionError) and isinstance(self._server, LeaderServer):
                self._server.follower_disconnected(learner)
        finally:
            leader.remove_learner(learner)
            link.close()

    def _verify_follower(self, leader: Leader, follower_info: Packet) -> VoterKey | None:
        """Check a follower's identity, and return its key. Raise ProtocolError.

        Without a majority of full members, the epoch needs all voters. So rejecting the last one stops an unsafe change.
        """
        server_id, _ = packets.parse_follower_info(follower_info)
        identity = follower_info.attribute(packets.IDENTITY)
        key = self._verifier.verify(server_id, identity)
        followers = self._config.servers.keys() - {self._leader_id}
        if server_id in followers and not leader.is_serving:
            self._identities[server_id] = identity
            if self._identities.keys() == followers:
                self._verifier.verify_change(self._identities.values())
        return key

    # -- following

    async def _follow(self, on_started: Callable[[], None]) -> None:
        stream = await self._connect_to_leader()
        follower = Follower(self._config.server_id, self._replica)
        self._follower = follower

        def on_packet(packet: Packet | bytes) -> None:
            if self._nursery.cancel_scope.cancel_called:
                link.close()
                return
            if isinstance(packet, Packet) and packet.type == PacketType.LEADER_INFO:
                self._verifier.verify_dialed(self._leader_id, packet.attribute(packets.IDENTITY))
            self._perform(follower.receive(packet))

        link = self._open_link(stream, on_packet)
        self._leader_link = link
        on_started()
        self._nursery.start_soon(self._watch_leader, link, follower)
        self._perform(follower.start(self._verifier.own_identity()))
        try:
            await link.run(self._replica.database.run_blocking)
        finally:
            link.close()

    async def _connect_to_leader(self) -> trio.abc.Stream:
        """Connect with a few retries, because the leader may finish its election a little later."""
        address = self._config.servers[self._leader_id]
        with trio.fail_after(self._config.timeouts.init_s):
            for _ in range(CONNECT_ATTEMPTS - 1):
                with suppress(OSError):
                    return await self._io.connect(address.host, address.quorum_port)
                await trio.sleep(CONNECT_RETRY_S)
            return await self._io.connect(address.host, address.quorum_port)

    async def _watch_leader(self, link: PeerLink, follower: Follower) -> None:
        timeouts = self._config.timeouts
        while True:
            timeout_s = timeouts.silence_s if follower.is_serving else timeouts.init_s
            deadline = link.heard_at() + timeout_s
            if trio.current_time() >= deadline:
                raise ProtocolError(f"it sent nothing for {timeout_s:g} s")
            await trio.sleep_until(min(deadline, trio.current_time() + timeouts.silence_s))
            # If this whole process was paused, the packets that arrived in the meantime are read first.
            await trio.lowlevel.checkpoint()

    # -- flushing

    def _flush_from_now_on(self) -> None:
        self._is_flushing = True
        self._replica.database.observe(self)
        self._replica.database.on_write_error = self._write_failed

    def _write_failed(self, error: OSError) -> None:
        self.write_error = error
        self._nursery.cancel_scope.cancel()

    def _start_flush(self) -> None:
        """Start to flush everything that is logged, unless a flush is running."""
        # A term that is ending cannot start tasks. The next term begins with a flush.
        if not self._is_flushing or self._nursery.cancel_scope.cancel_called:
            return
        database = self._replica.database
        job = database.begin_sync()
        if job is None:
            return
        if self._io.start_blocking is None:
            self._nursery.start_soon(database.run_with_callback, job.run, partial(database.end_sync, job))
        else:
            self._io.start_blocking(job.run, partial(database.end_sync, job))

    # -- performing effects

    def _perform(self, requested: Iterable[Effect]) -> None:
        """Perform effects in order. No packet is processed while one of them waits for the disk."""
        remaining = iter(requested)
        for effect in remaining:
            if isinstance(effect, effects.DURABLE_EFFECTS):
                self._is_paused = True
                self._nursery.start_soon(self._perform_paused, chain((effect,), remaining))
                return
            self._perform_one(effect)

    async def _perform_paused(self, remaining: Iterator[Effect]) -> None:
        replica = self._replica
        leader_name = self._config.name_of(self._leader_id)
        for effect in remaining:
            if isinstance(effect, effects.AcceptEpoch):
                await self._write(partial(replica.accept_epoch, effect.epoch))
            elif isinstance(effect, effects.AdoptEpoch):
                await replica.database.wait_flushed()
                await self._write(partial(replica.adopt_epoch, effect.epoch))
                self._flush_from_now_on()
            elif isinstance(effect, effects.Truncate):
                await self._quarantine_if_needed(effect.zxid)
                text = "Truncating the metadata log from zxid 0x%x to 0x%x: %s does not have the rest"
                logger.info(text, replica.last_zxid, effect.zxid, leader_name)
                await self._write(partial(replica.truncate, effect.zxid))
            elif isinstance(effect, effects.InstallSnapshot):
                if replica.has_foreign_history:
                    await self._write(partial(replica.compare_with_snapshot, effect.zxid, effect.snapshot))
                await self._quarantine_if_needed(effect.zxid, replica.has_foreign_history)
                logger.info("Installing a metadata snapshot from %s at zxid 0x%x", leader_name, effect.zxid)
                await self._write(partial(replica.install_snapshot, effect.zxid, effect.snapshot))
            else:
                self._perform_one(effect)

        self._is_paused = False
        for link in self._links():
            link.resume()

    async def _quarantine_if_needed(self, zxid: int, is_foreign: bool = False) -> None:
        """Keep the tree if going back to the leader's history at `zxid` would discard something that was committed."""
        replica = self._replica
        paths = list[str]()
        if zxid < replica.committed_zxid:
            replica.has_lost_commits = True
        elif not is_foreign:
            return

        await self._write(lambda: paths.append(replica.quarantine()))
        logger.error(
            "Discarding committed metadata: the history of the quorum leader (%s) differs from this node's, which ends at"
            " zxid 0x%x. Other voters were probably restored from a snapshot, or this node ran alone. Its previous metadata"
            " is kept in %s",
            self._config.name_of(self._leader_id),
            replica.last_zxid,
            paths[0],
        )

    async def _record_commits(self) -> None:
        replica = self._replica
        try:
            while True:
                await trio.sleep(RECORD_COMMIT_S)
                if replica.has_unrecorded_commit:
                    await replica.database.run_blocking(replica.record_commit)
        finally:
            if replica.has_unrecorded_commit:
                with trio.CancelScope(shield=True):
                    await replica.database.run_blocking(replica.record_commit)

    async def _become_member(self, epoch: int) -> None:
        await self._write(partial(self._replica.become_member, epoch))
        logger.info("This node is now a full member of the quorum, and counts towards its majority")

    async def _write(self, operation: Callable[[], None]) -> None:
        """Run a disk operation in a worker thread. Its failure is a StorageError, unlike a failure of the network."""
        try:
            await self._replica.database.run_blocking(operation)
        except OSError as error:
            raise StorageError(error) from error

    def _perform_now(self, requested: Iterable[Effect]) -> None:
        """Perform effects of which none waits for the disk."""
        for effect in requested:
            self._perform_one(effect)

    def _perform_one(self, effect: Effect) -> None:
        database = self._replica.database
        if isinstance(effect, effects.Send):
            self._send(effect.data, effect.to)
        elif isinstance(effect, effects.Append):
            target = self._server if isinstance(self._server, FollowerServer) else database
            target.append_and_apply(effect.txn)
            if not self._is_flushing:
                # The term does not observe the database yet, so `applied` was not called.
                self._replica.cache(effect.txn.zxid, database.storage.last_txn)
        elif isinstance(effect, effects.Commit):
            self._replica.commit(effect.zxid)
        elif isinstance(effect, effects.VerifyDigest):
            self._verify_digest(effect.digest)
        elif isinstance(effect, effects.Serve):
            self._start_serving(effect.epoch)
        elif isinstance(effect, effects.ProposeNoop):
            database.append_and_apply(Txn(0, 0, database.tree.zxid + 1, database.now_ms(), ErrorTxn(0)))
        elif isinstance(effect, effects.RecordVoters):
            self._record_voters(effect.followers)
        elif isinstance(effect, effects.BecomeMember):
            self._nursery.start_soon(self._become_member, effect.epoch)
        elif isinstance(effect, effects.Resign):
            self._log.warning("Resigning as quorum leader: %s", effect.reason)
            self._nursery.cancel_scope.cancel()
        elif isinstance(effect, effects.Disconnect):
            name = self._config.name_of(effect.learner.server_id)
            self._log.warning("Disconnecting follower %s: %s", name, effect.reason)
            _link_of(effect.learner).close()
        elif isinstance(effect, effects.TouchSessions):
            for session_id, _ in effect.sessions:
                database.sessions.touch(session_id, monotonic_ms())
        else:
            assert self._server is not None, "only a server that serves gets effects for clients"
            self._perform_for_clients(effect, self._server)

    def _perform_for_clients(self, effect: Effect, server: QuorumServer) -> None:
        sessions = self._replica.database.sessions
        if isinstance(effect, effects.ProcessRequest):
            process_forwarded(server, effect.request, effect.auth_info, effect.learner)
        elif isinstance(effect, effects.Revalidate):
            is_valid = sessions.touch(effect.session_id, monotonic_ms())
            if is_valid:
                server.owners[effect.session_id] = effect.learner
            validity = packets.pack_validity(effect.session_id, is_valid)
            self._send(pack(Packet(PacketType.REVALIDATE, -1, validity)), effect.learner)
        elif isinstance(effect, effects.SyncDone):
            server.complete_sync()
        elif isinstance(effect, effects.Pong) and isinstance(server, FollowerServer):
            active = packets.pack_sessions(server.active_sessions())
            self._send(pack(Packet(PacketType.PING, effect.ping_id, active)))
            # This only prunes the expiry heap. The leader expires sessions.
            sessions.expired(monotonic_ms(), 1_000)
        elif isinstance(effect, effects.Revalidated) and isinstance(server, FollowerServer):
            server.complete_revalidation(effect.session_id, effect.is_valid)

    def _send(self, data: bytes | Callable[[], bytes], to: LearnerHandler | None = None) -> None:
        link = self._leader_link if to is None else _link_of(to)
        assert link is not None
        link.send(data)

    def _record_voters(self, followers: Iterable[LearnerHandler]) -> None:
        keys = {self._config.server_id: self._verifier.own_key()}
        keys |= {each.server_id: each.key for each in followers}
        voters = [key for _, key in sorted(keys.items()) if key is not None]
        database = self._replica.database
        if len(voters) == len(keys) and (operation := recording_operation(database.tree, voters)):
            database.submit(operation, 0)
            names = ", ".join(
                f"node {each.node_id} (directory {each.directory_id or 'unknown'})" for each in voters
            )
            logger.info("Recording the voters of the quorum: %s", names)

    def _verify_digest(self, expected: int) -> None:
        replica = self._replica
        if replica.checksum != expected:
            replica.needs_snapshot = True
            replica.has_foreign_history = True
            self._log.error(
                "The metadata has diverged from %s at zxid 0x%x (digest %x, expected %x); replacing it with a snapshot",
                self._config.name_of(self._leader_id),
                replica.last_zxid,
                replica.checksum,
                expected,
            )
            raise ProtocolError("the digests of the metadata differ")

    # -- serving clients

    def _start_serving(self, epoch: int) -> None:
        database = self._replica.database
        config = self._config
        leader = self.leader
        self._on_serving(epoch)

        # A standalone server derives other session passwords (`QuorumServer.password`), so no client can resume.
        was_standalone = database.tree.zxid >> 32 == 0
        if database.tree.zxid < epoch << 32:
            database.begin_epoch(epoch)
            database.commit(epoch << 32)

        node = database.tree.nodes[CONFIG_PATH]  # Each server reports its own configuration.
        database.tree.nodes[CONFIG_PATH] = node._replace(data=_format_configuration(config))

        arguments = database, config.server_id, config.limits
        if leader is None:
            self._server = FollowerServer(*arguments, lambda packet: self._send(pack(packet)))
        else:
            self._server = LeaderServer(*arguments, lambda: self._perform_now(leader.sync()))
        self._nursery.start_soon(self._run_database)
        self._nursery.start_soon(self._record_commits)
        self._nursery.start_soon(self._io.serve, self._server)

        if leader is None:
            logger.info("Following %s as quorum leader in epoch %d", config.name_of(self._leader_id), epoch)
        else:
            logger.info("Became the quorum leader in epoch %d", epoch)
            database.close_stale_sessions(include_network_sessions=was_standalone)

    async def _run_database(self) -> None:
        await self._replica.database.run(expires=self.leader is not None)
        self._nursery.cancel_scope.cancel()  # A flush has failed.

    # -- the database's observer

    def applied(self, txn: Txn, events: tuple[WatchEvent, ...]) -> None:
        raw = self._replica.database.storage.last_txn
        self._replica.cache(txn.zxid, raw)
        if self.leader is not None:
            self._perform_now(self.leader.propose(txn.zxid, raw))

    def synced(self) -> None:
        role = self.leader or self._follower
        if role is not None and not self._nursery.cancel_scope.cancel_called:
            self._perform_now(role.flushed(self._replica.database.durable_zxid))
            self._start_flush()  # More may have been logged in the meantime.

    def database_closed(self) -> None:
        self._nursery.cancel_scope.cancel()


def _link_of(learner: LearnerHandler) -> PeerLink:
    assert isinstance(learner.link, PeerLink)
    return learner.link


def _first_error(error: BaseException) -> OSError:
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    assert isinstance(error, OSError)
    return error


def _format_configuration(config: EnsembleConfig) -> bytes:
    """Return the content of /zookeeper/config (QuorumMaj.toString)."""
    lines = [
        f"server.{server_id}={each.host}:{each.quorum_port}:{each.election_port}:participant"
        for server_id, each in sorted(config.servers.items())
    ]
    return "\n".join([*lines, "version=0"]).encode()
