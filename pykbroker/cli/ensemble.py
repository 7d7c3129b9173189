"""`pykbroker zookeeper` as one of several servers that keep the same znodes. (zk/ensemble)

Start: bind all ports, open the directory, and take part. Clients that come before there is a leader are sent away, as
ZooKeeper does it.
"""

from __future__ import annotations

import ssl
from functools import partial

import trio

from pykbroker.cli.zookeeper import SNAPSHOT_EVERY, until_ended
from pykbroker.config.zoo_cfg import ZooCfg, number_of_this
from pykbroker.errors import ExitCode, StartError
from pykbroker.machine.network import ListeningSocket
from pykbroker.machine.threads import Worker
from pykbroker.machine.world import World
from pykbroker.program_log import get_logger
from pykbroker.server.cluster.broker_stores import open_database, opening
from pykbroker.server.net.binding import bind_option
from pykbroker.text.addresses import bracketed
from zk.ensemble.config import EnsembleConfig, ServerAddress, Timeouts
from zk.ensemble.not_serving import reject_client
from zk.ensemble.peer_log import describe
from zk.ensemble.quorum_peer import QuorumPeer
from zk.ensemble.replica import Replica
from zk.ensemble.servers import QuorumServer
from zk.ensemble.term import PeerIo
from zk.errors import StoreOpenError
from zk.server import Limits
from zk.transport import Polled

logger = get_logger(__name__)


class KeptOpen(trio.abc.Listener[trio.abc.Stream]):
    """A port that outlives those who serve it in turn."""

    def __init__(self, port: trio.abc.Listener[trio.abc.Stream]) -> None:
        self._port = port

    async def accept(self) -> trio.abc.Stream:
        return await self._port.accept()

    async def aclose(self) -> None:
        await trio.lowlevel.checkpoint()


async def take_part(
    world: World,
    port: ListeningSocket,
    data_dir: str,
    ready_fd: int | None,
    limits: Limits,
    tls: ssl.SSLContext | None,
    settings: ZooCfg,
) -> int:
    """Until a signal ends it; the exit code."""
    servers = settings.servers
    number = number_of_this(data_dir, servers)
    tick_s = limits.tick_ms / 1000
    sync_s = tick_s * settings.sync_limit
    times = Timeouts(tick_s, tick_s * settings.init_limit, sync_s, silence_s=sync_s)
    own = servers[number]
    name = f"server.{number}"
    host = bracketed(own.host)
    peers = bind_option(world.network, name, f"{host}:{own.peers}")
    votes = bind_option(world.network, name, f"{host}:{own.votes}")
    with opening(data_dir):
        replica = Replica(world.files, partial(open_database, data_dir, world, "always"), SNAPSHOT_EVERY)
    clients = KeptOpen(port if tls is None else trio.SSLListener(port, tls))
    poller = world.network.new_poller(world.clock)

    async def serve(server: QuorumServer | None) -> None:
        """The port for clients, by whichever server there is."""
        if server is None:
            await trio.serve_listeners(reject_client, [clients])
        elif tls is None:
            await server.run(port=port, poller=poller)
        else:
            await server.run([clients])

    worker = Worker(poller)
    config = EnsembleConfig(
        number, {each: ServerAddress(*server) for each, server in servers.items()}, times, limits
    )
    io = PeerIo(
        world.network.connect,
        lambda stream: Polled(world.network.for_poller(stream), poller),
        serve,
        worker.start,
    )
    member = QuorumPeer(config, replica, io)

    async def work() -> object:
        try:
            await member.run(votes, peers)
        except* StoreOpenError as group:  # after the leader's history had taken the place of this one's
            raise StartError(describe(group), ExitCode.DATAERR) from None
        return replica.database.failure

    try:
        said = f"zookeeper is server {number} of {len(servers)}, on", data_dir
        return await until_ended(said, port, ready_fd, work, poller.run)
    finally:
        port.close()
        worker.close()
        await replica.database.close()
