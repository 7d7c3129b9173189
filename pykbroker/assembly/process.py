"""A broker as a process: resource limits, signals, garbage collector settings and the ready line.

These are global to the process, so they are not part of `Broker`. Kafka counterpart: kafka.Kafka.
"""

from __future__ import annotations

import gc
import sys
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

import trio

from pykbroker.assembly.broker import Broker
from pykbroker.assembly.late_imports import import_remaining
from pykbroker.assembly.saturation import warn_when_saturated
from pykbroker.base.installation.package_stamp import package_stamp
from pykbroker.base.installation.version import installed_version
from pykbroker.base.machine.world import real_world
from pykbroker.base.processes.process_stats import IdleMeter
from pykbroker.base.processes.ready_notification import (
    SWITCH_INTERVAL_S,
    connect_address,
    print_status,
    report_ready,
)
from pykbroker.base.processes.this_process import handle_stop_signals, raise_open_files_limit
from pykbroker.base.program_log import get_logger
from pykbroker.errors import StartError, StartInterrupted
from pykbroker.server.net.unreachable_addresses import check_in_background

if TYPE_CHECKING:
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.config.kraft_quorum import QuorumPlan
    from pykbroker.config.paths import DataPaths

logger = get_logger(__name__)

# The broker creates many short-lived objects and few cycles, so the default thresholds collect far too often. With these,
# an object is examined at most twice before the third threshold triggers a full collection. The first two bound the
# pause: 5 ms for 10,000 live objects in generation 0, and 13 ms for the 30,000 of generation 1.
GC_THRESHOLDS = (10_000, 1, 3500)


def run(
    config: BrokerConfig,
    paths: DataPaths,
    ready_fd: int | None = None,
    zookeeper_listen: str | None = None,
    quorum: QuorumPlan | None = None,
    on_ready: Callable[[], None] = lambda: None,
) -> int:
    """Serve until SIGTERM (exit code 0), Ctrl-C (130) or SIGHUP (129). Raise StartError if startup fails."""
    raise_open_files_limit()
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    while True:
        try:
            return run_once(config, paths, ready_fd, zookeeper_listen, quorum, on_ready)
        except StartInterrupted as error:
            (logger.info if error.is_routine else logger.warning)("Retrying startup: %s", error)


def run_once(
    config: BrokerConfig,
    paths: DataPaths,
    ready_fd: int | None,
    zookeeper_listen: str | None,
    quorum: QuorumPlan | None,
    on_ready: Callable[[], None],
) -> int:
    broker = Broker(
        config, paths, real_world(package_stamp()), zookeeper_listen=zookeeper_listen, quorum=quorum
    )

    def ready() -> None:
        configure_gc()
        announce_ready(broker, paths, ready_fd)
        on_ready()
        if config.is_set("advertised.listeners"):
            check_in_background(config)

    return run_loop(_serve, broker, ready)


def run_loop(serve: Callable[..., Awaitable[int]], *arguments: object) -> int:
    """Call `trio.run`, and unwrap a StartError from its exception groups."""
    try:
        return trio.run(serve, *arguments)
    except BaseExceptionGroup as group:
        start_errors, other = group.split(StartError)
        if other is not None or start_errors is None:
            raise
        raise first_error(start_errors) from None


def configure_gc() -> None:
    """Configure and enable the garbage collector once startup is complete."""
    gc.freeze()  # Objects from startup live forever, so there is no point in examining them.
    gc.set_threshold(*GC_THRESHOLDS)
    gc.enable()


async def _serve(broker: Broker, ready: Callable[[], None]) -> int:
    async with trio.open_nursery() as nursery:
        # Signal handlers must be installed before the ready line is printed.
        await nursery.start(stop_on_signals, broker.stop)

        def when_ready() -> None:
            ready()
            nursery.start_soon(import_remaining, broker.world.threads, broker.metadata_store.is_shared)
            idle_fraction = IdleMeter(broker.clock).idle_fraction
            nursery.start_soon(warn_when_saturated, broker.dispatcher, broker.clock, idle_fraction)

        code = await broker.run(when_ready)
        nursery.cancel_scope.cancel()
    return code


async def stop_on_signals(
    stop: Callable[[int], object], task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
) -> None:
    """Call `stop` with the exit code when a termination signal arrives."""
    loop = trio.lowlevel.current_trio_token()
    with handle_stop_signals(lambda exit_code: loop.run_sync_soon(stop, exit_code)):
        task_status.started()
        await trio.sleep_forever()


def announce_ready(broker: Broker, paths: DataPaths, ready_fd: int | None) -> None:
    """Print the ready line, and write HOST:PORT to `ready_fd` if there is one."""
    addresses = [connect_address(address.host, sock.port) for address, sock in broker.ports.sockets]
    print_status(f"pykbroker is ready on {', '.join(addresses)}; data in {', '.join(paths.log_dirs)}")
    report_ready(ready_fd, addresses[0])
    log_version()


def log_version() -> None:
    logger.info("Running pykbroker %s", installed_version())


def first_error(group: BaseExceptionGroup[StartError]) -> StartError:
    error = group.exceptions[0]
    return first_error(error) if isinstance(error, BaseExceptionGroup) else error
