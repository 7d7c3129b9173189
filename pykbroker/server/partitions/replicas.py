"""All partitions that this broker holds, as the controller orders it.

Theory of operation. `follow(orders)` opens logs for partitions that are new to this broker, passes leaders, ISRs and
settings on, and closes and deletes what it is told to stop. Orders of a former controller are refused, and nothing is ever
deleted because it is missing somewhere. It is synchronous and raises nothing that a disk can cause: a log that cannot be
opened is kept as failed, and each use of it answers KAFKA_STORAGE_ERROR until `retry_failed` succeeds in opening it.

A log that was there at the start, or is new, rests until somebody asks for its partition: the order is kept, and carried out
then. To lead a partition its log need not be open; to follow a leader it must be. Who goes over all partitions sees those
that are awake; `wake_next` wakes the others.

Requests find a partition by name or by topic id, two dict look-ups without making a key.

What has to be done to the logs now and then, whatever the clients do, stands in upkeep.py. (Kafka: ReplicaManager.scala)
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING

import trio

from pykbroker.config.broker import BrokerConfig
from pykbroker.config.topic_settings import NEVER
from pykbroker.core.cluster.image import ClusterImage, PartitionImage, TopicImage
from pykbroker.core.replication.nearest_replica import RACK_AWARE
from pykbroker.core.replication.refused_batches import Pipelines
from pykbroker.core.replication.replica_orders import (
    DURING_DELETE,
    HoldReplica,
    Orders,
    StopReplica,
    not_leading,
    orders_for,
)
from pykbroker.core.replication.throttle import Throttles
from pykbroker.errors import ApiError
from pykbroker.log.flush import run_side_by_side
from pykbroker.log.log_dirs import LogDirs
from pykbroker.machine.clock import Clock
from pykbroker.machine.threads import Threads
from pykbroker.partition_ids import TopicPartition
from pykbroker.program_log import get_logger
from pykbroker.server.partitions.leader_and_isr import apply_leader_and_isr, apply_metadata
from pykbroker.server.partitions.offset_lookups import Searches
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.partition_settings import PartitionSettings
from pykbroker.server.partitions.replica_logs import ReplicaLogs
from pykbroker.server.partitions.replica_rules import ReplicaRules
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from pykbroker.server.replication.failed_log_dirs import FailedLogDirs
    from pykbroker.server.replication.fetchers import Fetchers

logger = get_logger(__name__)

Partitions = dict[int, Partition]

DELETED_AT_ONCE = 20  # logs, in a millisecond or two
LONGEST_SILENCE_MS = 2_000  # of a follower, beside the time that its fetches may wait


class Replicas:
    """The partitions of this broker.

    image: the cluster as this broker knows it, now; only to say why a partition is not here. throttles: how fast replicas
    are copied.
    """

    def __init__(
        self,
        log_dirs: LogDirs,
        config: BrokerConfig,
        clock: Clock,
        threads: Threads,
        broker_id: int,
        image: Callable[[], ClusterImage],
        others_may_lead: Callable[[], bool] = lambda: False,
    ) -> None:
        """others_may_lead: as in ReplicaRules."""
        self.logs = ReplicaLogs(log_dirs, broker_id, clock)
        self.settings = PartitionSettings(config, lambda topic: self._topics.get(topic, {}).values())
        self._log_dirs = log_dirs
        self._clock = clock
        self._threads = threads
        self._broker_id = broker_id
        self._image = image
        self.new_partition: Callable[..., Partition] = Partition  # or what else counts
        self._keeps_resigned = False
        self._controller_epoch = 0  # of the latest orders
        self._topics: dict[str, Partitions] = {}
        self._by_id: dict[bytes, Partitions] = {}
        self._failed: dict[tuple[str, int], tuple[HoldReplica, OSError]] = {}
        self._resting: dict[str, dict[int, HoldReplica]] = {}  # orders for logs that nobody has asked for yet
        self.fetchers: Fetchers | None = None  # None: this broker follows nobody
        self.failed_log_dirs: FailedLogDirs | None = None  # None: nobody else could lead
        self.has_doubtful_log = trio.Event()  # of a log that others have, too
        self.has_new_log = trio.Event()  # the same
        self.rules = ReplicaRules(
            config.integer("replica.lag.time.max.ms"),
            config.text("replica.selector.class") == RACK_AWARE,
            Pipelines(),
            others_may_lead,
            LONGEST_SILENCE_MS + 2 * config.integer("replica.fetch.wait.max.ms"),
            flushes=trio.Semaphore(log_dirs.pool.most_flushes),
        )
        self.throttles = Throttles()
        self._set_rates(config)
        self.searches = Searches(threads)

    # Finding.

    def partition(self, topic: str, index: int) -> Partition:
        """Raises: ApiError UNKNOWN_TOPIC_OR_PARTITION, NOT_LEADER_OR_FOLLOWER (held elsewhere), KAFKA_STORAGE_ERROR."""
        try:
            return self._topics[topic][index]
        except KeyError:
            return self._wake(topic, index)

    def partition_by_id(self, topic_id: bytes, index: int) -> Partition:
        """Raises: ApiError UNKNOWN_TOPIC_ID, and as `partition`."""
        try:
            return self._by_id[topic_id][index]
        except KeyError:
            name = self._image().topic_names.get(topic_id)
            if name is None:
                raise ApiError(ErrorCode.UNKNOWN_TOPIC_ID) from None
            return self._wake(name, index)

    def _wake(self, topic: str, index: int) -> Partition:
        """The partition, if its log rests. Raises: ApiError as `partition`."""
        order = self._take_resting(topic, index)
        if order is not None:
            self._add(order)
        partition = self._topics.get(topic, {}).get(index)
        if partition is None:
            raise self._absent(topic, index)
        return partition

    def wake_next(self) -> bool:
        """Opens one more log that nobody has asked for; False if none rests."""
        for topic, orders in self._resting.items():
            order = self._take_resting(topic, next(iter(orders)))
            assert order is not None
            self._add(order)
            return True
        return False

    def _take_resting(self, topic: str, index: int) -> HoldReplica | None:
        orders = self._resting.get(topic)
        if orders is None:
            return None
        order = orders.pop(index, None)
        if not orders:
            del self._resting[topic]
        return order

    def _absent(self, topic: str, index: int) -> ApiError:
        image = self._image().partition(topic, index)
        if image is None:
            return ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"there is no partition {topic}-{index}")
        failure = self._failed.get((topic, index))
        if failure is not None:
            return ApiError(
                ErrorCode.KAFKA_STORAGE_ERROR,
                f"the log of {topic}-{index} could not be opened: {failure[1].strerror}",
            )
        return ApiError(
            ErrorCode.NOT_LEADER_OR_FOLLOWER,
            f"broker {image.leader} leads {topic}-{index}, it has no replica here",
        )

    def held_id(self, topic: str) -> bytes | None:
        """The id of the topic that the partitions held here under that name are of; None if there are none."""
        failed = (order for order, _ in self._failed.values() if order.topic == topic)
        held: Iterable[Partition | HoldReplica] = chain(
            self._topics.get(topic, {}).values(), self._resting.get(topic, {}).values(), failed
        )
        return next((each.topic_id for each in held), None)

    def has_earlier(self, topic: str, topic_id: bytes) -> bool:
        """Is what is held here of another topic of that name? This broker has not heard of its deletion then."""
        return self.held_id(topic) not in (None, topic_id)

    def leader_epoch(self, topic: str, index: int) -> int:
        """The latest that was ordered for a replica here; -1 if there is none."""
        held = self._topics.get(topic, {}).get(index)
        if held is not None:
            return held.leader_epoch - held.in_doubt  # it takes the same once more
        resting = self._resting.get(topic, {}).get(index)
        return -1 if resting is None else resting.partition.leader_epoch

    def hear(self, topic: str, partition: PartitionImage) -> None:
        """See `leader_and_isr.apply_metadata`."""
        held = self._topics.get(topic, {}).get(partition.index)
        if held is not None:
            apply_metadata(held, partition)

    def __iter__(self) -> Iterator[Partition]:
        return chain.from_iterable(map(dict.values, self._topics.values()))

    # Following orders.

    def load(self, image: ClusterImage) -> None:
        """At the start: find all logs on the disk, then hold what the image says. Raises: StartError."""
        self.logs.load(image)
        self.follow(orders_for(self._broker_id, ClusterImage(), image))

    def follow(self, orders: Orders) -> None:
        """Carry out what a controller orders. Raises: ApiError STALE_CONTROLLER_EPOCH for a former one's."""
        if orders.controller_epoch < self._controller_epoch:
            raise ApiError(
                ErrorCode.STALE_CONTROLLER_EPOCH,
                f"controller epoch {orders.controller_epoch} is over, {self._controller_epoch} has begun",
            )
        self._controller_epoch = orders.controller_epoch
        ids = {hold.topic: hold.topic_id for hold in orders.hold}
        for stop in orders.stop:
            # A deletion names no id, and this broker may have gone on to the next topic of that name by itself.
            is_replaced = stop.leader_epoch == DURING_DELETE and stop.topic in ids
            if not (is_replaced and self.held_id(stop.topic) == ids[stop.topic]):
                self._stop(stop)
        for name, topic_id in ids.items():
            if self.has_earlier(name, topic_id):
                self._stop_earlier(name)
        for name, config in orders.configs.items():
            self.settings.configure(name, config)
        for hold in orders.hold:
            self._hold(hold)

    def _hold(self, order: HoldReplica) -> None:
        name, index = order.topic, order.partition.index
        held = self._topics.get(name, {}).get(index)
        if held is not None:
            self._become(held, order.partition)
            self._follow_leader(held)
            if held.awaits_flush:
                self.settings.flush_times_changed.set()
        elif self._may_rest(order):
            self._resting.setdefault(name, {})[index] = order
        else:
            self._take_resting(name, index)  # what was to be done until now
            self._add(order)

    def _become(self, partition: Partition, image: PartitionImage) -> None:
        apply_leader_and_isr(partition, image)
        if self._keeps_resigned and partition.followers is not None:
            partition.give_up_leading()

    def resign_all(self) -> None:
        """Put every leader that has followers into `Role.RESIGNED`, now and until `allow_leading` is called."""
        self._keeps_resigned = True
        for partition in self:
            if partition.followers is not None:
                partition.give_up_leading()

    def allow_leading(self) -> None:
        """Let the controller's next requests reinstate the leaders that have resigned."""
        self._keeps_resigned = False

    def _may_rest(self, order: HoldReplica) -> bool:
        """Whether nothing has to be done for a replica before somebody asks for it: its log was there at the start, or it is
        the only replica of a new partition, of which one topic may have ten thousand.
        """
        key, partition = (order.topic, order.partition.index), order.partition
        if partition.leader != self._broker_id:
            return False
        return key in self._log_dirs.resting or (len(partition.replicas) == 1 and self._log_dirs.is_new(key))

    def _add(self, order: HoldReplica) -> None:
        name, topic_id, image = order
        key = (name, image.index)
        settings = self.settings.of(name)
        try:
            log = self.logs.open(order, self.settings.of(name))
        except OSError as error:
            before = self._failed.get(key)
            if before is None:
                bug = error.__cause__  # what no damage should cause
                logger.error("the log of %s-%d cannot be opened: %s", *key, error, exc_info=bug)
            self._failed[key] = order, error
            # The controller sends all orders again when it hears of a failed log: the same order is no news for it.
            if before is None or before[0] != order:
                self._look_at_failed()
            return
        if self._failed.pop(key, None) is not None:
            logger.info("the log of %s-%d is open now", *key)
            self._look_at_failed()
        partition = self.new_partition(
            name,
            topic_id,
            image.index,
            log,
            settings,
            self._broker_id,
            self._clock,
            self._threads,
            self.rules,
        )
        if key in self._log_dirs.doubtful:
            self._log_dirs.doubtful.discard(key)
            if len(image.replicas) > 1:
                logger.warning(
                    "%s-%d lacks records that it had, or is a copy: others lead what they can", *key
                )
                self.has_doubtful_log.set()
                image = not_leading(image, self._broker_id)
        if len(image.replicas) > 1 and self._log_dirs.is_new(key):
            self.has_new_log.set()
        partition.set_high_watermark(self._log_dirs.high_watermark(key))
        partitions = self._topics.setdefault(name, {})
        self._by_id[topic_id] = partitions
        partitions[image.index] = partition
        self._become(partition, image)
        partition.faults.on_failure = partial(self._disk_failed, partition)
        if self.failed_log_dirs is not None:
            self.failed_log_dirs.added(partition)
        self._follow_leader(partition)
        if partition.awaits_flush or settings.flush_ms != NEVER:
            self.settings.flush_times_changed.set()

    def _look_at_failed(self) -> None:
        """There is a log that cannot be used, or can be again."""
        if self.failed_log_dirs is not None:
            self.failed_log_dirs.look_again()

    def _disk_failed(self, partition: Partition, error: OSError) -> None:
        if self.failed_log_dirs is not None:
            self.failed_log_dirs.failed(partition, error)

    def log_ends(self, places: Iterable[TopicPartition]) -> dict[TopicPartition, tuple[int, int]]:
        """The leader epoch of the last record, and the end offset, of those of these logs that can be opened."""
        found = {}
        for place in places:
            with suppress(ApiError):
                found[place] = self.partition(*place).last_record
        return found

    def answer_for_disk(self, topic: str, index: int) -> ErrorCode | None:
        """See `FailedLogDirs.answer`."""
        partition = self._topics.get(topic, {}).get(index)
        if self.failed_log_dirs is None or (partition is None and (topic, index) not in self._failed):
            return None
        return self.failed_log_dirs.answer((topic, index), partition)

    def offline(self) -> list[TopicPartition]:
        """Replicas here that are in sync beside others, and cannot be any more since their disks fail."""
        unopened = [
            key
            for key, (order, _) in self._failed.items()
            if self._broker_id in order.partition.isr and len(order.partition.isr) > 1
        ]
        return unopened if self.failed_log_dirs is None else [*unopened, *self.failed_log_dirs.offline]

    def _follow_leader(self, partition: Partition) -> None:
        if self.fetchers is not None:
            self.fetchers.update(partition)

    @property
    def ignore_case(self) -> bool:
        return self._log_dirs.ignore_case

    @contextmanager
    def making_logs(self, topic: TopicImage, partitions: Iterable[PartitionImage]) -> Iterator[None]:
        """Have logs for partitions that are about to be created, so that a full disk refuses them before anybody knows them,
        unless others can lead them.

        What is no partition of this broker's at the end goes again. Raises: ApiError KAFKA_STORAGE_ERROR.
        """
        settings = self.settings.resolve(topic.config)
        mine = {each.index: each.isr for each in partitions if self._broker_id in each.replicas}
        try:
            try:
                self.logs.make(topic.name, topic.topic_id, mine, settings)
            except ApiError as error:
                if (self._broker_id,) in mine.values():
                    logger.error("topic %s is refused: %s", topic.name, error.message)
                    raise
            yield
        finally:
            held, resting = self._topics.get(topic.name, {}), self._resting.get(topic.name, {})
            for index in mine:
                if not (index in held or index in resting or (topic.name, index) in self._failed):
                    self.logs.delete(topic.name, index)

    async def delete_logs(self, topic: str, indexes: Sequence[int]) -> None:
        """Of a topic whose deletion has begun: a few at a time, before all that is left follows from an image without it."""
        for at, index in enumerate(indexes):
            if at % DELETED_AT_ONCE == 0:  # before the first, too: there may be many topics
                await trio.lowlevel.checkpoint()
            self._stop(StopReplica(topic, index, DURING_DELETE, deletes=True))

    async def sync_names(self) -> None:
        """Returns when deleted logs stay so through a power cut. Raises: OSError."""
        await self._threads.run(self._log_dirs.sync_names)

    def retry_failed(self) -> bool:
        """Try once more to open the logs that could not be opened; whether all of them are open now."""
        for order, _ in list(self._failed.values()):
            self._add(order)
        return not self._failed

    def open_anew(self, partition: Partition) -> None:
        """Recover the log of a follower that has failed in the middle of a cut, as a start would."""
        name, index, error = partition.topic, partition.index, partition.log.failure
        if error is None or partition.closed or partition.is_leader:
            return
        self._take_out(name, index)
        self._log_dirs.close_failed((name, index), error)
        state = PartitionImage(
            index, partition.leader, partition.leader_epoch, partition.isr, partition.replicas
        )
        self._add(HoldReplica(name, partition.topic_id, state))

    def disk_is_back(self) -> None:
        """Logs can be used again that could not be."""
        self.retry_failed()
        self._look_at_failed()

    def _stop(self, order: StopReplica) -> None:
        """Take the partition out of the broker and, if it is to go, its log off the disk."""
        failed = self._failed.pop((order.topic, order.index), None)
        resting = self._take_resting(order.topic, order.index)
        partition = self._take_out(order.topic, order.index)
        stopped = self._log_dirs.get(order.topic, order.index)  # by an earlier order, which left the log
        if order.deletes and (partition, failed, resting, stopped) != (None, None, None, None):
            self.logs.delete(order.topic, order.index)
        is_held = order.topic in self._topics or order.topic in self._resting
        if not is_held and not any(topic == order.topic for topic, _ in self._failed):
            self.settings.forget(order.topic)

    def _take_out(self, topic: str, index: int) -> Partition | None:
        """Closes the partition, if it is awake."""
        partitions = self._topics.get(topic, {})
        partition = partitions.pop(index, None)
        if partition is not None:
            partition.close()
            self._follow_leader(partition)
            if not partitions:
                del self._topics[topic]
                del self._by_id[partition.topic_id]
        return partition

    def _stop_earlier(self, name: str) -> None:
        """Nobody has said that its logs are to be deleted: they are set aside when the new topic needs their place."""
        indexes = {*self._topics.get(name, {}), *self._resting.get(name, {})}
        indexes |= {index for topic, index in self._failed if topic == name}
        for index in indexes:
            self._stop(StopReplica(name, index, DURING_DELETE, deletes=False))

    def reconfigure(self, config: BrokerConfig) -> None:
        """The broker's settings are others."""
        self._set_rates(config)
        self.settings.reconfigure(config)

    def _set_rates(self, config: BrokerConfig) -> None:
        rate = config.integer
        self.throttles.sending.rate = rate("leader.replication.throttled.rate")
        self.throttles.fetching.rate = rate("follower.replication.throttled.rate")
        self.throttles.moving.rate = rate("replica.alter.log.dirs.io.max.bytes.per.second")

    # At the end, and from outside.

    def high_watermarks(self) -> dict[tuple[str, int], int]:
        """Of all partitions, for the checkpoints."""
        return {(partition.topic, partition.index): partition.high_watermark for partition in self}

    def close(self, broker_epoch: int = -1) -> bool:
        """At the end: wake who waits, flush all, note producers and high watermarks, mark the directories as left cleanly.

        False if some log could not be flushed: then the next start recovers it.
        """
        for partition in self:
            partition.close()
        run_all = partial(run_side_by_side, self._threads.for_each)
        failures = self._log_dirs.close(broker_epoch, self.high_watermarks(), run_all)
        for failure in failures:
            logger.error("a log could not be closed cleanly: %s", failure)
        return not failures
