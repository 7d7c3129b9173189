"""Moves the leadership of a partition in a test cluster, as a reassignment and a preferred leader election do."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pykbroker.core.controller.reassignment import is_reassigning
from pykbroker.testing.data import contents
from pykbroker.testing.data.broker_lookup import Node, NotYet, Router
from pykbroker.testing.data.propagation import wait_until_settled
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from pykbroker.assembly.broker import Broker as Server
    from pykbroker.core.cluster.image import ClusterImage


def ready_leader(router: Router, topic: str, index: int) -> Node:
    """Return the broker that leads a partition and accepts its requests, or raise NotYet."""
    if router.image().partition(topic, index) is None:
        raise NotYet("there is no such partition")
    leader = router.leader(topic, index)
    router.ask(leader, contents.check_leader, topic, index)
    return leader


def move_leader(router: Router, topic: str, index: int, target: int | None, timeout: float) -> int:
    """Make a broker the preferred and actual leader, and return its ID. None selects another running broker."""
    leader = router.retry(lambda: router.leader(topic, index), timeout).server.id
    running = sorted(each.server.id for each in router.running())
    replicas = router.image().topics[topic].partitions[index].replicas
    if target is None:
        target = next((each for each in (*replicas, *running) if each != leader and each in running), None)
        if target is None:
            raise ValueError(f"no other broker is running that could lead {topic}-{index}")
    elif target not in running:
        raise ValueError(f"broker {target} is not running")
    replaced = target if target in replicas else leader
    wanted = (target, *(each for each in replicas if each != replaced))

    def advance() -> None:
        router.ask(router.controller(), reassign_and_elect, topic, index, wanted)
        if ready_leader(router, topic, index).server.id != target:
            raise NotYet(f"broker {target} does not lead {topic}-{index}")

    def knows_new_leader(image: ClusterImage) -> bool:
        partition = image.partition(topic, index)
        return partition is None or partition.leader == target

    router.retry(advance, timeout)
    router.wait_until_known(f"the new leader of {topic}-{index}", knows_new_leader)
    wait_until_settled(router.running()[0], topic)
    return target


async def reassign_and_elect(server: Server, topic: str, index: int, replicas: tuple[int, ...]) -> None:
    """Take the next step towards these replicas, of which the first leads, or raise NotYet."""
    key = topic, index
    partition = server.metadata.image.partition(*key)
    if partition is not None and is_reassigning(partition):
        raise NotYet(f"the reassignment of {topic}-{index} is not complete")
    if partition is None or partition.replicas != replicas:
        error = (await server.controller.reassign({key: replicas}))[key]
        raise error or NotYet(f"the reassignment of {topic}-{index} is not complete")
    error = (await server.controller.elect_leaders([key]))[key]
    if error is not None and error.code is not ErrorCode.ELECTION_NOT_NEEDED:
        raise NotYet(f"broker {replicas[0]} cannot lead {topic}-{index} ({error})")
