"""Before it registers, a broker that has lost logs removes itself from their ISRs.

It cannot do so later, because any controller may elect a registered broker. log/directories/log_incarnation.py detects which
logs are missing, and core/controller/partitions_without_logs.py decides the new states. If nothing is lost, this costs a
startup one write to the store and one to each log directory. After an unclean shutdown it also reads each topic's znode.
A standalone broker writes nothing unless it has once missed a log or found a new directory.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress
from typing import NamedTuple

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.program_log import get_logger
from pykbroker.base.text.words import join_first
from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import BrokerImage, PartitionImage
from pykbroker.core.controller.leader_election import incarnations_of
from pykbroker.core.controller.partitions_without_logs import (
    awaits_lost_log,
    with_recovered_log,
    without_incarnation,
    without_log,
)
from pykbroker.log.directories import log_incarnation
from pykbroker.log.directories.log_dir import LogDir, start_errors
from pykbroker.log.directories.log_incarnation import NO_RUN, LastRun, RunComparison
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.server.cluster.broker_registration import already_registered
from pykbroker.server.cluster.broker_stores import BrokerStore
from pykbroker.server.cluster.cluster_writer import pack_transactions
from pykbroker.server.cluster.image_loading import children, state_write, stored_partitions
from pykbroker.server.cluster.pipelined import map_concurrently
from zk.errors import BadVersion, ConnectionLoss, MultiError, NodeExists, NoNode
from zk.operations import Step
from zk.store import Store

logger = get_logger(__name__)

MAX_CONCURRENT_TOPICS = 100


ReadBrokers = Callable[[], Awaitable[Mapping[int, BrokerImage]]]
"""Reads the registered brokers."""


class NewRun(NamedTuple):
    """A run of the broker. If it could not be recorded in the log directories, `number` is None and `incarnation` is 0."""

    number: LastRun | None
    incarnation: int = 0


async def begin_run(
    metadata_store: BrokerStore,
    broker_id: int,
    log_dirs: LogManager,
    unclean_shutdown: bool,
    registered: ReadBrokers,
    is_restored: bool = False,
) -> NewRun:
    """Leave the ISRs of lost logs, and start a new run.

    Call this before registering. If the metadata store is shared, call `record_run` afterwards.

    Args:
        is_restored: The cluster was restored from backups. Metadata recovery then decides the ISRs from the logs.

    Raises:
        StartError: The broker ID is in use, or a log directory is unreadable.
    """
    store = metadata_store.store
    is_shared = metadata_store.is_shared
    files = log_dirs.files
    dirs = log_dirs.dirs
    if not is_shared and await _needs_no_run_number(store, broker_id, dirs):
        return NewRun(None)
    stat = await store.exists(znodes.broker_path(broker_id))
    if stat is not None and stat.ephemeral_owner not in (0, store.session_id):
        raise already_registered(broker_id)  # The logs that this process lacks say nothing about the other's.

    last = await last_run(store, broker_id)
    if not is_shared and last.run == NO_RUN:
        last = LastRun(directories=log_incarnation.read_directory_count(files, dirs))
    with start_errors(dirs[0].path):
        lives_on = is_shared and log_incarnation.incarnation_continues(files, dirs, unclean_shutdown)
        found = log_incarnation.compare_with_last_run(
            files, dirs, last, unclean_shutdown and lives_on, is_shared
        )
    has_lost_logs = False
    if found is not None and not is_restored:
        log_dirs.replaced = found.replaced
        metadata_store.make_durable()  # The new run erases the evidence in the log directories.
        has_lost_logs = await LostLogHandler(store, broker_id, last.run, found, registered).run()

    if is_shared:
        run = next_run(log_dirs, last, lives_on)
        log_dirs.has_unrecorded_loss = run.number is None and not lives_on
        return run
    if has_lost_logs or log_dirs.replaced or last.run != NO_RUN:
        # Like its other runs, this one keeps the incarnation: there is no other replica to compare with.
        await record_run(store, broker_id, next_run(log_dirs, last, keeps_incarnation=True))
    return NewRun(None)


async def _needs_no_run_number(store: Store, broker_id: int, dirs: list[LogDir]) -> bool:
    """Return whether a standalone broker has no log to lose, and no directory that could be mistaken for another later."""
    if await children(store, znodes.BROKER_TOPICS):
        return False
    if (await last_run(store, broker_id)).run != NO_RUN:
        return False  # A directory that misses a number would look outdated.
    if not any(directory.is_new for directory in dirs):
        return True

    # After the first startup, a new directory may be a disk or its mount point, which only a run number tells apart.
    is_first_startup = await _controller_epoch(store) == 0
    return is_first_startup and all(directory.is_new for directory in dirs)


async def _controller_epoch(store: Store) -> int:
    try:
        data, _ = await store.get(znodes.CONTROLLER_EPOCH)
        return znodes.parse_controller_epoch(data)
    except znodes.MalformedZnode:  # The next controller repairs it.
        return 0


def next_run(log_dirs: LogManager, last: LastRun, keeps_incarnation: bool) -> NewRun:
    """Record a new run in the log directories. `record_run` must follow."""
    try:
        return NewRun(*log_incarnation.begin_run(log_dirs.files, log_dirs.dirs, last, keeps_incarnation))
    except OSError as error:  # On a full disk, this run keeps the last run's number.
        logger.warning("Failed to record the run number in the log directories: %s", error)
        return NewRun(None)


async def last_run(store: Store, broker_id: int) -> LastRun:
    try:
        data, _ = await store.get(znodes.run_path(broker_id))
        return LastRun(*znodes.parse_run(broker_id, data))
    except NoNode:
        return LastRun()
    except znodes.MalformedZnode as error:
        logger.warning("Assuming that the log directories are those of this broker's last run: %s", error)
        return LastRun()


async def record_run(store: Store, broker_id: int, new_run: NewRun) -> None:
    """Record the run in the store as the broker's latest.

    In a shared store, this must follow the registration. If that is rejected, the broker ID belongs to another process with
    its own logs.
    """
    if new_run.number is None:
        return
    path = znodes.run_path(broker_id)
    data = znodes.format_run(*new_run.number)
    while True:
        with suppress(ConnectionLoss, NodeExists):  # Read it again.
            if await store.exists(path):
                await store.set(path, data)
            else:
                await store.ensure_paths([znodes.BROKER_RUNS])
                await store.create(path, data)
            return


class LostLogHandler:
    """Updates the states of the partitions whose logs this broker has lost.

    Args:
        last_run: The number of this broker's last run.
        found: The logs that it has.
    """

    def __init__(
        self,
        store: Store,
        broker_id: int,
        last_run: int,
        found: RunComparison,
        registered: ReadBrokers,
    ) -> None:
        self._registered = registered
        self._store = store
        self._broker_id = broker_id
        self._last_run = last_run
        self._found = found
        # The affected partitions: those with other candidates, and those that wait for the log.
        self._left: set[TopicPartition] = set()
        self._waiting: set[TopicPartition] = set()

    async def run(self) -> bool:
        """Return whether a partition waits for a log of this broker."""
        while True:
            try:
                await self._update_states()
            except (BadVersion, ConnectionLoss, MultiError) as error:
                logger.debug("Retrying the ISR updates after a conflict or a lost connection: %s", error)
                continue  # The retry does not change the states that were already written.
            self._log_outcome()
            return bool(self._waiting)

    async def _update_states(self) -> None:
        names = await children(self._store, znodes.BROKER_TOPICS)
        if not names:
            return
        live = await self._registered()
        epoch = await _controller_epoch(self._store)
        groups: list[list[Step]] = []

        async def plan_topic(topic: str) -> None:
            groups.extend(
                [state_write(topic, each, epoch)] for each in await self._changed_states(topic, live)
            )

        await map_concurrently(names, plan_topic, MAX_CONCURRENT_TOPICS)
        for steps in pack_transactions(groups):
            await self._store.multi(steps)

    async def _changed_states(self, topic: str, live: Mapping[int, BrokerImage]) -> list[PartitionImage]:
        """Return the topic's partition states that must change."""

        def is_missing(partition: PartitionImage) -> bool:
            return (
                self._broker_id in partition.replicas and (topic, partition.index) not in self._found.intact
            )

        stored = [
            each
            for each in await stored_partitions(self._store, topic, is_missing, live)
            # During metadata recovery, this broker reports a missing log in the recovery itself.
            if each.isr or each.reported_ends is None
        ]
        decided = [(old, self._state_without_log(topic, old, live)) for old in stored]
        return [new for old, new in decided if new is not old]

    def _state_without_log(
        self, topic: str, partition: PartitionImage, live: Mapping[int, BrokerImage]
    ) -> PartitionImage:
        key = topic, partition.index
        if self._found.missing is not None and key not in self._found.missing:
            return without_incarnation(partition, self._broker_id)
        older = self._found.outdated.get(key)
        if older is not None:
            found = with_recovered_log(partition, self._broker_id, older)
            if found is not partition:
                logger.info("The log of %s-%d, which was the last in-sync replica, is available again", *key)
                return found
        new = without_log(partition, self._broker_id, self._last_run, incarnations_of(live))
        if awaits_lost_log(new, self._broker_id):
            self._waiting.add(key)  # Every startup logs these when it loads the logs.
        elif new is not partition:
            self._left.add(key)
        return new

    def _log_outcome(self) -> None:
        if self._left:
            logger.warning(
                "Leaving the ISR of %d partitions whose logs are missing from log.dirs or outdated; fetching them from"
                " other replicas (%s)",
                len(self._left),
                format_partitions(self._left),
            )


def format_partitions(partitions: Collection[TopicPartition]) -> str:
    """Return the first few partition names, for a log message."""
    return join_first([f"{topic}-{index}" for topic, index in sorted(partitions)])
