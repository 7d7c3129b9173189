"""Nodes that are both brokers and voters, each on its own host in the memory world.

A node's broker and voter are killed, paused and partitioned together, as they are in `pykbroker serve`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import wraps
from typing import Any

import trio

from pykbroker.assembly.broker import Broker
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.kraft_quorum import VOTERS, Voter, parse_voters, plan_quorum_role
from pykbroker.server.cluster.voter import QuorumVoter, VoterStore
from pykbroker.server.cluster.voter_membership import member_of
from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.world.broker import create_broker
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from tests.support.world.decorators import NO_SETTINGS, in_world
from zk.database import Database
from zk.ensemble.replica import Replica


def voter_settings(*ids: int, port: int = 9093) -> dict[str, str]:
    """Return the setting that makes these nodes the voters of the metadata quorum."""
    return {"controller.quorum.voters": ",".join(f"{each}@b{each}:{port}" for each in ids)}


class VotingCluster(Cluster):
    """A cluster without a separate metadata server.

    Attributes:
        overrides: Settings that replace the defaults of all nodes from their next start on. `{id}` stands for the node's ID.
        node_overrides: The same for single nodes, by ID.
    """

    def __init__(self, world: MemoryWorld, nursery: trio.Nursery, **settings: str) -> None:
        super().__init__(world, nursery, **settings)
        self.overrides: dict[str, str] = {}
        self.node_overrides: dict[int, dict[str, str]] = {}
        self._replicas: list[Replica] = []
        self._edited_voters: dict[int, tuple[Voter, ...]] = {}

    async def start_store(self) -> None:
        """Do nothing, because the voters start with their brokers."""

    def new_broker(self, broker_id: int, overrides: Mapping[str, str] = NO_SETTINGS) -> Broker:
        name = f"b{broker_id}"
        given = {key: value for key, value in self.settings.items() if not key.startswith("zookeeper.")} | {
            "broker.id": str(broker_id),
            "process.roles": "broker,controller",
            **voter_settings(0, 1, 2),
            "listeners": f"PLAINTEXT://{name}:9092",
        }
        given |= self.overrides | self.node_overrides.get(broker_id, {}) | dict(overrides)
        given = {key: value.replace("{id}", str(broker_id)) for key, value in given.items()}
        plan = plan_quorum_role(BrokerConfig(given))
        assert plan is not None
        self._edited_voters[broker_id] = plan.voters

        async def read_voters() -> tuple[Voter, ...]:
            return self._edited_voters[broker_id]

        plan = plan._replace(read_voters=read_voters)
        return create_broker(self.host(broker_id), given | plan.settings, self.paths, quorum=plan)

    def edit_voters(self, voters: Sequence[int], on: Sequence[int]) -> None:
        """Put a list into the settings files of some nodes, which may be running."""
        settings = voter_settings(*voters)
        for node in on:
            self.node_overrides[node] = self.node_overrides.get(node, {}) | settings
            self._edited_voters[node] = parse_voters(VOTERS, settings[VOTERS])

    async def wait_for_voters(self, *ids: int) -> None:
        """Wait until these nodes are the full members of a list of their own."""
        replicas = [self.voter(each).replica for each in ids]
        await self.wait_until(
            lambda: all(member_of(each) == ids and not each.is_provisional for each in replicas)
        )

    def voter(self, broker_id: int) -> QuorumVoter:
        store = self.alive[broker_id].metadata_store
        assert isinstance(store, VoterStore)
        return store.voter

    @property
    def quorum_leader(self) -> int | None:
        peers = {
            each: self.voter(each).peer
            for each in self.alive
            if isinstance(self.alive[each].metadata_store, VoterStore)
        }
        return next((each for each, peer in peers.items() if peer is not None and peer.is_leader), None)

    @property
    def znodes(self) -> Database:
        """The database of the most up-to-date voter, or the last such database while no voter is running."""
        found = [each.metadata_store for each in self.alive.values()]
        replicas = [each.voter.replica for each in found if isinstance(each, VoterStore)]
        if len(replicas) == 1 and replicas[0] in self._replicas:
            replicas = self._replicas  # The last running voter may lag behind those that have stopped.
        self._replicas = replicas
        if replicas:
            latest = max(replicas, key=lambda each: (each.current_epoch, each.last_zxid))
            self._database = latest.database
        return self._database

    def isolate(self, broker_id: int) -> None:
        for other in self.others(broker_id):
            self.block_link(broker_id, other)


def on_voting_cluster(
    overrides: Mapping[str, str] = NO_SETTINGS, start: Sequence[int] = (0, 1, 2)
) -> Callable[..., Any]:
    """Run a test with a `VotingCluster` as its first argument, after starting the nodes in `start`."""

    def decorate(test: Callable[..., Awaitable[None]]) -> Any:
        @wraps(test)
        async def run(world: MemoryWorld, **given: Any) -> None:
            async with trio.open_nursery() as nursery:
                nodes = VotingCluster(world, nursery, **UNLIMITED_RETENTION, **{"min.insync.replicas": "2"})
                nodes.overrides.update(overrides)
                await nodes.start(*start)
                await test(nodes, **given)
                nodes.check_offsets()
                nursery.cancel_scope.cancel()
            if nodes.invariant_violation is not None:
                raise nodes.invariant_violation

        return in_world(delay_s=0.001, within_s=600)(run)

    return decorate
