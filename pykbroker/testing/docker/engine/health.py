"""The health check of a container."""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from pykbroker.base.machine.daemon_thread import DaemonThread
from pykbroker.base.program_log import get_logger
from pykbroker.testing.docker.containers.planning.setup_commands import changes_in
from pykbroker.testing.docker.containers.programs import execute
from pykbroker.testing.docker.containers.shell.system import Abort
from pykbroker.testing.docker.engine.config import HealthCheck

if TYPE_CHECKING:
    from pykbroker.testing.docker.engine.container import Container

logger = get_logger("pykbroker.testing.docker")

RETRY_INTERVAL_S = 0.5
MAX_OUTPUT_BYTES = 4096  # as in Docker


@contextmanager
def checking_health(container: Container) -> Iterator[None]:
    """Run the check during the block until it succeeds. Enter the block when the container's servers are ready.

    The check is not repeated after that, because a server here stays ready until its container is paused or stops.
    """
    check, stop = container.config.health_check, threading.Event()
    if check is None:
        yield
        return
    thread = DaemonThread(target=_check, args=(container, check, stop), name=f"health of {container.name}")
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
        if container.health != "healthy" and container.health_output is not None:
            container.report_unmet(
                f"its health check never succeeded: {container.health_output or 'no output'}"
            )


def _check(container: Container, check: HealthCheck, stop: threading.Event) -> None:
    deadline = time.monotonic() + check.failing_s
    argv = ["timeout", f"{check.timeout_s:f}", *check.argv]
    refusals: list[Abort] = []
    while True:
        output: deque[int] = deque(maxlen=MAX_OUTPUT_BYTES)
        network = container.reachable_endpoints
        status = execute(
            container.service(),
            argv,
            network,
            None,
            output.extend,
            output.extend,
            stop=stop,
            on_refusal=refusals.append,
        )
        text = bytes(output).decode(errors="replace")
        if stop.is_set():
            return
        for refusal in refusals:
            # A check that only reads can be left out, because the servers are ready. One that sets them up cannot.
            if changes := changes_in(refusal.skipped):
                message = f"{refusal}; its commands for {changes[0]} were not applied"
                logger.warning("%s: its health check failed: %s", container.name, message)
                container.set_health("unhealthy", message)
                return
            notice = f"reporting it as healthy without its health check: {refusal}"
            logger.warning("%s: %s", container.name, notice)
            container.report_unmet(notice)
        if status == 0 or refusals:
            container.set_health("healthy", text)
            return
        container.set_health("starting" if time.monotonic() < deadline else "unhealthy", text)
        stop.wait(RETRY_INTERVAL_S)
