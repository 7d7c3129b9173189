"""Creating topics, adding partitions and deleting topics.

core/controller makes the decisions, and `ClusterWriter` applies them. When a call returns, the change is in the
metadata store, in the image and in the logs. So a topic accepts writes as soon as the CreateTopics response arrives,
whereas Kafka responds a moment before its brokers know the topic.

Kafka counterpart: ZkAdminManager.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, AsyncExitStack, ExitStack
from typing import Protocol, TypeVar

import trio

from pykbroker.base.machine.clock import Clock, random_uuid
from pykbroker.base.program_log import get_logger
from pykbroker.config.broker import BrokerConfig
from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import ClusterImage, PartitionImage, TopicImage
from pykbroker.core.cluster.topics import unify_collision_chars
from pykbroker.core.controller.config_rules import topic_config_check
from pykbroker.core.controller.internal_topics import is_created_short
from pykbroker.core.controller.topic_creation_rules import (
    MAX_NEW_PARTITIONS_PER_REQUEST,
    NewPartitions,
    NewTopic,
    TopicDefaults,
    check_case_collision,
    plan_partitions,
    plan_topic,
    too_many_partitions,
)
from pykbroker.errors import ApiError
from pykbroker.server.cluster import image_loading
from pykbroker.server.cluster.cluster_writer import ClusterWriter
from pykbroker.server.cluster.metadata_cache import MetadataCache
from pykbroker.server.cluster.pipelined import map_concurrently
from pykbroker.server.cluster.topic_deletion import DeletedLogs
from pykbroker.server.peers.planned_change_tag import PlannedChange
from wire.errors import ErrorCode
from zk.operations import Create, SetData, Step
from zk.store import Store

logger = get_logger(__name__)

# The number of new partitions in one metadata change. Followers revisit all of their partitions after each change, so
# with small batches their work would grow with the number of existing partitions.
PARTITION_BATCH_SIZE = 500
# The number of logs to create before yielding to other tasks. They take a few milliseconds.
LOG_BATCH_SIZE = 4
RESULT_BATCH_SIZE = 100
Request = TypeVar("Request")
TopicResults = list[TopicImage | ApiError]
TOO_FEW_BROKERS_ERRORS = ErrorCode.INVALID_REPLICATION_FACTOR, ErrorCode.INVALID_REPLICA_ASSIGNMENT


ChargeQuota = Callable[[int], None]
"""Charges the mutation quota for a number of partitions before they are created or deleted, or raises ApiError."""


def no_quota(_count: int) -> None:
    """Charge nothing, for callers without a quota."""


class LocalLogs(DeletedLogs, Protocol):
    """The operations on this broker's logs that the controller needs. `ReplicaManager` implements them."""

    @property
    def ignore_case(self) -> bool:
        """Whether the file system is case-insensitive, so that `Events` and `events` would share their logs."""

    def creating_logs(
        self, topic: TopicImage, partitions: Iterable[PartitionImage]
    ) -> AbstractContextManager[None]:
        """Create the logs for these partitions or raise KAFKA_STORAGE_ERROR. On exit, only those in the image are kept."""

    def log_ends(self, keys: Iterable[tuple[str, int]]) -> Mapping[tuple[str, int], tuple[int, int]]:
        """Return the last record's leader epoch and the log end offset of each of these logs that is here."""

    def offline_replicas(self) -> Collection[tuple[str, int]]:
        """Return the local replicas that have to leave their ISRs because of a disk failure."""

    async def prepare_changes(self, changes: Sequence[PlannedChange]) -> Sequence[PlannedChange]:
        """Prepare the local replicas for these changes, and return those that are not safe yet."""


