"""The metrics port of a controller-only node, which knows the quorum but nothing about partitions."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING

from pykbroker.metrics import health, storage
from pykbroker.metrics.endpoint import MetricsEndpoint
from pykbroker.server.cluster.quorum_status import (
    LEADER,
    UNATTACHED,
    ChangeStatus,
    LeaderQuery,
    NoLeader,
    QuorumStatus,
)

if TYPE_CHECKING:
    from pykbroker.base.machine.world import World
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.config.kraft_quorum import Voter
    from pykbroker.metrics.exposition import Family
    from pykbroker.server.cluster.controller_network import ControllerNetwork


class ControllerMetrics(MetricsEndpoint):
    """A controller's metrics endpoint. `status` returns its voter's view of the quorum, and `voters` its list."""

    role = "controller"

    def __init__(
        self,
        config: BrokerConfig,
        world: World,
        directory: str,
        network: ControllerNetwork,
        status: Callable[[], QuorumStatus],
        voters: Callable[[], Sequence[Voter]],
    ) -> None:
        super().__init__(lambda: config, world, [directory], lambda: network)
        self._status = status
        self._voters = voters
        self._query_leader = LeaderQuery(network.connect, voters())

    def unready_reason(self) -> str | None:
        return (
            "the controller is not in a quorum with a leader" if self._status().state == UNATTACHED else None
        )

    async def find_problems(self) -> list[str]:
        status = await self._leader_status()
        return [
            *health.quorum_problems(status),
            *health.voter_notices(status, tuple(each.id for each in self._voters())),
        ]

    async def find_own_problems(self) -> list[str]:
        return [*health.quorum_problems(await self._leader_status(), self._config().integer("broker.id"))]

    async def _leader_status(self) -> QuorumStatus | NoLeader:
        """Query the voters. Even the leader does, because a change may be pending only on a follower."""
        if len(self._voters()) == 1:
            return self._status()
        self._query_leader.voters = self._voters()
        queried = await self._query_leader()
        own = self._status()
        return own._replace(pending_changes=queried.pending_changes) if own.state == LEADER else queried

    def voter_change(self) -> ChangeStatus | None:
        return self._status().change

    def node_hosts(self) -> list[str]:
        return [each.host for each in self._voters()]

    async def collect(self) -> Iterable[Family]:
        return storage.quorum_metrics(self._status())
