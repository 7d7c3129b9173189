"""The checks behind /ready, /in-sync and /health.

/health passes only if a rolling restart may stop the next node, so it fails everywhere while one node is down. /in-sync
fails only on the nodes that could not take over from another one, so Kubernetes can count the pods on which it passes.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

import trio

from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.core.cluster.image import NO_CONTROLLER, NO_LEADER, BrokerImage
from pykbroker.core.controller.partitions_without_logs import awaits_lost_log
from pykbroker.log.state.damage_marker import describe_offsets
from pykbroker.metrics.disk_health import failed_log_problems, hanging_disk_problems
from pykbroker.metrics.disk_space import size_limit_problems
from pykbroker.server.cluster.quorum_status import TIMEOUT_S, UNKNOWN, NoLeader
from pykbroker.server.partitions.damaged_replicas import REPAIR
from pykbroker.server.partitions.missing_logs import describe_missing_logs
from pykbroker.server.partitions.roles import Role
from pykbroker.server.peers.control_requests import API_VERSIONS
from zk.data import KeeperState
from zk.ensemble.node_ids import NodeIds, format_ids

if TYPE_CHECKING:
    from pykbroker.api.services import Services
    from pykbroker.server.cluster.quorum_status import QuorumStatus

LOST_STORE = "the broker has lost the metadata store"


class Notice(str):
    """A line among the problems of a check that only informs, and does not fail the check."""

    __slots__ = ()


def cannot_serve_reason(broker: Services) -> str | None:
    """Return why a broker that has lost the metadata store is of no use to clients, or None.

    A broker keeps leading without the store while its followers fetch. It then stays ready, so that an outage of
    ZooKeeper does not also remove every broker from its load balancer.
    """
    if not broker.metadata_store.is_lost:
        return None
    roles = {each.role for each in broker.replicas}
    if Role.SUSPENDED in roles:
        return f"{LOST_STORE}, and has suspended partitions that it led"
    return None if Role.LEADER in roles else f"{LOST_STORE}, and leads no partition"


async def cluster_problems(broker: Services) -> list[str]:
    """Return what is wrong with the cluster, or that this broker cannot know."""
    if not is_registered(broker):
        return [f"{LOST_STORE}, so the state of the cluster is unknown"]
    problems = await control_problems(broker)
    image, time_slice = broker.metadata.image, TimeSlice(broker.clock)
    offline, under_replicated = [], []
    missing = []
    for topic in image.topics.values():
        for each in topic.partitions:
            if each.leader == NO_LEADER:
                offline.append((topic.name, each.index))
                if awaits_lost_log(each, broker.id):
                    missing.append((topic.name, each.index))
            # The controller removes a broker from the ISRs only some time after its registration has gone.
            elif sum(replica in image.brokers for replica in each.isr) < len(each.replicas):
                under_replicated.append((topic.name, each.index))
        await time_slice.yield_if_due()
    for state, found in (("offline", offline), ("under-replicated", under_replicated)):
        if found:
            problems.append(f"{state} partitions: {len(found)}, such as {found[0][0]}-{found[0][1]}")
    if missing:
        problems.append(describe_missing_logs(missing, broker.log_dirs.suspect_paths))
    problems += [f"log directory {path} of this broker is full" for path in broker.upkeep.full_disks.paths()]
    problems += size_limit_problems(broker)
    problems += failed_log_problems(broker)
    problems += hanging_disk_problems(broker)
    problems += damage_problems(broker)
    others = [each for each in broker.metadata.image.brokers.values() if each.id != broker.id]
    return problems + replication_problems(broker) + await connection_problems(broker, others)


def damage_problems(broker: Services) -> list[str]:
    """Report each broker that has damaged replicas. They can take over if they must, so /in-sync ignores them."""
    by_broker = {each.id: each.damaged for each in broker.metadata.image.brokers.values()}
    by_broker[broker.id] = broker.replicas.damaged.offsets()
    problems = []
    for broker_id, damaged in sorted(by_broker.items()):
        if damaged:
            # Only a replica's own broker knows why its repair fails.
            obstacles = broker.replicas.damaged.obstacles() if broker_id == broker.id else {}
            topic, index = min(obstacles or damaged)
            example = f"{topic}-{index} within {describe_offsets(damaged[topic, index])}"
            problem = f"damaged replicas on broker {broker_id}: {len(damaged)}, such as {example}; {REPAIR}"
            if obstacles:
                problem += f". The broker cannot repair it: {obstacles[topic, index]}"
            problems.append(problem)
    return problems


async def own_problems(broker: Services) -> list[str]:
    """Return why this node could not take over from another one. A node that is no longer registered is no reason."""
    if not is_registered(broker):
        return [LOST_STORE]
    problems = await control_problems(broker, broker.id)
    image, time_slice = broker.metadata.image, TimeSlice(broker.clock)
    lagging = []
    for topic in image.topics.values():
        for each in topic.partitions:
            # A replica cannot catch up without a leader, and nothing relies on one that a reassignment is adding.
            is_needed = (
                each.leader != NO_LEADER and broker.id in each.replicas and broker.id not in each.adding
            )
            if is_needed and broker.id not in each.isr:
                lagging.append(f"{topic.name}-{each.index}")
        await time_slice.yield_if_due()
    if lagging:
        problems.append(f"partitions whose ISR lacks this broker: {len(lagging)}, such as {lagging[0]}")
    # A failed log needs no check here, because its replica leaves the ISR.
    problems += hanging_disk_problems(broker)
    # The connection to itself shows whether its name still leads to a former address.
    brokers = [*image.brokers.values()] if len(image.brokers) > 1 else []
    return problems + replication_problems(broker) + await connection_problems(broker, brokers)


def is_registered(broker: Services) -> bool:
    is_connected = broker.metadata_store.store.state is KeeperState.SYNC_CONNECTED
    return is_connected and broker.registration.current is not None


async def control_problems(broker: Services, only_voter: int | None = None) -> list[str]:
    """Report a missing controller, and the problems of the quorum."""
    store = broker.metadata_store
    problems: list[str] = []
    if store.quorum is not None:
        status = await store.leader_status()
        problems += quorum_problems(status, only_voter)
        problems += voter_notices(status, store.voter_ids())
    if broker.controller_id == NO_CONTROLLER:
        problems.append("the cluster has no active controller, or this broker cannot reach it")
    return problems


def replication_problems(broker: Services) -> list[str]:
    """Report this broker's followers that cannot fetch. They stay in the ISR for as long as a partition is idle."""
    failing = [] if broker.replication is None else broker.replication.fetchers.failing_partitions()
    if not failing:
        return []
    return [
        f"partitions that this broker cannot fetch from their leaders: {len(failing)}, such as {failing[0]}"
    ]


