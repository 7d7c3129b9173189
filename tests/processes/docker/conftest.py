from collections.abc import Iterator

import pytest
from docker import DockerClient

from pykbroker.testing.docker.engine.session import Session, serve_docker
from tests.support.run.client_programs import certificates

__all__ = ["certificates"]


@pytest.fixture
def session() -> Iterator[Session]:
    """An engine in this process, which skips Redis."""
    with serve_docker(skipped=["redis"], image_families=["corp/kafka=apache:3.9"]) as served:
        yield served


@pytest.fixture
def client(session: Session) -> Iterator[DockerClient]:
    """Docker's Python client, connected to `session`."""
    connected = DockerClient(session.variables["DOCKER_HOST"], timeout=200)
    yield connected
    connected.close()
