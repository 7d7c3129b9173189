"""The order in which a change of the cluster becomes true, and what guards it.

    decide on the current image -> transactions in the store -> the next image -> the replicas open and close their logs,
    everyone who subscribed is told -> the answer

One change at a time holds the lock, so what was decided on is what is written on. Every transaction of a controller checks
the version of /controller_epoch: one that was deposed without noticing changes nothing. Settings alone are written by every
broker. A change larger than one transaction is cut only where a start in between would find what is missing and complete it
(server/cluster/image_loading.py).

What clients ask for waits in a line of its own before that lock. So an election waits for one such change, and not for all
that clients have sent, and have perhaps given up long ago.

A failed write leaves the image behind the store at most, never before it. What of it came to stand in the store is looked up
at once, or when the connection is back, and before every change until that has succeeded.

How topics are deleted stands in topic_deletion.py.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress

import trio

from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import ClusterImage, TopicImage
from pykbroker.core.controller.broker_changes import changes
from pykbroker.errors import ApiError
from pykbroker.machine.clock import Clock, random_uuid
from pykbroker.partition_ids import TopicPartition
from pykbroker.program_log import get_logger
from pykbroker.server.cluster import controller_election, image_loading
from pykbroker.server.cluster.image_loading import state_write
from pykbroker.server.cluster.living_brokers import Connect, LivingBrokers
from pykbroker.server.cluster.metadata_cache import MetadataCache
from pykbroker.server.cluster.pipelined import each_of
from pykbroker.server.cluster.registered_brokers import RegisteredBrokers
from pykbroker.server.cluster.stored_topics import TopicsReader
from pykbroker.server.cluster.topic_deletion import DeletedLogs, TopicDeletions
from pykbroker.server.cluster.unreadable_znodes import UnreadableZnodes
from wire.errors import ErrorCode
from zk.errors import ConnectionLoss, MultiError, NoNode, SessionExpired, StorageError, ZkError
from zk.operations import MAX_MULTI_BYTES, Check, Step, bytes_of
from zk.store import Store

logger = get_logger(__name__)

# A transaction of this many writes takes the embedded store some 10 ms, in which nothing else is done.
MAX_STEPS = 500
WRITES_IN_FLIGHT = 8  # of that size, at most


class ClusterWriter:
    """Writes to the store what the controller decided, and makes it the image.

    intact: this broker's id, unless its last run was killed: then what it leads gets a new leader epoch. epoch_version: of
    /controller_epoch, since this broker leads; -1: it does not. is_behind: the store may know more than the image, and the
    next change looks there first. elect: gives the image that was loaded with leaders in place of the dead; it is told whose
    processes have died (server/controller/leaders.py).
    """

    elect: Callable[[ClusterImage, Mapping[TopicPartition, Collection[int]]], Awaitable[ClusterImage]]

    def __init__(
        self,
        store: Store,
        metadata: MetadataCache,
        clock: Clock,
        logs: DeletedLogs,
        registrations: RegisteredBrokers,
        unreadable: UnreadableZnodes,
        connect: Connect,
    ) -> None:
        self._connect = connect
        self._registrations = registrations
        self._unreadable = unreadable
        self.store = store
        self._metadata = metadata
        self._clock = clock
        self.intact: int | None = None
        self._lock = trio.Lock()
        self._clients_line = trio.Lock()
        self.epoch_version = -1
        self._session = 0  # with the store, in which the cluster was loaded
        self.is_behind = False
        self._lost_answer = trio.Event()
        self.deletions = TopicDeletions(self, logs)

    async def start(self, image: ClusterImage, epoch_version: int) -> None:
        """Load the cluster and make it the image.

        image: knows cluster id and controller. epoch_version: -1 if another broker is the controller; nothing is set
        right then, and no change is accepted.

        Raises: ZkError.
        """
        async with self._lock:
            self.epoch_version, self._session = epoch_version, self.store.session_id
            while True:
                try:
                    return await self._load(image, starting=True)
                except ConnectionLoss:
                    continue  # nobody knows what was written: look again

    async def resign(self, controller_id: int) -> None:
        """Another broker is the controller: no change is accepted any more."""
        async with self._lock:
            self.epoch_version = -1
            image = self._metadata.image
            if image.controller_id != controller_id:
                epoch = await controller_election.epoch_of_controller(self.store, image.controller_epoch)
                self._metadata.swap(image.with_controller(controller_id, epoch))

    @asynccontextmanager
    async def hold(self) -> AsyncIterator[ClusterImage]:
        """Nobody else changes the image meanwhile; gives it. For what is heard, not decided, here."""
        async with self._lock:
            yield self._metadata.image

    @property
    def image(self) -> ClusterImage:
        return self._metadata.image

    @property
    def _has_lost_session(self) -> bool:
        """Then the znodes may be older ones, and are not to be believed until this broker has registered again."""
        return self.store.session_id != self._session

    def living(self, image: ClusterImage) -> LivingBrokers:
        """Of those that the image knows."""
        return LivingBrokers(image, self._connect)

    def hear(self, image: ClusterImage) -> None:
        """Make this the image, which others have written. Only within `hold`."""
        self._metadata.swap(image)

    @asynccontextmanager
    async def change(self, anywhere: bool = False) -> AsyncIterator[ClusterImage]:
        """Hold the lock; gives the image to decide on. anywhere: for what every broker may change, which are settings.

        Raises: NOT_CONTROLLER, KAFKA_STORAGE_ERROR.
        """
        async with self._lock:
            if (self.epoch_version < 0 or self._has_lost_session) and not anywhere:
                raise ApiError(
                    ErrorCode.NOT_CONTROLLER,
                    "This broker is not the controller; send the request to the one that Metadata names.",
                )
            try:
                if self.is_behind and not self._has_lost_session:
                    await self._load(self._metadata.image)
                yield self._metadata.image
            except ZkError as error:  # also what was looked up for the decision
                raise _told(error) from error

    @asynccontextmanager
    async def change_for_client(self, anywhere: bool = False) -> AsyncIterator[ClusterImage]:
        """As `change`, behind other clients."""
        async with self._clients_line, self.change(anywhere) as image:
            yield image

    async def commit_settings(self, steps: Sequence[Step], image: ClusterImage) -> None:
        """As `commit`, for one transaction that every broker may write. Where it fails the cluster is not loaded anew: it
        stands whole or not at all, and its notification tells of it.

        Raises: ZkError.
        """
        with trio.CancelScope(shield=True):
            await self.write([steps])
            self._metadata.swap(image)

    async def commit(self, groups: Sequence[Sequence[Step]], image: ClusterImage) -> None:
        """Write the steps, and then make this the image. Only within `change`.

        groups: steps that belong together; a group stands in one transaction if it fits into one.

        Raises: NOT_CONTROLLER when the store holds something else than the image said, KAFKA_STORAGE_ERROR.
        """
        # A client that goes away in between must not part image and store.
        with trio.CancelScope(shield=True):
            await self.write_or_tell(groups)
            self._metadata.swap(image)

    async def write_or_tell(self, groups: Sequence[Sequence[Step]]) -> None:
        """Raises: ApiError, and the image says what came to stand in the store, if that can be known."""
        try:
            await self.write(groups)
        except ZkError as error:
            if self.epoch_version < 0:  # whoever is the controller tells what there is
                raise _told(error) from error
            self.is_behind = True
            if isinstance(error, ConnectionLoss):
                self._lost_answer.set()
            elif not isinstance(error, SessionExpired):  # there is somebody to ask
                with suppress(ZkError):  # the next change tries again
                    await self._load(self._metadata.image)
            raise _told(error) from error

    async def look_after_lost_answers(self) -> None:
        """Until cancelled. Such a write may have elected a leader, and the next change may be minutes away."""
        while True:
            await self._lost_answer.wait()
            self._lost_answer = trio.Event()
            try:
                async with self.change():
                    pass
            except ApiError as error:
                if isinstance(error.__cause__, ConnectionLoss):
                    await trio.sleep(0.1)  # a store may fail at once, again and again
                    self._lost_answer.set()

    async def write(self, groups: Sequence[Sequence[Step]]) -> None:
        leads = self.epoch_version >= 0
        guard = [Check(znodes.CONTROLLER_EPOCH, self.epoch_version)] if leads else []
        # They come to stand in this order, as the requests of one session do. Where one is refused a later one may be done
        # already: that is as if the first had been left unfinished, and the next look at the store sees it.
        together = [[*guard, *steps] for steps in transactions(groups)]
        in_line = trio.Lock()

        async def write_one(steps: list[Step]) -> None:
            async with in_line:  # one in each round of the loop: a store in this process takes 20 ms for it
                pass
            try:
                await self.store.multi(steps)
            except MultiError as error:
                if not isinstance(error.error, NoNode):
                    raise
                # Somebody may have deleted what is above all topics or settings, which no other broker makes anew.
                await self.store.ensure_paths(znodes.PERSISTENT_PATHS)
                await self.store.multi(steps)

        await each_of(together, write_one, WRITES_IN_FLIGHT)

    async def _load(self, image: ClusterImage, *, starting: bool = False) -> None:
        """Make what stands in the store the image. starting: this broker, or its time as the controller. Raises: ZkError."""
        known = self._metadata.image
        leads = self.epoch_version >= 0
        image = image._replace(brokers=await self._registrations.read(known.brokers))
        # At once: they know each other by their registrations.
        if known.brokers and image.brokers != known.brokers:
            self._metadata.swap(known._replace(brokers=image.brokers))
        reader = TopicsReader(self.store, self._unreadable, known, is_current=leads and not starting)
        loaded = await image_loading.load(
            self.store, image, reader, self._unreadable, lambda: random_uuid(self._clock), self.intact
        )
        if leads:
            elected = await self.elect(loaded.image, loaded.restarted)
            repairs = await loaded.all_repairs(self.store)
            for name, partitions in changes(loaded.image, elected).items():
                repairs += [state_write(name, each, image.controller_epoch) for each in partitions]
            loaded.image = elected
        if leads and not starting:
            # They were not deleted in earnest: lost_topics.py writes them anew.
            loaded.image = loaded.image.with_topics(undeleted(self._metadata.image, loaded))
        gone = self._metadata.image.topics.keys() - loaded.image.topics.keys()
        if gone:  # at once, whether or not the rest can be written: nobody is to write to them
            self._metadata.swap(self._metadata.image.without_topics(gone))
        if leads and repairs:
            logger.info("set right %d znodes: what was left unfinished, or led by who died", len(repairs))
            await self.write([repairs])
        self.is_behind = False
        self._metadata.swap(loaded.image)
        if leads:
            self.deletions.remains = frozenset()  # a removal whose answer was lost may have been done
            await self.deletions.end(loaded.doomed)


def undeleted(known: ClusterImage, loaded: image_loading.LoadedImage) -> list[TopicImage]:
    """Topics whose znodes are gone, though nobody has marked them for deletion."""
    found = loaded.image
    marked = {*loaded.doomed, *found.unreadable, *(each.name for each in found.deleted.values())}
    return [known.topics[name] for name in known.topics.keys() - found.topics.keys() - marked]


def transactions(groups: Sequence[Sequence[Step]], most: int = MAX_STEPS) -> Iterator[list[Step]]:
    """The steps in as few transactions as they fit into; a group is cut only if it is longer than one."""
    together: list[Step] = []
    size = 0
    for group in groups:
        own = sum(map(bytes_of, group))
        if together and (len(together) + len(group) > most or size + own > MAX_MULTI_BYTES):
            yield together
            together, size = [], 0
        for step in group:
            more = bytes_of(step)
            if together and (len(together) == most or size + more > MAX_MULTI_BYTES):
                yield together
                together, size = [], 0
            together.append(step)
            size += more
        if len(group) > most or own > MAX_MULTI_BYTES:
            yield together
            together, size = [], 0
    if together:
        yield together


def _told(error: ZkError) -> ApiError:
    """What a client is told of a failure of the store."""
    if isinstance(error, StorageError):
        return ApiError(
            ErrorCode.KAFKA_STORAGE_ERROR,
            f"The store could not write the change: {error}. Give its disk room and try again.",
        )
    logger.warning("the store refused a change: %s", error)
    return ApiError(
        ErrorCode.NOT_CONTROLLER,
        f"The store holds something else than this broker knew ({error}); try again.",
    )
