"""One run of a container's command, in a thread of its own."""

from __future__ import annotations

import threading
from collections.abc import Collection
from enum import Enum, auto
from typing import TYPE_CHECKING

from pykbroker.base.machine.daemon_thread import DaemonThread
from pykbroker.base.program_log import get_logger
from pykbroker.base.web.web_server import HttpError
from pykbroker.errors import StartError
from pykbroker.testing.docker.engine.output import STDERR

if TYPE_CHECKING:
    from pykbroker.testing.docker.containers.programs import Endpoint
    from pykbroker.testing.docker.engine.container import Container

logger = get_logger("pykbroker.testing.docker")

SETTLE_TIMEOUT_S = 20.0  # Clients give up on a request after a minute.
TERMINATED, KILLED = 143, 137  # the exit codes after SIGTERM and SIGKILL


class Ending(Enum):
    """Why a client ends a process."""

    STOP = auto()
    RESTART = auto()
    KILL = auto()
    REMOVE = auto()

    @property
    def is_clean(self) -> bool:
        return self in (Ending.STOP, Ending.RESTART)


class Process:
    """The base class of what runs in a container. A subclass implements `main`.

    A process has *settled* when nothing more will happen without a client: it is ready, it waits, or it has ended. The
    requests that start it and that upload its script wait for this, so that they can return the reason for a failure.

    Attributes:
        stopping: Set when the process must end or has ended. The commands of `exec` end with it.
        refusal: Why the interpreter ended the command, if it did.
    """

    def __init__(self, container: Container) -> None:
        self.container = container
        self.stopping = threading.Event()
        self.ending: Ending | None = None
        self._changed = container.engine.changed
        self.is_settled = False
        self._error = ""
        self.refusal = ""
        self._thread = DaemonThread(target=self._run, name=f"container {container.name}")

    def main(self) -> int | None:
        """Run until `stopping` is set, or return an exit code earlier.

        Raises:
            StartError: The process cannot start.
        """
        raise NotImplementedError

    def endpoints(self) -> list[Endpoint]:
        """Return the ports at which it listens right now."""
        return []

    def on_files_changed(self, uploaded: Collection[str]) -> None:
        """React to an upload, or to the end of an `exec` command. The caller holds the engine's lock."""

    def pause(self) -> None:
        """Stop responding until `unpause`.

        Raises:
            HttpError: No server or script runs in the container.
        """
        raise HttpError(
            501, f"pykbroker cannot pause {self.container.name}, because no server or script runs in it"
        )

    def unpause(self) -> None:
        pass

    def on_networks_changed(self) -> None:
        """React to a connected or disconnected network. The caller holds the engine's lock."""

    def thaw(self) -> None:
        """End a pause or an outage, because the process is about to be stopped."""

    def start(self) -> None:
        self._thread.start()

    def _run(self) -> None:
        exit_code: int | None = 1
        try:
            exit_code = self.main()
        except StartError as error:
            self._error = str(error)
            logger.error("%s", error)
        except Exception as error:
            self._error = f"{self.container.name}: {error!r}"
            logger.exception("The container %s failed", self.container.name)
        if self._error:
            self.container.engine.unmet.add(self._error)
            self.container.output.print(f"pykbroker: {self._error}", STDERR)
        if exit_code is None:
            exit_code = TERMINATED if self.ending and self.ending.is_clean else KILLED
        self.stopping.set()
        self.container.on_exit(exit_code, self._error or self.refusal, self.ending)
        self.settle()

    def settle(self) -> None:
        with self._changed:
            self.is_settled = True
            self._changed.notify_all()

    def wait_until_settled(self) -> None:
        """Wait for a limited time.

        Raises:
            HttpError: The process has failed.
        """
        with self._changed:
            self._changed.wait_for(lambda: self.is_settled, SETTLE_TIMEOUT_S)
        if self._error:
            raise HttpError(400, f"pykbroker cannot start the container {self._error}")

    def interrupt(self) -> None:
        """Wake `main` after `stopping` was set. The caller holds the engine's lock."""

    def stop(self, ending: Ending) -> None:
        with self._changed:
            self.ending = ending
            self.stopping.set()
            self.interrupt()
            self._changed.notify_all()
        self._thread.join()


class SkippedProcess(Process):
    """Stands for a container of `--skip`. It runs and is healthy, so that the containers that depend on it start."""

    def main(self) -> None:
        container = self.container
        notice = f"{container.name}: nothing runs in this container, because --skip matches {container.config.image}"
        logger.warning("%s", notice)
        container.output.print(f"pykbroker: {notice}", STDERR)
        container.engine.unmet.add(notice)
        container.set_health("healthy", notice)
        with container.ports.closing_connections():
            self.settle()
            self.stopping.wait()
