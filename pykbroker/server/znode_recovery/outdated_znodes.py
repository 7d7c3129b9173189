"""What a broker remembers of the znodes beside its logs, and what it does when they know less.

The copy of log/znodes_copy.py is written a second after a change, and at a clean stop; the larger it is, the longer the
pause before the next one. Where only ISRs have changed, as they do all the time in a cluster, it follows within a minute.
A start compares it with the znodes, and has the logs speak (restore_from_logs.py) if these are the older ones. So does a
broker whose connection comes back: a copy may know its session, too, which then goes on as if nothing had happened.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, NamedTuple, Protocol

import trio

from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import BrokerImage, ClusterImage, TopicImage
from pykbroker.log import replaced_disks, znodes_copy
from pykbroker.log.znodes_copy import Count, ZnodesCopy
from pykbroker.program_log import get_logger
from pykbroker.server.cluster import restore_progress
from pykbroker.text.words import first_of
from zk.data import KeeperState
from zk.errors import NoNode, SessionExpired, ZkError

if TYPE_CHECKING:
    from pykbroker.core.security.acls import Acls
    from pykbroker.log.found_logs import FoundLog
    from pykbroker.log.log_dirs import LogDirs
    from pykbroker.machine.threads import Threads
    from pykbroker.server.cluster.broker_stores import BrokerStore
    from pykbroker.server.cluster.metadata_cache import MetadataCache
    from pykbroker.server.peers.peer import Peer
    from pykbroker.server.znode_recovery.restored_topics import Outcome

logger = get_logger(__name__)

SOON_S, PAUSE_S = 1.0, 60.0  # after a change, and between two writes at most
# The pause goes by the size of the copy, and not by how long it took: a disk or a server that was slow once says nothing.
BYTES_PER_S = 20_000
LONGEST_END_S = 15.0  # of a stop, where the store is slow: older znodes are told by the last note


class Doubt(NamedTuple):
    """Why the logs have to speak. is_own: this broker has found out itself that it knows the later settings. has_logs: it
    has some of this cluster; others wait for it all the same. is_new: nobody has begun a restore.
    """

    reason: str
    is_own: bool = True
    has_logs: bool = True
    is_new: bool = False


class AclsInForce(Protocol):
    """What the authorizer knows. is_loaded: it does."""

    acls: Acls

    @property
    def is_loaded(self) -> bool: ...


class OutdatedZnodesCheck:
    """Of one broker. connect: to another one; None: others cannot be asked for their logs. authorizer: if there is one."""

    authorizer: AclsInForce | None = None

    def __init__(
        self,
        broker_id: int,
        store: BrokerStore,
        log_dirs: LogDirs,
        metadata: MetadataCache,
        threads: Threads,
        session_timeout_ms: int,
        connect: Callable[[BrokerImage], Peer] | None = None,
    ) -> None:
        self._connect = connect
        self._broker_id = broker_id
        self._store = store
        self._log_dirs = log_dirs
        self._metadata = metadata
        self._threads = threads
        self._session_timeout_s = session_timeout_ms / 1000
        self._written: ClusterImage | None = None
        self._written_bytes = 0
        self._written_acls = 0  # changes of them until then
        self._turn = trio.Lock()  # of who writes: a stop may come while the last note is under way
        self._session: int | None = None  # of the last connection
        self._reconnected = trio.Event()  # with that session
        store.store.listen(self._connection_changed)

    async def _latest_copy(self) -> ZnodesCopy:
        return await self._threads.run(znodes_copy.read, self._log_dirs.files, self._log_dirs.signed_paths)

    # At the start.

    async def doubt(self) -> Doubt | None:
        """Before the broker writes to the znodes: why its logs have to speak; None if they need not. Raises: ZkError."""
        if self._log_dirs.cluster_id is None:  # they are new, or are to be adopted by another cluster
            return await self._doubt_of_new()
        if await self._store.store.exists(znodes.CLUSTER_ID) is None:
            return Doubt(
                "the znodes are lost, and the logs are there (for a new cluster beside them, remove meta.properties from"
                " log.dirs and these znodes: docs/zookeeper.md)"
            )
        noted = znodes_copy.noted_count(self._log_dirs.files, self._log_dirs.signed_paths)
        progress, stat = await restore_progress.find(self._store.store)
        if noted.number:
            found = (await self._store.found_count())._replace(losses=progress.losses)
            if noted.kind == found.kind and noted.order > found.order:
                return Doubt(
                    f"the znodes are an older copy: they know of {found.number} {found.kind}, and there were {noted.number}"
                    if noted.losses == found.losses
                    else "the znodes are an older copy: others have taken their place since"
                )
            if noted.kind != found.kind and await self._were_left_here(noted, found):
                return Doubt("the znodes here are older ones: they were elsewhere since")
        if stat is None or self._broker_id in progress.brokers:
            if self._store.is_shared and await self._lacks_all_topics():
                return Doubt(
                    "somebody has deleted the znodes of all topics, which deletes no topic",
                    is_own=False,
                    is_new=True,
                )
            return None
        if self._broker_id in progress.finders or not self._store.is_shared:
            return Doubt("the znodes were lost, or are an older copy, and lack what came since")
        return Doubt("another broker has found the znodes lost, or an older copy", is_own=False)

    async def _were_left_here(self, noted: Count, found: Count) -> bool:
        """The latest ones were in this broker, and these are at an ensemble, or the other way round. Whoever has copied them
        from there has all that this broker knew there.
        """
        if noted.losses != found.losses:
            return noted.losses > found.losses  # `pykbroker recover` made them anew elsewhere
        store = self._store.store
        with suppress(NoNode, znodes.MalformedZnode):
            if not self._store.servers:
                return noted.number > await self._notes_here()
            copy = await self._latest_copy()
            known = znodes.parse_controller_epoch(copy.znodes.get(znodes.CONTROLLER_EPOCH))
            # Each start of a broker that is alone has raised it.
            return known > znodes.parse_controller_epoch((await store.get(znodes.CONTROLLER_EPOCH))[0])
        return False

    async def _notes_here(self) -> int:
        try:
            return znodes.parse_note((await self._store.store.get(znodes.note_path(self._broker_id)))[0])
        except NoNode:
            return 0

    async def doubt_at_start(self) -> Doubt | None:
        """The same, and the znodes are not elsewhere. Raises: ZkError, StartError."""
        doubt, cluster_id = await self.doubt(), self._log_dirs.cluster_id
        if doubt is None or not doubt.is_own or not cluster_id:
            return doubt
        found_id = await self._cluster_id_here()
        if found_id in (None, cluster_id):  # with another one the broker will not start anyway
            from pykbroker.server.znode_recovery.former_place import check_place  # few have lost them

            if found_id is None:
                await self._store.check_chroot(cluster_id)
            check_place(await self._latest_copy(), self._store.servers)
        return doubt

    async def _cluster_id_here(self) -> str | None:
        """None: there are no znodes of a cluster. The broker's own if it cannot be read."""
        try:
            return znodes.parse_cluster_id((await self._store.store.get(znodes.CLUSTER_ID))[0])
        except NoNode:
            return None
        except znodes.MalformedZnode:
            return self._log_dirs.cluster_id

    async def _lacks_all_topics(self) -> bool:
        """Are the znodes of all topics gone that this broker knew, and some of their logs here? What stands above them was
        there before its last note, unless somebody has deleted it since, too. Whoever deletes topics in the right way leaves
        it there, and their znodes, or a note of them, until the logs are gone.
        """
        store = self._store.store
        above = await store.exists(znodes.BROKER_TOPICS)
        last_note = await store.exists(znodes.note_path(self._broker_id))
        if last_note is None or (above is not None and above.czxid < last_note.mzxid):
            return False
        from pykbroker.log.found_logs import topics_with_logs  # few come so far

        names, is_lost = topic_names((await self._latest_copy()).znodes), False
        if names.keys() & self._metadata.image.topic_names.keys():
            return False  # the controller knows them, and writes them anew
        try:
            with_logs = await self._threads.run(topics_with_logs, self._log_dirs.files, self._log_dirs.paths)
        except OSError:  # whoever uses the logs tells of it
            return False
        for topic_id, name in names.items():
            with suppress(NoNode, znodes.MalformedZnode):
                data, _ = await store.get(znodes.topic_path(name))
                if znodes.parse_topic(name, data).topic_id == topic_id:
                    return False
            if not is_lost and topic_id in with_logs:
                is_lost = await store.exists(znodes.deleted_logs_path(topic_id)) is None
        return is_lost

    async def _doubt_of_new(self) -> Doubt | None:
        if not self._store.is_shared:
            return None
        progress, stat = await restore_progress.find(self._store.store)
        if stat is None or self._broker_id in progress.brokers:
            return None
        reason = "another broker has found the znodes lost, or an older copy, and log.dirs are new"
        return Doubt(reason, is_own=False, has_logs=False)

    async def put_in(self, doubt: Doubt) -> None:
        """Tell the znodes what the logs know, and people what came of it. Raises: ZkError, OSError."""
        logger.warning("%s. What the logs here know is put in", doubt.reason)
        if doubt.is_new:
            await restore_progress.begin(self._store.store, self._broker_id)
        for line in told(await self.speak(doubt.is_own, has_logs=doubt.has_logs)):
            logger.warning("%s", line)

    async def speak(
        self,
        is_outdated: bool,
        take_home: Callable[[Iterable[FoundLog]], None] | None = None,
        has_logs: bool = True,
    ) -> list[Outcome]:
        """See `LogWitness.speak`. take_home: as a `LogWitness` has it; with it, logs speak that were set aside, too.

        has_logs: as in Doubt. Raises: ZkError, MalformedZnode, OSError.
        """
        from pykbroker.log.found_logs import compacted_topics, survey
        from pykbroker.server.znode_recovery.restore_from_logs import LogWitness

        files, paths = self._log_dirs.files, self._log_dirs.paths if has_logs else ()
        copy = await self._threads.run(znodes_copy.read, files, paths)
        copy = await self._threads.run(self._with_acls, copy)
        names = topic_names(copy.znodes)
        found = await self._threads.run(
            lambda: survey(files, paths, aside=take_home is not None, names=names)
        )
        is_shared = self._store.is_shared
        ends_of = None
        if is_shared and self._connect is not None:
            from pykbroker.server.znode_recovery import unheard_logs

            ends_of = partial(unheard_logs.ends_of, self._store.store, self._connect)
        witness = LogWitness(
            self._store.store,
            self._broker_id,
            found,
            copy,
            compacted_topics(files, paths),
            not is_shared,
            take_home or (lambda _: None),
            ends_of,
            replaced_disks.noted_life(files, paths),
        )
        outcomes = await witness.speak(is_outdated, self._session_timeout_s if is_shared else 0)
        await self._write(copy.znodes)
        return outcomes

    # While it runs.

    async def run(self) -> None:
        """Until cancelled."""
        while True:
            await trio.sleep(SOON_S)
            is_noted = await self.note()
            ended = trio.current_time()
            await trio.sleep(min(PAUSE_S, self._written_bytes / BYTES_PER_S) if is_noted else PAUSE_S)
            if self._store.is_shared:
                with trio.move_on_at(ended + PAUSE_S):
                    while not self._has_news():
                        await self._metadata.wait_change()
                        await trio.sleep(SOON_S)
            while self._is_written():
                await self._metadata.wait_change()

    def _has_news(self) -> bool:
        """Would the copy say anything else by now, but for its count?"""
        written, image = self._written, self._metadata.image
        if written is None or self._acl_changes() != self._written_acls:
            return True
        return written is not image and (
            written.configs != image.configs
            or written.topics.keys() != image.topics.keys()
            or any(is_other(written.topics[name], topic) for name, topic in image.topics.items())
        )

    def _connection_changed(self, state: KeeperState) -> None:
        if state is KeeperState.SYNC_CONNECTED:
            session = self._store.store.session_id
            if session == self._session:
                self._reconnected.set()
            self._session = session

    async def compare_after_reconnects(self, register: Callable[[], Awaitable[None]]) -> None:
        """Until cancelled. register: this broker anew, which has the logs speak."""
        while True:
            await self._reconnected.wait()
            self._reconnected = trio.Event()
            try:
                doubt = await self.doubt()
            except SessionExpired:
                continue  # the broker registers anyway
            except ZkError as error:
                logger.warning("the znodes cannot be compared with what was there before: %s", error)
                await trio.sleep(SOON_S)
                self._reconnected.set()
                continue
            if doubt is not None:
                await register()

    async def finish(self) -> None:
        """At a clean stop."""
        if self._store.store.state is KeeperState.SYNC_CONNECTED:
            with trio.move_on_after(LONGEST_END_S):
                await self.note()

    async def note(self) -> bool:
        """Write what is known now, if that is not what is written. False if that is not to be, or cannot."""
        if self._is_written():
            return True
        if await self._are_outdated():
            return False
        image, changes = self._metadata.image, self._acl_changes()
        if not await self._write(image):
            return False
        self._written, self._written_acls = image, changes
        return True

    async def _are_outdated(self) -> bool:
        """A note would hide that from the next comparison."""
        if self._store.is_shared:
            with suppress(ZkError):  # then the note will fail, too
                if await self.doubt() is not None:
                    self._reconnected.set()
                    return True
        return False

    def _is_written(self) -> bool:
        return self._metadata.image is self._written and self._acl_changes() == self._written_acls

    def _acl_changes(self) -> int:
        return 0 if self.authorizer is None else self.authorizer.acls.changes

    def _acls(self) -> dict[str, bytes] | None:
        """As they stand in the znodes; None: this broker does not know them."""
        if self.authorizer is None or not self.authorizer.is_loaded:
            return None
        from pykbroker.server.znode_recovery.restored_acls import noted  # nothing that others should pay for

        return noted(self.authorizer.acls.patterns())

    def _with_acls(self, copy: ZnodesCopy) -> ZnodesCopy:
        """Those of now, if this broker runs: its copy may be a minute old."""
        acls = self._acls()
        if acls is None:
            return copy
        from pykbroker.server.znode_recovery.restored_acls import are_of_acls

        others = {path: data for path, data in copy.znodes.items() if not are_of_acls(path)}
        return copy._replace(znodes=others | acls)

    async def _write(self, known: ClusterImage | Mapping[str, bytes]) -> bool:
        """Whether it was possible."""

        def write() -> int:
            found = known
            if isinstance(found, ClusterImage):
                found = znodes_of(found) | (self._acls() or {})
            return znodes_copy.write(
                self._log_dirs.files, self._log_dirs.paths, ZnodesCopy(count, found, self._store.servers)
            )

        try:
            async with self._turn:
                progress, _ = await restore_progress.find(self._store.store)
                count = (await self._store.next_count())._replace(losses=progress.losses)
                self._written_bytes = await self._threads.run(write)
        except (OSError, ZkError) as error:
            logger.warning("what the znodes say cannot be noted beside the logs: %s", error)
            return False
        return True


