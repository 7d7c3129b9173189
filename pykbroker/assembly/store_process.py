"""The main task of a process that runs a metadata store without a broker."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import trio

from pykbroker.assembly.process import configure_gc, log_version, stop_on_signals
from pykbroker.base.machine.network import ListeningSocket
from pykbroker.base.processes.ready_notification import connect_address, print_status, report_ready
from pykbroker.base.program_log import get_logger
from pykbroker.errors import ExitCode

logger = get_logger(__name__)

# A server gets more writes than a broker's embedded store, and may take 0.1 s longer to replay them at startup.
SNAPSHOT_EVERY = 10_000


async def run_until_stopped(
    ready_line: tuple[str, str],
    port: ListeningSocket,
    ready_fd: int | None,
    maintain: Callable[[], Awaitable[object]],
    background: Callable[[], Awaitable[object]] | None = None,
    role: str = "server",
) -> int:
    """Announce that the process is ready, run until a signal or a disk failure, and return the exit code.

    Args:
        ready_line: The words before the address, and the data directory.
        maintain: Runs the database, and returns the error with which the disk failed.
        background: A task that runs for just as long.
        role: What the log calls this process.
    """
    exit_codes: list[int] = []

    def stop(exit_code: int) -> None:
        exit_codes.append(exit_code)
        nursery.cancel_scope.cancel()

    async with trio.open_nursery() as nursery:
        await nursery.start(stop_on_signals, stop)
        if background is not None:
            nursery.start_soon(background)
        address = connect_address(port.host, port.port)
        status, directory = ready_line
        print_status(f"pykbroker {status} {address}; data in {directory}")
        report_ready(ready_fd, address)
        log_version()
        configure_gc()
        logger.error("Stopping the %s because the disk failed: %s", role, await maintain())
        stop(ExitCode.IOERR)
    return exit_codes[0]
