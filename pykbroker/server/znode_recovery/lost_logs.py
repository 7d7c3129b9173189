"""A broker that has lost logs takes itself out of their ISRs before it registers.

Once it is registered any controller may elect it. What it decides stands in core/controller/partitions_without_logs.py, how
it knows what is missing in log/replaced_disks.py. A start that finds all as it was pays one write to the znodes, and one to
each log directory. After a stop that was not clean it also reads the znode of each topic.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import BrokerImage, PartitionImage
from pykbroker.core.controller.leader_election import lives_of
from pykbroker.core.controller.partitions_without_logs import (
    was_led,
    with_former_log,
    without_life,
    without_log,
)
from pykbroker.errors import ExitCode, StartError
from pykbroker.log import replaced_disks
from pykbroker.log.log_dir_owner import FailedLogDir, start_errors
from pykbroker.log.log_dirs import LogDirs
from pykbroker.log.replaced_disks import LastRun, RunComparison
from pykbroker.partition_ids import TopicPartition
from pykbroker.program_log import get_logger
from pykbroker.server.cluster.broker_registration import registered_already
from pykbroker.server.cluster.cluster_writer import transactions
from pykbroker.server.cluster.image_loading import children, state_write, stored_partitions
from pykbroker.server.cluster.pipelined import each_of
from pykbroker.text.words import first_of
from zk.errors import BadVersion, ConnectionLoss, MultiError, NodeExists, NoNode
from zk.operations import Step
from zk.store import Store

logger = get_logger(__name__)

READ_AT_ONCE = 100  # topics


Registered = Callable[[], Awaitable[Mapping[int, BrokerImage]]]
"""Reads which brokers are. Raises: ZkError."""


class Begun(NamedTuple):
    """A run. number: None if it could not be noted in the log directories, and then the life is not stated either (0)."""

    number: LastRun | None
    life: int = 0


async def begin_run(
    store: Store, broker_id: int, log_dirs: LogDirs, is_shared: bool, died: bool, registered: Registered
) -> Begun:
    """Before the registration; `note_run` is to follow it. is_shared: the znodes are also those of other brokers. died: the
    last run has not ended cleanly. Raises: StartError, ZkError.
    """
    stat = await store.exists(znodes.broker_path(broker_id))
    if stat is not None and stat.ephemeral_owner not in (0, store.session_id):
        raise registered_already(broker_id)  # what this one has lost says nothing of the logs of that one
    if is_shared:
        last = await last_run(store, broker_id)
    else:
        last = LastRun(directories=replaced_disks.noted_directories(log_dirs.files, log_dirs.dirs))
    files, dirs = log_dirs.files, log_dirs.dirs
    with start_errors(dirs[0].path):
        lives_on = replaced_disks.live_on(files, dirs, died)
        found = replaced_disks.look(files, dirs, last, died and lives_on and is_shared)
    if found is not None:
        await Leaving(store, broker_id, last.run, found, registered, log_dirs.failed).run()
    if not is_shared:
        return Begun(None)
    return next_run(log_dirs, last, lives_on)


def next_run(log_dirs: LogDirs, last: LastRun, lives_on: bool) -> Begun:
    """`note_run` is to follow."""
    try:
        return Begun(*replaced_disks.begin_run(log_dirs.files, log_dirs.dirs, last, lives_on))
    except OSError as error:  # a full disk: the last run's number stays good for this one
        logger.warning("the number of this run cannot be noted in log.dirs: %s", error)
        return Begun(None)


async def last_run(store: Store, broker_id: int) -> LastRun:
    try:
        data, _ = await store.get(znodes.run_path(broker_id))
        return LastRun(*znodes.parse_run(broker_id, data))
    except NoNode:
        return LastRun()
    except znodes.MalformedZnode as error:
        logger.warning("the log directories count as those of this broker's last run: %s", error)
        return LastRun()


async def note_run(store: Store, broker_id: int, begun: Begun) -> None:
    """The run is the broker's last one from now on. Behind the registration: where that is refused, another process is the
    broker, with logs of its own. Raises: ZkError.
    """
    if begun.number is None:
        return
    path, data = znodes.run_path(broker_id), znodes.format_run(*begun.number)
    while True:
        with suppress(ConnectionLoss, NodeExists):  # look again
            if await store.exists(path):
                await store.set(path, data)
            else:
                await store.ensure_paths([znodes.BROKER_RUNS])
                await store.create(path, data)
            return


class Leaving:
    """last_run: the number of this broker's last one. found: what it has. failed: directories that cannot be used now."""

    def __init__(
        self,
        store: Store,
        broker_id: int,
        last_run: int,
        found: RunComparison,
        registered: Registered,
        failed: Sequence[FailedLogDir] = (),
    ) -> None:
        self._failed = failed
        self._registered = registered
        self._store = store
        self._broker_id = broker_id
        self._last_run = last_run
        self._found = found
        # Of partitions whose logs are lost, by what that means for them.
        self._left: set[TopicPartition] = set()
        self._waiting: set[TopicPartition] = set()
        self._emptied: set[TopicPartition] = set()

    async def run(self) -> None:
        """Raises: ZkError, StartError."""
        while True:
            try:
                await self._leave()
            except (BadVersion, ConnectionLoss, MultiError) as error:
                logger.debug("partitions have changed meanwhile, or nobody knows: %s", error)
                continue  # what is written already does not change any more
            return self._tell()

    async def _leave(self) -> None:
        names = await children(self._store, znodes.BROKER_TOPICS)
        if not names:
            return
        live = await self._registered()
        epoch = 0
        with suppress(znodes.MalformedZnode):  # the next controller mends it
            epoch = znodes.parse_controller_epoch((await self._store.get(znodes.CONTROLLER_EPOCH))[0])
        groups: list[list[Step]] = []

        async def look(topic: str) -> None:
            groups.extend([state_write(topic, each, epoch)] for each in await self._changed(topic, live))

        await each_of(names, look, READ_AT_ONCE)
        if self._failed and self._emptied:
            raise StartError(
                f"{self._failed[0]}. No other broker has the logs of {len(self._emptied)} partitions there"
                f" ({named(self._emptied)}); to give them up, leave that directory out of log.dirs",
                ExitCode.NOPERM,
            )
        for steps in transactions(groups):
            await self._store.multi(steps)

    async def _changed(self, topic: str, live: Mapping[int, BrokerImage]) -> list[PartitionImage]:
        """Raises: ZkError."""

        def is_missing(partition: PartitionImage) -> bool:
            return self._broker_id in partition.replicas and (topic, partition.index) not in self._found.whole

        stored = [
            each
            for each in await stored_partitions(self._store, topic, is_missing, live)
            # While it is found out who leads, since the znodes were lost, this broker says there that it has no log.
            if each.isr or each.heard is None
        ]
        decided = [(was, self._without(topic, was, live)) for was in stored]
        return [now for was, now in decided if now is not was]

    def _without(
        self, topic: str, partition: PartitionImage, live: Mapping[int, BrokerImage]
    ) -> PartitionImage:
        key = topic, partition.index
        if self._found.missing is not None and key not in self._found.missing:
            return without_life(partition, self._broker_id)
        older = self._found.older.get(key)
        if older is not None:
            found = with_former_log(partition, self._broker_id, older)
            if found is not partition:
                logger.info("the log of %s-%d is the one that was in sync last, and is back", *key)
                return found
        now = without_log(partition, self._broker_id, self._last_run, lives_of(live))
        if partition.isr == (self._broker_id,) and not now.isr:
            self._waiting.add(key)
        elif was_led(now) and now.lost.keys() | {self._broker_id} >= set(now.replicas):
            self._emptied.add(key)
        elif now is not partition:
            self._left.add(key)
        return now

    def _tell(self) -> None:
        if self._left:
            logger.warning(
                "log.dirs has no current logs of %d partitions that this broker was in sync with: it leaves their ISRs, and"
                " fetches them from others (%s)",
                len(self._left),
                named(self._left),
            )
        if self._waiting:
            logger.warning(
                "%d partitions have no leader: this broker alone had all of their records, and log.dirs has not these logs"
                " any more (%s). If a disk is not mounted, mount it and start this broker again; if it is lost, an unclean"
                " election has another replica lead with what that has (kafka-leader-election.sh --election-type unclean)",
                len(self._waiting),
                named(self._waiting),
            )
        if self._emptied:
            logger.error(
                "the logs of %d partitions are lost, or are older ones, and no other broker has them: the partitions go on"
                " with what there is (%s). If a disk is not mounted, stop this broker and mount it",
                len(self._emptied),
                named(self._emptied),
            )


def named(partitions: Collection[TopicPartition]) -> str:
    """The first of them, for a line in the log."""
    return first_of([f"{topic}-{index}" for topic, index in sorted(partitions)])
