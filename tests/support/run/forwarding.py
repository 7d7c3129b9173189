"""Run an engine that forwards to a second pykbroker."""

import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from typing import NamedTuple

from docker import DockerClient

from pykbroker.testing.docker.engine.server import Request
from pykbroker.testing.docker.engine.session import Session, serve_docker
from pykbroker.testing.docker.forwarding.discovery import check_engine
from pykbroker.testing.docker.forwarding.forwarder import Forwarder
from pykbroker.testing.docker.forwarding.routes import forwarding
from tests.support.processes.process import PYKBROKER

REAL = "corp/application"


class Run(NamedTuple):
    session: Session
    forwarder: Forwarder
    client: DockerClient


@contextmanager
def client_of(session: Session) -> Iterator[DockerClient]:
    """Docker's Python client leaves the responses of streams open, so this one closes them all at the end."""
    with (
        closing(DockerClient(session.variables["DOCKER_HOST"], timeout=200)) as client,
        ExitStack() as responses,
    ):
        client.api.hooks["response"].append(lambda response, **_: responses.enter_context(response))
        yield client


@contextmanager
def forwarding_to(upstream: Session) -> Iterator[Run]:
    found = check_engine(upstream.variables["DOCKER_HOST"])
    with (
        serve_docker() as session,
        forwarding(session, found) as forwarder,
        client_of(session) as client,
    ):
        yield Run(session, forwarder, client)


@contextmanager
def forwarding_process(upstream: Session) -> Iterator[tuple[subprocess.Popen, str]]:
    """Yield a `pykbroker run` process and its endpoint, and kill it at the end."""
    command = [*PYKBROKER, "run", "--docker", "--forward-to", upstream.variables["DOCKER_HOST"]]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield (
                process,
                next(line for line in process.stdout if "DOCKER_HOST" in line).strip().partition("=")[2],
            )
        finally:
            process.kill()


def replace_route(session: Session, resource: str, function: Callable[[Request], object]) -> None:
    session.socket.dispatch = lambda request: (
        function(request) if request.resource == resource else request.serve()
    )


def names(session: Session) -> set[str]:
    """Return the names of an engine's containers, volumes and user-defined networks."""
    engine = session.engine
    with engine.changed:
        found: tuple = (*engine.containers.values(), *engine.networks.values(), *engine.volumes.values())
    return {each.name for each in found} - {"bridge", "host", "none"}
