"""Metadata requests to the brokers of `pykbroker cluster`."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

import trio

from pykbroker.base.machine.world import World
from pykbroker.base.text.addresses import split_address
from pykbroker.cli.cluster.member import ClusterPlan, ClusterProcess
from pykbroker.config.inter_broker import inter_broker_listener
from pykbroker.config.loading import NamedOptions, load
from pykbroker.server.peers.connections import PeerNetwork
from pykbroker.server.peers.peer import Peer, PeerRequest
from pykbroker.server.peers.secure_network import command_network
from wire.messages.metadata import MetadataRequest, MetadataResponse

METADATA = PeerRequest(MetadataRequest, MetadataResponse, 9)  # every emulated release accepts this version
CLIENT_ID = "pykbroker-cluster"
POLL_INTERVAL_S = 0.03


class ClusterView:
    """The cluster as its brokers report it."""

    def __init__(self, members: Sequence[ClusterProcess], plan: ClusterPlan, world: World) -> None:
        self._members = members
        self._plan = plan
        self._world = world
        self._network: PeerNetwork | None = None  # created for the first request

    async def metadata_from(self, member: ClusterProcess) -> MetadataResponse:
        """Fetch the metadata from one broker. Raise OSError if it does not respond."""
        address = split_address(member.listen)
        assert address is not None
        if self._network is None:
            self._network = inter_broker_network(self._plan, self._world)
        peer = Peer(self._network.connect, *address, CLIENT_ID)
        try:
            return await peer.request(METADATA, MetadataRequest(topics=None))
        finally:
            await peer.aclose()

    async def controller(self) -> int:
        """Return the controller's ID according to the first broker that responds, or -1."""
        for member in self._members:
            try:
                return (await self.metadata_from(member)).controller_id
            except OSError:
                continue
        return -1

    async def wait_for_controller(self) -> int:
        """Wait until there is a controller, and return its ID. A new one is elected when the old one's session expires."""
        while (controller := await self.controller()) < 0:  # noqa: ASYNC110 - polls another process
            await trio.sleep(POLL_INTERVAL_S)
        return controller

    async def metadata_without(self, victim: ClusterProcess) -> MetadataResponse:
        """Fetch the metadata from any broker except `victim`. Another broker may still be restarting, so retry."""
        while True:
            for other in self._members:
                if other is not victim:
                    with suppress(OSError):
                        return await self.metadata_from(other)
            await trio.sleep(POLL_INTERVAL_S)


def inter_broker_network(plan: ClusterPlan, world: World) -> PeerNetwork:
    """Return a network that connects as the brokers connect to each other. They have already validated the settings."""
    config = load(None, plan.environ(), plan.sets, NamedOptions(plan.listen)).config
    inter_broker = inter_broker_listener(config)
    if inter_broker.protocol == "PLAINTEXT":
        return world.network
    return command_network(config, inter_broker, world, CLIENT_ID)
