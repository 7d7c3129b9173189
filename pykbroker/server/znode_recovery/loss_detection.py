"""Detection of lost or outdated metadata, and upkeep of the local copy that makes it possible. Kafka has no counterpart.

Each log directory has a *local copy* of the topics, configs and ACLs, with a change count
(log/directories/metadata_copy.py). The broker writes it a second after a change and at a clean shutdown. A large copy is
written less often, and changes that affect only ISRs, which are constant in a cluster, are written within a minute.

At startup the broker compares the copy with the store, and runs metadata recovery (restore_from_logs.py) if the store
is older. It also compares them after every reconnect, because a backup can contain the broker's session, which then
resumes as if nothing had happened.

Invariant: the copy is never overwritten while the store is outdated, because that would hide the loss.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, NamedTuple, Protocol

import trio

from pykbroker.base.program_log import get_logger
from pykbroker.base.text.words import join_first
from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import BrokerImage, ClusterImage, TopicImage
from pykbroker.log.directories import log_incarnation, metadata_copy
from pykbroker.log.directories.log_discovery import FoundLog, compacted_topics, find_logs, topics_with_logs
from pykbroker.log.directories.metadata_copy import ChangeCount, CopyVersion, MetadataCopy
from pykbroker.server.cluster import recovery_progress
from pykbroker.server.cluster.image_loading import children
from zk.data import KeeperState
from zk.errors import NoNode, SessionExpired, ZkError

if TYPE_CHECKING:
    from pykbroker.base.machine.threads import Threads
    from pykbroker.core.security.acls import AclCache
    from pykbroker.log.directories.log_manager import LogManager
    from pykbroker.server.cluster.broker_stores import BrokerStore
    from pykbroker.server.cluster.metadata_cache import MetadataCache
    from pykbroker.server.peers.peer import Peer
    from pykbroker.server.znode_recovery.restored_topics import TopicOutcome

logger = get_logger(__name__)

WRITE_DELAY_S = 1.0  # after a change
MAX_PAUSE_S = 60.0  # between two writes
# The pause depends on the copy's size, not on the duration of the last write, which may have been slow only once.
BYTES_PER_S = 20_000
LATEST_ZXID = (1 << 63) - 1
SHUTDOWN_TIMEOUT_S = 15.0  # If the store is slower than this at shutdown, the previous copy has to do.


class MetadataLoss(NamedTuple):
    """Why a broker must report its logs.

    Attributes:
        detected_locally: This broker has detected the loss itself, so its local copy is newer than the store.
        has_logs: The broker has logs of this cluster. Other brokers wait for its report even if it has none.
        is_new: No recovery has been started yet.
        cause: As in `RecoveryProgress`.
    """

    reason: str
    detected_locally: bool = True
    has_logs: bool = True
    is_new: bool = False
    cause: str = ""


class AclSource(Protocol):
    """The part of the authorizer that provides the ACLs for the local copy."""

    acls: AclCache

    @property
    def is_loaded(self) -> bool: ...


class MetadataRecovery:
    """One broker's checks for metadata loss, and the writer of its local copy.

    Args:
        connect: Connects to another broker. Without it, other brokers are not asked for their log end offsets.
    """

    def __init__(
        self,
        broker_id: int,
        store: BrokerStore,
        log_dirs: LogManager,
        metadata: MetadataCache,
        threads: Threads,
        session_timeout_ms: int,
        connect: Callable[[BrokerImage], Peer] | None = None,
        authorizer: AclSource | None = None,
    ) -> None:
        self._authorizer = authorizer
        self._connect = connect
        self._broker_id = broker_id
        self._store = store
        self._log_dirs = log_dirs
        self._metadata = metadata
        self._threads = threads
        self._session_timeout_s = session_timeout_ms / 1000
        self._written: ClusterImage | None = None
        self._written_bytes = 0
        self._written_acls = 0  # the ACL version in the last copy
        self._write_lock = trio.Lock()  # Shutdown can begin while a write is in progress.
        self._session: int | None = None  # of the last connection
        self._reconnected = trio.Event()  # set when that session resumes
        store.store.listen(self._connection_changed)

    async def _latest_copy(self) -> MetadataCopy:
        return await self._threads.run(metadata_copy.read, self._log_dirs.files, self._log_dirs.owned_paths)

    # Detection and recovery.

    async def detect_loss(self) -> MetadataLoss | None:
        """Return why this broker must report its logs, or None if it need not. Call this before writing to the store."""
        if self._log_dirs.cluster_id is None:  # The log directories are new, or are joining another cluster.
            return await self._detect_loss_without_logs()
        if await self._store.store.exists(znodes.CLUSTER_ID) is None:
            return MetadataLoss(
                "the metadata is lost, but the logs exist (to start a new cluster instead, remove the metadata and each log"
                " directory's meta.properties; see `pykbroker manual failures`)"
            )
        # This runs every minute, and the files may have left the page cache of a disk that is busy or hangs.
        noted = await self._threads.run(
            metadata_copy.read_count, self._log_dirs.files, self._log_dirs.owned_paths
        )
        progress, stat = await recovery_progress.read_progress(self._store.store)
        if noted.number:
            found = (await self._store.stored_change_count())._replace(losses=progress.losses)
            if noted.kind == found.kind and noted.sort_key > found.sort_key:
                return MetadataLoss(
                    f"the metadata is outdated: its count of {found.kind} is {found.number}, but had reached {noted.number}"
                    if noted.losses == found.losses
                    else "the metadata is outdated: it predates an earlier recovery"
                )
            if noted.kind != found.kind and await self._is_outdated_after_move(noted, found):
                return MetadataLoss("the metadata is outdated: this broker has used a different store since")
        if stat is None or self._broker_id in progress.brokers:
            if self._store.has_lost_commits:
                reason = "the quorum lacks changes that this node's voter had committed"
                return MetadataLoss(reason, detected_locally=False, is_new=True)
            if self._store.is_shared and await self._lacks_all_topics():
                return MetadataLoss(
                    "the znodes of all topics were deleted directly, which does not delete the topics",
                    detected_locally=False,
                    is_new=True,
                    cause=recovery_progress.TOPICS_DELETED,
                )
            return None
        if self._broker_id in progress.finders or not self._store.is_shared:
            return MetadataLoss("the metadata was lost or outdated, and still lacks the later changes")
        reason = "another broker has found the metadata lost or outdated"
        if progress.cause == recovery_progress.QUORUM_RESTORED:
            reason = "the quorum was restored from backups"
        return MetadataLoss(reason, detected_locally=False, cause=progress.cause)

    async def _is_outdated_after_move(self, noted: ChangeCount, found: ChangeCount) -> bool:
        """Return whether the store is outdated, after a switch between an embedded store and an ensemble.

        Their counts are not comparable. But metadata that was properly copied has everything that this broker last saw.
        """
        if noted.losses != found.losses:
            return noted.losses > found.losses  # `pykbroker recover` has rebuilt it in another store.
        store = self._store.store
        with suppress(NoNode, znodes.MalformedZnode):
            if not self._store.servers:
                return noted.number > await self._stored_change_count()
            copy = await self._latest_copy()
            known = znodes.parse_controller_epoch(copy.znodes.get(znodes.CONTROLLER_EPOCH))
            # Every startup of a standalone broker raises the controller epoch.
            return known > znodes.parse_controller_epoch((await store.get(znodes.CONTROLLER_EPOCH))[0])
        return False

    async def _stored_change_count(self) -> int:
        try:
            return znodes.parse_change_count(
                (await self._store.store.get(znodes.change_count_path(self._broker_id)))[0]
            )
        except NoNode:
            return 0

    async def detect_loss_at_startup(self) -> MetadataLoss | None:
        """Like `detect_loss`, but raise StartError if the settings point to the wrong store (wrong_store.py)."""
        doubt = await self.detect_loss()
        cluster_id = self._log_dirs.cluster_id
        if doubt is None or not doubt.detected_locally or not cluster_id:
            return doubt
        found_id = await self._stored_cluster_id()
        if found_id in (None, cluster_id):  # With another cluster's ID, startup fails anyway.
            from pykbroker.server.znode_recovery import wrong_store  # noqa: PLC0415

            if found_id is None:
                await self._store.check_chroot(cluster_id)
            copy = await self._latest_copy()
            wrong_store.check_same_store(copy, self._store.servers, self._store.quorum is not None)
            if found_id is None and not self._store.is_shared:
                new_paths = [each.path for each in self._log_dirs.dirs if each.is_new]
                wrong_store.check_no_disk_is_missing(copy, new_paths)
        return doubt

    async def _stored_cluster_id(self) -> str | None:
        """Return the store's cluster ID, None if it has none, or this broker's if it is unreadable."""
        try:
            return znodes.parse_cluster_id((await self._store.store.get(znodes.CLUSTER_ID))[0])
        except NoNode:
            return None
        except znodes.MalformedZnode:
            return self._log_dirs.cluster_id

    async def _lacks_all_topics(self) -> bool:
        """Return whether all topics in the local copy have vanished from the store, although some have logs here.

        That is suspected only if /brokers/topics was deleted after the copy was last written. A proper deletion leaves
        that znode alone, and keeps the topic's znode or an entry in /admin/deleted_logs until the logs are gone.
        """
        store = self._store.store
        parent = await store.exists(znodes.BROKER_TOPICS)
        count_stat = await store.exists(znodes.change_count_path(self._broker_id))
        if count_stat is None or (parent is not None and parent.czxid < count_stat.mzxid):
            return False
        names = topic_names((await self._latest_copy()).znodes)
        is_lost = False
        if names.keys() & self._metadata.image.topic_names.keys():
            return False  # The controller still knows them, and rewrites them.
        try:
            with_logs = await self._threads.run(topics_with_logs, self._log_dirs.files, self._log_dirs.paths)
        except OSError:  # The error is reported when the logs are opened.
            return False
        for topic_id, name in names.items():
            with suppress(NoNode, znodes.MalformedZnode):
                data, _ = await store.get(znodes.topic_path(name))
                if znodes.parse_topic(name, data).topic_id == topic_id:
                    return False
            if not is_lost and topic_id in with_logs:
                is_lost = await store.exists(znodes.deleted_logs_path(topic_id)) is None
        return is_lost

    async def _detect_loss_without_logs(self) -> MetadataLoss | None:
        if not self._store.is_shared:
            return None
        progress, stat = await recovery_progress.read_progress(self._store.store)
        if stat is None or self._broker_id in progress.brokers:
            return None
        reason = "another broker has found the metadata lost or outdated, and this broker's log directories are new"
        return MetadataLoss(reason, detected_locally=False, has_logs=False)

    async def recover(self, doubt: MetadataLoss) -> None:
        """Report this broker's logs to the store, and log the outcome. Raise ZkError or OSError if that fails."""
        logger.warning("Recovering metadata from this broker's logs: %s", doubt.reason)
        if doubt.is_new:
            await recovery_progress.start_recovery(self._store.store, self._broker_id, doubt.cause)
        for line in summarize(await self.report_logs(doubt.detected_locally, has_logs=doubt.has_logs)):
            logger.warning("%s", line)

    async def report_logs(
        self,
        detected_locally: bool,
        move_into_place: Callable[[Iterable[FoundLog]], None] | None = None,
        has_logs: bool = True,
    ) -> list[TopicOutcome]:
        """Scan the log directories, run `LogReporter.report`, and update the local copy's change count.

        Args:
            move_into_place: As in `LogReporter`. If it is given, stray logs are reported too.
        """
        from pykbroker.server.znode_recovery.restore_from_logs import LogReporter, version_of  # noqa: PLC0415

        files = self._log_dirs.files
        paths = self._log_dirs.paths if has_logs else ()
        copy = await self._threads.run(metadata_copy.read, files, paths)
        copy = await self._threads.run(self._with_acls, copy)
        version = version_of(copy)
        acl_version = None
        if self._authorizer is not None and self._authorizer.is_loaded:  # They were current until the loss.
            epoch = max(version.controller_epoch, self._metadata.image.controller_epoch)
            acl_version = CopyVersion(version.losses, epoch, LATEST_ZXID)
        stored_count = await self._store.stored_change_count()
        names = topic_names(copy.znodes)
        found = await self._threads.run(
            lambda: find_logs(files, paths, include_strays=move_into_place is not None, names=names)
        )
        is_shared = self._store.is_shared
        if is_shared:
            for (topic, _), logs in found.items():
                for index, log in logs.items():
                    self._log_dirs.protect((topic, index), log.extent.end_offset)
        ends_of = None
        if is_shared and self._connect is not None:
            from pykbroker.server.znode_recovery import remote_log_ends  # noqa: PLC0415

            ends_of = partial(remote_log_ends.fetch_log_ends, self._store.store, self._connect)
        reporter = LogReporter(
            self._store.store,
            self._broker_id,
            found,
            copy,
            compacted_topics(files, paths),
            not is_shared,
            move_into_place or (lambda _: None),
            ends_of,
            log_incarnation.read_incarnation(files, paths),
            copy.count.kind == stored_count.kind and copy.count.number > stored_count.number,
            acl_version,
            includes_strays=move_into_place is not None,
        )
        outcomes = await reporter.report(detected_locally, self._session_timeout_s if is_shared else 0)
        self._store.forget_lost_commits()
        await self._write(copy._replace(version=version))
        return outcomes

    # Upkeep of the local copy.

    async def run(self) -> None:
        """Keep the local copy up to date until cancelled."""
        while True:
            await trio.sleep(WRITE_DELAY_S)
            is_written = await self.update_local_copy()
            ended = trio.current_time()
            await trio.sleep(
                min(MAX_PAUSE_S, self._written_bytes / BYTES_PER_S) if is_written else MAX_PAUSE_S
            )
            if self._store.is_shared:
                with trio.move_on_at(ended + MAX_PAUSE_S):
                    while not self._has_content_changed():
                        await self._metadata.wait_change()
                        await trio.sleep(WRITE_DELAY_S)
            while self._is_written():
                await self._metadata.wait_change()

    def _has_content_changed(self) -> bool:
        """Return whether the copy's content would differ now, apart from its change count."""
        written = self._written
        image = self._metadata.image
        if written is None or self._acl_version() != self._written_acls:
            return True
        return written is not image and (
            written.configs != image.configs
            or written.topics.keys() != image.topics.keys()
            or any(has_topic_changed(written.topics[name], topic) for name, topic in image.topics.items())
        )

    def _connection_changed(self, state: KeeperState) -> None:
        if state is KeeperState.SYNC_CONNECTED:
            session = self._store.store.session_id
            if session == self._session:
                self._reconnected.set()
            self._session = session

    async def check_after_reconnects(self, register: Callable[[], Awaitable[None]]) -> None:
        """Check for a loss whenever the session resumes, until cancelled.

        `register` re-registers, which runs the recovery.
        """
        while True:
            await self._reconnected.wait()
            self._reconnected = trio.Event()
            try:
                doubt = await self.detect_loss()
            except SessionExpired:
                continue  # The broker registers again anyway.
            except ZkError as error:
                logger.warning("Failed to check whether the metadata is outdated; retrying: %s", error)
                await trio.sleep(WRITE_DELAY_S)
                self._reconnected.set()
                continue
            if doubt is not None:
                await register()

    async def finish(self) -> None:
        """Write the local copy at a clean shutdown."""
        if self._store.store.state is KeeperState.SYNC_CONNECTED:
            with trio.move_on_after(SHUTDOWN_TIMEOUT_S):
                await self.update_local_copy()

    async def update_local_copy(self) -> bool:
        """Update the local copy if necessary. Return False if the store is outdated or the write fails."""
        if self._is_written():
            return True
        if await self._is_store_outdated():
            return False
        image = self._metadata.image
        changes = self._acl_version()
        if not await self._write(image):
            return False
        self._written = image
        self._written_acls = changes
        return True

    async def _is_store_outdated(self) -> bool:
        """Return whether a shared store is outdated, and if so trigger a recovery."""
        if self._store.is_shared:
            with suppress(ZkError):  # The write will then fail too.
                if await self.detect_loss() is not None:
                    self._reconnected.set()
                    return True
        return False

    def _is_written(self) -> bool:
        return self._metadata.image is self._written and self._acl_version() == self._written_acls

    def _acl_version(self) -> int:
        return 0 if self._authorizer is None else self._authorizer.acls.version

    def _acls(self) -> dict[str, bytes] | None:
        """Return the ACL znodes by path, or None if this broker has not loaded the ACLs."""
        if self._authorizer is None or not self._authorizer.is_loaded:
            return None
        from pykbroker.server.znode_recovery.restored_acls import acl_entries  # noqa: PLC0415

        return acl_entries(self._authorizer.acls.patterns())

    def _with_acls(self, copy: MetadataCopy) -> MetadataCopy:
        """Replace the copy's ACLs, which may be a minute old, with the current ones if the broker has them."""
        acls = self._acls()
        if acls is None:
            return copy
        from pykbroker.server.znode_recovery.restored_acls import is_acl_path  # noqa: PLC0415

        others = {path: data for path, data in copy.znodes.items() if not is_acl_path(path)}
        return copy._replace(znodes=others | acls)

    async def _write(self, known: ClusterImage | MetadataCopy) -> bool:
        """Write the local copy with the next change count, and return whether that succeeded."""

        def write() -> int:
            written = copy
            if isinstance(known, ClusterImage):
                written = copy._replace(znodes={**copy.znodes, **znodes_of(known), **(self._acls() or {})})
            return metadata_copy.write(self._log_dirs.files, self._log_dirs.paths, written)

        try:
            async with self._write_lock:
                progress, _ = await recovery_progress.read_progress(self._store.store)
                count = (await self._store.next_change_count())._replace(losses=progress.losses)
                copy = await self._begin_copy(known, count) if isinstance(known, ClusterImage) else known
                copy = copy._replace(count=count, servers=self._store.servers)
                self._written_bytes = await self._threads.run(write)
        except (OSError, ZkError) as error:
            logger.warning("Failed to write the copy of the metadata to the log directories: %s", error)
            return False
        return True

    async def _begin_copy(self, image: ClusterImage, count: ChangeCount) -> MetadataCopy:
        """Return the version of a new copy, and empty entries for the topics that the image does not have yet.

        Without these entries, a broker whose image lags would claim that the topics were deleted.
        """
        zxid = count.number
        missing = set[str]()
        if self._store.is_shared:
            store = self._store.store
            missing = {*await children(store, znodes.BROKER_TOPICS)} - image.topics.keys()
            if missing:
                missing -= {*await children(store, znodes.DELETE_TOPICS)}
        if count.kind != metadata_copy.TRANSACTIONS:
            stat = await self._store.store.exists(znodes.change_count_path(self._broker_id))
            zxid = 0 if stat is None else stat.mzxid
        entries = {znodes.topic_path(name): b"" for name in sorted(missing)}
        return MetadataCopy(znodes=entries, version=CopyVersion(count.losses, image.controller_epoch, zxid))


