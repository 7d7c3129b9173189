"""Creates the internal topics of Kafka Streams applications in the background (KIP-1071).

Each topic has at most one creation in flight. Errors are cached, so that members receive them with their next heartbeats.

Kafka counterpart: AutoTopicCreationManager.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster.image import TopicImage
from pykbroker.core.controller.topic_creation_rules import NewTopic
from pykbroker.errors import ApiError, shorten
from wire.errors import ErrorCode

logger = get_logger(__name__)

MAX_CACHED_ERRORS = 1_000

CreateTopics = Callable[[Sequence[NewTopic]], Awaitable[Sequence[TopicImage | ApiError]]]


class InternalTopicCreator:
    def __init__(self, nursery: trio.Nursery, clock: Clock) -> None:
        self._nursery = nursery
        self._clock = clock
        self._creating: set[str] = set()
        self._errors: dict[str, tuple[int, str]] = {}  # The expiry time and message, by topic.

    def can_create(self, name: str) -> bool:
        return name not in self._creating and not self._cached_error(name)

    def start(self, create: CreateTopics, topics: Sequence[NewTopic], error_ttl_ms: int) -> None:
        if topics:
            self._creating.update(topic.name for topic in topics)
            self._nursery.start_soon(self._create, create, topics, error_ttl_ms)

    async def _create(self, create: CreateTopics, topics: Sequence[NewTopic], error_ttl_ms: int) -> None:
        names = [topic.name for topic in topics]
        try:
            results = await create(topics)
        except Exception as error:
            logger.error("Unexpected error while creating internal topics of a streams group", exc_info=error)
            results = [ApiError(ErrorCode.UNKNOWN_SERVER_ERROR)] * len(names)
        finally:
            self._creating.difference_update(names)
        until_ms = self._clock.monotonic_ms() + error_ttl_ms
        for name, result in zip(names, results, strict=True):
            self._errors.pop(name, None)
            if isinstance(result, ApiError):
                logger.warning("Cannot create the internal topic %s of a streams group: %s", name, result)
                self._errors[name] = until_ms, shorten(str(result))
        while len(self._errors) > MAX_CACHED_ERRORS:
            del self._errors[next(iter(self._errors))]

    def recent_errors(self, names: Iterable[str]) -> list[str]:
        """Return "name (reason)" for each of the topics that has a cached error."""
        return [f"{name} ({reason})" for name in names if (reason := self._cached_error(name))]

    def _cached_error(self, name: str) -> str:
        until_ms, reason = self._errors.get(name, (0, ""))
        return reason if until_ms > self._clock.monotonic_ms() else ""
