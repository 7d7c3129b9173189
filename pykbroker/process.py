"""A broker as a process of its own: all that is global and so is not in `Broker`.

Limits of the process, signals, the garbage collector's settings, and the line that says that it is ready.
"""

from __future__ import annotations

import gc
import sys
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

import trio

from pykbroker.broker import Broker
from pykbroker.errors import StartError, StartInterrupted
from pykbroker.machine.announcing import SWITCH_INTERVAL_S, reached_at, say, tell_ready
from pykbroker.machine.this_process import endings_heard, raise_open_files_limit
from pykbroker.program_log import get_logger

if TYPE_CHECKING:
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.config.kraft_quorum import QuorumPlan
    from pykbroker.config.paths import DataPaths

logger = get_logger(__name__)

# The broker makes few cycles and many short-lived objects: the collector's defaults look at them far too often. It looks at
# each object twice at most before the third number has it look at all. The first two bound how long it holds up everybody:
# 5 ms for 10,000 objects that live, 13 ms for the 30,000 of the second look.
GC_THRESHOLDS = (10_000, 1, 3500)


def run(
    config: BrokerConfig,
    paths: DataPaths,
    ready_fd: int | None = None,
    zookeeper_listen: str | None = None,
    quorum: QuorumPlan | None = None,
    on_ready: Callable[[], None] = lambda: None,
) -> int:
    """Serve until SIGTERM (exit code 0), Ctrl-C (130) or SIGHUP (129). Raises: StartError."""
    raise_open_files_limit()
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    while True:
        try:
            return run_once(config, paths, ready_fd, zookeeper_listen, quorum, on_ready)
        except StartInterrupted as error:
            logger.warning("%s: it starts again", error)


def run_once(
    config: BrokerConfig,
    paths: DataPaths,
    ready_fd: int | None,
    zookeeper_listen: str | None,
    quorum: QuorumPlan | None,
    on_ready: Callable[[], None],
) -> int:
    """Raises: StartError."""
    broker = Broker(config, paths, zookeeper_listen=zookeeper_listen, quorum=quorum)

    def ready() -> None:
        settle_the_collector()
        announce(broker, paths, ready_fd)
        on_ready()
        if config.is_set("advertised.listeners"):
            # Few brokers need it, and none to be ready.
            from pykbroker.server.net.unreachable_addresses import look_once

            look_once(config)

    return run_loop(_serve, broker, ready)


def run_loop(serve: Callable[..., Awaitable[int]], *arguments: object) -> int:
    """Raises: StartError by itself, out of whichever nursery."""
    try:
        return trio.run(serve, *arguments)
    except BaseExceptionGroup as group:
        starting, other = group.split(StartError)
        if other is not None or starting is None:
            raise
        raise first(starting) from None


def settle_the_collector() -> None:
    """For a process whose start is done."""
    gc.freeze()  # what a start makes stays; nothing of it is worth a look
    gc.set_threshold(*GC_THRESHOLDS)
    gc.enable()


async def _serve(broker: Broker, ready: Callable[[], None]) -> int:
    async with trio.open_nursery() as nursery:
        await nursery.start(stop_on_signals, broker.stop)  # before anybody is told that the broker is ready

        def when_ready() -> None:
            ready()
            from pykbroker.late_imports import import_the_rest  # itself the first of them

            nursery.start_soon(import_the_rest, broker.world.threads)

        code = await broker.run(when_ready)
        nursery.cancel_scope.cancel()
    return code


async def stop_on_signals(
    stop: Callable[[int], object], task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
) -> None:
    """Calls `stop` with the exit code."""
    loop = trio.lowlevel.current_trio_token()
    with endings_heard(lambda exit_code: loop.run_sync_soon(stop, exit_code)):
        task_status.started()
        await trio.sleep_forever()


def announce(broker: Broker, paths: DataPaths, ready_fd: int | None) -> None:
    """The one line that says that the broker is ready, and HOST:PORT to who asked for it."""
    reached = [reached_at(address.host, sock.port) for address, sock in broker.ports.sockets]
    say(f"pykbroker is ready on {', '.join(reached)}; data in {', '.join(paths.log_dirs)}")
    tell_ready(ready_fd, reached[0])


def first(group: BaseExceptionGroup[StartError]) -> StartError:
    """The first StartError in what a nursery gathered."""
    error = group.exceptions[0]
    return first(error) if isinstance(error, BaseExceptionGroup) else error
