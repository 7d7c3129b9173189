"""The write path for all metadata changes.

    decide on the current image -> write transactions to the store -> publish the next image, on which the replicas open
    and close their logs and subscribers are notified -> respond

Invariants:

1. One change at a time holds the lock, so a decision is written against the state that it was based on.
2. Every transaction of a controller checks the version of /controller_epoch, so a deposed controller changes nothing.
   Only configs may be written by any broker.
3. A change that needs several transactions is split only where the next controller can detect
   and complete it (image_loading.py).
4. After a failed write the image may be older than the store, but never newer. The writer reloads it immediately or
   after reconnecting, and again before each change until a reload succeeds.

Client requests queue on a second lock before the main one. A leader election therefore waits for at most one of them,
and not for a backlog that the clients may have abandoned long ago.

topic_deletion.py describes how topics are deleted. Kafka counterparts: ControllerEventManager, KafkaZkClient.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress

import trio

from pykbroker.base.machine.clock import Clock, random_uuid
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import ClusterImage, TopicImage
from pykbroker.core.controller.partition_changes import diff_partitions
from pykbroker.errors import ApiError
from pykbroker.server.cluster import controller_election, image_loading
from pykbroker.server.cluster.image_loading import state_write
from pykbroker.server.cluster.liveness_check import LivenessCheck
from pykbroker.server.cluster.metadata_cache import MetadataCache
from pykbroker.server.cluster.pipelined import map_concurrently
from pykbroker.server.cluster.registered_brokers import RegisteredBrokers
from pykbroker.server.cluster.stored_topics import TopicsReader
from pykbroker.server.cluster.topic_deletion import DeletedLogs, TopicDeletionManager
from pykbroker.server.cluster.unreadable_znodes import UnreadableZnodes
from wire.errors import ErrorCode
from zk.errors import ConnectionLoss, MultiError, NoNode, SessionExpired, StorageError, ZkError
from zk.operations import MAX_MULTI_BYTES, Check, Step, max_size
from zk.store import Store

logger = get_logger(__name__)

# A transaction of this size blocks the event loop for about 10 ms with an embedded store.
MAX_STEPS = 500
WRITES_IN_FLIGHT = 8  # transactions


class ClusterWriter:
    """Writes the controller's decisions to the metadata store, and publishes them as the next image.

    Attributes:
        intact: This broker's ID, or None if its last run was killed. In that case its partitions get new leader epochs.
        epoch_version: The version of /controller_epoch at this broker's election, or -1 if it is not the controller.
        is_stale: The store may be ahead of the image, so the next change reloads first.
        elect: Replaces the dead leaders in a loaded image. It also gets each partition's ISR members that have
            restarted (server/controller/partition_state_machine.py).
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
        liveness_check: Callable[[ClusterImage], LivenessCheck],
    ) -> None:
        self.liveness_check = liveness_check
        self._registrations = registrations
        self._unreadable = unreadable
        self.store = store
        self._metadata = metadata
        self._clock = clock
        self.intact: int | None = None
        self._lock = trio.Lock()
        self.client_queue = trio.Lock()  # Whatever takes the main lock for a client takes this one first.
        self.epoch_version = -1
        self._session = 0  # the store session in which the metadata was loaded
        self.is_stale = False
        self._response_lost = trio.Event()
        self.deletions = TopicDeletionManager(self, logs)

    async def start(self, image: ClusterImage, epoch_version: int) -> None:
        """Load the metadata and publish it.

        Args:
            image: Provides the cluster ID and the controller.
            epoch_version: -1 if another broker is the controller. The writer then repairs nothing and rejects changes.
        """
        async with self._lock:
            self.epoch_version = epoch_version
            self._session = self.store.session_id
            while True:
                try:
                    return await self._load(image, starting=True)
                except ConnectionLoss:
                    continue  # It is unknown what was written, so read again.

    async def resign(self, controller_id: int) -> None:
        """Stop accepting changes, because another broker is the controller."""
        async with self._lock:
            self.epoch_version = -1
            image = self._metadata.image
            if image.controller_id != controller_id:
                epoch = await controller_election.read_controller_epoch(self.store, image.controller_epoch)
                self._metadata.swap(image.with_controller(controller_id, epoch))

    @asynccontextmanager
    async def hold(self) -> AsyncIterator[ClusterImage]:
        """Lock and yield the image, in order to apply a change that another broker has decided."""
        async with self._lock:
            yield self._metadata.image

    @property
    def image(self) -> ClusterImage:
        return self._metadata.image

    @property
    def _has_lost_session(self) -> bool:
        """Whether the session has changed.

        The store may then be outdated, and is not trusted until the broker re-registers.
        """
        return self.store.session_id != self._session

    def publish(self, image: ClusterImage) -> None:
        """Publish an image whose changes are already in the store. The caller must hold the lock."""
        self._metadata.swap(image)

    @asynccontextmanager
    async def change(self, any_broker: bool = False) -> AsyncIterator[ClusterImage]:
        """Lock and yield the image on which to decide a change.

        Args:
            any_broker: Allow the change on a broker that is not the controller. This is for configs.

        Raises:
            ApiError: NOT_CONTROLLER or KAFKA_STORAGE_ERROR.
        """
        async with self._lock:
            if (self.epoch_version < 0 or self._has_lost_session) and not any_broker:
                raise ApiError(
                    ErrorCode.NOT_CONTROLLER,
                    "This broker is not the controller; send the request to the controller in the Metadata response.",
                )
            try:
                if self.is_stale and not self._has_lost_session:
                    await self.store.sync()  # The server may lack a write whose response was lost.
                    await self._load(self._metadata.image)
                yield self._metadata.image
            except ZkError as error:  # This includes the caller's reads.
                raise _to_api_error(error) from error

    @asynccontextmanager
    async def change_for_client(self, any_broker: bool = False) -> AsyncIterator[ClusterImage]:
        """Like `change`, but wait for earlier client requests first."""
        async with self.client_queue, self.change(any_broker) as image:
            yield image

    async def commit_config(self, steps: Sequence[Step], image: ClusterImage) -> None:
        """Like `commit`, for a single config transaction, which any broker may write. Raise ZkError if it fails.

        A failure needs no reload: the transaction is atomic, and if it was applied, its notification updates the image.
        """
        with trio.CancelScope(shield=True):
            await self.write([steps])
            self._metadata.swap(image)

    async def commit(self, groups: Sequence[Sequence[Step]], image: ClusterImage) -> None:
        """Write the steps and then publish the image. Call this only within `change`.

        Args:
            groups: Steps that belong together. A group is split only if it does not fit into one transaction.

        Raises:
            ApiError: NOT_CONTROLLER if the store differs from the image, or KAFKA_STORAGE_ERROR.
        """
        # A client that disconnects must not leave the image and the store inconsistent.
        with trio.CancelScope(shield=True):
            await self.write_or_reload(groups)
            self._metadata.swap(image)

    async def write_or_reload(self, groups: Sequence[Sequence[Step]]) -> None:
        """Write the steps. On failure, reload the image if that is possible, and raise ApiError."""
        try:
            await self.write(groups)
        except ZkError as error:
            if self.epoch_version < 0:  # The controller sends this broker the current state.
                raise _to_api_error(error) from error
            self.is_stale = True
            if isinstance(error, ConnectionLoss):
                self._response_lost.set()
            elif not isinstance(error, SessionExpired):  # The store is reachable.
                with suppress(ZkError):  # The next change tries again.
                    await self._load(self._metadata.image)
            raise _to_api_error(error) from error

    async def reload_after_lost_responses(self) -> None:
        """Reload the image after each write whose response was lost, until cancelled.

        Such a write may have elected a leader, and the next change could be minutes away.
        """
        while True:
            await self._response_lost.wait()
            self._response_lost = trio.Event()
            try:
                async with self.change():
                    pass
            except ApiError as error:
                if isinstance(error.__cause__, ConnectionLoss):
                    await trio.sleep(0.1)  # Do not spin if the store keeps failing immediately.
                    self._response_lost.set()

    async def write(self, groups: Sequence[Sequence[Step]]) -> None:
        is_controller = self.epoch_version >= 0
        guard = [Check(znodes.CONTROLLER_EPOCH, self.epoch_version)] if is_controller else []
        # The store applies a session's requests in order. If it rejects one, it may still apply a later one. The result
        # is the same as an interrupted change, which the next reload detects.
        batch = [[*guard, *steps] for steps in pack_transactions(groups)]
        turn = trio.Lock()

        async def write_one(steps: list[Step]) -> None:
            async with turn:  # Start one per loop iteration, since an embedded store blocks the loop.
                pass
            try:
                await self.store.multi(steps)
            except MultiError as error:
                if not isinstance(error.error, NoNode):
                    raise
                # A parent such as /brokers/topics may have been deleted, and no other broker recreates it.
                await self.store.ensure_paths(znodes.PERSISTENT_PATHS)
                await self.store.multi(steps)

        await map_concurrently(batch, write_one, WRITES_IN_FLIGHT)

    async def _load(self, image: ClusterImage, *, starting: bool = False) -> None:
        """Load the image from the store. `starting` is true at startup and at the start of a controller term."""
        known = self._metadata.image
        is_controller = self.epoch_version >= 0
        image = image._replace(brokers=await self._registrations.read(known.brokers))
        # Publish the brokers first, because they identify each other by their registrations.
        if known.brokers and image.brokers != known.brokers:
            self._metadata.swap(known._replace(brokers=image.brokers))
        reader = TopicsReader(self.store, self._unreadable, known, is_current=is_controller and not starting)
        loaded = await image_loading.load(
            self.store, image, reader, self._unreadable, lambda: random_uuid(self._clock), self.intact
        )
        if is_controller:
            elected = await self.elect(loaded.image, loaded.restarted)
            repairs = await loaded.all_repairs(self.store)
            for name, partitions in diff_partitions(loaded.image, elected).items():
                repairs += [state_write(name, each, image.controller_epoch) for each in partitions]
            loaded.image = elected
        if is_controller and not starting:
            # These topics were not deleted properly, so lost_topics.py writes them again.
            loaded.image = loaded.image.with_topics(vanished_topics(self._metadata.image, loaded))
        gone = self._metadata.image.topics.keys() - loaded.image.topics.keys()
        if gone:  # Stop writes to these topics now, even if the repairs fail.
            self._metadata.swap(self._metadata.image.without_topics(gone))
        if is_controller and repairs:
            logger.info(
                "Updating %d metadata entries to complete interrupted changes and replace dead leaders",
                len(repairs),
            )
            await self.write([repairs])
        self.is_stale = False
        self._metadata.swap(loaded.image)
        if is_controller:
            self.deletions.unremoved = frozenset()  # A removal whose response was lost may have succeeded.
            await self.deletions.complete(loaded.marked_for_deletion)


