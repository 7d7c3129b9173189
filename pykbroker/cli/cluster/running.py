"""`pykbroker cluster`: several brokers on one machine, and a server of their znodes, a process each.

Start: all at once. They are ready when each broker knows all others. Who ends is started again, so that who kills one sees
what clients notice of it. One that cannot start ends the cluster, but only at first: later the others go on, and it is tried
again until it can.
Stop: the brokers one after the other, the controller last, so that each can hand over what it leads; then the znodes.
If this process is killed, the others go on without it.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Sequence
from contextlib import suppress

import trio

from pykbroker.cli.cluster.kill_one import kill_on_demand
from pykbroker.cli.cluster.member import ClusterProcess, Lines, Plan
from pykbroker.cli.cluster.view import LOOK_AGAIN_S, ClusterView
from pykbroker.cli.registry_process import arguments_for
from pykbroker.config.loading import Options, listener_of, load
from pykbroker.config.metadata_exposure import EXPOSED, asks_for_security
from pykbroker.errors import StartError
from pykbroker.log.log_dir_owner import read_meta_properties
from pykbroker.machine.announcing import reached_at, say, tell_ready
from pykbroker.machine.children import Child, forking
from pykbroker.machine.files import Files
from pykbroker.machine.this_process import endings_held_back, let_endings_through, raise_open_files_limit
from pykbroker.machine.world import World, machine
from pykbroker.process import run_loop, stop_on_signals
from pykbroker.program_log import get_logger
from pykbroker.server.net.binding import bind_option
from pykbroker.text.addresses import bracketed

logger = get_logger(__name__)

RETRY_S = 2.0  # between two starts of a broker that has been there before
TICK_MS = 500  # sessions may last from two ticks on
LONGEST_ASKING_S = 2.0  # who the controller is, before a stop


def run(plan: Plan) -> int:
    """Serves until SIGTERM (exit code 0), Ctrl-C (130) or SIGHUP (129)."""
    raise_open_files_limit()
    plan = plan._replace(data_dir=os.path.abspath(plan.data_dir))
    world = machine()
    # A machine may have one of them alone.
    loopback = "[::1]" if ":" in listener_of(plan.listen).host else "127.0.0.1"
    port = bind_option(world.network, "--listen", f"{loopback}:0")
    port.close()  # it is free
    own = [f"--data-dir={plan.data_dir}/zk", f"--tick-ms={TICK_MS}", "--max-connections-per-ip=0"]
    znodes = ClusterProcess(
        plan,
        "the server of the metadata",
        reached_at(port.host, port.port),
        lambda listen: ["zookeeper", f"--listen={listen}", *own],
    )
    brokers = brokers_of(plan, znodes.listen, world.files)
    with endings_held_back():  # until `serve` hears them: they would leave brokers behind
        try:
            if (fork := forking()) is not None:
                for member in (znodes, *brokers):
                    member.begin(fork)
            return run_loop(serve, plan, brokers, znodes, world)
        finally:
            for member in (*brokers, znodes):
                if member.process is not None:
                    member.process.kill()  # if it could not even be waited for


async def serve(plan: Plan, brokers: list[ClusterProcess], znodes: ClusterProcess, world: World) -> int:
    """The exit code."""
    exit_codes: list[int] = []
    stop = trio.Event()

    def stopped(exit_code: int) -> None:
        exit_codes.append(exit_code)
        stop.set()

    try:
        async with trio.open_nursery() as nursery:
            await nursery.start(stop_on_signals, stopped)
            let_endings_through()
            cluster = Processes(brokers, znodes, plan, world)
            async with trio.open_nursery() as running:
                running.start_soon(cluster.run)
                await stop.wait()
                running.cancel_scope.cancel()
            await cluster.stop()
            nursery.cancel_scope.cancel()
    finally:
        with trio.CancelScope(shield=True):
            for member in (*brokers, znodes):
                await member.end(longest_s=0)
    return exit_codes[0]


def known_cluster_id(files: Files, data_dir: str, brokers: int) -> list[str]:
    """As a setting, if the logs of a broker have one: where the znodes are lost, an empty broker would draw another."""
    for number in range(brokers):
        with suppress(OSError, StartError):  # the broker tells of that
            found = read_meta_properties(files, f"{data_dir}/{number}/log") or {}
            if "cluster.id" in found:
                return [f"pykbroker.cluster.id={found['cluster.id']}"]
    return []


def brokers_of(plan: Plan, znodes: str, files: Files) -> list[ClusterProcess]:
    name, host, port, _ = listener_of(plan.listen)
    scheme = f"{name}://" if "://" in plan.listen else ""
    sets = [*known_cluster_id(files, plan.data_dir, plan.brokers), *plan.sets]

    def broker(number: int) -> ClusterProcess:
        options = {
            "--broker-id": number,
            "--data-dir": f"{plan.data_dir}/{number}",
            "--zookeeper": znodes,
            "--metrics": plan.metrics_of(number),
            "--log-level": plan.log_level,
        }
        own = [f"{option}={value}" for option, value in options.items() if value is not None]
        own += [f"--set={each}" for each in sets]
        return ClusterProcess(
            plan,
            f"broker {number}",
            f"{bracketed(host)}:{port + number if port else 0}",
            lambda listen: ["serve", f"--listen={scheme}{listen}", *own],
            number,
        )

    return [*map(broker, range(plan.brokers))]


class Processes:
    """They are kept running."""

    def __init__(
        self, brokers: Sequence[ClusterProcess], znodes: ClusterProcess, plan: Plan, world: World
    ) -> None:
        self._brokers, self._znodes = brokers, znodes
        self._plan = plan
        self._view = ClusterView(brokers, plan, world)
        self._registry: ClusterProcess | None = None

    async def run(self) -> None:
        """Until cancelled. Raises: StartError if one of them cannot start at first."""
        async with trio.open_nursery() as nursery:
            async with trio.open_nursery() as starting:
                for member in (self._znodes, *self._brokers):
                    starting.start_soon(nursery.start, self._keep, member)
            for broker in self._brokers:
                while len((await self._view.of(broker)).brokers) < len(self._brokers):  # noqa: ASYNC110 - it is elsewhere
                    await trio.sleep(LOOK_AGAIN_S)
            bootstrap = ",".join(broker.listen for broker in self._brokers)
            told = f"pykbroker: {len(self._brokers)} brokers are ready on {bootstrap}; data in {self._plan.data_dir}"
            if (address := self._plan.schema_registry) is not None:
                log_level = self._plan.log_level
                self._registry = ClusterProcess(
                    self._plan,
                    "the schema registry",
                    address,
                    lambda listen: arguments_for(listen, bootstrap, log_level),
                )
                await nursery.start(self._keep, self._registry)
                told += f"; schema registry at http://{self._registry.listen}"
            config = load(None, self._plan.environ(), self._plan.sets, Options(self._plan.listen)).config
            if asks_for_security(config):
                address = self._znodes.listen
                logger.warning(
                    "The metadata server at %s has no authentication: any local user %s", address, EXPOSED
                )
            say(told)
            tell_ready(self._plan.ready_fd, bootstrap)
            if self._plan.kill_one:
                await kill_on_demand(self._brokers, self._view)

    async def stop(self) -> None:
        """The schema registry, the brokers one after the other, the controller last; then the znodes."""
        if self._registry is not None:
            await self._registry.end()
        controller = -1
        with trio.move_on_after(LONGEST_ASKING_S):
            controller = await self._view.controller()
        for broker in sorted(self._brokers, key=lambda each: each.id == controller):
            await broker.end()
        await self._znodes.end()

    async def _keep(
        self, member: ClusterProcess, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
    ) -> None:
        process = await member.start()
        task_status.started()
        while True:
            await pass_on(member, process)
            exit_code = await process.wait()
            logger.warning("%s has ended (%d) and is started again", member.name, exit_code)
            process = await self._restarted(member)

    async def _restarted(self, member: ClusterProcess) -> Child:
        """As soon as it can start: the others go on meanwhile."""
        while True:
            try:
                return await member.start()
            except StartError as error:
                logger.error("%s; it is tried again", error)
                await trio.sleep(RETRY_S)


async def pass_on(member: ClusterProcess, process: Child) -> None:
    """What a broker logs, in this process's log, until it ends."""
    lines = Lines(process.stderr.receive_some)
    while (line := await lines.next()) is not None:
        _time, level, text = (*line.split(maxsplit=2), "", "", "")[:3]
        if text and level in logging.getLevelNamesMapping():
            logger.log(logging.getLevelNamesMapping()[level], "%s: %s", member.name, text)
        elif line:
            logger.error("%s: %s", member.name, line)
