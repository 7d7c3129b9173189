"""`pykbroker cluster`: several brokers and a metadata server on one machine, each in its own process.

All processes start at once, and the cluster is ready when every broker knows all others. A process that exits is
restarted, so users can kill one to see how clients react. A failure of the first start stops the cluster. Later
failures are retried while the other processes continue.

Shutdown stops the brokers one by one, with the controller last so that each can do a controlled shutdown, and then the
metadata server. If this process is killed, its children are killed too.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Sequence
from contextlib import suppress

import trio

from pykbroker.assembly.process import run_loop, stop_on_signals
from pykbroker.base.machine.files import Files
from pykbroker.base.machine.localhost import (
    LOCALHOST,
)
from pykbroker.base.machine.network import reserve_ports
from pykbroker.base.machine.world import World, real_world
from pykbroker.base.processes.children import Child, get_fork
from pykbroker.base.processes.ready_notification import connect_address, print_status, report_ready
from pykbroker.base.processes.this_process import (
    block_stop_signals,
    raise_open_files_limit,
    unblock_stop_signals,
)
from pykbroker.base.program_log import get_logger
from pykbroker.base.text.addresses import bracket_host
from pykbroker.cli.cluster.kill_one import kill_on_demand
from pykbroker.cli.cluster.member import ClusterPlan, ClusterProcess, LineReader
from pykbroker.cli.cluster.metadata_server import MetadataServer, open_server, secured_server
from pykbroker.cli.cluster.view import POLL_INTERVAL_S, ClusterView
from pykbroker.config.data_directory import ignored_by_git, reject_broker_directory
from pykbroker.config.listeners import broker_listeners
from pykbroker.config.loading import NamedOptions, load, parse_listen_option
from pykbroker.config.metadata_exposure import is_security_configured
from pykbroker.core.cluster.topics import SHARE_GROUP_STATE_TOPIC
from pykbroker.core.controller.internal_topics import MIN_ISR_SETTINGS, REPLICATION_SETTINGS, min_isr
from pykbroker.errors import ExitCode, StartError
from pykbroker.log.directories.log_dir import read_meta_properties
from pykbroker.server.net.binding import bind_option
from pykbroker.tools.registry.registry_process import arguments_for
from pykbroker.tools.registry.settings import read_settings

logger = get_logger(__name__)

RESTART_BACKOFF_S = 2.0
CONTROLLER_LOOKUP_TIMEOUT_S = 2.0  # at shutdown


def run(plan: ClusterPlan, main: Callable[[list[str]], int]) -> int:
    """Run until SIGTERM (exit code 0), Ctrl-C (130) or SIGHUP (129). `main` runs a command line in a forked child."""
    raise_open_files_limit()
    plan = plan._replace(data_dir=os.path.abspath(plan.data_dir))
    if plan.schema_registry is not None:
        require_registry_credentials(plan)
    world = real_world()
    reject_broker_directory(world.files, plan.data_dir, plan.brokers)
    # A machine may have only IPv4 or only IPv6.
    loopback = "[::1]" if ":" in parse_listen_option(plan.listen).host else "127.0.0.1"
    port = bind_option(world.network, "--listen", f"{loopback}:0")
    port.close()  # It was bound only to find a free port.
    # Without the reservation, any socket could get the port before the metadata server has started or restarted.
    with reserve_ports([port.port]) as allow_binding:
        allow_binding()
        return run_processes(plan, main, world, connect_address(port.host, port.port))


def run_processes(
    plan: ClusterPlan, main: Callable[[list[str]], int], world: World, metadata_address: str
) -> int:
    server = plan_metadata_server(plan, metadata_address)
    metadata_server = server.process
    brokers = broker_processes(plan, server, world.files)
    # Until `serve` handles them, a signal would skip the orderly shutdown.
    with block_stop_signals(), ignored_by_git(world.files, plan.data_dir):
        create_broker_directories(plan, world.files)
        try:
            if (fork := get_fork()) is not None:
                for member in (metadata_server, *brokers):
                    member.fork_early(fork, main)
            return run_loop(serve, plan, brokers, metadata_server, world)
        finally:
            for member in (*brokers, metadata_server):
                if member.process is not None:
                    member.process.kill()  # in case `serve` could not stop it


def plan_metadata_server(plan: ClusterPlan, address: str) -> MetadataServer:
    try:
        config = load(None, plan.environ(), plan.sets, NamedOptions(plan.listen)).config
    except StartError:  # The brokers fail too, and report the error.
        return open_server(plan, address)
    if not is_security_configured(config):
        return open_server(plan, address)
    return secured_server(plan, address, config)


def create_broker_directories(plan: ClusterPlan, files: Files) -> None:
    """Keep the brokers from writing a .gitignore each, with which Git would track the metadata without the logs."""
    with suppress(OSError):  # The broker reports the error.
        for number in range(plan.brokers):
            if files.mkdir(f"{plan.data_dir}/{number}"):
                files.sync_directory(plan.data_dir)


def require_registry_credentials(plan: ClusterPlan) -> None:
    """Stop startup if the brokers require TLS or SASL and the schema registry has no client settings for that."""
    config = load(None, plan.environ(), plan.sets, NamedOptions(plan.listen)).config
    protocol = broker_listeners(config)[0].protocol
    if protocol == "PLAINTEXT" or os.environ.get("PYKBROKER_COMMAND_CONFIG"):
        return
    if read_settings(os.environ).kafkastore.client.protocol != protocol:
        raise StartError(
            f"--schema-registry: the brokers use {protocol}, so the registry needs client settings;"
            " set PYKBROKER_COMMAND_CONFIG=FILE",
            ExitCode.CONFIG,
        )


async def serve(
    plan: ClusterPlan, brokers: list[ClusterProcess], metadata_server: ClusterProcess, world: World
) -> int:
    """Supervise the processes until a signal arrives, and return the exit code."""
    exit_codes: list[int] = []
    stop = trio.Event()

    def stopped(exit_code: int) -> None:
        exit_codes.append(exit_code)
        stop.set()

    try:
        async with trio.open_nursery() as nursery:
            await nursery.start(stop_on_signals, stopped)
            unblock_stop_signals()
            cluster = Supervisor(brokers, metadata_server, plan, world)
            async with trio.open_nursery() as running:
                running.start_soon(cluster.run)
                await stop.wait()
                running.cancel_scope.cancel()
            await cluster.stop()
            nursery.cancel_scope.cancel()
    finally:
        with trio.CancelScope(shield=True):
            for member in (*brokers, metadata_server):
                await member.stop(timeout_s=0)
    return exit_codes[0]


def known_cluster_id(files: Files, data_dir: str, brokers: int) -> list[str]:
    """Return the setting for the cluster ID in the brokers' logs, if any.

    Without it, an empty broker could generate a new ID after the metadata has been lost.
    """
    for number in range(brokers):
        with suppress(OSError, StartError):  # The broker reports the error.
            properties = read_meta_properties(files, f"{data_dir}/{number}/log") or {}
            if "cluster.id" in properties:
                return [f"pykbroker.cluster.id={properties['cluster.id']}"]
    return []


def share_state_variables(plan: ClusterPlan) -> dict[str, str]:
    """Set the minimum ISR that the share state topic gets by default, so that DescribeConfigs reports it."""
    try:
        config = load(None, plan.environ(), plan.sets, NamedOptions(plan.listen)).config
    except StartError:  # The brokers fail too, and report the error.
        return {}
    topic = SHARE_GROUP_STATE_TOPIC
    if config.is_set(MIN_ISR_SETTINGS[topic]):
        return {}
    value = min_isr(topic, config, config.integer(REPLICATION_SETTINGS[topic]))
    return {"KAFKA_SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR": str(value)}


def broker_processes(plan: ClusterPlan, server: MetadataServer, files: Files) -> list[ClusterProcess]:
    name, host, port, _ = parse_listen_option(plan.listen)
    scheme = f"{name}://" if "://" in plan.listen else ""
    sets = [*known_cluster_id(files, plan.data_dir, plan.brokers), *plan.sets]
    advertised_host = None
    if plan.has_default_host:
        # The brokers accept both addresses of localhost, but advertise the one that no other program can have.
        config = load(None, plan.environ(), plan.sets, NamedOptions(plan.listen)).config
        if not config.value("advertised.listeners"):
            advertised_host = host
        host = LOCALHOST
    environ = plan.environ() | share_state_variables(plan) | server.broker_variables

    def broker(number: int) -> ClusterProcess:
        options = {
            "--broker-id": number,
            "--data-dir": f"{plan.data_dir}/{number}",
            "--metrics": plan.metrics_address(number),
            "--log-level": plan.log_level,
        }
        arguments = [f"{option}={value}" for option, value in options.items() if value is not None]
        arguments += [f"--set={each}" for each in sets]
        arguments += server.broker_arguments
        broker_port = port + number if port else 0
        if advertised_host is not None:
            arguments.append(f"--set=advertised.listeners={name}://{advertised_host}:{broker_port}")
        return ClusterProcess(
            plan,
            f"broker {number}",
            f"{bracket_host(host)}:{broker_port}",
            lambda listen: ["serve", f"--listen={scheme}{listen}", *arguments],
            number,
            environ,
        )

    return [*map(broker, range(plan.brokers))]


class Supervisor:
    """Starts the processes of the cluster, and restarts those that exit."""

    def __init__(
        self,
        brokers: Sequence[ClusterProcess],
        metadata_server: ClusterProcess,
        plan: ClusterPlan,
        world: World,
    ) -> None:
        self._brokers, self._metadata_server = brokers, metadata_server
        self._plan = plan
        self._view = ClusterView(brokers, plan, world)
        self._registry: ClusterProcess | None = None

    async def run(self) -> None:
        """Run until cancelled. Raise StartError if the first start of a process fails."""
        async with trio.open_nursery() as nursery:
            async with trio.open_nursery() as starting:
                for member in (self._metadata_server, *self._brokers):
                    starting.start_soon(nursery.start, self._supervise, member)
            for broker in self._brokers:
                while len((await self._view.metadata_from(broker)).brokers) < len(self._brokers):  # noqa: ASYNC110 - polls another process
                    await trio.sleep(POLL_INTERVAL_S)
            bootstrap = ",".join(broker.listen for broker in self._brokers)
            ready_line = f"pykbroker: {len(self._brokers)} brokers are ready on {bootstrap}; data in {self._plan.data_dir}"
            if (address := self._plan.schema_registry) is not None:
                log_level = self._plan.log_level
                self._registry = ClusterProcess(
                    self._plan,
                    "the schema registry",
                    address,
                    lambda listen: arguments_for(listen, bootstrap, log_level),
                )
                await nursery.start(self._supervise, self._registry)
                ready_line += f"; schema registry at http://{self._registry.listen}"
            print_status(ready_line)
            report_ready(self._plan.ready_fd, bootstrap)
            if self._plan.kill_one:
                await kill_on_demand(self._brokers, self._view)

    async def stop(self) -> None:
        """Stop the schema registry, then the brokers with the controller last, and then the metadata server."""
        if self._registry is not None:
            await self._registry.stop()
        controller = -1
        with trio.move_on_after(CONTROLLER_LOOKUP_TIMEOUT_S):
            controller = await self._view.controller()
        for broker in sorted(self._brokers, key=lambda each: each.id == controller):
            await broker.stop()
        await self._metadata_server.stop()

    async def _supervise(
        self, member: ClusterProcess, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
    ) -> None:
        process = await member.start()
        task_status.started()
        while True:
            await forward_log(member, process)
            exit_code = await process.wait()
            logger.warning("Restarting %s, which exited with code %d", member.name, exit_code)
            process = await self._restart(member)

    async def _restart(self, member: ClusterProcess) -> Child:
        """Start a process again, retrying until it is ready."""
        while True:
            try:
                return await member.start()
            except StartError as error:
                logger.error("Retrying in %g s: %s", RESTART_BACKOFF_S, error)
                await trio.sleep(RESTART_BACKOFF_S)


async def forward_log(member: ClusterProcess, process: Child) -> None:
    """Copy a child's log lines to this process's log until the child exits."""
    lines = LineReader(process.stderr.receive_some)
    while (line := await lines.next()) is not None:
        _date, _time, level, text = (*line.split(maxsplit=3), "", "", "", "")[:4]
        if text and level in logging.getLevelNamesMapping():
            logger.log(logging.getLevelNamesMapping()[level], "%s: %s", member.name, text)
        elif line:
            logger.error("%s: %s", member.name, line)
