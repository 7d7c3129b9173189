"""Run a command in a container in real time, as `docker exec` does."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from io import BytesIO
from threading import Event
from typing import IO, TYPE_CHECKING

from pykbroker.testing.docker.containers.programs.container import ContainerSystem
from pykbroker.testing.docker.containers.programs.endpoints import Network
from pykbroker.testing.docker.containers.shell.system import (
    MAX_TEXT,
    Abort,
    Blocks,
    Call,
    Streams,
    Unsupported,
    decode,
    encode,
)

if TYPE_CHECKING:
    from pykbroker.testing.docker.containers.programs.container import Tool
    from pykbroker.testing.docker.containers.service import Service

NOT_FOUND, KILLED = 127, 137
MAX_WAIT_S = 86_400.0


def execute(
    service: Service,
    argv: Sequence[str],
    network: Network,
    stdin: IO[bytes] | None,
    stdout: Callable[[bytes], object],
    stderr: Callable[[bytes], object],
    environment: Mapping[str, str] = {},
    directory: str | None = None,
    stop: Event | None = None,
    on_refusal: Callable[[Abort], object] = lambda error: None,
    on_wait: Callable[[], object] = lambda: None,
) -> int:
    """Run a command until it ends, and return its exit status.

    The first command that pykbroker cannot interpret ends the whole script with a message and the status 127, so that
    no caller mistakes a part of it for the whole.

    Args:
        environment: Variables in addition to those of the service.
        stop: Another thread can set it to kill the command.
        on_refusal: Called with the error that has that message.
        on_wait: Called whenever the script sleeps or has run a tool. It can block to pause the script.
    """
    system = _LiveSystem(service, service.files, network, stop)
    system.on_wait = on_wait
    streams = Streams(
        _Input(stdin or BytesIO()), lambda text: stdout(encode(text)), lambda text: stderr(encode(text))
    )
    try:
        return system.run(argv, {**service.environment, **environment}, directory, streams)
    except Blocks:
        on_wait()
        system.stop.wait()
    except Abort as error:
        if not system.stop.is_set():
            streams.stderr(f"{error}\n" if str(error).startswith("pykbroker") else f"pykbroker: {error}\n")
            on_refusal(error)
            return NOT_FOUND
    return KILLED


class _Input:
    def __init__(self, stream: IO[bytes]) -> None:
        self._stream = stream

    def readline(self) -> str:
        return decode(self._stream.readline(MAX_TEXT))


class _TimedOut(Exception):
    """The deadline of `timeout` has passed."""


class _LiveSystem(ContainerSystem):
    is_live = True
    on_wait: Callable[[], object]

    def on_unsupported(self, error: Unsupported, streams: Streams) -> int:
        abort = Abort(str(error))
        abort.skipped = error.skipped
        raise abort

    def run_tool(self, tool: Tool, call: Call) -> int:
        status = tool(self, call)
        self.sleep(0)
        return status

    def sleep(self, seconds: float) -> None:
        self.on_wait()
        self.stop.wait(min(seconds, self.deadline - time.monotonic(), MAX_WAIT_S))
        self.on_wait()
        if self.must_end:
            raise Abort("the container has stopped") if self.stop.is_set() else _TimedOut
        if seconds:
            self.steps = 0

    @contextmanager
    def time_limit(self, seconds: float) -> Iterator[None]:
        outer = self.deadline
        self.deadline = min(outer, time.monotonic() + seconds) if seconds else outer
        try:
            yield
        except _TimedOut:
            if time.monotonic() >= outer:
                raise
        finally:
            self.deadline = outer
