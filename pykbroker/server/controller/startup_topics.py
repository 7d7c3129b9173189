"""The topics to create at startup (`pykbroker.create.topics`, or KAFKA_CREATE_TOPICS of an old Docker image).

Each entry is NAME:PARTITIONS:REPLICAS[:POLICY]. Existing topics are not changed.

An entry that can never be created fails the startup. Otherwise a client would auto-create its topic with other settings.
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
PERMANENT_ERRORS = (
    ErrorCode.INVALID_CONFIG,
    ErrorCode.INVALID_PARTITIONS,
    ErrorCode.INVALID_REQUEST,
    ErrorCode.INVALID_TOPIC_EXCEPTION,
    ErrorCode.POLICY_VIOLATION,
)

CreateTopics = Callable[[Sequence[NewTopic]], Awaitable[Sequence[object]]]
"""Creates topics, and returns an ApiError for each one that it cannot create."""


def parse_startup_topics(texts: Iterable[str]) -> list[NewTopic]:
    """Parse the entries of the setting, or raise ConfigError."""
    topics: dict[str, NewTopic] = {}
    for text in dict.fromkeys(texts):
        name, *numbers = text.split(":")
        policy = numbers.pop() if len(numbers) == 3 else ""
        if not name or len(numbers) != 2 or not all(each.isdecimal() for each in numbers):
            raise ConfigError(
                SETTING, text, "expected NAME:PARTITIONS:REPLICAS[:POLICY], such as orders:3:1:compact"
            )
        if name in topics:
            raise ConfigError(SETTING, text, f"another entry has the topic {name} too; remove one")
        partitions, replicas = map(int, numbers)
        topics[name] = NewTopic(
            name, partitions, replicas, config={"cleanup.policy": policy} if policy else {}
        )
    return [*topics.values()]


def entry_error(topic: NewTopic, reason: str) -> ConfigError:
    entry = [
        topic.name,
        str(topic.partitions),
        str(topic.replication_factor),
        *map(str, topic.config.values()),
    ]
    return ConfigError(SETTING, ":".join(entry), f"cannot create this topic: {reason}")


def require_enough_brokers(texts: Iterable[str], broker_count: int) -> None:
    """Raise ConfigError for an entry that would wait for more brokers, in a test cluster that no other broker joins."""
    for topic in parse_startup_topics(texts):
        if topic.replication_factor > broker_count:
            raise entry_error(
                topic, f"its replication factor exceeds the number of brokers, which is {broker_count}"
            )


def is_permanent(topic: NewTopic, error: ApiError, is_standalone: bool) -> bool:
    if error.code == ErrorCode.INVALID_REPLICATION_FACTOR:
        return is_standalone or topic.replication_factor == 0
    return error.code in PERMANENT_ERRORS


async def create_startup_topics(
    topics: Sequence[NewTopic],
    create: CreateTopics,
    is_standalone: bool,
    task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Create the topics.

    The task counts as started after the first attempt, and then retries those that need more brokers.

    Args:
        is_standalone: No other broker can join.

    Raises:
        ConfigError: The first attempt has met a permanent error. A later one is logged, because clients are served by then.
    """
    has_started = False
    with trio.move_on_after(CREATION_TIMEOUT_S):
        while topics:
            results = await create(topics)
            failures = [
                (topic, error)
                for topic, error in zip(topics, results, strict=True)
                if isinstance(error, ApiError)
            ]
            if not has_started:
                for topic, error in failures:
                    if is_permanent(topic, error, is_standalone):
                        raise entry_error(topic, str(error))
                task_status.started()
                has_started = True

            for topic, error in failures:
                if error.code not in (*RETRIABLE_ERRORS, ErrorCode.TOPIC_ALREADY_EXISTS):
                    logger.error("Cannot create topic %s from %s: %s", topic.name, SETTING, error)
            topics = [topic for topic, error in failures if error.code in RETRIABLE_ERRORS]
            if topics:
                await trio.sleep(RETRY_S)
    for topic in topics:
        logger.error("Gave up creating topic %s from %s: there are not enough brokers", topic.name, SETTING)
