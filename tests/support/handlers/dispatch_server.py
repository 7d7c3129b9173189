"""The real dispatcher in front of a `StorageBroker`, and request frames for it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from pykbroker.api.dispatch import Dispatcher
from pykbroker.base.machine.network import SocketNetwork
from pykbroker.server.net.connection import ProtocolError
from tests.support.handlers.handler_client import FakeConnection, encode_request
from tests.support.handlers.storage_broker import StorageBroker, topic, topic_id
from wire.messages.metadata import MetadataRequest, MetadataRequestTopic
from wire.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData


class Server:
    """The real dispatcher in front of a `StorageBroker`."""

    def __init__(self, path: Path, uses_construct: bool = False) -> None:
        self.broker: Any = StorageBroker(path)
        vars(self.broker).update(
            world=SimpleNamespace(network=SocketNetwork(), threads=self.broker.threads),
            controller_id=0,
            controller=SimpleNamespace(topic_auto_creation=SimpleNamespace(tell=lambda names: None)),
            on_controller_reported=lambda *_: None,
        )
        self.broker.set_topics(topic("t", 3), topic("other", 2))
        self.dispatcher = Dispatcher(self.broker, uses_construct=uses_construct)
        self.connection = self.connect()

    @staticmethod
    def connect(host: str = "here") -> Any:
        return FakeConnection(host)

    def send(self, frame: Any, connection: Any = None) -> bytes | str | None:
        """Dispatch a frame from the middle of a buffer. Return the response, or the reason for closing the connection."""
        buffer = type(frame)(b"before" + frame + b"follow")
        try:
            response = self.dispatcher.serve(connection or self.connection, buffer, 6, len(buffer) - 6)
        except ProtocolError as error:
            self.connection = self.connect()
            return str(error)
        return None if response is None else b"".join(response)


@contextmanager
def closing(*server: Server) -> Iterator[None]:
    try:
        yield
    finally:
        for each in server:
            each.broker.log_dirs.abandon()


def produce_frame(
    *rows: tuple[str, int, bytes | None], version: int = 9, acks: int = 1, **options: Any
) -> bytes:
    topics = [
        TopicProduceData(
            name=name,
            topic_id=topic_id(name),
            partition_data=[PartitionProduceData(index=index, records=records)],
        )
        for name, index, records in rows
    ]
    return encode_request(version, ProduceRequest(acks=acks, timeout_ms=7, topic_data=topics), **options)


def metadata_frame(*names: str, version: int = 9, **options: Any) -> bytes:
    requested = MetadataRequest(
        topics=[MetadataRequestTopic(name=name) for name in names], allow_auto_topic_creation=False
    )
    return encode_request(version, requested, **options)
