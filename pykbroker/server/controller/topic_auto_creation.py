"""Topics that are wanted and not there: one that a client names, or one of the brokers' own.

They are wanted on any broker, and one that is not the controller asks for them as a client would. (Kafka:
AutoTopicCreationManager)
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING

import trio

from pykbroker.core.cluster.image import BrokerImage, TopicImage
from pykbroker.core.cluster.topics import (
    OFFSETS_TOPIC,
    SHARE_GROUP_STATE_TOPIC,
    TRANSACTION_STATE_TOPIC,
    invalid_topic_name,
)
from pykbroker.core.controller.internal_topics import internal_topic
from pykbroker.core.controller.topic_creation_rules import NewTopic
from pykbroker.errors import ApiError
from pykbroker.machine.clock import Clock
from pykbroker.program_log import Repetitions, get_logger
from pykbroker.server.cluster.metadata_cache import MetadataCache
from pykbroker.server.controller.topic_admin import TopicAdmin
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.server.peers.peer import Peer

logger = get_logger(__name__)

USES = {
    OFFSETS_TOPIC: ("no consumer group", "offsets.topic.replication.factor"),
    TRANSACTION_STATE_TOPIC: ("no transaction", "transaction.state.log.replication.factor"),
    SHARE_GROUP_STATE_TOPIC: ("no share group", "share.coordinator.state.topic.replication.factor"),
}
"""What needs a topic of the brokers' own, and the setting that most often keeps it from being made."""

LONGEST_WAIT_S = 5.0  # for a topic that another broker has created