def has_topic_changed(old: TopicImage, new: TopicImage) -> bool:
    """Return whether a topic has changed in a way that the local copy records."""
    return old is not new and (
        (old.topic_id, old.config) != (new.topic_id, new.config)
        or [each.replicas for each in old.partitions] != [each.replicas for each in new.partitions]
    )


def znodes_of(image: ClusterImage) -> dict[str, bytes]:
    """Return the znodes for an image's topics, configs and controller epoch, by path."""
    found = {znodes.CONTROLLER_EPOCH: znodes.format_controller_epoch(image.controller_epoch)}
    for name, topic in image.topics.items():
        found[znodes.topic_path(name)] = znodes.format_topic(topic.topic_id, topic.partitions)
        if topic.config:
            found[znodes.topic_config_path(name)] = znodes.format_config(topic.config)
    for entity, config in image.configs.items():
        found[znodes.config_path(entity)] = znodes.format_config(config)
    return found


def topic_names(known: Mapping[str, bytes]) -> dict[bytes, str]:
    """Return the topic names in these znodes, by topic ID."""
    names = {}
    parent = f"{znodes.BROKER_TOPICS}/"
    for path, data in known.items():
        if path.startswith(parent):
            name = path.removeprefix(parent)
            with suppress(znodes.MalformedZnode):
                names[znodes.parse_topic(name, data).topic_id or b""] = name
    return names


def summarize(outcomes: Iterable[TopicOutcome]) -> Iterator[str]:
    """Yield the log lines that summarize a recovery."""
    listed = list(outcomes)
    if recovered := [each.topic for each in listed if each.is_recovered]:
        yield f"Recovered {len(recovered)} topics from their logs: {join_first(recovered)}"
    if unset := [each.topic for each in listed if each.has_config is False]:
        yield (
            f"The configs of {len(unset)} topics are lost; their retention is disabled until you set retention.ms and"
            f" retention.bytes: {join_first(unset)}"
        )
    if others := [each.topic for each in listed if each.is_name_taken]:
        yield f"Not using the logs of {len(others)} topics, because other topics now have their names: {join_first(others)}"
    if missing := sorted(frozenset().union(*(each.waits_for for each in listed))):
        yield (
            f"Some partitions have no leader until brokers {', '.join(map(str, missing))} report their logs; start them."
            " If one is permanently lost, run an unclean election (kafka-leader-election.sh --election-type unclean)"
        )
