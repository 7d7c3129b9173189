"""What the brokers of `pykbroker cluster` say of their cluster."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

import trio

from pykbroker.cli.cluster.member import ClusterProcess, Plan
from pykbroker.config.between_brokers import between_brokers
from pykbroker.config.loading import Options, load
from pykbroker.machine.world import World
from pykbroker.server.peers.connections import Ways
from pykbroker.server.peers.peer import Peer, PeerRequest
from pykbroker.text.addresses import split_address
from wire.messages.metadata import MetadataRequest, MetadataResponse

METADATA = PeerRequest(MetadataRequest, MetadataResponse, 9)  # every emulated release accepts this version
CLIENT_ID = "pykbroker-cluster"
LOOK_AGAIN_S = 0.03


class ClusterView:
    """members: who is asked."""

    def __init__(self, members: Sequence[ClusterProcess], plan: Plan, world: World) -> None:
        self._members = members
        self._plan = plan
        self._world = world
        self._ways: Ways | None = None  # until the first of them is asked

    async def of(self, member: ClusterProcess) -> MetadataResponse:
        """Raises: OSError."""
        address = split_address(member.listen)
        assert address is not None
        if self._ways is None:
            self._ways = ways_to(self._plan, self._world)
        peer = Peer(self._ways.connect, *address, CLIENT_ID)
        try:
            return await peer.ask(METADATA, MetadataRequest(topics=None))
        finally:
            await peer.aclose()

    async def controller(self) -> int:
        """As the first broker says that answers; -1 if none does."""
        for member in self._members:
            try:
                return (await self.of(member)).controller_id
            except OSError:
                continue
        return -1

    async def present_controller(self) -> int:
        """As soon as there is one: another is elected after the session of the last one has ended."""
        while (controller := await self.controller()) < 0:  # noqa: ASYNC110 - it is elsewhere
            await trio.sleep(LOOK_AGAIN_S)
        return controller

    async def without(self, victim: ClusterProcess) -> MetadataResponse:
        """Metadata of the first other broker that answers: one that was killed before may still be on its way."""
        while True:
            for other in self._members:
                if other is not victim:
                    with suppress(OSError):
                        return await self.of(other)
            await trio.sleep(LOOK_AGAIN_S)


def ways_to(plan: Plan, world: World) -> Ways:
    """To the brokers, as they talk to each other. They have started by these settings, so these are right."""
    config = load(None, plan.environ(), plan.sets, Options(plan.listen)).config
    between = between_brokers(config)
    if between.protocol == "PLAINTEXT":
        return world.network
    from pykbroker.server.peers.secured import ways_of_client

    return ways_of_client(config, between, world, CLIENT_ID)
