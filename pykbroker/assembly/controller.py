"""`pykbroker serve` for a node with `process.roles=controller`: it stores the metadata and runs no broker."""

from __future__ import annotations

import sys
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING

import trio

from pykbroker.assembly.process import run_loop
from pykbroker.assembly.security import create_controller_network
from pykbroker.assembly.store_process import SNAPSHOT_EVERY, run_until_stopped
from pykbroker.base.machine.world import World, real_world
from pykbroker.base.processes.ready_notification import SWITCH_INTERVAL_S
from pykbroker.base.processes.this_process import exit_code_queue, raise_open_files_limit
from pykbroker.base.program_log import get_logger
from pykbroker.log.directories.log_dir import formatted_for, read_meta_properties
from pykbroker.server.cluster.broker_stores import (
    check_configured_cluster_id,
    open_database,
    open_errors,
    reject_quorum_member,
    serve_only_voter,
)
from pykbroker.server.cluster.quorum_status import QuorumStatus, only_voter_status
from pykbroker.server.cluster.voter import QuorumVoter, committed_cluster_id

if TYPE_CHECKING:
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.config.kraft_quorum import QuorumPlan, Voter
    from pykbroker.config.paths import DataPaths
    from pykbroker.server.cluster.controller_network import ControllerNetwork

logger = get_logger("pykbroker.settings")


def warn_about_broker_options(schema_registry: str | None) -> None:
    """Warn about a port that only a broker opens. It is no error, because nodes often share their settings."""
    if schema_registry is not None:
        logger.warning("Ignoring --schema-registry: a controller-only node runs no schema registry")


def run_controller(config: BrokerConfig, plan: QuorumPlan, paths: DataPaths, ready_fd: int | None) -> int:
    """Run until a signal arrives or the disk fails, and return the exit code. Raise StartError."""
    if plan.server_id is None:
        with exit_code_queue() as exit_codes:
            return exit_codes.get()
    raise_open_files_limit()
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    world = real_world()
    network = create_controller_network(config, plan, world)
    network.bind()
    if not plan.is_ensemble_member:
        return run_loop(_run_single, config, network, world, paths.store_dir, ready_fd)
    formatted = formatted_for(read_meta_properties(world.files, paths.log_dirs[0]))
    voter = QuorumVoter(
        config, network, paths.store_dir, world, config.text("pykbroker.cluster.id") or formatted
    )
    ready_line = "is a controller on", paths.store_dir
    metrics = _open_metrics(config, world, paths.store_dir, network, voter.status, lambda: voter.voters)
    return run_loop(
        run_until_stopped, ready_line, network.sockets[0], ready_fd, voter.run, metrics, "controller"
    )


def _open_metrics(
    config: BrokerConfig,
    world: World,
    directory: str,
    network: ControllerNetwork,
    status: Callable[[], QuorumStatus],
    voters: Callable[[], Sequence[Voter]],
) -> Callable[[], Awaitable[None]]:
    """Bind the metrics port if the settings ask for one, and return the task that serves it. Raise StartError."""
    if not config.text("pykbroker.metrics.listen"):
        return trio.sleep_forever
    from pykbroker.metrics.controller_port import ControllerMetrics  # noqa: PLC0415

    return ControllerMetrics(config, world, directory, network, status, voters).run


async def _run_single(
    config: BrokerConfig, network: ControllerNetwork, world: World, directory: str, ready_fd: int | None
) -> int:
    """Serve the metadata as the only voter."""
    with open_errors(directory):
        reject_quorum_member(world.files, directory)
        database = open_database(directory, world, "always")
    database.snapshot_every = SNAPSHOT_EVERY

    async def maintain() -> OSError | None:
        await database.run()
        return database.failure

    try:
        check_configured_cluster_id(config, committed_cluster_id(database.tree), directory)
        node_id = config.integer("broker.id")
        metrics = _open_metrics(
            config,
            world,
            directory,
            network,
            partial(only_voter_status, node_id, database),
            lambda: network.plan.voters,
        )

        async def serve() -> None:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(metrics)
                await serve_only_voter(node_id, database, world, network)
                nursery.cancel_scope.cancel()

        ready_line = "zookeeper is ready on", directory
        return await run_until_stopped(
            ready_line, network.sockets[0], ready_fd, maintain, serve, "controller"
        )
    finally:
        await database.close()
