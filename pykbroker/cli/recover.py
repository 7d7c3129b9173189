"""`pykbroker recover`: what the znodes have lost, from the logs that are still there.

A start does most of it by itself (server/znode_recovery/outdated_znodes.py). This is for what it leaves alone: znodes that
are damaged, and logs that were set aside (log/log_names.py: `-stray`) since nobody knew their topic. It works on the files
of a broker that does not run, and on its own znodes or those that its cluster shares:

    a store of its own that cannot be opened is renamed, and a new one begun
    logs of topics that the znodes do not know get their names back, then the topics their znodes

A crash in between does no harm, and neither does another run.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial

import trio

from pykbroker.config.broker import BrokerConfig
from pykbroker.config.kraft_quorum import QuorumPlan
from pykbroker.config.paths import DataPaths
from pykbroker.errors import ExitCode, StartError
from pykbroker.log.found_logs import FoundLog
from pykbroker.log.log_dir_owner import read_meta_properties
from pykbroker.log.log_dirs import LogDirs
from pykbroker.log.log_names import STRAY, marked_path
from pykbroker.log.znodes_copy import noted_count
from pykbroker.machine.files import Files, move_directory
from pykbroker.machine.world import World
from pykbroker.protection import controller_network_of
from pykbroker.server.cluster import broker_registration
from pykbroker.server.cluster.broker_stores import BrokerStore, open_database, open_store, opening
from pykbroker.server.cluster.metadata_cache import MetadataCache
from pykbroker.server.cluster.restore_progress import begin_if_older
from pykbroker.server.znode_recovery.outdated_znodes import OutdatedZnodesCheck
from pykbroker.server.znode_recovery.restored_topics import Outcome
from zk.database import Database
from zk.errors import CorruptStore


async def recover(
    paths: DataPaths, world: World, config: BrokerConfig | None = None, quorum: QuorumPlan | None = None
) -> list[str]:
    """Brings back what can be; says for people what came of it, a line each. config: None for the defaults."""

    config = config or BrokerConfig({})
    controller = None
    if quorum is not None:  # The command connects to the voters as a broker does, and is no voter itself.
        config = BrokerConfig({**config.given, **quorum.settings})
        controller = controller_network_of(config, quorum._replace(server_id=None, listeners=()), world)
    patience = {"zookeeper.connection.timeout.ms": str(config.integer("zookeeper.session.timeout.ms"))}
    config = BrokerConfig({**patience, **config.given})  # only a broker waits for as long as it takes
    broker_id, cluster_id = _owner(world.files, paths)
    log_dirs = LogDirs.open(world.files, paths.log_dirs)
    try:
        noted = noted_count(world.files, log_dirs.signed_paths)
        first = partial(begin_if_older, noted, cluster_id, broker_id)
        said = [] if config.text("zookeeper.connect") else await _mend(paths.store_dir, world, first)
        store = open_store(broker_id, config, paths.store_dir, world, first=first, controller=controller)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(store.run, _return)
            try:
                await store.wait_ready()
                said += await _bring_back(store, broker_id, cluster_id, log_dirs, world, config)
            finally:
                with trio.CancelScope(shield=True):
                    await store.close()
            nursery.cancel_scope.cancel()
    finally:
        log_dirs.abandon()
    return said


async def _return() -> None:
    """The session was lost. Each step is tried again by who does it."""


def _owner(files: Files, paths: DataPaths) -> tuple[int, str]:
    """Broker and cluster that the logs belong to."""
    found = read_meta_properties(files, paths.log_dirs[0]) or {}
    try:
        return int(found["broker.id"]), found["cluster.id"]
    except (KeyError, ValueError):
        raise StartError(
            f"{paths.log_dirs[0]} does not say whose logs these are; give the --data-dir of a broker",
            ExitCode.DATAERR,
        ) from None


async def _mend(directory: str, world: World, first: Callable[[Database], None]) -> list[str]:
    """A store that cannot be opened makes room for a new one."""
    with opening(directory):
        try:
            await open_database(directory, world, "always", first).close()
        except CorruptStore as error:
            kept = f"{directory}.damaged-{world.clock.now_ms()}"
            move_directory(world.files, directory, kept)
            return [f"{error}. It is kept as {kept}, and a new one has begun"]
    return []


async def _bring_back(
    store: BrokerStore,
    broker_id: int,
    cluster_id: str,
    log_dirs: LogDirs,
    world: World,
    config: BrokerConfig,
) -> list[str]:
    """What came of it."""
    session_timeout_ms = config.integer("zookeeper.session.timeout.ms")
    memory = OutdatedZnodesCheck(
        broker_id, store, log_dirs, MetadataCache(), world.threads, session_timeout_ms
    )
    doubt = await memory.doubt()
    await broker_registration.prepare(store.store, cluster_id, world.clock)

    def take_home(logs: Iterable[FoundLog]) -> None:
        for log in logs:
            if log.path != log.home:
                if world.files.exists(log.home):  # it goes less far, or is another topic's
                    move_directory(
                        world.files, log.home, marked_path(log.home, world.clock.random_bytes(16), STRAY)
                    )
                move_directory(world.files, log.path, log.home)

    outcomes = await memory.speak(doubt is not None and doubt.is_own, take_home)
    return [f"{each.topic}: {_told(each)}" for each in outcomes if each.logs or each.is_back]


def _told(outcome: Outcome) -> str:
    if outcome.has_other:
        return f"another topic of that name is known, so {outcome.logs} logs stay aside; delete that one and run this again"
    if not outcome.is_back:
        return "is known"
    said = f"is back, with {outcome.logs} of {outcome.partitions} partitions"
    if outcome.settings:
        said += "; its settings are as they were"
    elif outcome.settings is False:
        said += "; its settings are lost: until retention.ms and retention.bytes are set, nothing is deleted"
    if outcome.waits_for:
        brokers = ", ".join(map(str, sorted(outcome.waits_for)))
        said += f"; it waits for the logs of the brokers {brokers}, until they are started"
    return said
