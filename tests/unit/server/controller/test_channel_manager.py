"""The requests that the controller sends to a broker, and their order."""

from __future__ import annotations

from typing import Any

import trio
import trio.testing

from pykbroker.core.cluster.image import BrokerImage, ClusterImage, Endpoint, PartitionImage, TopicImage
from pykbroker.server.controller.channel_manager import ControllerChannelManager
from wire.errors import ErrorCode


class RecordingPeer:
    """A connection to a broker that records the requests."""

    def __init__(self) -> None:
        self.requests: list[Any] = []

    async def request(self, api: Any, request: Any, timeout_s: float = 30.0) -> Any:
        await trio.lowlevel.checkpoint()
        self.requests.append(request)
        return api.response()

    async def aclose(self) -> None:
        await trio.lowlevel.checkpoint()

    def take(self) -> list[str]:
        names = [type(each).__name__ for each in self.requests]
        self.requests.clear()
        return names


def broker(number: int, epoch: int = 1) -> BrokerImage:
    return BrokerImage(number, epoch, (Endpoint("PLAINTEXT", f"b{number}", 9092),))


def partition(leader: int, leader_epoch: int = 0, isr: tuple[int, ...] = (0, 1)) -> PartitionImage:
    return PartitionImage(0, leader, leader_epoch, isr, (0, 1))


async def test_live_brokers_are_sent_before_leader_and_isr() -> None:
    """An Apache Kafka broker skips a partition whose leader it does not know, and the request is not repeated."""
    peer = RecordingPeer()
    channels = ControllerChannelManager(0, lambda _: peer)
    image = ClusterImage("c", 0, 1, {0: broker(0), 1: broker(1)}).with_topics(
        [TopicImage("t", bytes(16), (partition(0),))]
    )

    async def publish(image: ClusterImage) -> list[str]:
        channels.publish(image)
        await trio.testing.wait_all_tasks_blocked()
        await channels.wait_sent(image.brokers)
        return peer.take()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(channels.run)
        channels.publish(image)
        await trio.testing.wait_all_tasks_blocked()
        alive, leader_and_isr, everything = peer.requests
        assert [each.id for each in alive.live_brokers] == [0, 1]
        assert list(alive.topic_states) == []
        assert leader_and_isr.topic_states[0].topic_name == everything.topic_states[0].topic_name == "t"
        assert peer.take() == ["UpdateMetadataRequest", "LeaderAndIsrRequest", "UpdateMetadataRequest"]

        led = image.with_topics([TopicImage("t", bytes(16), (partition(1, 1),))])
        assert await publish(led) == ["LeaderAndIsrRequest", "UpdateMetadataRequest"]
        shrunk = led.with_topics([TopicImage("t", bytes(16), (partition(1, 1, (1,)),))])
        assert await publish(shrunk) == ["UpdateMetadataRequest"]
        assert await publish(shrunk.without_topics(["t"])) == ["UpdateMetadataRequest", "StopReplicaRequest"]
        nursery.cancel_scope.cancel()


async def test_requests_are_resent_after_stale_broker_epoch(autojump_clock: Any) -> None:
    """A broker that lost its session may learn its new epoch later than the controller does."""
    rejected: list[Any] = []

    class StaleEpochPeer(RecordingPeer):
        async def request(self, api: Any, request: Any, timeout_s: float = 30.0) -> Any:
            response = await super().request(api, request)
            if len(rejected) < 3:
                rejected.append(self.requests.pop())
                response.error_code = ErrorCode.STALE_BROKER_EPOCH
            return response

    peer = StaleEpochPeer()
    channels = ControllerChannelManager(0, lambda _: peer)
    image = ClusterImage("c", 0, 1, {0: broker(0), 1: broker(1)}).with_topics(
        [TopicImage("t", bytes(16), (partition(0),))]
    )
    async with trio.open_nursery() as nursery:
        nursery.start_soon(channels.run)
        channels.publish(image)
        await trio.testing.wait_all_tasks_blocked()
        with trio.fail_after(60):
            await channels.wait_sent(image.brokers)
        assert peer.take() == ["UpdateMetadataRequest", "LeaderAndIsrRequest", "UpdateMetadataRequest"]
        nursery.cancel_scope.cancel()


async def test_controlled_shutdown_stops_only_the_followed_replicas() -> None:
    """Fetching stops before the broker leaves the ISRs, because a leader waits for every follower that fetches.

    The broker still gets LeaderAndIsr for the partitions that it led.
    """
    peer = RecordingPeer()
    channels = ControllerChannelManager(0, lambda _: peer)
    image = ClusterImage("c", 0, 1, {0: broker(0), 1: broker(1)}).with_topics(
        [TopicImage("followed", b"f" * 16, (partition(0),)), TopicImage("led", b"l" * 16, (partition(1),))]
    )
    async with trio.open_nursery() as nursery:
        nursery.start_soon(channels.run)
        channels.publish(image)
        await trio.testing.wait_all_tasks_blocked()
        peer.take()
        await channels.stop_fetching(1)
        (stop_replica,) = peer.requests
        (topic,) = stop_replica.topic_states
        assert (topic.topic_name, topic.partition_states[0].delete_partition) == ("followed", False)
        peer.take()
        channels.publish(
            image.with_topics(
                [
                    TopicImage("followed", b"f" * 16, (partition(0, 1, (0,)),)),
                    TopicImage("led", b"l" * 16, (partition(0, 1, (0,)),)),
                ]
            )
        )
        await trio.testing.wait_all_tasks_blocked()
        assert [each.topic_name for each in peer.requests[0].topic_states] == ["led"]
        assert peer.take() == ["LeaderAndIsrRequest", "UpdateMetadataRequest"]
        nursery.cancel_scope.cancel()


async def test_wait_sent_returns_when_the_controller_stops() -> None:
    """Otherwise the waiting task would spin and use a whole core."""

    class SilentPeer(RecordingPeer):
        async def request(self, api: Any, request: Any, timeout_s: float = 30.0) -> Any:
            await trio.sleep_forever()

    channels = ControllerChannelManager(0, lambda _: SilentPeer())
    image = ClusterImage("c", 0, 1, {0: broker(0), 1: broker(1)})
    has_waited = False

    async def wait() -> None:
        nonlocal has_waited
        await channels.wait_sent(image.brokers)
        has_waited = True

    async with trio.open_nursery() as clients:
        async with trio.open_nursery() as controller:
            controller.start_soon(channels.run)
            channels.publish(image)
            await trio.testing.wait_all_tasks_blocked()
            clients.start_soon(wait)
            await trio.testing.wait_all_tasks_blocked()
            controller.cancel_scope.cancel()
        for _ in range(10):
            await trio.lowlevel.checkpoint()
        assert has_waited
        clients.cancel_scope.cancel()
