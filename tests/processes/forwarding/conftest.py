from collections.abc import Iterator

import pytest
from docker import DockerClient

from pykbroker.testing.docker.engine.session import Session, serve_docker
from tests.support.run.forwarding import REAL, Run, client_of, forwarding_to


@pytest.fixture
def upstream() -> Iterator[Session]:
    """A second pykbroker as the other engine. Only it accepts Redis, and REAL, which can run scripts."""
    with serve_docker(skipped=["redis"], image_families=[f"{REAL}=apache:3.9"]) as session:
        yield session


@pytest.fixture
def direct(upstream: Session) -> Iterator[DockerClient]:
    with client_of(upstream) as client:
        yield client


@pytest.fixture
def run(upstream: Session) -> Iterator[Run]:
    with forwarding_to(upstream) as started:
        yield started


@pytest.fixture
def client(run: Run) -> DockerClient:
    return run.client