class TopicAutoCreation:
    """topics: for the controller. connect: to another broker."""

    def __init__(
        self,
        topics: TopicAdmin,
        metadata: MetadataCache,
        clock: Clock,
        config: Callable[[], BrokerConfig],
        is_controller: Callable[[], bool],
        connect: Callable[[BrokerImage], Peer | None],
    ) -> None:
        """config: the broker's configuration as it is now."""
        self._topics = topics
        self._metadata = metadata
        self._config = config
        self._is_controller = is_controller
        self._connect = connect
        self._refusals = Repetitions(clock.monotonic_ms)
        self._missed: set[str] = set()  # topics of USES that could not be created, which was told
        self._clock = clock
        self._pending_until_ms: Mapping[
            bytes, float
        ] = {}  # by topic ID; replaced as a whole, since threads read it

    async def create(self, names: Iterable[str]) -> Mapping[str, ErrorCode]:
        """Create the topics that are missing, with the broker's defaults; the code of each that could not be.

        The brokers' own topics get the partitions and settings of theirs (offsets.topic.*, transaction.state.log.*).
        """
        refused: dict[str, ErrorCode] = {}
        wanted: list[NewTopic] = []
        for name in names:
            if invalid_topic_name(name) is not None:
                refused[name] = ErrorCode.INVALID_TOPIC_EXCEPTION
            elif name in self._metadata.image.unreadable:
                refused[name] = ErrorCode.LEADER_NOT_AVAILABLE  # it is there, and may be mended
            else:
                wanted.append(internal_topic(name, self._config()) or NewTopic(name))
        results = await self.create_anywhere(wanted)
        if self._config().behavior.auto_creation_error:
            self._mark_pending(each for each in results if isinstance(each, TopicImage))
        for topic, result in zip(wanted, results, strict=True):
            if isinstance(result, ApiError):
                if self._refusals.count((topic.name, result.code)):  # clients ask twice a second
                    by = (
                        " (default.replication.factor)"
                        if result.code is ErrorCode.INVALID_REPLICATION_FACTOR
                        else ""
                    )
                    logger.warning(
                        "topic %s was asked for and could not be created: %s%s", topic.name, result, by
                    )
                refused[topic.name] = result.code
        return refused

    def _mark_pending(self, topics: Iterable[TopicImage]) -> None:
        now_ms = self._clock.monotonic_ms()
        until_ms = now_ms + self._config().behavior.auto_creation_ms
        earlier = {key: ms for key, ms in self._pending_until_ms.items() if ms > now_ms}
        self._pending_until_ms = {topic.topic_id: until_ms for topic in topics} | earlier

    def is_pending(self, topic: TopicImage) -> bool:
        """Return whether an emulation still reports this auto-created topic as being created."""
        until_ms = self._pending_until_ms.get(topic.topic_id)
        return until_ms is not None and self._clock.monotonic_ms() < until_ms

    def tell(self, names: Sequence[str]) -> None:
        """A client would have them made, which the settings forbid: it asks again, and may never say why it waits."""
        if self._refusals.count((names[0], None)):
            others = f" and {len(names) - 1} others" if len(names) > 1 else ""
            text = "topic %s%s is asked for, and missing; create it, or set auto.create.topics.enable=true"
            logger.info(text, names[0], others)

    async def ensure(self, name: str) -> TopicImage:
        """The topic, created with its settings if it is missing: for the brokers' own ones.

        Raises: ApiError with the reason why it cannot be.
        """
        topic = self._metadata.image.topics.get(name)
        if topic is not None:
            return topic
        (result,) = await self.create_anywhere([internal_topic(name, self._config()) or NewTopic(name)])
        if isinstance(result, ApiError):
            if name in USES and name not in self._missed and not result.code.retriable:
                self._missed.add(name)  # clients ask again for ever, and say nothing
                use, setting = USES[name]
                logger.warning("%s works: %s cannot be created: %s (%s)", use, name, result, setting)
            raise result
        self._missed.discard(name)
        return result

    async def ensure_coordinators(self, topic: str) -> None:
        """There are coordinators as soon as there is their topic.

        Raises: ApiError COORDINATOR_NOT_AVAILABLE, whatever keeps the topic from being created: once there are enough
        brokers, or there is a controller, it will be.
        """
        try:
            await self.ensure(topic)
        except ApiError as error:
            reason = f"the topic {topic} could not be created: {error.message or error.code.name}"
            raise ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE, reason) from None

    async def create_anywhere(self, topics: Sequence[NewTopic]) -> list[TopicImage | ApiError]:
        """Each topic as this broker knows it then, created by whoever is the controller; or why it cannot be."""
        results: Sequence[TopicImage | ApiError | None]
        if self._is_controller():
            results = await self._topics.create(topics)
        else:
            results = await self._ask_to_create(topics)
        known = []
        for topic, result in zip(topics, results, strict=True):
            # Created elsewhere, or another task was faster.
            if result is None or (
                isinstance(result, ApiError) and result.code == ErrorCode.TOPIC_ALREADY_EXISTS
            ):
                result = await self._wait_known(topic.name)
            known.append(result)
        return known

    async def _ask_to_create(self, topics: Sequence[NewTopic]) -> Sequence[ApiError | None]:
        from pykbroker.server.peers import controller_requests  # a broker that is alone asks nobody

        image = self._metadata.image
        broker = image.brokers.get(image.controller_id)
        controller = None if broker is None else self._connect(broker)
        reason: object = "there is none now"
        if controller is not None:
            try:
                return await controller_requests.create_topics(controller, topics)
            except OSError as error:
                reason = error
        refusal = ApiError(ErrorCode.LEADER_NOT_AVAILABLE, f"The controller cannot be asked: {reason}")
        return [refusal] * len(topics)

    async def _wait_known(self, name: str) -> TopicImage | ApiError:
        """The topic, as soon as the controller has told this broker of it."""
        with trio.move_on_after(LONGEST_WAIT_S):
            while True:
                topic = self._metadata.image.topics.get(name)
                if topic is not None:
                    return topic
                await self._metadata.wait_change()
        return ApiError(ErrorCode.LEADER_NOT_AVAILABLE, f"The topic '{name}' is being created.")