async def connection_problems(broker: Services, others: list[BrokerImage]) -> list[str]:
    """Report the brokers to which this one cannot open a new connection.

    Open connections outlast a revoked password or an expired certificate, but a change of leaders needs new ones.
    A remembered address outlasts a failed name server, but not a restart.
    """
    problems = []

    async def check(other: BrokerImage) -> None:
        try:
            async with broker.peers.new_peer(other, "health") as peer:
                await peer.request(API_VERSIONS, API_VERSIONS.request(), TIMEOUT_S)
        except OSError as error:
            problems.append(f"this broker cannot connect to broker {other.id}: {error}")
            return
        if (lookup := broker.world.network.resolver.problem(peer.host)) is not None and lookup.has_failed:
            problems.append(lookup.text)

    async with trio.open_nursery() as nursery:
        for other in others:
            nursery.start_soon(check, other)
    return sorted(problems)


def quorum_problems(leader_status: QuorumStatus | NoLeader, only_voter: int | None = None) -> Iterator[str]:
    """Report a missing leader, and each voter that is out of sync, or only the one with this node ID."""
    if isinstance(leader_status, NoLeader):
        yield leader_status.reason
        return
    for voter in leader_status.voters:
        if not voter.is_in_sync and only_voter in (None, voter.node_id):
            name = "a voter that has never joined" if voter.node_id == UNKNOWN else f"voter {voter.node_id}"
            yield f"{name} is not in sync with the quorum's leader"


def voter_notices(leader_status: QuorumStatus | NoLeader, own_voters: NodeIds) -> Iterator[Notice]:
    """Report the pending changes of the voters, and that this node uses another list than the quorum."""
    yield from map(Notice, leader_status.pending_changes)
    if isinstance(leader_status, NoLeader):
        return
    in_force = [each.node_id for each in leader_status.voters]
    all_ids_are_known = None not in own_voters and UNKNOWN not in in_force
    if all_ids_are_known and {*own_voters} != {*in_force}:
        yield Notice(
            f"This node uses the voters {format_ids(own_voters)}, but the quorum has {format_ids(in_force)}"
        )