def is_other(was: TopicImage, now: TopicImage) -> bool:
    """Is what the copy has of a topic another thing?"""
    return was is not now and (
        (was.topic_id, was.config) != (now.topic_id, now.config)
        or [each.replicas for each in was.partitions] != [each.replicas for each in now.partitions]
    )


def znodes_of(image: ClusterImage) -> dict[str, bytes]:
    """Topics, settings and the controller's epoch, as they stand in the znodes."""
    found = {znodes.CONTROLLER_EPOCH: znodes.format_controller_epoch(image.controller_epoch)}
    for name, topic in image.topics.items():
        found[znodes.topic_path(name)] = znodes.format_topic(topic.topic_id, topic.partitions)
        if topic.config:
            found[znodes.topic_config_path(name)] = znodes.format_config(topic.config)
    for entity, config in image.configs.items():
        found[znodes.config_path(entity)] = znodes.format_config(config)
    return found


def topic_names(known: Mapping[str, bytes]) -> dict[bytes, str]:
    """By topic id."""
    names = {}
    above = f"{znodes.BROKER_TOPICS}/"
    for path, data in known.items():
        if path.startswith(above):
            name = path.removeprefix(above)
            with suppress(znodes.MalformedZnode):
                names[znodes.parse_topic(name, data).topic_id or b""] = name
    return names


def told(outcomes: Iterable[Outcome]) -> Iterator[str]:
    """What came of it, for people."""
    listed = list(outcomes)
    if back := [each.topic for each in listed if each.is_back]:
        yield f"{len(back)} topics are back from their logs: {first_of(back)}"
    if unset := [each.topic for each in listed if each.settings is False]:
        yield (
            f"the settings of {len(unset)} topics are lost, and nothing in them is deleted for its age or size until"
            f" retention.ms and retention.bytes are set: {first_of(unset)}"
        )
    if others := [each.topic for each in listed if each.has_other]:
        yield f"the logs of {len(others)} topics stay aside, since others have their names: {first_of(others)}"
    if missing := sorted(frozenset().union(*(each.waits_for for each in listed))):
        yield (
            f"partitions wait for their logs on the brokers {', '.join(map(str, missing))}: start these. If one is lost for"
            " good, an unclean election ends the waiting (kafka-leader-election.sh --election-type unclean)"
        )
