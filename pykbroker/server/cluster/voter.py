"""One of several voters that store the cluster metadata: a server of an ensemble (zk/ensemble) on the controller listeners.

The node's own broker connects to the voters like any other broker. So there is a single path to the metadata, and a broker
keeps running while its own voter catches up, or switches to another list of voters (voter_change.py).

Kafka counterpart: KafkaRaftManager.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

import trio

from pykbroker.base.machine.files import move_directory
from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster import znodes
from pykbroker.errors import ExitCode, StartError
from pykbroker.log.directories.metadata_copy import ChangeCount
from pykbroker.server.cluster.broker_stores import (
    MAX_OPERATIONS,
    check_configured_cluster_id,
    open_database,
    open_errors,
)
from pykbroker.server.cluster.crash_detection import CrashDetector
from pykbroker.server.cluster.ensemble_store import COPY_WRITES, EnsembleStore
from pykbroker.server.cluster.quorum_status import (
    LEADER,
    UNATTACHED,
    UNKNOWN,
    QuorumStatus,
    VoterStatus,
    status_command,
)
from pykbroker.server.cluster.recovery_progress import start_after_restore
from pykbroker.server.cluster.voter_change import VoterChange
from pykbroker.server.cluster.voter_clocks import latest_voter_time_ms
from pykbroker.server.cluster.voter_membership import (
    check_start,
    format_earlier_membership,
    format_membership,
    ids_of,
    member_of,
)
from zk.ensemble.config import EnsembleConfig, ServerAddress, Timeouts
from zk.ensemble.directory_id import DirectoryId
from zk.ensemble.identity import PeerIdentity
from zk.ensemble.not_serving import reject_client
from zk.ensemble.peer_log import describe
from zk.ensemble.quorum_peer import QuorumPeer, announcing_shutdown
from zk.ensemble.replica import CURRENT_EPOCH_FILE, Replica
from zk.ensemble.shared_port import PeekedStream, SharedPort
from zk.ensemble.term import PeerIo
from zk.ensemble.voter_set import read_voter_set
from zk.errors import CorruptStore, StoreOpenError
from zk.server import Limits
from zk.storage import DATA_NAME
from zk.transport import PolledTransport

if TYPE_CHECKING:
    from pykbroker.base.machine.poller import Poller
    from pykbroker.base.machine.threads import Threads
    from pykbroker.base.machine.world import World
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.config.kraft_quorum import Voter
    from pykbroker.server.cluster.controller_network import ControllerNetwork
    from zk.ensemble.node_ids import NodeIds
    from zk.ensemble.servers import QuorumServer
    from zk.tree import Tree

logger = get_logger(__name__)

# A quorum replaces a silent leader soon after `silence_s`. Only then do the sessions of lost brokers start to expire
# (ELECTION_MS in config/kraft_quorum.py).
TIMEOUTS = Timeouts(tick_s=1.0, init_s=15.0, sync_s=5.0, silence_s=2.0)
# Sessions last 2 to 20 ticks, so a broker may ask for a fifth of this voter's session timeout, or for twice as much.
TICKS_PER_SESSION = 10
VOTER_POLL_S = 0.02
FOLLOW_VOTERS_S = 1.0


class Participation(NamedTuple):
    """A list of voters, this node's position in it from 1, and the peer that runs it. Other threads read them together."""

    voters: tuple[Voter, ...]
    server_id: int
    peer: QuorumPeer | None = None


