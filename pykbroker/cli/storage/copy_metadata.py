"""`pykbroker copy-metadata`: copy the metadata of a cluster while its brokers are stopped.

The source and the target are each a directory in ZooKeeper's format (of a broker or of a standalone server), or the
HOST:PORT,HOST:PORT/CHROOT of running servers. The source is read into a snapshot whose root is the chroot, and is never
modified. The target receives:

    directory   the snapshot, with all versions, timestamps and zxids
    servers     newly created znodes; `/cluster/id` comes last, so that no broker accepts an incomplete copy

An interrupted copy leaves nothing in a directory. In servers it leaves a marker that lists the subtrees which it has
started, and the next copy deletes these first.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import asynccontextmanager, suppress

import trio

from pykbroker.base import program_log
from pykbroker.base.machine.files import Files, move_directory
from pykbroker.base.machine.world import World, real_world
from pykbroker.base.processes.programs import is_running
from pykbroker.base.text.words import pluralize
from pykbroker.cli.common.command_tree import command
from pykbroker.cli.common.options import argument, option
from pykbroker.cli.common.server_options import SERVE_HELP
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.loading import NamedOptions, load
from pykbroker.config.paths import METADATA_NAME, from_log_dirs
from pykbroker.core.cluster import znodes
from pykbroker.errors import ConfigError, ExitCode, StartError
from pykbroker.log.checkpoints import META_PROPERTIES
from pykbroker.server.cluster.broker_stores import open_database, open_errors
from pykbroker.server.cluster.ensemble_store import client_tls_context
from zk import snapshot as snapshots
from zk.client import ClientStore, with_tls
from zk.data import OPEN_ACL_UNSAFE, is_session_owner
from zk.ensemble.replica import CURRENT_EPOCH_FILE
from zk.errors import NoAuth, NoNode, ZkError
from zk.files import files_by_zxid
from zk.log_directory import MARKER_NAME
from zk.operations import Create, Delete, SetData, Step
from zk.sessions import is_embedded
from zk.snapshot import Snapshot
from zk.storage import DATA_NAME
from zk.tree import Node, Tree

CONNECT_TIMEOUT_S = 30.0
SESSION_TIMEOUT_MS = 30_000
MAX_BATCH_ZNODES = 200
MAX_BATCH_BYTES = 256 * 1024
SERVER_ZNODE = "zookeeper"  # the top-level znode that holds a server's own state
NOTIFICATION_PARENTS = (
    znodes.CONFIG_CHANGES,
    znodes.ISR_CHANGES,
    znodes.LOG_DIR_EVENTS,
    "/kafka-acl-changes",
)
"""The parents of change notifications, which are not copied: the target would number new ones from 0 and collide."""


@command(
    "pykbroker copy-metadata ./pykbroker-data zk1:2181,zk2:2181,zk3:2181",
    "pykbroker copy-metadata zk1:2181/kafka /var/lib/znodes",
)
def copy_metadata(
    source: str = argument("FROM"),
    target: str = argument("TO"),
    config: str | None = option("FILE", "A server.properties with zookeeper.ssl.* for servers with TLS."),
    sets: tuple[str, ...] = option("--set NAME=VALUE", SERVE_HELP["set"]),
) -> None:
    """Copy the metadata of a stopped cluster.

    FROM and TO are each a directory (the data directory of a broker or of a ZooKeeper server), or the
    HOST:PORT,HOST:PORT/CHROOT of running ZooKeeper servers, pykbroker's or Apache's.
    """
    program_log.configure("warning")
    settings = load(config, os.environ, sets, NamedOptions(None, None, None, None)).config
    print(trio.run(copy, source, target, real_world(), settings))


async def copy(source: str, target: str, world: World, config: BrokerConfig) -> str:
    """Copy the metadata and return a summary. `config` provides the `zookeeper.ssl.*` settings."""

    def is_connection_string(location: str) -> bool:
        """Return whether a location is a connection string rather than a directory."""
        return not world.files.exists(location) and location.partition("/")[0].rpartition(":")[2].isdecimal()

    try:
        snapshot = await (_read_servers if is_connection_string(source) else _read_directory)(
            source, world, config
        )
        if znodes.CLUSTER_ID not in snapshot.nodes:
            raise StartError(
                f"{source} contains no cluster metadata: {znodes.CLUSTER_ID} does not exist", ExitCode.NOINPUT
            )
        await (_write_servers if is_connection_string(target) else _write_directory)(
            target, snapshot, world, config
        )
    except ZkError as error:
        raise StartError(
            f"ZooKeeper rejected a request or became unavailable: {error}", ExitCode.TEMPFAIL
        ) from error
    topics = sum(
        path.startswith(f"{znodes.BROKER_TOPICS}/") and path.count("/") == 3 for path in snapshot.nodes
    )
    summary = f"{pluralize(len(snapshot.nodes), 'znode')} with {pluralize(topics, 'topic')}"
    return f"Copied {summary} to {target}; {source} is unchanged"


def _copy_error(location: str, reason: str) -> StartError:
    return StartError(f"{location}: {reason}. Nothing was changed", ExitCode.DATAERR)


# -- directories


def _store_directory(files: Files, directory: str) -> str:
    """Return the directory of the metadata store, given a node's --data-dir, log directory or metadata.log.dir."""
    directory = directory.rstrip("/") or "/"
    if any(files.exists(f"{directory}/{name}") for name in (META_PROPERTIES, METADATA_NAME)):
        return from_log_dirs("log.dirs", [directory], None, files.exists).store_dir
    is_brokers = any(files.exists(f"{directory}/{name}") for name in ("zk", "log"))
    return f"{directory}/zk" if is_brokers and not files.exists(f"{directory}/{DATA_NAME}") else directory