class TopicAdmin:
    """Handles CreateTopics, CreatePartitions and DeleteTopics on the controller.

    Args:
        config: Returns the broker's current configuration.
        wait_propagated: Waits until the other brokers know the change, or until a timeout.
        discover_brokers: Adds the brokers that have registered by now to the image.
        refresh_configs: Updates the brokers' configurations in the image, which say whether they are cordoned.

    Attributes:
        first_leader_epochs: The topics whose new partitions do not start at leader epoch 0. Only the reset of a test broker
            adds any (testing/data/reset.py).
    """

    def __init__(
        self,
        store: Store,
        metadata: MetadataCache,
        clock: Clock,
        config: Callable[[], BrokerConfig],
        writer: ClusterWriter,
        logs: LocalLogs,
        wait_propagated: Callable[[], Awaitable[None]],
        discover_brokers: Callable[[], Awaitable[None]],
        refresh_configs: Callable[[], Awaitable[None]],
    ) -> None:
        self._store = store
        self._metadata = metadata
        self._clock = clock
        self._config = config
        self._writer = writer
        self._logs = logs
        self._wait_propagated = wait_propagated
        self._discover_brokers = discover_brokers
        self._refresh_configs = refresh_configs
        self.first_leader_epochs: dict[str, int] = {}

    async def create(
        self,
        topics: Sequence[NewTopic],
        validate_only: bool = False,
        charge: ChargeQuota = no_quota,
        client: str | None = None,
    ) -> list[TopicImage | ApiError]:
        """Create or only validate topics, and return the topic or an error for each, in order. The log names `client`."""
        return await self._retry_with_new_brokers(
            topics, lambda batch: self._create_in_batches(batch, validate_only, charge, client)
        )

    async def _retry_with_new_brokers(
        self, requests: Sequence[Request], attempt: Callable[[Sequence[Request]], Awaitable[TopicResults]]
    ) -> TopicResults:
        """Run `attempt`, and repeat the requests that lacked brokers once, with all that have registered by now.

        The watch may have added a broker during the first attempt, so the repetition does not depend on finding one.
        """
        await self._discover_brokers()  # Otherwise a broker that has just become ready would get no replicas.
        await self._refresh_configs()
        results = await attempt(requests)
        lacking = [
            index
            for index, result in enumerate(results)
            if isinstance(result, ApiError) and result.code in TOO_FEW_BROKERS_ERRORS
        ]
        if lacking:
            await self._discover_brokers()
            retried = await attempt([requests[index] for index in lacking])
            for index, result in zip(lacking, retried, strict=True):
                results[index] = result
        return results

    async def _create_in_batches(
        self, topics: Sequence[NewTopic], validate_only: bool, charge: ChargeQuota, client: str | None
    ) -> list[TopicImage | ApiError]:
        """Create topics on the brokers in the image.

        Each topic succeeds or fails on its own. A large request is split into several changes, so that other work can
        run in between.
        """
        config = self._config()
        defaults = TopicDefaults(
            config.integer("num.partitions"), config.integer("default.replication.factor"), config.behavior
        )
        if len(topics) > MAX_NEW_PARTITIONS_PER_REQUEST or (
            sum(map(defaults.partition_count, topics)) > MAX_NEW_PARTITIONS_PER_REQUEST
        ):
            return [too_many_partitions()] * len(topics)
        results: list[TopicImage | ApiError] = []
        unified: dict[str, str] = {}
        for batch in topic_batches(topics, defaults.partition_count, PARTITION_BATCH_SIZE):
            results += await self._create_batch(
                batch, defaults, unified, None if validate_only else charge, client
            )
        return results

    async def _create_batch(
        self,
        topics: Sequence[NewTopic],
        defaults: TopicDefaults,
        unified: dict[str, str],
        charge: ChargeQuota | None,
        client: str | None,
    ) -> list[TopicImage | ApiError]:
        """Create one batch of topics, or only validate it if `charge` is None.

        `unified` maps metric names to the topics of this request, to detect collisions among them.
        """
        results: list[TopicImage | ApiError] = []
        try:
            async with self._writer.change_for_client() as image:
                results = self._plan_topics(image, topics, defaults, unified)
                if charge is not None:
                    with ExitStack() as logs:
                        results = [await self._with_logs(each, charge, logs) for each in results]
                        planned = [each for each in results if isinstance(each, TopicImage)]
                        short = {each.name for each in topics if is_created_short(each, self._config())}
                        await self._write_topics(image, planned, short, client)
            if charge is not None:
                await self._wait_propagated()
        except ApiError as error:
            # Some topics may have been created before the failure.
            existing = self._metadata.image.topic_names
            return [
                each if isinstance(each, ApiError) or each.topic_id in existing else error for each in results
            ] or [error] * len(topics)
        return results

    async def _with_logs(
        self, planned: TopicImage | ApiError, charge: ChargeQuota, logs: ExitStack
    ) -> TopicImage | ApiError:
        """Charge the quota and create a planned topic's logs. Return the topic or the error."""
        if isinstance(planned, TopicImage):
            try:
                charge(len(planned.partitions))
                await self._create_logs(planned, planned.partitions, logs)
            except ApiError as error:
                return error
        return planned

    async def _create_logs(
        self, topic: TopicImage, partitions: Sequence[PartitionImage], logs: ExitStack | AsyncExitStack
    ) -> None:
        """Create logs in small batches, because a request may have thousands. This may raise KAFKA_STORAGE_ERROR."""
        for at in range(0, len(partitions), LOG_BATCH_SIZE):
            await trio.lowlevel.checkpoint()
            logs.enter_context(self._logs.creating_logs(topic, partitions[at : at + LOG_BATCH_SIZE]))

    async def _write_topics(
        self, image: ClusterImage, planned: Sequence[TopicImage], short: Collection[str], client: str | None
    ) -> None:
        """Write new topics. Those named in `short` get more replicas later (internal_replicas.py)."""
        if planned:
            image = await self._writer.deletions.release_names([each.name for each in planned])
            paths = [znodes.topic_config_path(each.name) for each in planned]
            left_over = await map_concurrently(paths, self._store.exists)
            partitions = {each.name: each.partitions for each in planned}
            states = await image_loading.state_creation_steps(self._store, partitions, image.controller_epoch)
            groups: list[list[Step]] = []
            for topic, path, exists, steps in zip(planned, paths, left_over, states, strict=True):
                config = znodes.format_config(topic.config)
                data = znodes.format_topic(
                    topic.topic_id, topic.partitions, awaits_brokers=topic.name in short
                )
                first = SetData(path, config) if exists else Create(path, config)
                groups.append([first, Create(znodes.topic_path(topic.name), data), *steps])
            await self._writer.commit(groups, image.with_topics(planned))
        for topic in planned:
            logger.info(
                "Created topic %s with %d partitions%s",
                topic.name,
                len(topic.partitions),
                _for_client(client),
            )

    def _plan_topics(
        self,
        image: ClusterImage,
        topics: Sequence[NewTopic],
        defaults: TopicDefaults,
        unified: dict[str, str],
    ) -> list[TopicImage | ApiError]:
        check = topic_config_check(self._config())
        results: list[TopicImage | ApiError] = []
        by_lower_case = {name.lower(): name for name in image.topics} if self._logs.ignore_case else None
        for topic in topics:
            try:
                if topic.name in self._writer.deletions.unremoved:
                    raise ApiError(
                        ErrorCode.KAFKA_STORAGE_ERROR,
                        f"The metadata store cannot remove the earlier topic '{topic.name}' yet. Free space on its disk and"
                        " try again.",
                    )
                planned = plan_topic(
                    image, topic, defaults, random_uuid(self._clock), self._random_below, check
                )
                other = unified.setdefault(unify_collision_chars(topic.name), topic.name)
                if other != topic.name:
                    raise ApiError(
                        ErrorCode.INVALID_TOPIC_EXCEPTION,
                        f"Topic '{topic.name}' collides with topic '{other}' of the same request.",
                    )
                if by_lower_case is not None:
                    check_case_collision(by_lower_case, topic.name)
                results.append(self._with_first_epoch(planned, existing_count=0))
            except ApiError as error:
                results.append(error)
        return results

    def _with_first_epoch(self, topic: TopicImage, existing_count: int) -> TopicImage:
        epoch = self.first_leader_epochs.get(topic.name)
        if epoch is None:
            return topic
        added = tuple(each._replace(leader_epoch=epoch) for each in topic.partitions[existing_count:])
        return topic._replace(partitions=topic.partitions[:existing_count] + added)

    def _random_below(self, bound: int) -> int:
        return int.from_bytes(self._clock.random_bytes(4), "big") % bound

    async def create_partitions(
        self, requests: Sequence[NewPartitions], validate_only: bool = False, charge: ChargeQuota = no_quota
    ) -> list[TopicImage | ApiError]:
        """Add partitions to topics, and return the enlarged topic or an error for each, in order."""
        return await self._retry_with_new_brokers(
            requests, lambda batch: self._create_partitions(batch, validate_only, charge)
        )

    async def _create_partitions(
        self, requests: Sequence[NewPartitions], validate_only: bool, charge: ChargeQuota
    ) -> TopicResults:
        results: list[TopicImage | ApiError] = []
        added_by_topic: dict[str, Sequence[PartitionImage]] = {}
        budget = MAX_NEW_PARTITIONS_PER_REQUEST
        try:
            async with self._writer.change_for_client() as image, AsyncExitStack() as logs:
                for request in requests:
                    if results and len(results) % RESULT_BATCH_SIZE == 0:
                        await trio.lowlevel.checkpoint()
                    try:
                        topic, added = plan_partitions(image, request, budget, self._config().behavior)
                        existing_count = len(topic.partitions) - len(added)
                        topic = self._with_first_epoch(topic, existing_count)
                        added = topic.partitions[existing_count:]
                        if not validate_only:
                            charge(len(added))
                            await self._create_logs(topic, added, logs)
                    except ApiError as error:
                        results.append(error)
                        continue
                    budget -= len(added)
                    results.append(topic)
                    added_by_topic[topic.name] = added
                if added_by_topic and not validate_only:
                    changed = [each for each in results if isinstance(each, TopicImage)]
                    states = await image_loading.state_creation_steps(
                        self._store, added_by_topic, image.controller_epoch
                    )
                    groups = [
                        [
                            SetData(
                                znodes.topic_path(each.name),
                                znodes.format_topic(each.topic_id, each.partitions),
                            ),
                            *steps,
                        ]
                        for each, steps in zip(changed, states, strict=True)
                    ]
                    await self._writer.commit(groups, image.with_topics(changed))
            await self._wait_propagated()
        except ApiError as error:
            return [error] * len(requests)
        return results

    async def delete(
        self,
        names: Sequence[str],
        ids: Mapping[str, bytes] | None = None,
        charge: ChargeQuota = no_quota,
        client: str | None = None,
    ) -> list[ApiError | None]:
        """Delete topics with their configurations and logs, and return an error or None for each, in order.

        A name in `ids` is deleted only if the topic still has that ID, because it may have been recreated in the meantime.
        """
        known: dict[str, bytes] = {}
        throttled: dict[str, ApiError] = {}
        failure: ApiError | None = None
        try:
            async with self._writer.change_for_client() as image:
                for name in names:
                    topic_id = topic_id_of(image, name)
                    if topic_id is not None and (ids or {}).get(name, topic_id) == topic_id:
                        try:
                            charge(len(image.topics[name].partitions) if name in image.topics else 0)
                            known[name] = topic_id
                        except ApiError as error:
                            throttled[name] = error
                if known:
                    await self._writer.deletions.start(sorted(known))
            await self._wait_propagated()
            if self._writer.image.deleted:  # Usually all brokers have deleted their logs by now.
                async with self._writer.change_for_client():
                    await self._writer.deletions.complete()
        except ApiError as error:
            failure = error
        deleted = {
            name for name, topic_id in known.items() if topic_id_of(self._metadata.image, name) != topic_id
        }
        for name in sorted(deleted):
            logger.info("Deleted topic %s%s", name, _for_client(client))
        results: list[ApiError | None] = []
        for at in range(0, len(names), RESULT_BATCH_SIZE):
            if at:
                await trio.lowlevel.checkpoint()
            batch = names[at : at + RESULT_BATCH_SIZE]
            results += [
                None if name in deleted else throttled.get(name) or failure or _unknown_topic(name)
                for name in batch
            ]
        return results


def topic_id_of(image: ClusterImage, name: str) -> bytes | None:
    """Return a topic's ID, None if the topic does not exist, or empty bytes if its znode cannot be parsed."""
    topic = image.topics.get(name)
    if topic is not None:
        return topic.topic_id
    return b"" if name in image.unreadable else None


def topic_batches(
    topics: Sequence[NewTopic], size: Callable[[NewTopic], int], max_partitions: int
) -> Iterator[Sequence[NewTopic]]:
    """Split the topics, in order, into batches of at most `max_partitions`. A larger topic gets a batch of its own."""
    begin = count = 0
    for at, topic in enumerate(topics):
        new = max(1, size(topic))
        if count and count + new > max_partitions:
            yield topics[begin:at]
            begin = at
            count = 0
        count += new
    if topics:
        yield topics[begin:]


def _for_client(client: str | None) -> str:
    return "" if client is None else f" for {client}"


def _unknown_topic(name: str) -> ApiError:
    return ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"The topic '{name}' does not exist.")
