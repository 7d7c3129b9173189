"""Topics as requests create, grow and delete them.

What is decided stands in core/controller, how it becomes true in cluster_writer.py: when a call returns, the change is in
the store, in the image, and in the logs. So what has been answered is there: a topic can be written to as soon as
CreateTopics is answered (Kafka answers a moment before its brokers have heard of it). (Kafka: ZkAdminManager)
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, AsyncExitStack, ExitStack
from typing import TYPE_CHECKING, Protocol, TypeVar

import trio

from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import ClusterImage, PartitionImage, TopicImage
from pykbroker.core.cluster.topics import (
    unify_collision_chars,
)
from pykbroker.core.controller.config_rules import topic_config_check
from pykbroker.core.controller.topic_creation_rules import (
    MAX_NEW_PARTITIONS_PER_REQUEST,
    Defaults,
    NewPartitions,
    NewTopic,
    check_capitals,
    plan_partitions,
    plan_topic,
    too_many_partitions,
)
from pykbroker.errors import ApiError
from pykbroker.machine.clock import Clock, random_uuid
from pykbroker.program_log import get_logger
from pykbroker.server.cluster import image_loading
from pykbroker.server.cluster.cluster_writer import ClusterWriter
from pykbroker.server.cluster.metadata_cache import MetadataCache
from pykbroker.server.cluster.pipelined import each_of
from pykbroker.server.cluster.topic_deletion import DeletedLogs
from wire.errors import ErrorCode
from zk.operations import Create, SetData, Step
from zk.store import Store

if TYPE_CHECKING:
    from pykbroker.config.broker import BrokerConfig

logger = get_logger(__name__)

# New ones in one change. Followers take up all that they fetch anew after each, so that few at a time would cost them more
# with each partition that there is already.
PARTITIONS_AT_ONCE = 500
# Logs that are made without a look at others: some milliseconds.
LOGS_AT_ONCE = 4
REFUSED_AT_ONCE = 100
Wanted = TypeVar("Wanted")
Made = list[TopicImage | ApiError]
LACKS_BROKERS = ErrorCode.INVALID_REPLICATION_FACTOR, ErrorCode.INVALID_REPLICA_ASSIGNMENT


Charge = Callable[[int], None]
"""Is called before so many partitions are created or deleted. Raises: ApiError, if they must not be now."""


def unbounded(_count: int) -> None:
    """There is no quota."""


class LogMaker(DeletedLogs, Protocol):
    """This broker's logs, as far as creations and deletions need them. (server/partitions/replicas.py)"""

    @property
    def ignore_case(self) -> bool:
        """Whether the logs of `Events` and `events` would be one."""

    def making_logs(
        self, topic: TopicImage, partitions: Iterable[PartitionImage]
    ) -> AbstractContextManager[None]:
        """Within it there are logs for these partitions; at the end those stay that are in the image.

        Raises: KAFKA_STORAGE_ERROR.
        """

    def log_ends(self, places: Iterable[tuple[str, int]]) -> Mapping[tuple[str, int], tuple[int, int]]:
        """The leader epoch of the last record, and the end offset, of those of these logs that are here."""

    def offline(self) -> Collection[tuple[str, int]]:
        """Replicas here that cannot be written, and are in sync beside others."""


