"""Helpers that use an engine through Docker's Python client."""

import io
import socket
import tarfile
from typing import Any

from docker import DockerClient
from docker.models.containers import Container

from pykbroker.testing.docker.engine.session import Session
from pykbroker.testing.docker.stack.broker import StackBroker
from tests.support.waiting import eventually

APACHE, CONFLUENT, REDPANDA = "apache/kafka:3.9.1", "confluentinc/cp-kafka:7.6.0", "redpandadata/redpanda"
ZOOKEEPER = "zookeeper:3.9"
WAITING = ["sh", "-c", "echo waiting; while [ ! -f /start.sh ]; do sleep 0.1; done; /start.sh"]


API_VERSIONS = bytes.fromhex("0000000a 0012 0000 00000007 ffff")
WITH_ZOOKEEPER = {"KAFKA_ZOOKEEPER_CONNECT": "zk:2181", "KAFKA_LISTENERS": "PLAINTEXT://:9092"}


def connect(port: int) -> socket.socket:
    return socket.create_connection(("127.0.0.1", port))


def values(session: Session, container: Container) -> list[bytes | None]:
    broker = broker_of(session, container)
    eventually(lambda: broker.leader_id("orders") == broker._server.id and broker.records("orders"))
    return [each.value for each in broker.records("orders")]


def start(client: DockerClient, image: str = APACHE, command: Any = None, **options: Any) -> Container:
    """Start a container that publishes port 9092 at a free port."""
    container = client.containers.run(image, command, detach=True, **{"ports": {9092: None}} | options)
    container.reload()
    return container


def broker_of(session: Session, container: Container) -> StackBroker:
    return session.stack.brokers[container.name]


def host_port(container: Container, port: int = 9092) -> int:
    return int(container.ports[f"{port}/tcp"][0]["HostPort"])


def archive(files: dict[str, bytes | str], mode: Any = "w") -> bytes:
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode=mode) as tar:
        for name, content in files.items():
            encoded = content.encode() if isinstance(content, str) else content
            member = tarfile.TarInfo(name)
            member.size = len(encoded)
            tar.addfile(member, io.BytesIO(encoded))
    return data.getvalue()


def state(container: Container) -> dict[str, Any]:
    container.reload()
    return container.attrs["State"]
