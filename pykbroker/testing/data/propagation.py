"""Waits until the effect of an action is visible on every broker of a cluster."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.cluster.topics import OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC
from pykbroker.errors import ApiError
from pykbroker.testing.data import contents, group_contents
from pykbroker.testing.data.broker_lookup import DEFAULT_TIMEOUT_S, Node, NotYet, Router
from pykbroker.testing.hosting.supervisor import BrokerDownError
from pykbroker.testing.mistakes import warn

if TYPE_CHECKING:
    from pykbroker.assembly.broker import Broker as Server


def wait_until_settled(node: Node, topic: str | None = None) -> None:
    """Wait until the running brokers agree on the leaders and ISRs of one topic or of all, and those leaders are ready.

    If `node` is down, they must have removed it. If it is up, it must be registered and in sync. The wait omits what a
    test's other faults can prevent. A timeout is only a warning, because the action itself has succeeded.
    """
    __tracebackhide__ = True
    if not (others := node.others()):
        return
    router = Router(lambda: [*others, node])
    try:
        with suppress(BrokerDownError):  # No broker is running.
            router.retry(lambda: check_settled(router, node, topic))
    except TimeoutError as error:
        warn(f"the cluster has not settled: {error}")


def check_settled(router: Router, node: Node, topic: str | None) -> None:
    running = {each.server.id: each for each in router.running()}
    image = router.image()
    own_id = node.server.id
    unnoticed = image.brokers.keys() - running.keys() - {own_id}  # They are down, but still have sessions.
    if image.controller_id in unnoticed:
        return
    router.controller()  # This raises NotYet unless one is active.
    is_up = own_id in running
    is_registered = own_id in image.brokers
    if is_registered != is_up:
        raise NotYet(f"the controller does not know that broker {own_id} is {'up' if is_up else 'down'}")
    expected = visible_state(image, topic)
    for number, broker in running.items():
        if visible_state(broker.server.metadata.image, topic) != expected:
            raise NotYet(f"broker {number} has outdated metadata")
    is_healthy = not unnoticed and not any(each.faults.can_affect_brokers() for each in running.values())
    led: dict[int, list[tuple[str, int]]] = {}
    for name in selected_topics(image, topic):
        for partition in image.topics[name].partitions:
            if partition.leader < 0:
                are_replicas_running = running.keys() >= set(partition.replicas)
                if is_healthy and are_replicas_running:
                    raise NotYet(f"{name}-{partition.index} has no leader")
                continue
            if not is_up and own_id in partition.isr:
                raise NotYet(f"broker {own_id} is still in the ISR of {name}-{partition.index}")
            is_out_of_sync = own_id in partition.replicas and own_id not in partition.isr
            if is_up and is_healthy and is_out_of_sync:
                raise NotYet(f"broker {own_id} is not in the ISR of {name}-{partition.index}")
            led.setdefault(partition.leader, []).append((name, partition.index))
    if not is_healthy:
        return
    for leader in led.keys() & running.keys():
        try:
            running[leader].run(check_ready, led[leader], timeout=DEFAULT_TIMEOUT_S)
        except (ApiError, TimeoutError) as error:
            raise NotYet(f"broker {leader} is not ready ({str(error) or 'no response'})") from None


def selected_topics(image: ClusterImage, topic: str | None) -> list[str]:
    return [name for name in image.topics if topic in (None, name)]


def visible_state(image: ClusterImage, topic: str | None) -> object:
    """Return the parts of the metadata that a failover or a restart changes."""
    partitions = {
        name: [(each.leader, each.leader_epoch, set(each.isr)) for each in image.topics[name].partitions]
        for name in selected_topics(image, topic)
    }
    return image.controller_id, set(image.brokers), partitions


async def check_ready(server: Server, partitions: list[tuple[str, int]]) -> None:
    """Raise ApiError unless this broker serves the partitions, and has loaded the coordinators among them."""
    for topic, index in partitions:
        partition = server.replicas.partition(topic, index)
        partition.check_leader()
        if partition.is_under_min_isr:  # Its high watermark cannot advance until another replica returns.
            continue
        contents.led_partition(server, topic, index)
        if topic == OFFSETS_TOPIC:
            await group_contents.group_names(server, [index])
        elif topic == TRANSACTION_STATE_TOPIC:
            await contents.ending_transactions(server, [index], topic)