class TopicAdmin:
    """told: returns when the other brokers know what was decided, or some of them are slow. finds_brokers: whether some are
    ready of which this one had not heard.
    """

    def __init__(
        self,
        store: Store,
        metadata: MetadataCache,
        clock: Clock,
        config: Callable[[], BrokerConfig],
        writer: ClusterWriter,
        logs: LogMaker,
        told: Callable[[], Awaitable[None]],
        finds_brokers: Callable[[], Awaitable[bool]],
    ) -> None:
        """config: the broker's configuration as it is now."""
        self._store = store
        self._metadata = metadata
        self._clock = clock
        self._config = config
        self._writer = writer
        self._logs = logs
        self._told = told
        self._finds_brokers = finds_brokers

    async def create(
        self, topics: Sequence[NewTopic], validate_only: bool = False, charge: Charge = unbounded
    ) -> list[TopicImage | ApiError]:
        """Create them; for each, in order, what it is now (or would be, if validate_only) or why it is refused."""
        return await self._on_new_brokers(
            topics, lambda some: self._create_known(some, validate_only, charge)
        )

    async def _on_new_brokers(
        self, wanted: Sequence[Wanted], make: Callable[[Sequence[Wanted]], Awaitable[Made]]
    ) -> Made:
        """What `make` says for each. Brokers that are ready count, also when this one has not heard of them yet."""
        results = await make(wanted)
        lacking = [
            index
            for index, result in enumerate(results)
            if isinstance(result, ApiError) and result.code in LACKS_BROKERS
        ]
        if lacking and await self._finds_brokers():
            again = await make([wanted[index] for index in lacking])
            for index, result in zip(lacking, again, strict=True):
                results[index] = result
        return results

    async def _create_known(
        self, topics: Sequence[NewTopic], validate_only: bool, charge: Charge
    ) -> list[TopicImage | ApiError]:
        """On the brokers that this one knows.

        Topics of one call do not depend on each other: some may be created and others refused. Very many are made in several
        changes, with room for others in between.
        """
        config = self._config()
        defaults = Defaults(
            config.integer("num.partitions"), config.integer("default.replication.factor"), config.behavior
        )
        if len(topics) > MAX_NEW_PARTITIONS_PER_REQUEST or (
            sum(map(defaults.asked, topics)) > MAX_NEW_PARTITIONS_PER_REQUEST
        ):
            return [too_many_partitions()] * len(topics)
        results: list[TopicImage | ApiError] = []
        unified: dict[str, str] = {}
        for some in portions(topics, defaults.asked, PARTITIONS_AT_ONCE):
            results += await self._create_some(some, defaults, unified, None if validate_only else charge)
        return results

    async def _create_some(
        self,
        topics: Sequence[NewTopic],
        defaults: Defaults,
        unified: dict[str, str],
        charge: Charge | None,
    ) -> list[TopicImage | ApiError]:
        """unified: names of this request's topics, by what they would be called in metrics. charge: None: only validate."""
        results: list[TopicImage | ApiError] = []
        try:
            async with self._writer.change_for_client() as image:
                results = self._plan_topics(image, topics, defaults, unified)
                if charge is not None:
                    with ExitStack() as logs:
                        results = [await self._with_logs(each, charge, logs) for each in results]
                        await self._create(image, [each for each in results if isinstance(each, TopicImage)])
            if charge is not None:
                await self._told()
        except ApiError as error:
            there = self._metadata.image.topic_names  # some may have been created before it failed
            return [
                each if isinstance(each, ApiError) or each.topic_id in there else error for each in results
            ] or [error] * len(topics)
        return results

    async def _with_logs(
        self, planned: TopicImage | ApiError, charge: Charge, logs: ExitStack
    ) -> TopicImage | ApiError:
        """The topic, which has its logs then; or why there can be none."""
        if isinstance(planned, TopicImage):
            try:
                charge(len(planned.partitions))
                await self._make_logs(planned, planned.partitions, logs)
            except ApiError as error:
                return error
        return planned

    async def _make_logs(
        self, topic: TopicImage, partitions: Sequence[PartitionImage], logs: ExitStack | AsyncExitStack
    ) -> None:
        """A few at a time: a topic may have thousands, and be one of many. Raises: KAFKA_STORAGE_ERROR."""
        for at in range(0, len(partitions), LOGS_AT_ONCE):
            await trio.lowlevel.checkpoint()
            logs.enter_context(self._logs.making_logs(topic, partitions[at : at + LOGS_AT_ONCE]))

    async def _create(self, image: ClusterImage, planned: Sequence[TopicImage]) -> None:
        if planned:
            image = await self._writer.deletions.make_room([each.name for each in planned])
            paths = [znodes.topic_config_path(each.name) for each in planned]
            left_over = await each_of(paths, self._store.exists)
            partitions = {each.name: each.partitions for each in planned}
            states = await image_loading.state_creations(self._store, partitions, image.controller_epoch)
            groups: list[list[Step]] = []
            for topic, path, is_there, steps in zip(planned, paths, left_over, states, strict=True):
                config = znodes.format_config(topic.config)
                data = znodes.format_topic(topic.topic_id, topic.partitions)
                first = SetData(path, config) if is_there else Create(path, config)
                groups.append([first, Create(znodes.topic_path(topic.name), data), *steps])
            await self._writer.commit(groups, image.with_topics(planned))
        for topic in planned:
            logger.info("created topic %s with %d partitions", topic.name, len(topic.partitions))

    def _plan_topics(
        self, image: ClusterImage, topics: Sequence[NewTopic], defaults: Defaults, unified: dict[str, str]
    ) -> list[TopicImage | ApiError]:
        check = topic_config_check(self._config())
        results: list[TopicImage | ApiError] = []
        capitals = {name.lower(): name for name in image.topics} if self._logs.ignore_case else None
        for topic in topics:
            try:
                if topic.name in self._writer.deletions.remains:
                    raise ApiError(
                        ErrorCode.KAFKA_STORAGE_ERROR,
                        f"The store cannot remove the earlier topic '{topic.name}' yet. Give its disk room and try again.",
                    )
                planned = plan_topic(image, topic, defaults, random_uuid(self._clock), self._draw, check)
                other = unified.setdefault(unify_collision_chars(topic.name), topic.name)
                if other != topic.name:
                    raise ApiError(
                        ErrorCode.INVALID_TOPIC_EXCEPTION,
                        f"Topic '{topic.name}' collides with topic '{other}' of the same request.",
                    )
                if capitals is not None:
                    check_capitals(capitals, topic.name)
                results.append(planned)
            except ApiError as error:
                results.append(error)
        return results

    def _draw(self, bound: int) -> int:
        return int.from_bytes(self._clock.random_bytes(4), "big") % bound

    async def create_partitions(
        self, wanted: Sequence[NewPartitions], validate_only: bool = False, charge: Charge = unbounded
    ) -> list[TopicImage | ApiError]:
        """Add partitions to topics; for each, in order, the topic as it is now or why it is refused."""
        return await self._on_new_brokers(
            wanted, lambda some: self._create_partitions(some, validate_only, charge)
        )

    async def _create_partitions(
        self, wanted: Sequence[NewPartitions], validate_only: bool, charge: Charge
    ) -> Made:
        """On the brokers that this one knows."""
        results: list[TopicImage | ApiError] = []
        more: dict[str, Sequence[PartitionImage]] = {}
        budget = MAX_NEW_PARTITIONS_PER_REQUEST
        try:
            async with self._writer.change_for_client() as image, AsyncExitStack() as logs:
                for each in wanted:
                    if results and len(results) % REFUSED_AT_ONCE == 0:
                        await trio.lowlevel.checkpoint()
                    try:
                        topic, added = plan_partitions(image, each, budget, self._config().behavior)
                        if not validate_only:
                            charge(len(added))
                            await self._make_logs(topic, added, logs)
                    except ApiError as error:
                        results.append(error)
                        continue
                    budget -= len(added)
                    results.append(topic)
                    more[topic.name] = added
                if more and not validate_only:
                    changed = [each for each in results if isinstance(each, TopicImage)]
                    states = await image_loading.state_creations(self._store, more, image.controller_epoch)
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
            await self._told()
        except ApiError as error:
            return [error] * len(wanted)
        return results

    async def delete(
        self, names: Sequence[str], ids: Mapping[str, bytes] | None = None, charge: Charge = unbounded
    ) -> list[ApiError | None]:
        """Delete them with their configurations and logs; for each, in order, None or why not.

        ids: of names that are meant only while they have this topic id. Others may make a topic of the same name meanwhile.
        """
        known: dict[str, bytes] = {}
        unpaid: dict[str, ApiError] = {}
        refused: ApiError | None = None
        try:
            async with self._writer.change_for_client() as image:
                for name in names:
                    topic_id = id_of(image, name)
                    if topic_id is not None and (ids or {}).get(name, topic_id) == topic_id:
                        try:
                            charge(len(image.topics[name].partitions) if name in image.topics else 0)
                            known[name] = topic_id
                        except ApiError as error:
                            unpaid[name] = error
                if known:
                    await self._writer.deletions.begin(sorted(known))
            await self._told()
            if self._writer.image.deleted:  # mostly all have told by now that their logs are gone
                async with self._writer.change_for_client():
                    await self._writer.deletions.end()
        except ApiError as error:
            refused = error
        deleted = {name for name, topic_id in known.items() if id_of(self._metadata.image, name) != topic_id}
        for name in sorted(deleted):
            logger.info("deleted topic %s", name)
        results: list[ApiError | None] = []
        for at in range(0, len(names), REFUSED_AT_ONCE):
            if at:
                await trio.lowlevel.checkpoint()
            some = names[at : at + REFUSED_AT_ONCE]
            results += [
                None if name in deleted else unpaid.get(name) or refused or _unknown_topic(name)
                for name in some
            ]
        return results


def id_of(image: ClusterImage, name: str) -> bytes | None:
    """None if there is no such topic; empty if its znode cannot be read."""
    topic = image.topics.get(name)
    return topic.topic_id if topic is not None else b"" if name in image.unreadable else None


def portions(
    topics: Sequence[NewTopic], size: Callable[[NewTopic], int], most: int
) -> Iterator[Sequence[NewTopic]]:
    """The topics in their order, in pieces of so many partitions; one that has more stands alone."""
    begin = held = 0
    for at, topic in enumerate(topics):
        new = max(1, size(topic))
        if held and held + new > most:
            yield topics[begin:at]
            begin, held = at, 0
        held += new
    if topics:
        yield topics[begin:]


def _unknown_topic(name: str) -> ApiError:
    return ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"The topic '{name}' does not exist.")
