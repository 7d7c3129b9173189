"""The topics to create at startup (`pykbroker.create.topics`, or KAFKA_CREATE_TOPICS of an old Docker image).

Each entry is NAME:PARTITIONS:REPLICAS[:POLICY]. Existing topics are not changed.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence

import trio

from pykbroker.base.program_log import get_logger
from pykbroker.core.controller.topic_creation_rules import NewTopic
from pykbroker.errors import ApiError, ConfigError
from wire.errors import ErrorCode

logger = get_logger(__name__)

SETTING = "pykbroker.create.topics"
CREATION_TIMEOUT_S = 120.0  # How long to wait for other brokers to start.
RETRY_S = 0.5
RETRIABLE_ERRORS = (
    ErrorCode.INVALID_REPLICATION_FACTOR,
    ErrorCode.LEADER_NOT_AVAILABLE,
    ErrorCode.NOT_CONTROLLER,
)

CreateTopics = Callable[[Sequence[NewTopic]], Awaitable[Sequence[object]]]
"""Creates topics, and returns an ApiError for each one that it cannot create."""


def parse_startup_topics(texts: Iterable[str]) -> list[NewTopic]:
    """Parse the entries of the setting, or raise ConfigError."""
    topics = []
    for text in texts:
        name, *numbers = text.split(":")
        policy = numbers.pop() if len(numbers) == 3 else ""
        if not name or len(numbers) != 2 or not all(each.isdecimal() for each in numbers):
            raise ConfigError(
                SETTING, text, "expected NAME:PARTITIONS:REPLICAS[:POLICY], such as orders:3:1:compact"
            )
        partitions, replicas = map(int, numbers)
        topics.append(
            NewTopic(name, partitions, replicas, config={"cleanup.policy": policy} if policy else {})
        )
    return topics


async def create_startup_topics(
    topics: Sequence[NewTopic],
    create: CreateTopics,
    task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Create the topics.

    The task counts as started after the first attempt, and then retries those that need more brokers.
    """
    has_started = False
    with trio.move_on_after(CREATION_TIMEOUT_S):
        while topics:
            results = await create(topics)
            if not has_started:
                task_status.started()
                has_started = True
            failures = [
                (topic, error)
                for topic, error in zip(topics, results, strict=True)
                if isinstance(error, ApiError)
            ]
            for topic, error in failures:
                if error.code not in (*RETRIABLE_ERRORS, ErrorCode.TOPIC_ALREADY_EXISTS):
                    logger.error("Cannot create topic %s from %s: %s", topic.name, SETTING, error)
            topics = [topic for topic, error in failures if error.code in RETRIABLE_ERRORS]
            if topics:
                await trio.sleep(RETRY_S)
    for topic in topics:
        logger.error("Gave up creating topic %s from %s: there are not enough brokers", topic.name, SETTING)
