"""One of several voters that store the cluster metadata: a server of an ensemble (zk/ensemble) on the controller listeners.

The node's own broker connects to the voters like any other broker. So there is a single path to the metadata, and a broker
keeps running while its own voter catches up.

Kafka counterpart: KafkaRaftManager.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any

import trio

from pykbroker.core.cluster import znodes
from pykbroker.errors import ExitCode, StartError
from pykbroker.log.directories.metadata_copy import ChangeCount
from pykbroker.machine.files import move_directory
from pykbroker.program_log import get_logger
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
from pykbroker.server.cluster.voter_clocks import latest_voter_time_ms
from pykbroker.server.cluster.voter_membership import (
    Membership,
    check_start,
    ids_of,
    member_of,
    recorded_voters,
)
from zk.ensemble.change_rules import required_voters
from zk.ensemble.config import EnsembleConfig, ServerAddress, Timeouts
from zk.ensemble.directory_id import DirectoryId
from zk.ensemble.identity import PeerIdentity
from zk.ensemble.not_serving import reject_client
from zk.ensemble.peer_log import describe
from zk.ensemble.quorum_peer import QuorumPeer
from zk.ensemble.replica import CURRENT_EPOCH_FILE, Replica
from zk.ensemble.shared_port import PeekedStream, SharedPort
from zk.ensemble.term import PeerIo
from zk.ensemble.voter_set import read_voter_set
from zk.errors import CorruptStore, StoreOpenError
from zk.server import Limits
from zk.storage import DATA_NAME
from zk.transport import PolledTransport

if TYPE_CHECKING:
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.machine.poller import Poller
    from pykbroker.machine.threads import Threads
    from pykbroker.machine.world import World
    from pykbroker.server.cluster.controller_network import ControllerNetwork
    from zk.ensemble.servers import QuorumServer
    from zk.tree import Tree

logger = get_logger(__name__)

# A quorum replaces a silent leader soon after `silence_s`. Only then do the sessions of lost brokers start to expire
# (ELECTION_MS in config/kraft_quorum.py).
TIMEOUTS = Timeouts(tick_s=1.0, init_s=15.0, sync_s=5.0, silence_s=2.0)
# Sessions last 2 to 20 ticks, so a broker may ask for a fifth of this voter's session timeout, or for twice as much.
TICKS_PER_SESSION = 10
VOTER_POLL_S = 0.02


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
        self.peer: QuorumPeer | None = None  # Set by `run`.
        self._network = network
        self._world = world
        self._expected_cluster_id = cluster_id
        node_id = config.integer("broker.id")
        self._membership = Membership.among(node_id, plan.voters)
        self.replica = self._open_replica(directory)
        try:
            check_start(node_id, plan.voters, self.replica)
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
        voters = plan.voters
        server_id = plan.server_id
        recorded = recorded_voters(self.replica, voters)
        if required_voters(node_id, member_of(self.replica), ids_of(recorded), running=()):
            voters = recorded
            server_id = ids_of(voters).index(node_id) + 1
            self._membership = Membership.among(node_id, voters)
            self.replica.switch_membership(self._membership.encode())
        self._addresses = tuple(each.address for each in voters)
        servers = {
            position: ServerAddress(
                voter.host,
                voter.port,
                voter.port,
                f"voter {voter}" if voter.id is None else f"node {voter.id}",
            )
            for position, voter in enumerate(voters, 1)
        }
        tick_ms = max(int(plan.settings["zookeeper.session.timeout.ms"]) // TICKS_PER_SESSION, 1)
        limits = Limits(
            tick_ms=tick_ms,
            max_connections_per_ip=0,
            max_operations=MAX_OPERATIONS,
            extra_commands=status_command(lambda: self.status(trio.current_time())),
        )
        self._ensemble = EnsembleConfig(server_id, servers, TIMEOUTS, limits)

    def _open_replica(self, directory: str) -> Replica:
        try:
            with open_errors(directory):
                open_own = partial(open_database, directory, self._world, "always")
                files = self._world.files.private()
                membership = self._membership
                return Replica(
                    files,
                    open_own,
                    membership=membership.encode(),
                    earlier_membership=membership._replace(addresses=()).encode(),
                    directory_id=DirectoryId(
                        files, directory, files.fingerprint, self._world.clock.random_bytes
                    ),
                )
        except StartError as error:
            if not isinstance(error.__cause__, CorruptStore):
                raise
            fix = f"move {directory} away, and this node copies the metadata from the other voters"
            raise StartError(f"{error.__cause__}. Or {fix}", ExitCode.DATAERR) from None

    def _identity(self) -> PeerIdentity:
        replica = self.replica
        server_id = self._ensemble.server_id
        return PeerIdentity(
            server_id,
            self._membership.node_id,
            self._membership.voters,
            committed_cluster_id(replica.database.tree) or self._expected_cluster_id,
            replica.directory_id,
            self._addresses[server_id - 1],
            is_member=not replica.is_provisional,
            recorded=read_voter_set(replica.database.tree),
            addresses=self._addresses,
            member_of=member_of(replica),
        )

    def status(self, now: float | None = None) -> QuorumStatus:
        """Return this voter's view of the quorum. Any thread may call this.

        Args:
            now: The time on the voter's event loop. Without it, the result has no times.
        """
        peer = self.peer
        replica = self.replica
        own_id = self._ensemble.server_id
        if peer is None:
            return QuorumStatus(UNATTACHED, UNKNOWN, replica.current_epoch, replica.last_zxid, UNKNOWN)
        server = peer.status()
        now_ms = self._world.clock.now_ms()
        voters = dict(enumerate(self.known_voters(), 1))

        def wall_ms(at: float | None) -> int:
            return UNKNOWN if now is None or at is None else now_ms - round((now - at) * 1000)

        for server_id, each in server.followers.items():
            times = wall_ms(each.heard_at), wall_ms(each.caught_up_at)
            voters[server_id] = VoterStatus(*voters[server_id][:2], each.zxid, *times, each.is_in_sync)
        voters[own_id] = VoterStatus(*voters[own_id][:2], server.last_zxid, now_ms, now_ms, True)
        return QuorumStatus(
            server.state,
            UNKNOWN if server.leader is None else voters[server.leader].node_id,
            server.epoch,
            server.last_zxid,
            server.committed_zxid,
            tuple(voters.values()) if server.state == LEADER else (),
        )

    def known_voters(self) -> list[VoterStatus]:
        """Return the node ID and the directory ID of each voter, as far as this node knows them."""
        node_ids = [*self._membership.voters]
        node_ids[self._ensemble.server_id - 1] = self._membership.node_id
        recorded = read_voter_set(self.replica.database.tree)
        keys = () if recorded is None else recorded.voters
        if len(keys) == len(node_ids) and all(
            node_id in (None, key.node_id) for node_id, key in zip(node_ids, keys, strict=True)
        ):
            return [VoterStatus(key.node_id, key.directory_id) for key in keys]
        return [VoterStatus(UNKNOWN if each is None else each) for each in node_ids]

    async def run(self) -> OSError | None:
        """Take part in the quorum until cancelled, or until a flush fails and its error is returned. Raise StartError."""
        network = self._network
        replica = self.replica
        poller = self._world.network.new_poller(self._world.clock)
        worker = self._world.threads.worker(poller)
        port = SharedPort(network.listeners)
        crashes = CrashDetector(self._world.network)

        async def serve(server: QuorumServer | None) -> None:
            if server is None:
                await trio.serve_listeners(partial(reject_client, self._ensemble.limits), [port.clients])
            else:
                is_restored = peer.is_leader and replica.is_copy and replica.is_provisional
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
        peer = self.peer = QuorumPeer(self._ensemble, replica, io, self._identity)
        try:
            async with peer.announcing_shutdown(), trio.open_nursery() as nursery:
                nursery.start_soon(poller.run)
                nursery.start_soon(network.run, poller, lambda: replica.database.tree)
                nursery.start_soon(port.run)
                nursery.start_soon(
                    self._world.network.resolver.keep_current, lambda: network.plan.voter_hosts
                )
                await peer.run(port.election, port.quorum)
                nursery.cancel_scope.cancel()
        except* StoreOpenError as group:
            raise StartError(describe(group), ExitCode.DATAERR) from None
        finally:
            if worker is not None:
                worker.close()
            await replica.database.close()
            network.close()
        return replica.database.failure

    async def others_now_ms(self) -> int | None:
        """Return the other voters' time, as `latest_voter_time_ms` does. Call this on the broker's loop."""
        plan = self._network.plan
        others = [each for number, each in enumerate(plan.voters, 1) if number != plan.server_id]
        return await latest_voter_time_ms(self._network.connect, others)

    def _polled(self, poller: Poller, stream: trio.abc.Stream) -> PolledTransport:
        detach = self._network.detach
        return PolledTransport(
            stream.for_poller(detach) if isinstance(stream, PeekedStream) else detach(stream), poller
        )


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

    def voter_ids(self) -> list[int | None]:
        return [None if each.node_id == UNKNOWN else each.node_id for each in self.voter.known_voters()]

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
        """Also give this node's voter a moment to compare its history with the leader's."""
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
            await super().run(on_new_session)
            nursery.cancel_scope.cancel()
        return failure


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
