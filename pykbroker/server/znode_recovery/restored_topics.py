"""Metadata recovery for one topic, from one broker's logs. restore_from_logs.py explains when it runs.

A topic is recreated, or replaced by another of the same name, in transactions that are conditional on the versions of
its znodes. A concurrent change therefore makes the attempt fail, and it is repeated from a fresh read. A partition's
new state follows from its stored state, the local log, and the earlier reports
(core/controller/restored_partitions.py).
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from contextlib import suppress
from itertools import chain
from typing import NamedTuple

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import NO_LEADER, PartitionImage
from pykbroker.core.cluster.topics import OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC
from pykbroker.core.controller.log_choice import log_end
from pykbroker.core.controller.restored_partitions import (
    NO_LOG,
    ReplicaLogReport,
    ReportedLogEnds,
    apply_report,
    awaiting_reports,
    shows_longer_log,
)
from pykbroker.log.directories.log_discovery import FoundLog, FoundLogs
from pykbroker.log.directories.metadata_copy import CopyVersion, MetadataCopy
from pykbroker.server.cluster.cluster_writer import pack_transactions
from pykbroker.server.cluster.image_loading import removal_steps, stored_partitions
from pykbroker.server.znode_recovery.stray_rounds import apply_stray_report
from zk.errors import BadVersion, ConnectionLoss, MultiError, NodeExists, NoNode
from zk.operations import Create, SetData, Step
from zk.store import Store

logger = get_logger(__name__)

RETAIN_ALL = {"retention.ms": "-1", "retention.bytes": "-1"}
"""The config of a topic whose own config is lost. It deletes nothing until an operator changes it."""
COMPACTED = {"cleanup.policy": "compact"}
GUESSED_CONFIGS = (RETAIN_ALL, COMPACTED)
"""The configs that a broker writes if its local copy lacks the topic. Another broker's copy may replace them."""


class TopicOutcome(NamedTuple):
    """The result of recovery for a topic of which this broker has logs, or should have.

    Attributes:
        logs: The number of its logs on this broker.
        partitions: The total number of its partitions.
        is_recovered: The store lacked the topic or some of its partitions.
        has_config: Whether the local copy had its config, or None if the store had the topic.
        waits_for: The brokers that must report before all partitions have leaders.
        is_name_taken: Another topic has its name, so these logs are not used.
        needs_command: The brokers in `waits_for` report only when they run `pykbroker recover`.
        replica_count: The lowest number of replicas of any partition, if this report has changed the topic.
        unused: The stray logs that were not restored, because their partitions are already in use.
    """

    topic: str
    logs: int
    partitions: int = 0
    is_recovered: bool = False
    has_config: bool | None = None
    waits_for: frozenset[int] = frozenset()
    is_name_taken: bool = False
    needs_command: bool = False
    replica_count: int = 0
    unused: tuple[FoundLog, ...] = ()


FetchLogEnds = Callable[[int, Iterable[TopicPartition]], Awaitable[Mapping[TopicPartition, int] | None]]
"""Returns a registered broker's log end offsets (remote_log_ends.py)."""


class BrokerLogs(NamedTuple):
    """The logs that one broker has found, and what it needs to report them.

    Attributes:
        found: The logs on disk.
        copy: The latest local copy of the metadata.
        compacted: The topics whose logs have been compacted.
        is_alone: No other broker uses the store.
        move_into_place: Called with the logs that will be used, before the store refers to them.
        fetch_log_ends: None if other brokers cannot be contacted.
        incarnation: The broker's log incarnation.
        is_newer_than_store: The copy is newer than the outdated store, even if another broker has detected the loss first.
        acl_version: The version of the copy's ACLs, if they are newer than the rest of it.
        includes_strays: `found` also has the stray logs, as it does for `pykbroker recover`.
        skipped: The topics that are left to a round of that command.
    """

    store: Store
    broker_id: int
    found: FoundLogs
    copy: MetadataCopy
    compacted: Collection[str]
    is_alone: bool
    move_into_place: Callable[[Iterable[FoundLog]], None] = lambda _: None
    fetch_log_ends: FetchLogEnds | None = None
    incarnation: int = 0
    is_newer_than_store: bool = False
    acl_version: CopyVersion | None = None
    includes_strays: bool = False
    skipped: frozenset[str] = frozenset()


