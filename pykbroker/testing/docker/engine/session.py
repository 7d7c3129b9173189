"""Open the engine's socket, and describe it in the environment variables that Docker's clients read."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import NamedTuple

from pykbroker.errors import ExitCode, StartError
from pykbroker.testing.docker.containers.spec import StackSpec
from pykbroker.testing.docker.engine import container_routes, routes  # noqa: F401  # They register the routes.
from pykbroker.testing.docker.engine.engine import Engine
from pykbroker.testing.docker.engine.images import Images
from pykbroker.testing.docker.engine.private_directory import private_directory
from pykbroker.testing.docker.engine.server import SocketFile
from pykbroker.testing.docker.engine.servers import SharedServers
from pykbroker.testing.docker.engine.uploads import UploadStore
from pykbroker.testing.docker.stack.running import Stack

TESTCONTAINERS_VARIABLES = {
    # Inside a container, the libraries would otherwise look for the published ports on its gateway.
    "TESTCONTAINERS_HOST_OVERRIDE": "localhost",
    "TESTCONTAINERS_CONNECTION_MODE": "docker_host",
    "TESTCONTAINERS_CHECKS_DISABLE": "true",  # Older Java releases run a container to check the free disk space.
}
OVERRIDING_VARIABLES = ("DOCKER_CONTEXT", "DOCKER_TLS", "DOCKER_TLS_VERIFY", "DOCKER_CERT_PATH", "TC_HOST")
"""The command must not inherit these, because they would select another engine or break the connection."""


class Session(NamedTuple):
    engine: Engine
    stack: Stack
    variables: dict[str, str]
    socket: SocketFile


@contextmanager
def serve_docker(
    sets: Sequence[str] = (),
    skipped: Sequence[str] = (),
    image_families: Sequence[str] = (),
    socket_path: str | None = None,
) -> Iterator[Session]:
    """Serve the Docker Engine API until the block ends, and then remove all containers.

    Raises:
        StartError: The socket cannot be opened.
    """
    images = Images(skipped, image_families)
    with ExitStack() as cleanup:
        directory = cleanup.enter_context(private_directory())
        stack = Stack(StackSpec([], hosts=()))
        cleanup.callback(stack.stop)
        engine = Engine(SharedServers(stack, sets), images, UploadStore(directory.path))
        path = os.path.abspath(socket_path or os.path.join(directory.path, "docker.sock"))
        try:
            file = SocketFile(path, engine)
        except OSError as error:
            reason = "the file exists" if os.path.lexists(path) else error.strerror or error
            message = f"cannot create the socket {path}: {reason}; choose another path with --docker-socket"
            raise StartError(message, ExitCode.UNAVAILABLE) from None
        directory.also_remove(path)
        cleanup.callback(engine.close)
        cleanup.callback(file.close)
        yield Session(engine, stack, {"DOCKER_HOST": f"unix://{path}", **TESTCONTAINERS_VARIABLES}, file)
