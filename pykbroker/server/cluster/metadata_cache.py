"""The current metadata image, and notification of its changes. Kafka counterpart: MetadataCache.

Only the holder of the `ClusterWriter` lock swaps the image. A reader takes `.image` and keeps it for as long as it
needs a consistent state.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Mapping
from typing import TYPE_CHECKING, NamedTuple

import trio

from pykbroker.core.cluster.image import BrokerImage, ClusterImage, TopicImage
from pykbroker.server.cluster.response_cache import ResponseCache

if TYPE_CHECKING:
    from wire.messages.metadata import MetadataResponseTopic

Subscriber = Callable[[ClusterImage, ClusterImage], None]


class TopicResponse(NamedTuple):
    """A topic's row of a Metadata response, with the parts of the image that it was built from.

    The row is valid only while `topic` and `brokers` are those of the image, because a worker thread may add it late.
    """

    topic: TopicImage
    brokers: Mapping[int, BrokerImage]
    row: MetadataResponseTopic


class MetadataCache:
    """The holder of the current image.

    Attributes:
        topic_responses: The rows of Metadata responses, under a key that starts with the topic name.
        responses: The encoded responses for the current image.
    """

    def __init__(self, image: ClusterImage | None = None) -> None:
        self.image = image or ClusterImage()
        self.topic_responses: dict[tuple[Hashable, ...], TopicResponse] = {}
        self.responses = ResponseCache()
        self._subscribers: list[Subscriber] = []
        self._waiters = trio.lowlevel.ParkingLot()

    def subscribe(self, callback: Subscriber) -> None:
        """Call `callback(old, new)` for every swap, in order, before the change is acknowledged.

        The callback must not swap the image. An exception in it is a bug, and propagates to the writer.
        """
        self._subscribers.append(callback)

    def swap(self, image: ClusterImage) -> None:
        """Publish a new image. Call this only within `ClusterWriter.hold` or `change`."""
        old, self.image = self.image, image
        self.responses = ResponseCache()
        if old.brokers is not image.brokers or len(self.topic_responses) > 8 * len(image.topics) + 64:
            self.topic_responses.clear()
        for callback in self._subscribers:
            callback(old, image)
        self._waiters.unpark_all()

    def wake_waiters(self) -> None:
        """Wake the waiters because related state, such as the ACLs, has changed."""
        self._waiters.unpark_all()

    async def wait_change(self) -> None:
        """Wait for the next swap. Wakeups can be spurious and are not queued, so check the condition before each wait."""
        await self._waiters.park()