class RecoveryContext(NamedTuple):
    """What a broker knows about the recovery when it reports its topics.

    Attributes:
        start_zxid: The transaction after which the metadata is trusted. 0 means that all of it is.
        detected_locally: This broker has detected the loss itself, or its local copy is newer than the outdated store.
        live: The brokers that will not report any more.
        unaware_log_ends: The log end offsets of the registered brokers that are unaware of the loss.
        has_newest_copy: No broker with a newer local copy has reported yet.
        awaited: In a round of `pykbroker recover`, the brokers that have yet to run it (stray_rounds.py). Otherwise None.
    """

    start_zxid: int
    detected_locally: bool
    live: frozenset[int]
    unaware_log_ends: Mapping[int, Mapping[TopicPartition, int]]
    controller_epoch: int
    marked_for_deletion: frozenset[str]
    has_newest_copy: bool
    awaited: frozenset[int] | None = None


class TopicRecovery:
    """Recovers topics from one broker's logs.

    Attributes:
        missing: The topics that are neither in the store nor in this broker's logs.
    """

    def __init__(self, reporter: BrokerLogs, context: RecoveryContext) -> None:
        self._reporter = reporter
        self._store = reporter.store
        self._copied = reporter.copy.znodes
        self._context = context
        self._known_brokers: set[int] | None = None  # the brokers in the local copy's assignments
        self.missing: set[str] = set()

    async def report(self, name: str) -> list[TopicOutcome]:
        """Report this broker's logs of the topic with this name, or that it has none. Retry after conflicts."""
        if name in self._reporter.skipped:
            return []
        while True:
            try:
                return await self._try_topic(name)
            except (BadVersion, ConnectionLoss, MultiError, NoNode, NodeExists) as error:
                logger.debug(
                    "Retrying the recovery of topic %s after a conflict or a lost connection: %s", name, error
                )
            except znodes.MalformedZnode as error:
                logger.error("Skipping a topic during metadata recovery: %s", error)
                return []

    async def _try_topic(self, name: str) -> list[TopicOutcome]:
        local_logs = {
            topic_id: logs for (topic, topic_id), logs in self._reporter.found.items() if topic == name
        }
        try:
            data, stat = await self._store.get(znodes.topic_path(name))
        except NoNode:
            stored = None
            version = None
        else:
            stored = znodes.parse_topic(name, data)
            version = stat.version
        if (
            stored is not None
            and stat.czxid < self._context.start_zxid
            and self._was_deleted(name, stored, local_logs)
        ):
            await self._write(await removal_steps(self._store, [name]))
            stored = None
            version = None
            if not local_logs:
                logger.info("Deleting topic %s again: it was deleted after the metadata backup", name)
                self.missing.add(name)
                return []
        elif stored is None and not local_logs:  # Another broker has removed it since it was listed.
            self.missing.add(name)
            return []
        elif name in self._context.marked_for_deletion:
            return []
        if stored is None:
            topic_id = self._choose_topic_id(name, local_logs)
        elif stored.topic_id is None:  # An old tool has just written it.
            return []
        else:
            topic_id = stored.topic_id
        outcomes = [
            TopicOutcome(name, len(logs), is_name_taken=True)
            for each, logs in local_logs.items()
            if each != topic_id
        ]
        logs = local_logs.get(topic_id, {})
        unused = {} if stored is None or self._context.start_zxid else await self._unusable_strays(name, logs)
        logs = {index: log for index, log in logs.items() if index not in unused}
        self._reporter.move_into_place(logs.values())
        outcome = await self._report_topic(name, topic_id, stored, version, logs)
        with_records = tuple(each for each in unused.values() if each.extent.end_offset)
        return [*outcomes, outcome._replace(unused=with_records)]

    async def _unusable_strays(self, name: str, logs: Mapping[int, FoundLog]) -> dict[int, FoundLog]:
        """Return the stray logs whose partitions no longer wait for reports, and so may have newer records."""
        strays = {index: log for index, log in logs.items() if log.path != log.home}
        partitions = await stored_partitions(self._store, name, lambda each: each.index in strays, {})
        return {each.index: strays[each.index] for each in partitions if each.reported_ends is None}

    def _was_deleted(self, name: str, stored: znodes.Assignment, local_logs: Collection[bytes]) -> bool:
        """Return whether the stored topic was deleted after the backup.

        It was if this broker has logs of another topic with that name, or if a local copy that is known to
        be newer lacks it.
        """
        if stored.topic_id is None or stored.topic_id in local_logs:
            return False
        return bool(local_logs) or (
            self._context.detected_locally
            and bool(self._copied)
            and znodes.topic_path(name) not in self._copied
        )

    def _choose_topic_id(self, name: str, local_logs: Mapping[bytes, Mapping[int, FoundLog]]) -> bytes:
        """Choose which of several topics with the same name to recover.

        Prefer the one in the local copy, then one whose logs are not strays, and then the one with the latest leader epoch.
        """
        copied = self._copy_of(name)
        if copied is not None and copied.topic_id is not None and copied.topic_id in local_logs:
            return copied.topic_id

        def rank(topic_id: bytes) -> tuple[bool, int]:
            logs = local_logs[topic_id].values()
            return any(each.path == each.home for each in logs), max(
                each.extent.latest_epoch for each in logs
            )

        return max(local_logs, key=rank)

    def _copy_of(self, name: str) -> znodes.Assignment | None:
        path = znodes.topic_path(name)
        with suppress(KeyError, znodes.MalformedZnode):
            return znodes.parse_topic(name, self._copied[path])
        return None

    async def _report_topic(
        self,
        name: str,
        topic_id: bytes,
        stored: znodes.Assignment | None,
        version: int | None,
        logs: Mapping[int, FoundLog],
    ) -> TopicOutcome:
        """Write a topic's assignment, config and partition states. `version` is that of its znode, if it exists."""
        copied = self._copy_of(name)
        if copied is not None and copied.topic_id != topic_id:
            copied = None
        steps = await self._recover_config(name, stored, copied)
        rows = () if stored is None else stored.replicas
        copied_replicas: tuple[tuple[int, ...], ...] = ()
        # Without a recovery in progress, no other broker will report.
        if copied is not None and self._context.start_zxid:
            copied_replicas = copied.replicas
        count = max([len(rows), len(copied_replicas), *(index + 1 for index in logs)])
        partitions: list[PartitionImage] = []
        waits_for: set[int] = set()
        groups: list[list[Step]] = [steps]
        for index in range(count):
            partition, written, missing = await self._report_partition(
                (name, index),
                logs.get(index),
                stored if index < len(rows) else None,
                copied_replicas[index] if index < len(copied_replicas) else None,
            )
            partitions.append(partition)
            groups.append(written)
            waits_for |= missing
        if not any(groups) and tuple(each.replicas for each in partitions) == rows:
            return TopicOutcome(name, len(logs), count)
        data = znodes.format_topic(topic_id, partitions)
        path = znodes.topic_path(name)
        if version is None:
            steps[:0] = [Create(path, data), Create(znodes.partitions_path(name))]
        else:
            steps[:0] = [SetData(path, data, version)]
        await self._write(groups)
        return TopicOutcome(
            name,
            len(logs),
            count,
            stored is None or len(stored.replicas) < count,
            None if stored is not None else copied is not None,
            frozenset(waits_for),
            needs_command=self._context.awaited is not None,
            replica_count=min(len(each.replicas) for each in partitions),
        )

    async def _recover_config(
        self, name: str, stored: znodes.Assignment | None, copied: znodes.Assignment | None
    ) -> list[Step]:
        """Return the steps that store a topic's config.

        The local copy's config wins if it is known to be newer, or if the stored one is missing or a guess. If neither
        has a config, guess one that deletes nothing.
        """
        path = znodes.topic_config_path(name)
        try:
            data, stat = await self._store.get(path)
        except NoNode:
            data = None
            stat = None
        was_guessed = (
            stat is not None
            and stat.mzxid > self._context.start_zxid > 0
            and znodes.parse_config(path, data) in GUESSED_CONFIGS
        )
        is_newer = self._context.detected_locally and self._context.has_newest_copy
        if copied is not None and (is_newer or (stored is None and stat is None) or was_guessed):
            copied_data = self._copied.get(path, b"")
            settings = znodes.parse_config(path, copied_data)
        elif stored is not None or stat is not None:
            return []
        elif name in self._reporter.compacted or name in (OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC):
            settings = COMPACTED
        else:
            settings = RETAIN_ALL
        if settings == znodes.parse_config(path, data):
            return []
        data = znodes.format_config(settings)
        return [Create(path, data) if stat is None else SetData(path, data, stat.version)]

    async def _report_partition(
        self,
        topic_partition: TopicPartition,
        found: FoundLog | None,
        stored: znodes.Assignment | None,
        replicas: tuple[int, ...] | None,
    ) -> tuple[PartitionImage, list[Step], set[int]]:
        """Return a partition's new state, the steps that write it, and the brokers whose reports it still needs.

        Args:
            stored: The topic's assignment in the store, or None if that lacks the partition.
            replicas: The replicas according to the local copy, if it has them.
        """
        topic, index = topic_partition
        path = znodes.state_path(topic, index)
        log_epoch = -1 if found is None else found.extent.latest_epoch
        report = self._log_report(found)
        leader_end: int | None = None
        earlier_reports: ReportedLogEnds | None = {}
        steps: list[Step] = []
        stat = None if stored is None else await self._store.exists(path)
        if stat is None:
            if stored is None:
                steps.append(Create(znodes.partition_path(topic, index)))
            else:
                await self._store.ensure_paths([znodes.partition_path(topic, index)])
                replicas = stored.replicas[index]
            partition = PartitionImage(index, NO_LEADER, 0, (), replicas or self._candidate_replicas(), -1)
        else:
            assert stored is not None
            data, stat = await self._store.get(path)
            partition = znodes.parse_state(topic, index, data, stat.version, stored)
            earlier_reports = partition.reported_ends
            if found is not None and partition.leader in self._context.unaware_log_ends:
                leader_end = self._context.unaware_log_ends[partition.leader].get(topic_partition, 0)
            if (
                earlier_reports is None
                and stat.mzxid > self._context.start_zxid
                and log_epoch <= partition.leader_epoch
                and not shows_longer_log(partition, report, leader_end)
            ):
                # The state was decided after the loss and stands. But its author may not have known of this replica.
                if (
                    self._context.start_zxid
                    and found is not None
                    and self._reporter.broker_id not in partition.replicas
                ):
                    partition = partition._replace(replicas=(*partition.replicas, self._reporter.broker_id))
                return partition, [], set()
            if replicas is not None:
                # The first copy to be reported is newer than the store, but no copy is certain to be the latest. So later
                # reports only add replicas.
                if earlier_reports is not None or not self._context.detected_locally:
                    replicas = tuple(dict.fromkeys((*partition.replicas, *replicas)))
                partition = partition._replace(replicas=replicas, adding=(), removing=())
        awaited = self._context.awaited
        if awaited is not None and (stored is None or partition.reported_ends is not None):
            report = report._replace(log=NO_LOG) if found is None else report
            updated, reports = apply_stray_report(partition, earlier_reports or {}, report, awaited)
        elif found is not None or self._reporter.broker_id in partition.replicas:
            updated, reports = apply_report(
                partition, earlier_reports or {}, report, self._context.live, leader_end
            )
        elif (stat is not None and earlier_reports is not None) or partition.leader in self._context.live:
            return partition, [], set()
        else:
            updated = awaiting_reports(partition)
            reports = {}
        waits_for = set() if reports is None else {*updated.replicas, *(awaited or ())} - reports.keys()
        state = znodes.format_state(updated._replace(reported_ends=reports), self._context.controller_epoch)
        if stat is None:
            return updated, [*steps, Create(path, state)], waits_for
        return updated, [SetData(path, state, partition.partition_epoch)], waits_for

    def _candidate_replicas(self) -> tuple[int, ...]:
        """Return the possible replicas of a partition that is newer than the local copy: every broker in the copy."""
        if not self._context.start_zxid or self._reporter.is_alone:
            return (self._reporter.broker_id,)
        if self._known_brokers is None:
            parent = f"{znodes.BROKER_TOPICS}/"
            names = (path.removeprefix(parent) for path in self._copied if path.startswith(parent))
            topics = (self._copy_of(name) for name in names)
            rows = chain.from_iterable(each.replicas for each in topics if each is not None)
            self._known_brokers = {self._reporter.broker_id, *chain.from_iterable(rows)}
        return tuple(sorted(self._known_brokers))

    def _log_report(self, found: FoundLog | None) -> ReplicaLogReport:
        reporter = self._reporter
        context = self._context
        if found is not None:
            log = log_end(found.extent.written_epoch, found.extent.start_offset, found.extent.end_offset)
            latest_epoch = found.extent.latest_epoch
        else:
            log = NO_LOG if context.start_zxid and not reporter.is_alone else (-1, 0)
            latest_epoch = -1
        return ReplicaLogReport(
            reporter.broker_id, log, latest_epoch, context.detected_locally, reporter.incarnation
        )

    async def _write(self, groups: Iterable[Iterable[Step]]) -> None:
        for steps in pack_transactions([list(each) for each in groups]):
            await self._store.multi(steps)
