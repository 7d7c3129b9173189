"""Automatic creation of the internal topics and of missing topics that clients request.

Any broker may need a topic. One that is not the controller sends it a CreateTopics request, as a client would.

Kafka counterpart: AutoTopicCreationManager.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.program_log import RepetitionCounter, get_logger
from pykbroker.config.broker import BrokerConfig
from pykbroker.core.cluster.image import BrokerImage, TopicImage
from pykbroker.core.cluster.topics import (
    OFFSETS_TOPIC,
    SHARE_GROUP_STATE_TOPIC,
    TRANSACTION_STATE_TOPIC,
    invalid_topic_name,
)
from pykbroker.core.controller.internal_topics import REPLICATION_SETTINGS, internal_topic
from pykbroker.core.controller.topic_creation_rules import NewTopic
from pykbroker.errors import ApiError
from pykbroker.server.cluster.metadata_cache import MetadataCache
from pykbroker.server.controller.topic_admin import TopicAdmin
from pykbroker.server.peers import controller_requests
from pykbroker.server.peers.peer import Peer
from wire.errors import ErrorCode

logger = get_logger(__name__)

INTERNAL_TOPIC_USES = {
    OFFSETS_TOPIC: "Consumer groups",
    TRANSACTION_STATE_TOPIC: "Transactions",
    SHARE_GROUP_STATE_TOPIC: "Share groups",
}
"""The feature that needs each internal topic."""

METADATA_TIMEOUT_S = 5.0  # How long to wait for the metadata of a topic that another broker has created.


class TopicAutoCreation:
    """Creates topics through `topics` on the controller, and through a connection from `connect` on other brokers."""

    def __init__(
        self,
        topics: TopicAdmin,
        metadata: MetadataCache,
        clock: Clock,
        config: Callable[[], BrokerConfig],
        is_controller: Callable[[], bool],
        connect: Callable[[BrokerImage], Peer | None],
    ) -> None:
        self._topics = topics
        self._metadata = metadata
        self._config = config
        self._is_controller = is_controller
        self._connect = connect
        self._failures = RepetitionCounter(clock.monotonic_ms)
        self._logged_failures: set[str] = set()  # The internal topics whose failed creation has been logged.
        self._logged_defaults: set[str] = set()
        self._clock = clock
        # By topic ID. It is replaced and never modified, because other threads read it.
        self._pending_until_ms: Mapping[bytes, float] = {}

    def _default_topic(self, name: str) -> NewTopic:
        return internal_topic(name, self._config(), self._metadata.image) or NewTopic(name)

    async def create(self, names: Iterable[str], client: str | None = None) -> Mapping[str, ErrorCode]:
        """Create the missing topics with the broker's defaults, and return the error code of each one that failed.

        Internal topics get their own settings, such as `offsets.topic.*` and `transaction.state.log.*`.
        """
        errors: dict[str, ErrorCode] = {}
        topics: list[NewTopic] = []
        for name in names:
            if invalid_topic_name(name) is not None:
                errors[name] = ErrorCode.INVALID_TOPIC_EXCEPTION
            elif name in self._metadata.image.unreadable:
                # The topic exists, and its znode may be fixed.
                errors[name] = ErrorCode.LEADER_NOT_AVAILABLE
            else:
                topics.append(self._default_topic(name))
        results = await self.create_via_controller(topics, client) if topics else []
        if self._config().behavior.auto_creation_error:
            self._mark_pending(each for each in results if isinstance(each, TopicImage))
        for topic, result in zip(topics, results, strict=True):
            if isinstance(result, ApiError):
                # Clients retry twice a second. A full disk is one failure, however many topics it affects.
                subject = "" if result.code is ErrorCode.KAFKA_STORAGE_ERROR else topic.name
                if self._failures.count((subject, result.code)):
                    hint = (
                        " (default.replication.factor)"
                        if result.code is ErrorCode.INVALID_REPLICATION_FACTOR
                        else ""
                    )
                    logger.warning("Cannot auto-create topic %s: %s%s", topic.name, result, hint)
                errors[topic.name] = result.code
        return errors

    def _mark_pending(self, topics: Iterable[TopicImage]) -> None:
        now_ms = self._clock.monotonic_ms()
        until_ms = now_ms + self._config().behavior.auto_creation_ms
        earlier = {key: ms for key, ms in self._pending_until_ms.items() if ms > now_ms}
        self._pending_until_ms = {topic.topic_id: until_ms for topic in topics} | earlier

    def is_pending(self, topic: TopicImage) -> bool:
        """Return whether an emulation still reports this auto-created topic as being created."""
        until_ms = self._pending_until_ms.get(topic.topic_id)
        return until_ms is not None and self._clock.monotonic_ms() < until_ms

    def log_creation_disabled(self, names: Sequence[str]) -> None:
        """Log that a client wants topics that may not be auto-created. Clients may retry without ever reporting it."""
        if self._failures.count((names[0], None)):
            others = f" and {len(names) - 1} others" if len(names) > 1 else ""
            text = (
                "A client requested the missing topic %s%s: create it, or set auto.create.topics.enable=true"
            )
            logger.info(text, names[0], others)

    async def ensure(self, name: str) -> TopicImage:
        """Return an internal topic, creating it if it is missing, or raise ApiError."""
        topic = self._metadata.image.topics.get(name)
        if topic is not None:
            return topic
        (result,) = await self.create_via_controller([self._default_topic(name)])
        if isinstance(result, ApiError):
            if (
                name in INTERNAL_TOPIC_USES
                and name not in self._logged_failures
                and not result.code.retriable
            ):
                self._logged_failures.add(name)  # Clients retry forever without reporting it.
                feature = INTERNAL_TOPIC_USES[name]
                setting = REPLICATION_SETTINGS[name]
                logger.warning(
                    "%s are unavailable: cannot create %s: %s (%s)", feature, name, result, setting
                )
            raise result
        self._logged_failures.discard(name)
        if name in INTERNAL_TOPIC_USES:
            self._log_if_release_would_fail(INTERNAL_TOPIC_USES[name], REPLICATION_SETTINGS[name])
        return result

    def _log_if_release_would_fail(self, feature: str, setting: str) -> None:
        """Warn once if the emulated release's default would have prevented the creation of an internal topic."""
        config = self._config()
        brokers = len(self._metadata.image.brokers)
        definition = None if config.release is None else config.release.broker_settings.get(setting)
        if definition is None or config.is_set(setting) or setting in self._logged_defaults:
            return
        if int(definition.default or 1) > brokers:
            self._logged_defaults.add(setting)
            logger.warning(
                "%s work here, but %s would need %s brokers: set %s=%d there and here",
                feature,
                config.release,
                definition.default,
                setting,
                brokers,
            )

    async def ensure_coordinators(self, topic: str) -> None:
        """Make sure that a coordinator's internal topic exists.

        Every failure is raised as the retriable COORDINATOR_NOT_AVAILABLE, because the creation succeeds once there are
        enough brokers and a controller.
        """
        try:
            await self.ensure(topic)
        except ApiError as error:
            reason = f"the topic {topic} could not be created: {error.message or error.code.name}"
            raise ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE, reason) from None

    async def create_via_controller(
        self, topics: Sequence[NewTopic], client: str | None = None
    ) -> list[TopicImage | ApiError]:
        """Have the controller create topics, and return each one as this broker's image then has it, or an error."""
        results: Sequence[TopicImage | ApiError | None]
        if self._is_controller():
            results = await self._topics.create(topics, client=client)
        else:
            results = await self._forward_to_controller(topics)
            for topic, error in zip(topics, results, strict=True):
                if error is None and client is not None:  # The controller's log names only this broker.
                    logger.info("Created topic %s through the controller for %s", topic.name, client)
        known = []
        for topic, result in zip(topics, results, strict=True):
            # The topic was created on another broker, or by a faster task.
            if result is None or (
                isinstance(result, ApiError) and result.code == ErrorCode.TOPIC_ALREADY_EXISTS
            ):
                result = await self._wait_for_topic(topic.name)
            known.append(result)
        return known

    async def _forward_to_controller(self, topics: Sequence[NewTopic]) -> Sequence[ApiError | None]:
        image = self._metadata.image
        broker = image.brokers.get(image.controller_id)
        controller = None if broker is None else self._connect(broker)
        reason: object = "no controller is elected"
        if controller is not None:
            try:
                return await controller_requests.create_topics(controller, topics)
            except OSError as error:
                reason = error
        failure = ApiError(ErrorCode.LEADER_NOT_AVAILABLE, f"The controller is unavailable: {reason}")
        return [failure] * len(topics)

    async def _wait_for_topic(self, name: str) -> TopicImage | ApiError:
        """Wait until the topic appears in this broker's image."""
        with trio.move_on_after(METADATA_TIMEOUT_S):
            while True:
                topic = self._metadata.image.topics.get(name)
                if topic is not None:
                    return topic
                await self._metadata.wait_change()
        return ApiError(ErrorCode.LEADER_NOT_AVAILABLE, f"The topic '{name}' is being created.")
