"""`pykbroker copy-metadata`: the znodes of a cluster, from one place to another, while its brokers are stopped.

A place is a directory with znodes in ZooKeeper's format (of a broker that keeps its own, or of one server), or
HOST:PORT,HOST:PORT/CHROOT of servers that run. What is read becomes the picture of a tree, whose root is the chroot:

    directory   a snapshot, as the server had it: with all versions, times and numbers of transactions
    servers     created anew; `/cluster/id` comes last, so that no broker takes a part for the whole

A copy that is interrupted leaves nothing in a directory, and in servers a note of what it has begun, by which the next one
begins anew. The place that is read stays as it is.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import asynccontextmanager, suppress

import trio

from pykbroker.config.broker import BrokerConfig
from pykbroker.core.cluster import znodes
from pykbroker.errors import ConfigError, ExitCode, StartError
from pykbroker.machine.files import Files, move_directory
from pykbroker.machine.programs import is_running
from pykbroker.machine.world import World
from pykbroker.server.cluster.broker_stores import open_database, opening
from pykbroker.text.words import counted
from zk import snapshot as snapshots
from zk.client import ClientStore, with_tls
from zk.data import OPEN_ACL_UNSAFE, is_session
from zk.ensemble.replica import CURRENT_EPOCH_FILE
from zk.errors import NoAuth, NoNode, ZkError
from zk.operations import Create, Delete, SetData, Step
from zk.sessions import is_embedded
from zk.snapshot import Snapshot
from zk.storage import DATA_NAME
from zk.tree import Node, Tree

PATIENCE_S = 30.0  # with servers that do not answer
SESSION_MS = 30_000
BATCH = 200  # znodes in one transaction
BATCH_BYTES = 256 * 1024
OWN = "zookeeper"  # below the root: what each server has of itself
TOLD = (znodes.CONFIG_CHANGES, znodes.ISR_CHANGES, znodes.LOG_DIR_EVENTS, "/kafka-acl-changes")
"""What is below these was told to brokers that ran. Servers that number new ones from 0 must not find any."""


async def copy(source: str, target: str, world: World, config: BrokerConfig) -> str:
    """What came of it, for people. config: how to reach servers (`zookeeper.ssl.*`)."""

    def is_servers(place: str) -> bool:
        """A directory has no port."""
        return not world.files.exists(place) and place.partition("/")[0].rpartition(":")[2].isdecimal()

    try:
        picture = await (_read_servers if is_servers(source) else _read_directory)(source, world, config)
        if znodes.CLUSTER_ID not in picture.nodes:
            raise StartError(
                f"{source} has no metadata of a cluster: there is no {znodes.CLUSTER_ID}", ExitCode.NOINPUT
            )
        await (_write_servers if is_servers(target) else _write_directory)(target, picture, world, config)
    except ZkError as error:
        raise StartError(
            f"ZooKeeper refuses it, or cannot be reached any more: {error}", ExitCode.TEMPFAIL
        ) from error
    topics = sum(
        path.startswith(f"{znodes.BROKER_TOPICS}/") and path.count("/") == 3 for path in picture.nodes
    )
    found = f"{counted(len(picture.nodes), 'znode')} with {counted(topics, 'topic')}"
    return f"{found} are at {target} now; {source} is as it was"


def _refuse(place: str, why: str) -> StartError:
    return StartError(f"{place}: {why}. Nothing was changed", ExitCode.DATAERR)


# -- directories


def _store_of(files: Files, directory: str) -> str:
    """Where the znodes are, or are to be: below the --data-dir of a broker in zk."""
    directory = directory.rstrip("/") or "/"
    is_brokers = any(files.exists(f"{directory}/{name}") for name in ("zk", "log", "meta.properties"))
    return f"{directory}/zk" if is_brokers and not files.exists(f"{directory}/{DATA_NAME}") else directory


async def _read_directory(directory: str, world: World, config: BrokerConfig) -> Snapshot:
    store, files = _store_of(world.files, directory), world.files
    data = f"{store}/{DATA_NAME}"
    if not files.exists(data):
        raise _refuse(directory, "there are no znodes")
    if files.exists(f"{data}/{CURRENT_EPOCH_FILE}"):
        raise _refuse(
            directory,
            "it belongs to one server of an ensemble, and another one may know more. Start them, and give HOST:PORT",
        )
    with suppress(FileNotFoundError, ValueError):
        if is_running(int(files.read(f"{store}/zookeeper_server.pid"))):
            raise _refuse(directory, "a ZooKeeper runs there. Stop it, or give its HOST:PORT")
    with opening(store):
        # As a member's, it ends no session, and so nothing is written.
        database = open_database(store, world, "always", is_member=True)
    picture = database.picture()
    await database.close()
    brokers = [
        path.rpartition("/")[2]
        for path, node in picture.nodes.items()
        if path.startswith(f"{znodes.BROKER_IDS}/") and not is_embedded(node.ephemeral_owner)
    ]
    if brokers:
        raise _refuse(
            directory,
            f"brokers were connected when it stopped ({', '.join(brokers)}), and may have written elsewhere since."
            " Start the server, stop the brokers, and give its HOST:PORT",
        )
    return Snapshot(picture.zxid, _lasting(picture.nodes), {})


def _lasting(nodes: dict[str, Node]) -> dict[str, Node]:
    """Without what belongs to sessions."""
    return {path: node for path, node in nodes.items() if not is_session(node.ephemeral_owner)}


async def _write_directory(directory: str, picture: Snapshot, world: World, config: BrokerConfig) -> None:
    """Whole or not at all."""
    files, store = world.files, _store_of(world.files, directory)
    final, made = f"{store}/{DATA_NAME}", f"{store}/.copying"
    if files.exists(final) and files.listdir(final):
        raise _refuse(
            directory, f"there are znodes already, in {final}. Move them away if they are not needed"
        )
    files.mkdir(made)
    for name, _ in files.listdir(made):
        files.unlink(f"{made}/{name}")
    files.atomic_write(f"{made}/snapshot.{picture.zxid:x}", snapshots.encode(picture))
    if files.exists(final):
        files.rmdir(final)
    move_directory(files, made, final)


# -- servers


@asynccontextmanager
async def _connected(servers: str, world: World, config: BrokerConfig) -> AsyncIterator[ClientStore]:
    from pykbroker.server.cluster.ensemble_store import tls_of

    tls, connect = tls_of(config, world.files), world.network.connect
    try:
        client = ClientStore(
            servers,
            timeout_ms=SESSION_MS,
            random_bytes=world.clock.random_bytes,
            connect=connect if tls is None else with_tls(connect, tls),
        )
    except ValueError as error:
        raise ConfigError("HOST:PORT", servers, str(error)) from None
    async with client.running():
        with trio.move_on_after(PATIENCE_S) as scope:
            await client.sync()
        if scope.cancelled_caught:
            raise StartError(f"{servers}: no server took us ({client.trouble})", ExitCode.TEMPFAIL)
        yield client


async def _read_servers(servers: str, world: World, config: BrokerConfig) -> Snapshot:
    async with _connected(servers, world, config) as client:
        changed = trio.Event()
        await client.add_watch("/", lambda _: changed.set(), recursive=True)
        with suppress(NoNode):
            brokers, _ = await client.children(znodes.BROKER_IDS)
            if brokers:
                raise _refuse(servers, f"the brokers {', '.join(sorted(brokers))} run. Stop them first")
        nodes = Tree().nodes
        try:
            await _read_below(client, "/", nodes)
        except NoAuth as error:
            raise _refuse(servers, f"an access list forbids to read all ({error})") from None
        except NoNode:
            if not changed.is_set():
                raise _refuse(servers, "there are no znodes") from None
        await client.sync()
        if changed.is_set():
            raise _refuse(servers, "somebody writes there. Stop who does")
        return Snapshot(client.last_zxid, _lasting(nodes), {})


async def _read_below(client: ClientStore, path: str, nodes: dict[str, Node]) -> None:
    names, _ = await client.children(path)
    data, stat = await client.get(path)
    acl, _ = await client.get_acl(path)
    # Children that were ever created, as servers keep it. (DataNode.copyStat)
    ever = (stat.cversion + stat.num_children) // 2
    nodes[path] = Node(data, acl, *stat[:5], ever, stat.aversion, stat.ephemeral_owner, stat.pzxid)
    for name in names:
        if path != "/" or name not in (OWN, znodes.COPY_BEGUN[1:]):
            await _read_below(client, f"{path.rstrip('/')}/{name}", nodes)


async def _write_servers(servers: str, picture: Snapshot, world: World, config: BrokerConfig) -> None:
    nodes = {path: node for path, node in picture.nodes.items() if path != "/" and path.split("/")[1] != OWN}
    closed = [path for path, node in nodes.items() if node.acl != OPEN_ACL_UNSAFE]
    if closed:
        raise _refuse(
            servers,
            f"{closed[0]} has an access list, which only a directory can take over."
            " `zookeeper-security-migration.sh --zookeeper.acl=unsecure`, of Apache Kafka 3.9, opens it",
        )
    async with _connected(servers, world, config) as client:
        await client.make_chroot()
        tops = {path.split("/")[1] for path in nodes}
        there = {*(await client.children("/"))[0]}
        if znodes.COPY_BEGUN[1:] in there and await client.exists(znodes.CLUSTER_ID) is None:
            # An earlier copy was interrupted, and no broker of Apache Kafka has begun a cluster in its part.
            for name in ((await client.get(znodes.COPY_BEGUN))[0] or b"").decode().split():
                await _delete(client, f"/{name}")
        elif found := sorted(tops & there):
            raise _refuse(
                servers, f"/{found[0]} is there already. Give another chroot, or delete what is there"
            )
        else:
            await client.create(znodes.COPY_BEGUN, " ".join(sorted(tops)).encode())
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
    """All but the cluster's id."""
    steps: list[Step] = []
    size = 0
    for step in _steps(nodes):
        data = b"" if isinstance(step, Delete) else getattr(step, "data", None) or b""
        if steps and (len(steps) == BATCH or size + len(data) > BATCH_BYTES):
            yield steps
            steps, size = [], 0
        steps.append(step)
        size += len(data) + len(step.path)
    yield steps


def _steps(nodes: dict[str, Node]) -> Iterable[Step]:
    for path, node in nodes.items():
        if path != znodes.CLUSTER_ID and path.rpartition("/")[0] not in TOLD:
            yield Create(path, node.data)
    if znodes.BROKER_SEQUENCE in nodes:  # Kafka numbers brokers by its version
        sequence = nodes[znodes.BROKER_SEQUENCE]
        for _ in range(sequence.version):
            yield SetData(znodes.BROKER_SEQUENCE, sequence.data)
