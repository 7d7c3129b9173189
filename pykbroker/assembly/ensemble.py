"""`pykbroker zookeeper` as a server of an ensemble (zk/ensemble).

All ports are bound before the directory is opened. Like ZooKeeper, the server disconnects clients while there is no leader.
"""

from __future__ import annotations

import ssl
from functools import partial

import trio

from pykbroker.assembly.store_process import SNAPSHOT_EVERY, run_until_stopped
from pykbroker.base.machine.network import ListeningSocket
from pykbroker.base.machine.threads import Worker
from pykbroker.base.machine.world import World
from pykbroker.base.program_log import get_logger
from pykbroker.base.text.addresses import bracket_host
from pykbroker.config.zookeeper_plan import ZooKeeperPlan
from pykbroker.errors import ExitCode, StartError
from pykbroker.server.cluster.broker_stores import open_database, open_errors
from pykbroker.server.cluster.crash_detection import CrashDetector
from pykbroker.server.net.binding import bind_option
from zk.ensemble.config import EnsembleConfig, ServerAddress, Timeouts
from zk.ensemble.not_serving import reject_client
from zk.ensemble.peer_log import describe
from zk.ensemble.quorum_peer import QuorumPeer, announcing_shutdown
from zk.ensemble.replica import Replica
from zk.ensemble.servers import QuorumServer
from zk.ensemble.term import PeerIo
from zk.errors import StoreOpenError
from zk.log_directory import with_log_directory
from zk.server import Limits
from zk.transport import PolledTransport

logger = get_logger(__name__)


class BorrowedListener(trio.abc.Listener[trio.abc.Stream]):
    """A listener that ignores `aclose`, so that the servers of successive terms can use the same port."""

    def __init__(self, listener: trio.abc.Listener[trio.abc.Stream]) -> None:
        self._listener = listener

    async def accept(self) -> trio.abc.Stream:
        return await self._listener.accept()

    async def aclose(self) -> None:
        await trio.lowlevel.checkpoint()


def open_replica(world: World, plan: ZooKeeperPlan) -> Replica:
    """Open the server's data, and write `myid` if the ID came from the environment. Raise StartError."""
    files = with_log_directory(world.files.private(), plan.data_dir, plan.log_dir)
    open_files = partial(open_database, plan.data_dir, world, "always", log_directory=plan.log_dir)
    fix = "If a majority of the servers is running, move version-2 away, and this server copies their data"
    with open_errors(plan.data_dir, fix):
        replica = Replica(files, open_files, SNAPSHOT_EVERY)
        if not world.files.exists(f"{plan.data_dir}/myid"):
            world.files.atomic_write(f"{plan.data_dir}/myid", f"{plan.server_id}\n".encode())
    if replica.last_zxid and not replica.accepted_epoch:
        logger.warning(
            "%s contains the data of a standalone server. The other servers must start with a copy of it or with empty"
            " directories, because ZAB cannot tell two standalone histories apart",
            plan.data_dir,
        )
    return replica


async def run_quorum_peer(
    world: World,
    plan: ZooKeeperPlan,
    port: ListeningSocket,
    limits: Limits,
    tls: ssl.SSLContext | None,
    ready_fd: int | None,
) -> int:
    """Run until a signal arrives or the disk fails, and return the exit code."""
    servers, server_id = plan.config.servers, plan.server_id
    assert server_id is not None
    tick_s = limits.tick_ms / 1000
    sync_s = tick_s * plan.config.sync_limit
    timeouts = Timeouts(tick_s, tick_s * plan.config.init_limit, sync_s, silence_s=sync_s)
    own = servers[server_id]
    host = bracket_host(own.host)
    if plan.config.listens_on_all_ips:
        host = "[::]" if ":" in own.host else "0.0.0.0"
    quorum_port = bind_option(world.network, f"server.{server_id}", f"{host}:{own.quorum_port}")
    election_port = bind_option(world.network, f"server.{server_id}", f"{host}:{own.election_port}")
    if tls is not None:
        logger.warning(
            "TLS applies only to the client port: any host that reaches ports %d and %d can read and change all znodes;"
            " allow only the other servers to connect to them",
            own.quorum_port,
            own.election_port,
        )
    replica = open_replica(world, plan)
    clients = BorrowedListener(port if tls is None else trio.SSLListener(port, tls))
    poller = world.network.new_poller(world.clock)
    crashes = CrashDetector(world.network)

    async def serve(server: QuorumServer | None) -> None:
        """Serve the client port for one term, or reject clients between terms."""
        if server is None:
            await trio.serve_listeners(partial(reject_client, limits), [clients])
        elif tls is None:
            await crashes.run(server, partial(server.run, port=port, poller=poller))
        else:
            await crashes.run(server, partial(server.run, [clients]))

    worker = Worker(poller)
    addresses = {
        number: ServerAddress(each.host, each.quorum_port, each.election_port)
        for number, each in servers.items()
    }
    others = [each.host for number, each in servers.items() if number != server_id]
    io = PeerIo(
        world.network.connect,
        lambda stream: PolledTransport(world.network.to_transport(stream), poller),
        serve,
        worker.start,
    )
    peer = QuorumPeer(EnsembleConfig(server_id, addresses, timeouts, limits), replica, io)

    async def maintain() -> OSError | None:
        try:
            async with announcing_shutdown(peer.announce_shutdown), trio.open_nursery() as nursery:
                nursery.start_soon(world.network.resolver.keep_current, lambda: others)
                await peer.run(election_port, quorum_port)
                nursery.cancel_scope.cancel()
        except* StoreOpenError as group:  # Reopening failed after a truncation or a snapshot.
            raise StartError(describe(group), ExitCode.DATAERR) from None
        return replica.database.failure

    try:
        ready_line = f"zookeeper is server {server_id} of {len(servers)}, on", plan.data_dir
        return await run_until_stopped(ready_line, port, ready_fd, maintain, poller.run)
    finally:
        port.close()
        worker.close()
        await replica.database.close()
