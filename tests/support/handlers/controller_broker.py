"""A broker reduced to its controller, on a real embedded metadata store in a temporary directory."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import AbstractContextManager, asynccontextmanager, nullcontext
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from pykbroker.base.machine.files import DiskFiles
from pykbroker.base.machine.network import SocketNetwork
from pykbroker.config.broker import BrokerConfig
from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.broker_znodes import format_broker
from pykbroker.core.cluster.image import BrokerImage, ClusterImage, Endpoint, TopicImage
from pykbroker.core.controller.topic_creation_rules import NewTopic
from pykbroker.errors import ApiError
from pykbroker.server.cluster import broker_registration
from pykbroker.server.cluster.metadata_cache import MetadataCache, Subscriber
from pykbroker.server.controller.controller import Controller
from pykbroker.server.controller.topic_admin import LocalLogs
from tests.support.clocks import CountingClock
from tests.support.handlers.handler_client import HandlerClient
from wire.errors import ErrorCode
from zk.embedded import EmbeddedStore
from zk.errors import NoNode
from zk.files import Files
from zk.store import Store

ENDPOINTS = (Endpoint("PLAINTEXT", "127.0.0.1", 9092),)
BROKER_ID = 0


class NoLogs:
    """The controller's view of a broker without logs."""

    ignore_case = False

    def creating_logs(self, topic: TopicImage, partitions: object) -> AbstractContextManager[None]:
        return nullcontext()

    async def delete_logs(self, topic: str, indexes: object) -> None:
        return None

    async def sync_names(self) -> list[tuple[str, int]]:
        return []

    def log_ends(self, partitions: object) -> dict[tuple[str, int], tuple[int, int]]:
        return {}

    def offline_replicas(self) -> list[tuple[str, int]]:
        return []

    async def prepare_changes(self, changes: object) -> list[object]:
        return []


@dataclass
class ControllerBroker:
    """A controller, its metadata store and its metadata cache, which is all that admin handlers need.

    Attributes:
        config: Replaced whenever the dynamic broker configs change, as in a real broker.
        registration: This broker as it has registered itself.
    """

    store: Store
    metadata: MetadataCache
    controller: Controller
    clock: CountingClock
    config: BrokerConfig
    cluster_id: str
    registration: BrokerImage | None = None
    id: int = BROKER_ID
    advertises: bool = False
    client_authorizer: Any = None
    tokens: Any = None
    world = SimpleNamespace(network=SocketNetwork())

    @property
    def controller_id(self) -> int:
        return self.image.controller_id

    def on_controller_reported(self, client: Any, correlation_id: int, controller_id: int) -> None:
        """Do nothing, because no other broker can become the controller."""

    @property
    def image(self) -> ClusterImage:
        return self.metadata.image

    async def data(self, path: str) -> bytes | None:
        return (await self.store.get(path))[0]

    async def tree(self, path: str = "/") -> dict[str, bytes | None]:
        """Return the data of every znode below `path`, by path."""
        found: dict[str, bytes | None] = {}
        names, _ = await self.store.children(path)
        for name in sorted(names):
            child = f"{path.rstrip('/')}/{name}"
            found[child] = await self.data(child)
            found.update(await self.tree(child))
        return found

    async def is_absent(self, path: str) -> bool:
        try:
            await self.store.get(path)
        except NoNode:
            return True
        return False

    def reconfigure(self, old: ClusterImage, new: ClusterImage) -> None:
        self.config = self.config.with_dynamic(
            new.config(f"brokers/{BROKER_ID}"), new.config("brokers/<default>")
        )


@asynccontextmanager
async def open_store(
    directory: Path, clock: CountingClock, files: Files | None = None
) -> AsyncIterator[EmbeddedStore]:
    store = EmbeddedStore.open(
        str(directory), now_ms=clock.now_ms, files=files or DiskFiles(), sync="background"
    )
    try:
        yield store
    finally:
        await store.close()


@asynccontextmanager
async def start_controller(
    directory: Path,
    settings: Mapping[str, str] | None = None,
    other_brokers: tuple[BrokerImage, ...] = (),
    files: Files | None = None,
    subscriber: Subscriber | None = None,
    logs: LocalLogs | None = None,
) -> AsyncIterator[ControllerBroker]:
    """Start a controller on the store in `directory`, which is created or reopened.

    Args:
        other_brokers: Brokers that register in the store before this one.
        files: The store's file system, if it is not the real one.
        subscriber: Called for every new cluster image.
        logs: The local logs that the controller creates and deletes.
    """
    clock = CountingClock()
    async with open_store(directory / "zk", clock, files) as store:
        cluster_id = await broker_registration.prepare_cluster(store, None, clock)
        others = store.database.connect()
        for broker in other_brokers:
            await others.create(
                znodes.broker_path(broker.id), format_broker(broker, clock.now_ms()), ephemeral=True
            )
        metadata = MetadataCache()
        node = ControllerBroker(
            store,
            metadata,
            Controller(BROKER_ID, store, metadata, clock, lambda: node.config, logs or NoLogs()),
            clock,
            BrokerConfig(settings or {}),
            cluster_id,
        )
        metadata.subscribe(node.reconfigure)
        if subscriber is not None:
            metadata.subscribe(subscriber)
        node.registration = await node.controller.start(
            cluster_id, BrokerImage(BROKER_ID, 0, ENDPOINTS, incarnation=1)
        )
        yield node


ControllerClient = HandlerClient[ControllerBroker]


@asynccontextmanager
async def controller_client(
    directory: Path, settings: Mapping[str, str] | None = None, other_brokers: tuple[BrokerImage, ...] = ()
) -> AsyncIterator[ControllerClient]:
    """Start a controller as `start_controller` does, and yield a client of its handlers."""
    async with start_controller(directory, settings, other_brokers) as broker:
        yield HandlerClient(broker)


async def create_topics(node: ControllerBroker, *topics: NewTopic) -> list[TopicImage]:
    """Create topics through the controller, and assert that it succeeds."""
    results = await node.controller.topics.create(topics)
    assert all(isinstance(each, TopicImage) for each in results), results
    return [each for each in results if isinstance(each, TopicImage)]


def error_code_of(result: object) -> ErrorCode:
    """Assert that a result of the controller is an ApiError, and return its code."""
    assert isinstance(result, ApiError)
    return result.code
