"""The base of all coordinators: one shard for each partition of the state topic that this broker leads.

A key, such as a group ID or transactional ID, hashes to a partition, whose leader is its coordinator. A shard is
created when the metadata image makes this broker the leader, and closed when it loses leadership. A failed shard is
reloaded from its log. Coordinators differ in the state machine that their shards run (see groups.py for one).

Kafka counterpart: CoordinatorRuntime.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Generic

import trio

from pykbroker.base.machine.clock import Clock, ClockJumpDetector
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster.image import ClusterImage, TopicImage
from pykbroker.core.cluster.placement import partition_of
from pykbroker.core.coordinator_machine import Command, CommandWithResult, ImageChanged, Record, StateMachine
from pykbroker.errors import ApiError
from pykbroker.server.coordinators.pending_results import PendingLoad, PendingResult, Result
from pykbroker.server.coordinators.shard import DEFAULT_OPTIONS, Shard, ShardOptions, ShardState
from pykbroker.server.partitions.partition import Partition
from wire.errors import ErrorCode

logger = get_logger(__name__)

ALL_SHARDS_TIMEOUT_S = 15.0


# If failures recur within this window, reloading is delayed, so that a full disk does not cause constant replays.
FAILURE_WINDOW_S = 10.0
RELOAD_DELAY_S = 1.0


class Coordinator(Generic[Command, Record]):
    """Owns the shards of one state topic, and routes commands to them.

    Args:
        make_machine: Creates an empty state machine for a partition.
        partition: Looks up a local partition by topic and index. It must already reflect the new image.
        perform: Starts an effect of a machine (see `Shard`).

    Attributes:
        failures: The number of times that a shard had to be reloaded.
    """

    def __init__(
        self,
        topic: str,
        make_machine: Callable[[Partition], StateMachine[Command, Record]],
        broker_id: int,
        clock: Clock,
        partition: Callable[[str, int], Partition],
        perform: Callable[[Shard[Command, Record], Any], None] | None = None,
        options: ShardOptions = DEFAULT_OPTIONS,
        jumps: ClockJumpDetector | None = None,
    ) -> None:
        self.topic = topic
        self._make_machine = make_machine
        self._broker_id = broker_id
        self._clock = clock
        self._jumps = jumps or ClockJumpDetector(clock)
        self._partition = partition
        self._perform = perform
        self._options = options
        self.turns = TimeSlice(clock)
        self._nursery: trio.Nursery | None = None
        self._replaying = trio.Lock()
        self._shards: dict[int, Shard[Command, Record]] = {}
        self._offline: dict[int, int] = {}  # Leader epochs of led partitions whose log is offline.
        self._partition_count = 0  # 0 while the topic does not exist.
        self._known_image: ClusterImage | None = None
        self.failures = 0
        self._last_failure = -FAILURE_WINDOW_S

    def start(self, nursery: trio.Nursery) -> None:
        """Set the nursery for the shards' tasks. Call this before the first image."""
        self._nursery = nursery

    # --- leadership --------------------------------------------------------------------------------------------------

    def image_changed(self, old: ClusterImage, new: ClusterImage) -> None:
        """Open and close shards for a new image, and pass it to each. Call this after the replicas have applied it."""
        self._known_image = new
        before = old.topics.get(self.topic)
        after = new.topics.get(self.topic)
        if before is not after:
            self._topic_changed(before, after)
        if self._shards:
            deleted = new.topics_deleted_since(old)
            changed: Any = ImageChanged(new, deleted)  # Every machine accepts this command.
            for shard in tuple(self._shards.values()):
                if deleted:  # This may write many tombstones.
                    shard.enqueue(changed)
                else:
                    shard.send(changed)

    def _topic_changed(self, before: TopicImage | None, after: TopicImage | None) -> None:
        if after is None or before is None or before.topic_id != after.topic_id:
            for index in (*self._shards, *self._offline):
                self.on_resignation(index)
            # Like Kafka, keep the first partition count. Another count would move most keys to other partitions.
            self._partition_count = 0 if after is None else len(after.partitions)
        led = {}
        if after is not None:
            for partition in after.partitions:
                if partition.leader == self._broker_id:
                    led[partition.index] = partition.leader_epoch
        for index in [index for index in (*self._shards, *self._offline) if index not in led]:
            self.on_resignation(index)
        for index, epoch in led.items():
            self.on_election(index, epoch)

    def on_election(self, index: int, epoch: int) -> None:
        shard = self._shards.get(index)
        if shard is not None:
            if shard.epoch >= epoch:
                return
            shard.close()
        self._try_to_open(index, epoch)

    def on_resignation(self, index: int) -> None:
        self._offline.pop(index, None)
        shard = self._shards.pop(index, None)
        if shard is not None:
            shard.close()

    def _try_to_open(self, index: int, epoch: int, delay_s: float = 0.0) -> None:
        """Open a shard. If its log is offline, leave it for the next request to retry, so that other shards still load."""
        try:
            self._open(index, epoch, delay_s)
        except ApiError as error:
            self._shards.pop(index, None)
            if index not in self._offline and error.code == ErrorCode.KAFKA_STORAGE_ERROR:
                logger.error(
                    "Cannot load the coordinator state from %s-%d: %s", self.topic, index, error.message
                )
            self._offline[index] = epoch
        else:
            self._offline.pop(index, None)

    def _open(self, index: int, epoch: int, delay_s: float = 0.0) -> None:
        assert self._nursery is not None, "start() must be called first"
        partition = self._partition(self.topic, index)
        shard = self._shards[index] = Shard(
            f"{self.topic}-{index}",
            epoch,
            self._make_machine(partition),
            partition,
            self._clock,
            self._nursery,
            lambda failed: self._shard_failed(index, failed),
            self._perform,
            self._options,
            self.turns,
            self._jumps,
        )
        shard.open(self._replaying, delay_s)
        if self._known_image is not None:
            changed: Any = ImageChanged(self._known_image)  # The next image may not come soon.
            shard.send(changed)

    def _shard_failed(self, index: int, failed: Shard[Command, Record]) -> None:
        if self._shards.get(index) is failed:
            self._reopen(index, failed.epoch)

    def _reopen(self, index: int, epoch: int) -> None:
        self.failures += 1
        now = trio.current_time()
        delay_s = RELOAD_DELAY_S if now - self._last_failure < FAILURE_WINDOW_S else 0.0
        self._last_failure = now
        self._try_to_open(index, epoch, delay_s)

    # --- requests ----------------------------------------------------------------------------------------------------

    def partition_for(self, key: str) -> int:
        """Return the partition that a key hashes to, or -1 while the topic does not exist."""
        return partition_of(key, self._partition_count) if self._partition_count else -1

    def shard_for(self, key: str) -> Shard[Command, Record]:
        return self.shard_at(self.partition_for(key))

    def shard_at(self, index: int) -> Shard[Command, Record]:
        """Return the shard of a partition, or raise ApiError with NOT_COORDINATOR."""
        shard = self._shards.get(index)
        if shard is None and index in self._offline:
            self._try_to_open(index, self._offline[index])
            shard = self._shards.get(index)
        if shard is None:
            reason = f"this broker does not lead {self.topic}-{index}"
            raise ApiError(
                ErrorCode.NOT_COORDINATOR, f"{self.topic} does not exist yet" if index < 0 else reason
            )
        if shard.state is ShardState.CLOSED:
            # Loading failed earlier, but the log may be readable by now.
            self._reopen(index, shard.epoch)
            raise ApiError(ErrorCode.NOT_COORDINATOR, f"{shard.name} could not be loaded")
        if shard.may_be_deposed():
            # Writes would be safe, but reads could be stale, such as a committed offset or whether a member is fenced.
            raise ApiError(ErrorCode.NOT_COORDINATOR, f"another broker may lead {shard.name} by now")
        return shard

    def post(
        self, key: str, command: CommandWithResult[Result]
    ) -> PendingResult[Result] | PendingLoad[Result]:
        """Pass a command to the key's shard. The returned result is often complete already.

        Raises:
            ApiError: NOT_COORDINATOR or COORDINATOR_NOT_AVAILABLE. Waiting for the result
                may also raise COORDINATOR_LOAD_IN_PROGRESS.
        """
        return self.shard_for(key).post(command)

    async def submit(self, key: str, command: CommandWithResult[Result]) -> Result:
        """Pass a command to the key's shard and wait for its result. The errors are those of `post`."""
        pending = self.post(key, command)
        return pending.result if pending.is_done else await pending.wait()

    async def submit_to_all(self, command: CommandWithResult[Result]) -> list[Result]:
        """Pass a command to every local shard, and return the results in partition order.

        Raises:
            ApiError: NOT_COORDINATOR, or COORDINATOR_LOAD_IN_PROGRESS if a shard is still loading.
                COORDINATOR_NOT_AVAILABLE after ALL_SHARDS_TIMEOUT_S, because the disk of any shard may hang.
        """
        shards = [shard for _, shard in sorted(self._shards.items()) if shard.state is not ShardState.CLOSED]
        pendings = [shard.post(command) for shard in shards]
        with trio.move_on_after(ALL_SHARDS_TIMEOUT_S):
            return [pending.result if pending.is_done else await pending.wait() for pending in pendings]
        raise ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE, "a coordinator is waiting for its disk")

    def postpone_timers(self, seconds: float, matches: Callable[[object], bool]) -> None:
        """Delay the timers whose command matches, so that they do not fire when a test advances the clock."""
        for shard in self._shards.values():
            shard.postpone_timers(seconds, matches)

    def loaded_machines(self) -> list[StateMachine[Command, Record]]:
        return [shard.machine for shard in self._shards.values() if shard.state is ShardState.ACTIVE]
