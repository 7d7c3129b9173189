"""A broker reduced to its replica manager and real logs, with builders for topics and batches."""

from __future__ import annotations

import errno
import hashlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from pykbroker.base.machine.files import Buffer, DiskFile, DiskFiles
from pykbroker.base.machine.network import SocketNetwork
from pykbroker.base.machine.threads import Threads, WorkerThreads
from pykbroker.config.broker import BrokerConfig
from pykbroker.core.cluster.image import BrokerImage, ClusterImage, Endpoint, PartitionImage, TopicImage
from pykbroker.core.replication.replica_commands import commands_for
from pykbroker.errors import ApiError
from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.server.cluster.image_loading import deletion_of
from pykbroker.server.cluster.metadata_cache import MetadataCache
from pykbroker.server.partitions.fetch_manager import FetchManager
from pykbroker.server.partitions.log_flusher import LogFlusher
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.replica_manager import ReplicaManager
from pykbroker.server.upkeep.upkeep import Upkeep
from tests.support.batches import records_in
from tests.support.clocks import CountingClock
from tests.support.handlers.handler_client import HandlerClient
from wire.errors import ErrorCode
from wire.records.record import Record, build_batch

BROKER_ID = 0
NOW_MS = 1_700_000_000_000
CLIENT = AppendOrigin.CLIENT


class FaultyFiles(DiskFiles):
    """A real file system that counts fsyncs, and fails writes while `full` and fsyncs while `fsync_fails`."""

    def __init__(self) -> None:
        self.full = False
        self.fsync_fails = False
        self.fsyncs = 0

    def open(self, path: str, *, create: bool = False, write: bool = True) -> DiskFile:
        if self.full and create:
            raise OSError(errno.ENOSPC, "No space left on device")
        return FaultyFile(self, super().open(path, create=create, write=write))


class FaultyFile(DiskFile):
    def __init__(self, disk: FaultyFiles, file: DiskFile) -> None:
        self._disk = disk
        super().__init__(file._fd)

    def pwritev(self, buffers: Sequence[Buffer], size: int, position: int) -> None:
        if self._disk.full:
            super().pwritev([b"torn"], 4, position)
            raise OSError(errno.ENOSPC, "No space left on device")
        super().pwritev(buffers, size, position)

    def fsync(self) -> None:
        self._disk.fsyncs += 1
        if self._disk.fsync_fails:
            raise OSError(errno.EIO, "Input/output error")
        super().fsync()


def topic_id(name: str, generation: int = 0) -> bytes:
    """Return a reproducible topic ID. A recreated topic has a higher `generation`."""
    return hashlib.md5(f"{name} {generation}".encode()).digest()  # Hashed, so that IDs differ in many bits.


def topic(
    name: str,
    partitions: int = 1,
    config: dict[str, str] | None = None,
    *,
    leader: int = BROKER_ID,
    replicas: tuple[int, ...] = (BROKER_ID,),
    isr: tuple[int, ...] | None = None,
    leader_epoch: int = 0,
    generation: int = 0,
) -> TopicImage:
    """Return the image of a topic whose partitions all have the same leader and replicas."""
    images = tuple(
        PartitionImage(index, leader, leader_epoch, replicas if isr is None else isr, replicas)
        for index in range(partitions)
    )
    return TopicImage(name, topic_id(name, generation), images, config or {})


def run_on_demand(flusher: LogFlusher) -> None:
    """Run the flusher in each event loop that requests a flush, because a `StorageBroker` has no nursery."""
    request = flusher.request
    loops = []

    def start_and_request(partition: Partition) -> None:
        if trio.lowlevel.in_trio_run() and trio.lowlevel.current_trio_token() not in loops:
            loops.append(trio.lowlevel.current_trio_token())
            trio.lowlevel.spawn_system_task(flusher.run)
        request(partition)

    flusher.request = start_and_request