class QuorumVoter:
    """This node's voter. The constructor opens its directory, and `run` closes it at the end.

    Args:
        cluster_id: The cluster ID according to the node's log directories or settings, if they have one.

    Raises:
        StartError: The directory cannot be used, or belongs to another node or voter set.
    """

    def __init__(
        self,
        config: BrokerConfig,
        network: ControllerNetwork,
        directory: str,
        world: World,
        cluster_id: str | None,
    ) -> None:
        plan = network.plan
        assert plan.server_id is not None
        self._network = network
        self._world = world
        self._expected_cluster_id = cluster_id
        self._node_id = config.integer("broker.id")
        self.replica = self._open_replica(directory, plan.voters)
        try:
            check_start(self._node_id, plan.voters, self.replica)
            check_configured_cluster_id(config, committed_cluster_id(self.replica.database.tree), directory)
        except StartError:
            self.replica.database.storage.close()
            raise
        if self.replica.is_copy:
            logger.warning(
                "%s was copied or restored from a backup, so it may be outdated; this voter does not count towards a"
                " majority until all voters are up",
                directory,
            )
        self._limits = Limits(
            tick_ms=max(int(plan.settings["zookeeper.session.timeout.ms"]) // TICKS_PER_SESSION, 1),
            max_connections_per_ip=0,
            max_operations=MAX_OPERATIONS,
            extra_commands=status_command(lambda: self.status(trio.current_time())),
        )
        self._participation = Participation(plan.voters, plan.server_id)
        self._change = VoterChange(self._node_id, plan, self.replica, self._cluster_id)
        self._choose_voters()

    @property
    def peer(self) -> QuorumPeer | None:
        """The server of the current list, once `run` has started it."""
        return self._participation.peer

    @property
    def voters(self) -> tuple[Voter, ...]:
        """The list that this voter runs."""
        return self._participation.voters

    def _choose_voters(self) -> None:
        """Prepare the replica for the list to run next. No peer may be running."""
        voters = self._change.voters = self._change.choose()
        if voters != self.voters:
            self.replica.switch_membership(format_membership(self._node_id, voters))
            self._participation = Participation(voters, ids_of(voters).index(self._node_id) + 1)

    def _open_replica(self, directory: str, voters: tuple[Voter, ...]) -> Replica:
        try:
            with open_errors(directory):
                open_own = partial(open_database, directory, self._world, "always")
                files = self._world.files.private()
                return Replica(
                    files,
                    open_own,
                    membership=format_membership(self._node_id, voters),
                    earlier_membership=format_earlier_membership(self._node_id, voters),
                    directory_id=DirectoryId(
                        files, directory, files.fingerprint, self._world.clock.random_bytes
                    ),
                )
        except StartError as error:
            if not isinstance(error.__cause__, CorruptStore):
                raise
            fix = f"move {directory} away, and this node copies the metadata from the other voters"
            raise StartError(f"{error.__cause__}. Or {fix}", ExitCode.DATAERR) from None

    def _cluster_id(self) -> str | None:
        return committed_cluster_id(self.replica.database.tree) or self._expected_cluster_id

    def _identity(self) -> PeerIdentity:
        replica = self.replica
        voters, server_id, _ = self._participation
        return PeerIdentity(
            server_id,
            self._node_id,
            ids_of(voters),
            self._cluster_id(),
            replica.directory_id,
            voters[server_id - 1].address,
            is_member=not replica.is_provisional,
            recorded=read_voter_set(replica.database.tree),
            addresses=tuple(each.address for each in voters),
            member_of=member_of(replica),
        )

    def status(self, now: float | None = None) -> QuorumStatus:
        """Return this voter's view of the quorum. Any thread may call this.

        Args:
            now: The time on the voter's event loop. Without it, the result has no times.
        """
        participation = self._participation
        replica = self.replica
        change = self._change.status
        if participation.peer is None:
            return QuorumStatus(
                UNATTACHED, UNKNOWN, replica.current_epoch, replica.last_zxid, UNKNOWN, change=change
            )
        server = participation.peer.status()
        now_ms = self._world.clock.now_ms()
        voters = dict(enumerate(self._known_voters(participation), 1))

        def wall_ms(at: float | None) -> int:
            return UNKNOWN if now is None or at is None else now_ms - round((now - at) * 1000)

        for server_id, follower in server.followers.items():
            voters[server_id] = voters[server_id]._replace(
                zxid=follower.zxid,
                heard_ms=wall_ms(follower.heard_at),
                caught_up_ms=wall_ms(follower.caught_up_at),
                is_in_sync=follower.is_in_sync,
            )
        voters[participation.server_id] = voters[participation.server_id]._replace(
            zxid=server.last_zxid, heard_ms=now_ms, caught_up_ms=now_ms, is_in_sync=True
        )
        leader = VoterStatus(UNKNOWN) if server.leader is None else voters[server.leader]
        return QuorumStatus(
            state=server.state,
            leader_id=leader.node_id,
            epoch=server.epoch,
            last_zxid=server.last_zxid,
            committed_zxid=server.committed_zxid,
            voters=tuple(voters.values()) if server.state == LEADER else (),
            leader_address=leader.address,
            change=change,
        )

    def known_voters(self) -> list[VoterStatus]:
        """Return the node ID, the directory ID and the address of each voter, as far as this node knows them."""
        return self._known_voters(self._participation)

    def _known_voters(self, participation: Participation) -> list[VoterStatus]:
        node_ids = [*ids_of(participation.voters)]
        node_ids[participation.server_id - 1] = self._node_id
        recorded = read_voter_set(self.replica.database.tree)
        keys = () if recorded is None else recorded.voters
        is_recorded = len(keys) == len(node_ids) and all(
            node_id in (None, key.node_id) for node_id, key in zip(node_ids, keys, strict=True)
        )
        if is_recorded:
            known = [VoterStatus(key.node_id, key.directory_id) for key in keys]
        else:
            known = [VoterStatus(UNKNOWN if each is None else each) for each in node_ids]
        return [
            each._replace(address=str(voter)) for each, voter in zip(known, participation.voters, strict=True)
        ]

    async def run(self) -> OSError | None:
        """Take part in the quorum until cancelled, or until a flush fails and its error is returned. Raise StartError."""
        network = self._network
        replica = self.replica
        poller = self._world.network.new_poller(self._world.clock)
        worker = self._world.threads.worker(poller)
        port = SharedPort(network.listeners, self._limits.extra_commands)
        reject = partial(reject_client, self._limits)
        crashes = CrashDetector(self._world.network)

        async def serve(server: QuorumServer | None) -> None:
            if server is None:
                await trio.serve_listeners(reject, [port.clients])
            else:
                is_leader = self.peer is not None and self.peer.is_leader
                is_restored = is_leader and replica.is_copy and replica.is_provisional
                if is_restored and start_after_restore(replica.database):
                    logger.warning(
                        "The quorum has formed from backups, of which this node's is the newest; each partition gets a"
                        " leader when all of its replicas have reported their logs"
                    )
                await crashes.run(server, partial(server.run, [port.clients]))

        start_blocking = None if worker is None else worker.start
        io = PeerIo(
            partial(network.connect_peer, poller), partial(self._polled, poller), serve, start_blocking
        )
        try:
            async with announcing_shutdown(self._announce_shutdown), trio.open_nursery() as nursery:
                nursery.start_soon(poller.run)
                nursery.start_soon(network.run, poller, lambda: replica.database.tree)
                nursery.start_soon(port.run)
                nursery.start_soon(trio.serve_listeners, reject, [port.commands])
                nursery.start_soon(self._world.network.resolver.keep_current, self._change.hosts)
                while replica.database.failure is None:
                    await self._run_peer(io, port)
                    self._choose_voters()
                nursery.cancel_scope.cancel()
        except* StoreOpenError as group:
            raise StartError(describe(group), ExitCode.DATAERR) from None
        finally:
            if worker is not None:
                worker.close()
            await replica.database.close()
            network.close()
        return replica.database.failure

    async def _run_peer(self, io: PeerIo, port: SharedPort) -> None:
        """Run the current list until this voter must switch to another, or until a flush fails."""
        voters, server_id, _ = self._participation
        servers = {position: _server_address(each) for position, each in enumerate(voters, 1)}
        config = EnsembleConfig(server_id, servers, TIMEOUTS, self._limits)
        peer = QuorumPeer(config, self.replica, io, self._identity)
        self._participation = Participation(voters, server_id, peer)

        async def stop_at_switch() -> None:
            await self._change.wait_for_switch(io.connect, lambda: peer.status().leader is not None)
            peer.announce_shutdown()
            nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(stop_at_switch)
            await peer.run(port.election, port.quorum, self._change.must_switch)
            nursery.cancel_scope.cancel()

    def _announce_shutdown(self) -> None:
        if self.peer is not None:
            self.peer.announce_shutdown()

    async def others_now_ms(self) -> int:
        """Return the other voters' time, as `latest_voter_time_ms` does. Call this on the broker's loop."""
        voters, server_id, _ = self._participation
        others = [each for position, each in enumerate(voters, 1) if position != server_id]
        return await latest_voter_time_ms(self._network.connect, others)

    def _polled(self, poller: Poller, stream: trio.abc.Stream) -> PolledTransport:
        detach = self._network.detach
        return PolledTransport(
            stream.for_poller(detach) if isinstance(stream, PeekedStream) else detach(stream), poller
        )


def _server_address(voter: Voter) -> ServerAddress:
    name = f"voter {voter}" if voter.id is None else f"node {voter.id}"
    return ServerAddress(voter.host, voter.port, voter.port, name)


def committed_cluster_id(tree: Tree) -> str | None:
    """Return the cluster ID in a voter's znodes, if it is certainly committed.

    An uncommitted ID can still be truncated and replaced with another. A broker registers only after the commit.
    """
    node = tree.nodes.get(znodes.CLUSTER_ID)
    brokers = tree.nodes.get(znodes.BROKER_IDS)
    if node is not None and brokers is not None and brokers.cversion:
        with suppress(znodes.MalformedZnode):
            return znodes.parse_cluster_id(node.data)
    return None


class VoterStore(EnsembleStore):
    """The metadata store of a broker whose node is also a voter.

    The voter has its own event loop, so that the other voters never wait for the broker's work.
    """

    def __init__(self, voter: QuorumVoter, threads: Threads, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.voter = voter
        self._threads = threads

    def voter_ids(self) -> NodeIds:
        return tuple(None if each.node_id == UNKNOWN else each.node_id for each in self.voter.known_voters())

    def voter_status(self) -> QuorumStatus:
        return self.voter.status()

    async def now_ms(self) -> int | None:
        """Return the quorum leader's time. If this node is the leader, ask the other voters for a second opinion."""
        now_ms = await super().now_ms()
        peer = self.voter.peer
        return await self.voter.others_now_ms() if peer is not None and peer.is_leader else now_ms

    @property
    def has_lost_commits(self) -> bool:
        return self.voter.replica.has_lost_commits

    def forget_lost_commits(self) -> None:
        self.voter.replica.has_lost_commits = False

    async def wait_ready(self) -> None:
        """Connect, and then wait briefly for this node's voter to compare its history with the leader's."""
        await super().wait_ready()
        with trio.move_on_after(TIMEOUTS.silence_s):
            while self.voter.status().state == UNATTACHED:  # noqa: ASYNC110 - the voter is on another event loop
                await trio.sleep(VOTER_POLL_S)

    async def run(self, on_new_session: Callable[[], Awaitable[None]]) -> OSError | None:
        failure = None

        async def run_voter() -> None:
            nonlocal failure
            failure = await self._threads.run_on_separate_loop(self.voter.run)
            nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(run_voter)
            nursery.start_soon(self._follow_voters)
            await super().run(on_new_session)
            nursery.cancel_scope.cancel()
        return failure

    async def _follow_voters(self) -> None:
        """Connect to the voters among which this node's voter is a full member, until cancelled."""
        while True:
            await trio.sleep(FOLLOW_VOTERS_S)
            voters = self.voter.voters
            if voters != self._query_leader.voters and not self.voter.replica.is_provisional:
                self._use_voters(voters)


def set_aside_standalone_metadata(
    world: World, directory: str, broker_id: int, local_count: ChangeCount
) -> None:
    """Rename metadata that this node stopped using when it joined a cluster, so that it cannot win an election.

    Metadata that `pykbroker copy-metadata` has brought from the cluster's previous store stays.

    Args:
        local_count: What the log directories have recorded about the metadata that the broker used last.
    """
    files = world.files
    data = f"{directory}/{DATA_NAME}"
    if (
        local_count.kind == COPY_WRITES
        and files.exists(data)
        and not files.exists(f"{data}/{CURRENT_EPOCH_FILE}")
        and _stored_change_count(world, directory, broker_id) < local_count.number
    ):
        kept = f"{directory}.former-{world.clock.now_ms()}"
        move_directory(files, directory, kept)
        logger.warning(
            "Moved %s to %s: it holds older metadata than this node has used in its cluster", directory, kept
        )


def _stored_change_count(world: World, directory: str, broker_id: int) -> int:
    """Return a broker's change count in the metadata of a directory, or 0 if it has none or is corrupt."""
    with suppress(CorruptStore, KeyError, znodes.MalformedZnode):
        # A member writes nothing by itself.
        database = open_database(directory, world, "always", is_member=True)
        database.storage.close()
        return znodes.parse_change_count(database.tree.nodes[znodes.change_count_path(broker_id)].data)
    return 0
