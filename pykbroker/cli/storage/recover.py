"""`pykbroker recover`: rebuild lost metadata from the logs of a stopped broker.

Startup does most metadata recovery by itself (server/znode_recovery/loss_detection.py). This command handles the rest:
a corrupt metadata store, and logs that were renamed to `-stray` (log/directories/log_names.py) because their topic was
unknown. It works on the broker's embedded store or on the store that its cluster shares:

1. If the embedded store is corrupt, rename it and create a new one.
2. Give the logs of unknown topics their original names, and then create the metadata of these topics. In a cluster,
   they get leaders when every broker has run the command (server/znode_recovery/stray_rounds.py).

A dedicated controller has no logs. If it is the only voter in its settings, the command lets it continue without the others.

It is safe to interrupt and to run again.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator
from functools import partial

import trio

from pykbroker.assembly.components import open_store
from pykbroker.assembly.quorum_plan import plan_quorum
from pykbroker.assembly.security import create_controller_network
from pykbroker.base import program_log
from pykbroker.base.machine.file_owner import unprivileged_owner
from pykbroker.base.machine.files import Files, move_directory
from pykbroker.base.machine.world import World, real_world
from pykbroker.base.text.words import pluralize
from pykbroker.cli.common.command_tree import command
from pykbroker.cli.common.options import option
from pykbroker.cli.common.server_options import SERVE_HELP
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.kraft_quorum import QuorumPlan
from pykbroker.config.loading import NamedOptions, load
from pykbroker.config.paths import DataPaths
from pykbroker.errors import ExitCode, StartError
from pykbroker.log.checkpoints import META_PROPERTIES
from pykbroker.log.directories.log_dir import read_meta_properties
from pykbroker.log.directories.log_discovery import FoundLog
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.log.directories.log_names import STRAY, marked_path
from pykbroker.log.directories.metadata_copy import read_count
from pykbroker.server.cluster import broker_registration
from pykbroker.server.cluster.broker_stores import BrokerStore, open_database, open_errors
from pykbroker.server.cluster.metadata_cache import MetadataCache
from pykbroker.server.cluster.recovery_progress import start_if_outdated
from pykbroker.server.znode_recovery.loss_detection import MetadataRecovery
from pykbroker.server.znode_recovery.restored_topics import TopicOutcome
from pykbroker.tools.client.errors import CommandError
from zk.database import Database
from zk.errors import CorruptStore
from zk.storage import DATA_NAME


class NotRestored(str):
    """A line of the report about a topic that still has stray logs, which makes the command fail."""

    __slots__ = ()


@command("pykbroker recover --config server.properties")
def recover(
    data_dir: str | None = option("DIR", "The data directory of the stopped broker. [./pykbroker-data]"),
    config: str | None = option("FILE", SERVE_HELP["config"]),
    sets: tuple[str, ...] = option("--set NAME=VALUE", SERVE_HELP["set"]),
    zookeeper: str | None = option(
        "HOST:PORT[,...]", "The ZooKeeper servers, if the broker does not store the metadata itself."
    ),
) -> None:
    """Rebuild lost metadata; for a backup, use `restore`.

    From a stopped broker's logs, it recovers the topics that the metadata no longer lists, and replaces a corrupt metadata
    store. Run it as the broker's user, and in a cluster on every broker in turn. See `pykbroker manual failures`.
    """
    program_log.configure("warning")
    settings, paths, *_ = load(config, os.environ, sets, NamedOptions(None, data_dir, None, zookeeper))
    check_user(paths)
    quorum = plan_quorum(settings, paths)
    if quorum is not None and not quorum.is_broker:
        trio.run(leave_quorum, paths.store_dir, real_world(), quorum)
        print("This controller is now the only voter.")
        return
    report = trio.run(recover_topics, paths, real_world(), settings, quorum)
    print("\n".join(report) or "There are no topics to recover.")
    if failed := sum(isinstance(line, NotRestored) for line in report):
        raise CommandError(f"some logs of {pluralize(failed, 'topic')} were not restored")


def check_user(paths: DataPaths) -> None:
    """Raise StartError if root runs the command on the data of another user."""
    path = os.path.join(paths.log_dirs[0], META_PROPERTIES)
    if not os.path.exists(path):  # A dedicated controller needs none.
        path = paths.store_dir
    if owner := unprivileged_owner(path):
        example = "" if owner.isdecimal() else f": runuser -u {owner} -- pykbroker recover ..."
        raise StartError(
            f"{path} belongs to user {owner}, who could not open the files that root creates; run the command as that"
            f" user{example}",
            ExitCode.NOPERM,
        )


async def leave_quorum(directory: str, world: World, quorum: QuorumPlan) -> None:
    """Turn the metadata of a dedicated controller into that of a single voter, or raise StartError."""
    if len(quorum.voters) > 1:
        raise StartError(
            "a dedicated controller has no topics to recover; to continue with this node alone, remove the other voters from"
            " its settings first",
            ExitCode.CONFIG,
        )
    if not world.files.exists(f"{directory}/{DATA_NAME}"):
        raise StartError(f"{directory} has no metadata; give the controller's --config", ExitCode.DATAERR)
    with open_errors(directory, "Continue with another voter instead"):
        await open_database(directory, world, "always").close()


async def recover_topics(
    paths: DataPaths, world: World, config: BrokerConfig | None = None, quorum: QuorumPlan | None = None
) -> list[str]:
    """Recover what can be recovered, and return the lines of a report."""

    config = config or BrokerConfig({})
    controller = None
    if quorum is not None:  # The command connects to the voters as a broker does, and is no voter itself.
        config = BrokerConfig({**config.given, **quorum.settings})
        controller = create_controller_network(config, quorum._replace(server_id=None, listeners=()), world)
    timeout = {"zookeeper.connection.timeout.ms": str(config.integer("zookeeper.session.timeout.ms"))}
    config = BrokerConfig({**timeout, **config.given})  # Unlike a broker, a command must not wait forever.
    broker_id, cluster_id = _read_owner(world.files, paths)
    log_dirs = LogManager.open(world.files, paths.log_dirs)
    try:
        recorded_count = read_count(world.files, log_dirs.owned_paths)
        on_open = partial(start_if_outdated, recorded_count, cluster_id, broker_id)
        report = (
            []
            if config.text("zookeeper.connect")
            else await _replace_corrupt_store(paths.store_dir, world, on_open)
        )
        store = open_store(broker_id, config, paths.store_dir, world, on_open=on_open, controller=controller)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(store.run, _on_session_lost)
            try:
                await store.wait_ready()
                report += await _restore_topics(store, broker_id, cluster_id, log_dirs, world, config)
            finally:
                with trio.CancelScope(shield=True):
                    await store.close()
            nursery.cancel_scope.cancel()
    finally:
        log_dirs.abandon()
    return report


async def _on_session_lost() -> None:
    """Ignore a lost session, because each step retries by itself."""


def _read_owner(files: Files, paths: DataPaths) -> tuple[int, str]:
    """Return the broker ID and the cluster ID from meta.properties."""
    properties = read_meta_properties(files, paths.log_dirs[0]) or {}
    try:
        return int(properties["broker.id"]), properties["cluster.id"]
    except (KeyError, ValueError):
        raise StartError(
            f"{paths.log_dirs[0]} has no meta.properties with a broker ID and a cluster ID; give the broker's"
            " --config or --data-dir",
            ExitCode.DATAERR,
        ) from None


async def _replace_corrupt_store(
    directory: str, world: World, on_open: Callable[[Database], None]
) -> list[str]:
    """Move a corrupt store aside, so that a new one can be created. Return the lines for the report."""
    with open_errors(directory):
        try:
            await open_database(directory, world, "always", on_open).close()
        except CorruptStore as error:
            kept = f"{directory}.damaged-{world.clock.now_ms()}"
            move_directory(world.files, directory, kept)
            return [f"{error}. Moved it to {kept} and created a new metadata store"]
    return []


async def _restore_topics(
    store: BrokerStore,
    broker_id: int,
    cluster_id: str,
    log_dirs: LogManager,
    world: World,
    config: BrokerConfig,
) -> list[str]:
    """Restore topics from their logs, and return a line for each.

    This creates the cluster's znodes if they are missing, and moves stray logs back to their original directory names.
    """
    session_timeout_ms = config.integer("zookeeper.session.timeout.ms")
    recovery = MetadataRecovery(
        broker_id, store, log_dirs, MetadataCache(), world.threads, session_timeout_ms
    )
    suspicion = await recovery.detect_loss()
    await broker_registration.prepare_cluster(store.store, cluster_id, world.clock)

    def restore_names(logs: Iterable[FoundLog]) -> None:
        for log in logs:
            if log.path != log.home and world.files.exists(log.path):  # A retry passes the same logs again.
                if world.files.exists(log.home):  # That log is shorter, or belongs to another topic.
                    move_directory(
                        world.files, log.home, marked_path(log.home, world.clock.random_bytes(16), STRAY)
                    )
                move_directory(world.files, log.path, log.home)

    outcomes = await recovery.report_logs(suspicion is not None and suspicion.detected_locally, restore_names)
    report: list[str] = []
    for outcome in outcomes:
        if text := "; ".join(_describe_outcome(outcome)):
            line = f"{outcome.topic}: {text}"
            report.append(NotRestored(line) if outcome.is_name_taken or outcome.unused else line)
    return report


def _describe_outcome(outcome: TopicOutcome) -> Iterator[str]:
    if outcome.is_name_taken:
        yield f"another topic has this name, so {outcome.logs} logs were not restored; delete that topic and run this again"
    elif outcome.is_recovered or outcome.needs_command:
        yield f"recovered {outcome.logs} of {outcome.partitions} partitions"
    elif outcome.logs:
        yield "already exists"
    if outcome.has_config:
        yield "its settings were restored"
    elif outcome.has_config is False:
        yield "its settings are lost, so nothing is deleted until you set retention.ms and retention.bytes"
    for log in outcome.unused:
        yield f"did not restore {log.path}, which ends at offset {log.extent.end_offset}: its partition is already in use"
    brokers = ", ".join(map(str, sorted(outcome.waits_for)))
    if brokers and outcome.needs_command:
        yield f"it stays offline until you run this command on these brokers too, which may have longer logs: {brokers}"
    elif brokers:
        yield f"start these brokers to recover their logs too: {brokers}"
    elif outcome.needs_command:
        yield f"all brokers have reported, so the most complete logs lead; its replication factor is {outcome.replica_count}"