async def _read_directory(directory: str, world: World, config: BrokerConfig) -> Snapshot:
    store, files = _store_directory(world.files, directory), world.files
    data = f"{store}/{DATA_NAME}"
    if not files.exists(data):
        raise _copy_error(directory, "it contains no metadata")
    if files.exists(f"{data}/{CURRENT_EPOCH_FILE}"):
        raise _copy_error(
            directory,
            "it belongs to one server of an ensemble, and another may be ahead. Start them, and give their HOST:PORT",
        )
    with suppress(FileNotFoundError, ValueError):
        if is_running(int(files.read(f"{store}/zookeeper_server.pid"))):
            raise _copy_error(
                directory, "a ZooKeeper server is using it. Stop the server, or give its HOST:PORT"
            )
    names = [name for name, _ in files.listdir(data)]
    # Apache ZooKeeper leaves no marker. Only a copy has no log, and a copy has a single snapshot.
    if not files_by_zxid(names, "log.") and (
        files.exists(f"{store}/{MARKER_NAME}") or len(files_by_zxid(names, "snapshot.")) > 1
    ):
        raise _copy_error(
            directory,
            "its transaction log is in a separate dataLogDir, so it lacks the latest changes."
            " Start the server, and give its HOST:PORT",
        )
    with open_errors(store):
        # Opened as an ensemble member, the database closes no stale sessions, and so writes nothing.
        database = open_database(store, world, "always", is_member=True)
    snapshot = database.capture_snapshot()
    await database.close()
    brokers = [
        path.rpartition("/")[2]
        for path, node in snapshot.nodes.items()
        if path.startswith(f"{znodes.BROKER_IDS}/") and not is_embedded(node.ephemeral_owner)
    ]
    if brokers:
        raise _copy_error(
            directory,
            f"brokers were connected when the server stopped ({', '.join(brokers)}), and may have written elsewhere since."
            " Start the server, stop the brokers, and give its HOST:PORT",
        )
    return Snapshot(snapshot.zxid, _persistent(snapshot.nodes), {})


def _persistent(nodes: dict[str, Node]) -> dict[str, Node]:
    """Return the znodes that no session owns."""
    return {path: node for path, node in nodes.items() if not is_session_owner(node.ephemeral_owner)}


async def _write_directory(directory: str, snapshot: Snapshot, world: World, config: BrokerConfig) -> None:
    """Write the snapshot atomically."""
    files, store = world.files, _store_directory(world.files, directory)
    final, temporary = f"{store}/{DATA_NAME}", f"{store}/.copying"
    if files.exists(final) and files.listdir(final):
        raise _copy_error(
            directory, f"{final} already contains metadata. Move it away if it is no longer needed"
        )
    if files.exists(f"{store}/{MARKER_NAME}"):
        raise _copy_error(
            directory,
            "its server has a separate dataLogDir, whose log would be replayed on top of the copy."
            " Start the server, and give its HOST:PORT",
        )
    files.mkdir(temporary)
    for name, _ in files.listdir(temporary):
        files.unlink(f"{temporary}/{name}")
    files.private().atomic_write(f"{temporary}/snapshot.{snapshot.zxid:x}", snapshots.encode(snapshot))
    if files.exists(final):
        files.rmdir(final)
    move_directory(files, temporary, final)


# -- servers


@asynccontextmanager
async def _connected(servers: str, world: World, config: BrokerConfig) -> AsyncIterator[ClientStore]:
    tls, connect = client_tls_context(config, world.files), world.network.connect
    try:
        client = ClientStore(
            servers,
            timeout_ms=SESSION_TIMEOUT_MS,
            random_bytes=world.clock.random_bytes,
            connect=connect if tls is None else with_tls(connect, tls),
        )
    except ValueError as error:
        raise ConfigError("HOST:PORT", servers, str(error)) from None
    async with client.running():
        with trio.move_on_after(CONNECT_TIMEOUT_S) as scope:
            await client.sync()
        if scope.cancelled_caught:
            raise StartError(
                f"{servers}: cannot connect to any server ({client.connect_error})", ExitCode.TEMPFAIL
            )
        yield client