@dataclass
class StorageBroker:
    """The replica manager, logs and background tasks of broker 0. The test takes the controller's role.

    Attributes:
        dirs: The number of log directories below `path`.
        recovers: A start recovers the logs. Otherwise the test has to.
        is_temporary: As in `World`. Unless it is cleared, an only replica commits its records without a flush.
        client: A client of this broker's handlers.
    """

    path: Path
    settings: dict[str, str] = field(default_factory=dict)
    dirs: int = 1
    files: FaultyFiles = field(default_factory=FaultyFiles)
    clock: CountingClock = field(default_factory=CountingClock)
    threads: Threads = field(default_factory=WorkerThreads)
    recovers: bool = True
    is_temporary: bool = True
    world = SimpleNamespace(network=SocketNetwork(), threads=WorkerThreads())

    def __post_init__(self) -> None:
        self.id = BROKER_ID
        self.client = HandlerClient(self)
        self.advertises, self.client_authorizer = True, None
        self.config = BrokerConfig(self.settings)
        brokers = {
            number: BrokerImage(
                number, 1, (Endpoint("PLAINTEXT", f"host{number}", 9092 + number),), f"rack{number}"
            )
            for number in (0, 1)
        }
        self.metadata = MetadataCache(ClusterImage("c", brokers=brokers))
        self.start()

    def start(self) -> None:
        paths = [str(self.path / f"log{number}") for number in range(self.dirs)]
        log_dirs = LogManager.open(self.files, paths)
        log_dirs.identify(BROKER_ID, "c")
        self.log_dirs = log_dirs
        self.replicas = ReplicaManager(
            log_dirs,
            self.config,
            self.clock,
            self.threads,
            BROKER_ID,
            lambda: self.metadata.image,
            is_temporary=self.is_temporary,
        )
        run_on_demand(self.replicas.flusher)
        self.fetches = FetchManager(self.config, self.clock)
        self.upkeep = Upkeep(self.replicas, log_dirs, lambda: self.config, self.clock, self.threads)
        self.replicas.load(self.metadata.image)
        list(self.replicas.open_postponed())
        if self.recovers:
            self.recover_logs()

    def recover_logs(self) -> None:
        """Run the queued recoveries in this thread."""
        while self.log_dirs.queued:
            (job := self.log_dirs.queued.popleft()).run()
            self.replicas.end_recovery(job)

    def restart(self, *, crash: bool = False) -> None:
        """Shut down, cleanly unless `crash` is set, and reopen the same log directories."""
        if crash:
            self.log_dirs.abandon()
        else:
            assert self.replicas.close()
        self.start()

    def set_topics(self, *topics: TopicImage) -> None:
        """Create these topics, or replace the existing ones with the same names."""
        self.set_image(self.metadata.image.with_topics(topics))

    def delete_topics(self, *names: str) -> None:
        image = self.metadata.image
        deleted = {image.topics[name].topic_id: deletion_of(image.topics[name]) for name in names}
        self.set_image(image.without_topics(names)._replace(deleted=deleted))

    def set_image(self, image: ClusterImage) -> None:
        """Replace the cluster image, and apply the replica commands that a controller would send for the change."""
        old = self.metadata.image
        self.metadata.swap(image)
        self.replicas.apply_commands(commands_for(BROKER_ID, old, image))

    def partition(self, name: str = "t", index: int = 0) -> Partition:
        return self.replicas.partition(name, index)

    def update_partitions(self, name: str, **changes: Any) -> None:
        """Change these `PartitionImage` fields in every partition of a topic."""
        old = self.metadata.image.topics[name]
        self.set_topics(old._replace(partitions=tuple(each._replace(**changes) for each in old.partitions)))


@pytest.fixture
def broker(tmp_path: Path) -> Iterator[StorageBroker]:
    """A `StorageBroker` with default settings. The conftest.py files of tests/unit/api and tests/unit/server import it."""
    storage = StorageBroker(tmp_path)
    yield storage
    storage.log_dirs.abandon()


def append_batch(partition: Partition, *records: bytes, acks: int = -1, **options: Any) -> int:
    """Append one client batch with these values, and return its base offset."""
    return partition.append_as_leader(batch(*records, **options), CLIENT, acks).base_offset


def raised_code(call: Callable[..., object], *arguments: Any) -> ErrorCode:
    """Assert that the call raises an ApiError, and return its error code."""
    with pytest.raises(ApiError) as raised:
        call(*arguments)
    return raised.value.code


def batch(*values: bytes, timestamp: int = NOW_MS, **options: Any) -> bytes:
    """Return one batch of records with these values. `options` are passed to `build_batch`."""
    return build_batch([Record(0, timestamp, None, value, ()) for value in values or (b"v",)], **options)


def keyed_batch(*keys: bytes, **options: Any) -> bytes:
    """Return one batch of records with these keys."""
    return build_batch([Record(0, NOW_MS, key, b"v", ()) for key in keys], **options)


def values(records: Buffer) -> list[bytes | None]:
    """Return the values of all records in a sequence of batches."""
    return [record.value for record in records_in(records)]