def vanished_topics(known: ClusterImage, loaded: image_loading.LoadedImage) -> list[TopicImage]:
    """Return the known topics whose znodes have disappeared without being marked for deletion."""
    loaded_image = loaded.image
    marked = {
        *loaded.marked_for_deletion,
        *loaded_image.unreadable,
        *(each.name for each in loaded_image.deleted.values()),
    }
    return [known.topics[name] for name in known.topics.keys() - loaded_image.topics.keys() - marked]


def pack_transactions(groups: Sequence[Sequence[Step]], max_steps: int = MAX_STEPS) -> Iterator[list[Step]]:
    """Pack the steps into as few transactions as possible. A group is split only if it exceeds one transaction."""
    batch: list[Step] = []
    size = 0
    for group in groups:
        group_size = sum(map(max_size, group))
        if batch and (len(batch) + len(group) > max_steps or size + group_size > MAX_MULTI_BYTES):
            yield batch
            batch = []
            size = 0
        for step in group:
            step_size = max_size(step)
            if batch and (len(batch) == max_steps or size + step_size > MAX_MULTI_BYTES):
                yield batch
                batch = []
                size = 0
            batch.append(step)
            size += step_size
        if len(group) > max_steps or group_size > MAX_MULTI_BYTES:
            yield batch
            batch = []
            size = 0
    if batch:
        yield batch


def _to_api_error(error: ZkError) -> ApiError:
    """Convert a failure of the store into the error for the client."""
    if isinstance(error, StorageError):
        return ApiError(
            ErrorCode.KAFKA_STORAGE_ERROR,
            f"The metadata store could not write the change: {error}. Free some disk space and try again.",
        )
    # A session also ends when the broker stops. If it expires, the broker warns about that once.
    log = logger.info if isinstance(error, SessionExpired) else logger.warning
    log("The metadata store rejected a change: %s", error)
    return ApiError(
        ErrorCode.NOT_CONTROLLER,
        f"The metadata store differs from this broker's view ({error}); try again.",
    )