async def _read_servers(servers: str, world: World, config: BrokerConfig) -> Snapshot:
    async with _connected(servers, world, config) as client:
        changed = trio.Event()
        await client.add_watch("/", lambda _: changed.set(), recursive=True)
        with suppress(NoNode):
            brokers, _ = await client.children(znodes.BROKER_IDS)
            if brokers:
                raise _copy_error(
                    servers, f"these brokers are running: {', '.join(sorted(brokers))}. Stop them first"
                )
        nodes = Tree().nodes
        try:
            await _read_subtree(client, "/", nodes)
        except NoAuth as error:
            raise _copy_error(servers, f"an ACL forbids reading all znodes ({error})") from None
        except NoNode:
            if not changed.is_set():
                raise _copy_error(servers, "it contains no metadata") from None
        await client.sync()
        if changed.is_set():
            raise _copy_error(servers, "another client changed the znodes during the copy. Stop that client")
        return Snapshot(client.last_zxid, _persistent(nodes), {})


async def _read_subtree(client: ClientStore, path: str, nodes: dict[str, Node]) -> None:
    names, _ = await client.children(path)
    data, stat = await client.get(path)
    acl, _ = await client.get_acl(path)
    # Servers store the number of children ever created, and derive cversion from it (DataNode.copyStat).
    children_created = (stat.cversion + stat.num_children) // 2
    nodes[path] = Node(
        data, acl, *stat[:5], children_created, stat.aversion, stat.ephemeral_owner, stat.pzxid
    )
    for name in names:
        if path != "/" or name not in (SERVER_ZNODE, znodes.COPY_BEGUN[1:]):
            await _read_subtree(client, f"{path.rstrip('/')}/{name}", nodes)


async def _write_servers(servers: str, snapshot: Snapshot, world: World, config: BrokerConfig) -> None:
    nodes = {
        path: node
        for path, node in snapshot.nodes.items()
        if path != "/" and path.split("/")[1] != SERVER_ZNODE
    }
    restricted = [path for path, node in nodes.items() if node.acl != OPEN_ACL_UNSAFE]
    if restricted:
        raise _copy_error(
            servers,
            f"{restricted[0]} has an ACL, which can be copied only to a directory."
            " Remove it with `zookeeper-security-migration.sh --zookeeper.acl=unsecure` from Apache Kafka 3.9",
        )
    async with _connected(servers, world, config) as client:
        await client.create_chroot()
        top_level = {path.split("/")[1] for path in nodes}
        existing = {*(await client.children("/"))[0]}
        if znodes.COPY_BEGUN[1:] in existing and await client.exists(znodes.CLUSTER_ID) is None:
            # An earlier copy was interrupted, and no Apache Kafka broker has started a cluster on the partial data.
            for name in ((await client.get(znodes.COPY_BEGUN))[0] or b"").decode().split():
                await _delete(client, f"/{name}")
        elif conflicts := sorted(top_level & existing):
            raise _copy_error(servers, f"/{conflicts[0]} already exists. Give another chroot, or delete it")
        else:
            await client.create(znodes.COPY_BEGUN, " ".join(sorted(top_level)).encode())
        for steps in _batches(nodes):
            await client.multi(steps)
        await client.multi(
            [Create(znodes.CLUSTER_ID, nodes[znodes.CLUSTER_ID].data), Delete(znodes.COPY_BEGUN)]
        )


async def _delete(client: ClientStore, path: str) -> None:
    with suppress(NoNode):
        for name in (await client.children(path))[0]:
            await _delete(client, f"{path}/{name}")
        await client.delete(path)


def _batches(nodes: dict[str, Node]) -> Iterator[list[Step]]:
    """Yield the operations that create every znode except the cluster ID, in batches."""
    steps: list[Step] = []
    size = 0
    for step in _steps(nodes):
        data = b"" if isinstance(step, Delete) else getattr(step, "data", None) or b""
        if steps and (len(steps) == MAX_BATCH_ZNODES or size + len(data) > MAX_BATCH_BYTES):
            yield steps
            steps, size = [], 0
        steps.append(step)
        size += len(data) + len(step.path)
    yield steps


def _steps(nodes: dict[str, Node]) -> Iterable[Step]:
    for path, node in sorted(nodes.items()):  # Offsets in /consumers count only if their topics are older.
        if path != znodes.CLUSTER_ID and path.rpartition("/")[0] not in NOTIFICATION_PARENTS:
            yield Create(path, node.data)
    if znodes.BROKER_SEQUENCE in nodes:  # Kafka generates broker IDs from this znode's version.
        sequence = nodes[znodes.BROKER_SEQUENCE]
        for _ in range(sequence.version):
            yield SetData(znodes.BROKER_SEQUENCE, sequence.data)
