"""What a broker is told by the controller, and in which order."""

from __future__ import annotations

from typing import Any

import trio
import trio.testing

from pykbroker.core.cluster.image import BrokerImage, ClusterImage, Endpoint, PartitionImage, TopicImage
from pykbroker.server.controller.channel_manager import ControllerChannelManager
from wire.errors import ErrorCode


class Told:
    """Stands for the connection to a broker: keeps what comes."""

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


async def test_a_broker_hears_who_is_alive_before_it_is_to_follow_anybody() -> None:
    """Apache Kafka's brokers pass over a partition whose leader they do not know, and are not told again."""
    told = Told()
    announcements = ControllerChannelManager(0, lambda _: told)
    image = ClusterImage("c", 0, 1, {0: broker(0), 1: broker(1)}).with_topic(
        TopicImage("t", bytes(16), (partition(0),))
    )

    async def tell(image: ClusterImage) -> list[str]:
        announcements.publish(image)
        await trio.testing.wait_all_tasks_blocked()
        await announcements.wait_sent(image.brokers)
        return told.take()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(announcements.run)
        announcements.publish(image)
        await trio.testing.wait_all_tasks_blocked()
        alive, orders, everything = told.requests
        assert [each.id for each in alive.live_brokers] == [0, 1]
        assert list(alive.topic_states) == []
        assert orders.topic_states[0].topic_name == everything.topic_states[0].topic_name == "t"
        assert told.take() == ["UpdateMetadataRequest", "LeaderAndIsrRequest", "UpdateMetadataRequest"]

        led = image.with_topic(TopicImage("t", bytes(16), (partition(1, 1),)))
        assert await tell(led) == ["LeaderAndIsrRequest", "UpdateMetadataRequest"]
        shrunk = led.with_topic(TopicImage("t", bytes(16), (partition(1, 1, (1,)),)))
        assert await tell(shrunk) == ["UpdateMetadataRequest"]
        assert await tell(shrunk.without_topics(["t"])) == ["UpdateMetadataRequest", "StopReplicaRequest"]
        nursery.cancel_scope.cancel()


async def test_a_broker_that_does_not_know_of_its_registration_yet_is_told_again(autojump_clock: Any) -> None:
    """One whose session was lost hears of the next one last."""
    refused: list[Any] = []

    class Late(Told):
        async def request(self, api: Any, request: Any, timeout_s: float = 30.0) -> Any:
            response = await super().request(api, request)
            if len(refused) < 3:
                refused.append(self.requests.pop())
                response.error_code = ErrorCode.STALE_BROKER_EPOCH
            return response

    told = Late()
    announcements = ControllerChannelManager(0, lambda _: told)
    image = ClusterImage("c", 0, 1, {0: broker(0), 1: broker(1)}).with_topic(
        TopicImage("t", bytes(16), (partition(0),))
    )
    async with trio.open_nursery() as nursery:
        nursery.start_soon(announcements.run)
        announcements.publish(image)
        await trio.testing.wait_all_tasks_blocked()
        with trio.fail_after(60):
            await announcements.wait_sent(image.brokers)
        assert told.take() == ["UpdateMetadataRequest", "LeaderAndIsrRequest", "UpdateMetadataRequest"]
        nursery.cancel_scope.cancel()


async def test_a_broker_that_is_about_to_stop_follows_nobody_any_more() -> None:
    """Before it has left the ISRs, since a leader waits for whoever fetches. It hears that others lead what it led."""
    told = Told()
    announcements = ControllerChannelManager(0, lambda _: told)
    image = ClusterImage("c", 0, 1, {0: broker(0), 1: broker(1)}).with_topics(
        [TopicImage("followed", b"f" * 16, (partition(0),)), TopicImage("led", b"l" * 16, (partition(1),))]
    )
    async with trio.open_nursery() as nursery:
        nursery.start_soon(announcements.run)
        announcements.publish(image)
        await trio.testing.wait_all_tasks_blocked()
        told.take()
        await announcements.stop_fetching(1)
        (order,) = told.requests
        (topic,) = order.topic_states
        assert (topic.topic_name, topic.partition_states[0].delete_partition) == ("followed", False)
        told.take()
        announcements.publish(
            image.with_topics(
                [
                    TopicImage("followed", b"f" * 16, (partition(0, 1, (0,)),)),
                    TopicImage("led", b"l" * 16, (partition(0, 1, (0,)),)),
                ]
            )
        )
        await trio.testing.wait_all_tasks_blocked()
        assert [each.topic_name for each in told.requests[0].topic_states] == ["led"]
        assert told.take() == ["LeaderAndIsrRequest", "UpdateMetadataRequest"]
        nursery.cancel_scope.cancel()


async def test_nobody_waits_for_brokers_to_hear_of_a_former_controller() -> None:
    """Who did waited without a pause, and took a processor core for it."""

    class Silent(Told):
        async def request(self, api: Any, request: Any, timeout_s: float = 30.0) -> Any:
            await trio.sleep_forever()

    announcements = ControllerChannelManager(0, lambda _: Silent())
    image = ClusterImage("c", 0, 1, {0: broker(0), 1: broker(1)})
    has_waited = False

    async def wait() -> None:
        nonlocal has_waited
        await announcements.wait_sent(image.brokers)
        has_waited = True

    async with trio.open_nursery() as clients:
        async with trio.open_nursery() as controller:
            controller.start_soon(announcements.run)
            announcements.publish(image)
            await trio.testing.wait_all_tasks_blocked()
            clients.start_soon(wait)
            await trio.testing.wait_all_tasks_blocked()
            controller.cancel_scope.cancel()
        for _ in range(10):
            await trio.lowlevel.checkpoint()
        assert has_waited
        clients.cancel_scope.cancel()
