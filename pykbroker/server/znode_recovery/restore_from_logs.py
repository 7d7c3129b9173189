"""Metadata recovery: rebuilding lost or outdated metadata from the log directories. Kafka has no counterpart.

The metadata can be lost, or restored from a backup, while the logs survive. The logs hold the acknowledged records, so
they take precedence. Before it registers, each broker *reports* its logs to the store:

- Topics, partitions and replicas that the store lacks are recreated, with the configs of the broker's local copy
  (restored_topics.py, log/directories/metadata_copy.py).
- Configs, users and ACLs come from the newest copy, which also decides which topics were deleted (newest_copy.py).
- Leaders and ISRs are decided again from the reports of all replicas (core/controller/restored_partitions.py).

A broker reports if one of these holds (loss_detection.py):

1. Its logs belong to a cluster, but the store has no cluster ID. The metadata is lost.
2. The store's change count is lower than the local copy's. The metadata is outdated.
3. /brokers/witnesses exists and does not list the broker as finished. Another broker has detected the loss, or this one
   was killed while reporting, or the quorum has formed from backups.

The first broker to detect the loss creates /brokers/witnesses. Metadata that was written after that transaction is
trusted, and older metadata is not (server/cluster/recovery_progress.py).

If other brokers are already registered, a report ends by deleting /controller, so that a new controller reloads
all partition states. Kafka administrators force a reload in the same way. When nothing is lost, the checks cost
a startup three reads.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from itertools import chain

import trio

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster import znodes
from pykbroker.core.controller.restored_partitions import EPOCHS_SKIPPED
from pykbroker.log.directories.metadata_copy import CopyVersion, MetadataCopy
from pykbroker.server.cluster import recovery_progress
from pykbroker.server.cluster.image_loading import children
from pykbroker.server.cluster.pipelined import map_concurrently
from pykbroker.server.cluster.recovery_progress import RecoveryProgress
from pykbroker.server.cluster.watches import OneShotWatch
from pykbroker.server.znode_recovery import stray_rounds
from pykbroker.server.znode_recovery.newest_copy import CopyMerger, exclusive_report
from pykbroker.server.znode_recovery.restored_acls import ACL_ROOT, AclSection
from pykbroker.server.znode_recovery.restored_configs import (
    ConfigSection,
    lacks_topic,
    stored_topic_id,
    topic_ids,
)
from pykbroker.server.znode_recovery.restored_topics import (
    BrokerLogs,
    RecoveryContext,
    TopicOutcome,
    TopicRecovery,
)
from zk.errors import BadVersion, ConnectionLoss, MultiError, NoNode

logger = get_logger(__name__)

MAX_CONCURRENT_TOPICS = 100


class LogReporter(BrokerLogs):
    """Reports one broker's logs to the metadata store."""

    async def report(self, detected_locally: bool, stale_session_s: float = 0) -> list[TopicOutcome]:
        """Report the logs, and return the outcome for each topic. Call this after `prepare_cluster`.

        Args:
            detected_locally: This broker has detected the loss itself.
            stale_session_s: How long to wait for the sessions that were restored from a backup to expire.
        """
        start_zxid = await self._join_recovery(detected_locally)
        await self._wait_for_stale_brokers(start_zxid, stale_session_s)
        current = await stray_rounds.read_round(self.store)
        missing = await self._topics_for_round(start_zxid)
        reporter = self._replace(skipped=current.topics | missing)
        if not start_zxid or self.is_alone:
            outcomes = await reporter._report(detected_locally, start_zxid, 0)
        else:
            async with exclusive_report(self.store) as lock_zxid:
                outcomes = await reporter._report(detected_locally, start_zxid, lock_zxid)
        if self.includes_strays and (missing or current.is_open):
            outcomes += await self._report_strays(missing)
        return outcomes

    async def _report(self, detected_locally: bool, start_zxid: int, lock_zxid: int) -> list[TopicOutcome]:
        names = await children(self.store, znodes.BROKER_IDS)
        live = frozenset(int(each) for each in names if each.isdecimal())
        progress, _ = await recovery_progress.read_progress(self.store)
        unaware_log_ends: dict[int, Mapping[TopicPartition, int]] = {}
        if start_zxid and self.fetch_log_ends is not None:
            partitions = [(topic, index) for (topic, _), logs in self.found.items() for index in logs]
            for broker_id in live - progress.brokers:
                ends = await self.fetch_log_ends(broker_id, partitions)
                if ends is None:
                    live -= {broker_id}
                else:
                    unaware_log_ends[broker_id] = ends
        controller_epoch = await self._raise_controller_epoch(start_zxid)
        reporter = self
        is_newest = True
        if start_zxid:
            # The change count of a copy from before an earlier loss is not comparable.
            detected_locally |= self.is_newer_than_store and self.copy.count.losses + 1 >= progress.losses
            merger = CopyMerger(self.store, start_zxid, lock_zxid, detected_locally)
            reporter, is_newest = await self._merge_copy(merger, progress.cause)
        marked = frozenset(await children(self.store, znodes.DELETE_TOPICS))
        context = RecoveryContext(
            start_zxid, detected_locally, live, unaware_log_ends, controller_epoch, marked, is_newest
        )
        return await reporter._report_topics(context)

    async def _topics_for_round(self, start_zxid: int) -> set[str]:
        """Return the missing topics of which other brokers may have stray logs."""
        if not self.includes_strays or not await stray_rounds.known_brokers(self.store) - {self.broker_id}:
            return set()
        names = {name for name, _ in self.found}.difference(await children(self.store, znodes.BROKER_TOPICS))
        if start_zxid:  # During a recovery, all brokers report their regular logs by themselves.
            names -= {
                name
                for (name, _), logs in self.found.items()
                for log in logs.values()
                if log.path == log.home
            }
        return names

    async def _report_strays(self, missing: Collection[str]) -> list[TopicOutcome]:
        """Take this broker's turn in a round of `pykbroker recover` (stray_rounds.py), and add the `missing` topics."""
        async with exclusive_report(self.store):
            current = await stray_rounds.read_round(self.store)
            names = sorted(current.topics.union(missing))
            finished = current.finished | {self.broker_id}
            await stray_rounds.record_round(self.store, current.finished, names)
            context = RecoveryContext(
                start_zxid=0,
                detected_locally=False,
                live=frozenset(),
                unaware_log_ends={},
                controller_epoch=await self._raise_controller_epoch(0),
                marked_for_deletion=frozenset(await children(self.store, znodes.DELETE_TOPICS)),
                has_newest_copy=True,
                awaited=await stray_rounds.known_brokers(self.store) - finished,
            )
            found = await map_concurrently(names, TopicRecovery(self, context).report, MAX_CONCURRENT_TOPICS)
            outcomes = [*chain.from_iterable(found)]
            await self._replace_controller()
            await stray_rounds.record_round(
                self.store, finished, [each.topic for each in outcomes if each.waits_for]
            )
        return outcomes

    async def _report_topics(self, context: RecoveryContext) -> list[TopicOutcome]:
        topics = TopicRecovery(self, context)
        names = {*await children(self.store, znodes.BROKER_TOPICS), *(name for name, _ in self.found)}
        found = await map_concurrently(sorted(names), topics.report, MAX_CONCURRENT_TOPICS)
        outcomes = sorted(chain.from_iterable(found), key=lambda each: each.topic)
        if context.start_zxid:
            await self._mark_reported()
            if context.live or await children(self.store, znodes.BROKER_IDS):
                await self._replace_controller()
            if not self.is_alone:
                processed = names - topics.missing  # Other brokers may have logs of the missing topics.
                outcomes = await self._report_late_topics(outcomes, context, processed)
        return outcomes

    async def _join_recovery(self, detected_locally: bool) -> int:
        """Start or join a recovery. Return its start zxid, or 0 if there is none to join."""
        while True:
            with suppress(ConnectionLoss, MultiError, NoNode, BadVersion):  # Read it again.
                progress, stat = await recovery_progress.read_progress(self.store)
                has_reported = self.broker_id in progress.brokers or (
                    # During a recovery, a broker writes its local copy only after it has reported. So this one has, and
                    # the store is a backup from the middle of that recovery.
                    detected_locally and not self.is_alone and self.copy.count.losses == progress.losses
                )
                if stat is None or has_reported:  # There is no recovery, or only that of an earlier loss.
                    if not detected_locally:
                        return 0
                    await self.store.multi(
                        recovery_progress.start_steps(stat, RecoveryProgress(losses=progress.losses + 1))
                    )
                    continue
                losses = max(progress.losses, self.copy.count.losses + 1)
                finders = progress.finders | ({self.broker_id} if detected_locally else frozenset())
                updated = progress._replace(finders=finders, losses=losses)
                if updated != progress:
                    await self.store.set(recovery_progress.PROGRESS_PATH, updated.format(), stat.version)
                return stat.czxid

    async def _mark_reported(self) -> None:
        while True:
            with suppress(ConnectionLoss, BadVersion):  # Another broker has finished concurrently.
                progress, stat = await recovery_progress.read_progress(self.store)
                if stat is not None:
                    this_broker = {self.broker_id}
                    reported = progress._replace(
                        brokers=progress.brokers | this_broker, finders=progress.finders - this_broker
                    )
                    await self.store.set(recovery_progress.PROGRESS_PATH, reported.format(), stat.version)
                return

    async def _replace_controller(self) -> None:
        """Force a controller election, so that the new controller reads what was written."""
        with suppress(NoNode):
            await self.store.delete(znodes.CONTROLLER)

    async def _wait_for_stale_brokers(self, start_zxid: int, stale_session_s: float) -> None:
        """Wait for the registrations from a backup to expire."""
        with trio.move_on_after(stale_session_s):
            for name in await children(self.store, znodes.BROKER_IDS):
                await self._wait_until_replaced(f"{znodes.BROKER_IDS}/{name}", start_zxid)

    async def _wait_until_replaced(self, path: str, start_zxid: int) -> None:
        """Wait until the znode is gone, or was created after the recovery started."""
        while True:
            gone = OneShotWatch()
            stat = await self.store.exists(path, gone)
            if stat is None or stat.czxid > start_zxid:
                return
            await gone.wait()

    async def _raise_controller_epoch(self, start_zxid: int) -> int:
        """Raise the controller epoch above the local copy's if it is lower, and return it.

        Brokers that have run since before the loss reject requests with an older controller epoch than they have seen.
        """
        while True:
            data, stat = await self.store.get(znodes.CONTROLLER_EPOCH)
            epoch = _epoch(data)
            min_epoch = _epoch(self.copy.znodes.get(znodes.CONTROLLER_EPOCH)) if start_zxid else 0
            if epoch >= min_epoch:
                return epoch
            with suppress(ConnectionLoss, BadVersion):
                raised = znodes.format_controller_epoch(min_epoch + EPOCHS_SKIPPED)
                await self.store.set(znodes.CONTROLLER_EPOCH, raised, stat.version)

    async def _merge_copy(self, merger: CopyMerger, cause: str) -> tuple[LogReporter, bool]:
        """Restore the configs and ACLs of the local copy.

        Return a reporter without the topics that were deleted after the copy was written, and whether it is the newest
        copy so far.
        """
        copied = self.copy.znodes
        version = version_of(self.copy)
        if not copied:
            return self, True
        if not merger.is_newer_than_store and cause != recovery_progress.TOPICS_DELETED:
            # The store has seen all of it, even if this broker has run on the outdated store and so has the latest version.
            return await self._without_deleted(topic_ids(copied).items()), False
        if ACL_ROOT in copied:
            await merger.merge(AclSection(copied, self.acl_version or version))
        section = ConfigSection(copied, version, self.is_alone)
        newest = await merger.merge(section)
        if newest.version == version:
            return self, True
        lacking = [each for each in topic_ids(copied).items() if lacks_topic(newest, *each)]
        return await self._without_deleted(lacking), False

    async def _without_deleted(self, topics: Iterable[tuple[str, bytes]]) -> LogReporter:
        """Return a reporter without the logs of those of these topics that the store does not have."""
        local = sorted(self.found.keys() & topics)
        stored = await map_concurrently(local, lambda topic: stored_topic_id(self.store, topic[0]))
        deleted = {topic for topic, stored_id in zip(local, stored, strict=True) if stored_id != topic[1]}
        for name, _ in sorted(deleted):
            logger.warning("Not restoring topic %s: it was deleted after this broker's backup", name)
        return self._replace(found={key: logs for key, logs in self.found.items() if key not in deleted})

    async def _report_late_topics(
        self, outcomes: list[TopicOutcome], context: RecoveryContext, processed: Collection[str]
    ) -> list[TopicOutcome]:
        """Resolve the races with brokers that report concurrently.

        A topic that another broker recreated after this one listed the topics waits for this broker's report. Likewise,
        a recreated topic waits for brokers that listed the topics earlier. None of those has a log of
        the topic, or it would have recreated it. So every broker checks again after marking itself as finished, and of
        any two, the later one sees the other's topics.
        """
        progress, _ = await recovery_progress.read_progress(self.store)
        late = {*await children(self.store, znodes.BROKER_TOPICS)}.difference(processed)
        late |= {each.topic for each in outcomes if each.waits_for & progress.brokers}
        if not late:
            return outcomes
        updated = context._replace(live=context.live | progress.brokers)  # They will not report again.
        # The logs are already in place.
        topics = TopicRecovery(self._replace(move_into_place=lambda _: None), updated)
        found = chain.from_iterable(
            await map_concurrently(sorted(late), topics.report, MAX_CONCURRENT_TOPICS)
        )
        waits_for = {each.topic: each.waits_for for each in found if not each.is_name_taken}
        if await children(self.store, znodes.BROKER_IDS):
            await self._replace_controller()
        return [each._replace(waits_for=waits_for.get(each.topic, each.waits_for)) for each in outcomes]


def version_of(copy: MetadataCopy) -> CopyVersion:
    """Return the version of a copy. One that an earlier release wrote has no zxid."""
    return copy.version or CopyVersion(copy.count.losses, _epoch(copy.znodes.get(znodes.CONTROLLER_EPOCH)), 0)


def _epoch(data: bytes | None) -> int:
    """Parse a controller epoch. Return 0 if it is malformed, which the next controller repairs."""
    try:
        return znodes.parse_controller_epoch(data)
    except znodes.MalformedZnode:
        return 0
