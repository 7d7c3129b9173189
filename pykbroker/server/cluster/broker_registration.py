"""How a broker enters the cluster: the fixed paths, the cluster's id, its registration, the election of the controller.

A start is as few transactions as it can be, since each is a write to disk: one for all that is missing of the fixed paths
together with the cluster's id, and one for the registration together with the election. The registration is ephemeral: it
stands as long as this process's session, and its czxid is the broker's epoch, another one after each start.

Kafka counterparts: KafkaServer.startup, KafkaZkClient.registerBroker.
"""

from __future__ import annotations

from contextlib import suppress

from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.broker_znodes import format_broker
from pykbroker.core.cluster.image import BrokerImage
from pykbroker.errors import ExitCode, StartError
from pykbroker.machine.clock import Clock, random_uuid
from pykbroker.program_log import get_logger
from pykbroker.server.cluster import restore_progress
from pykbroker.server.cluster.controller_election import ControllerTerm, candidacy
from pykbroker.server.cluster.image_loading import below
from pykbroker.server.cluster.watches import OneChange
from pykbroker.uuids import format_uuid
from zk.errors import ConnectionLoss, MultiError, NodeExists, NoNode
from zk.operations import Create, Delete, SetData, Step
from zk.store import Store

logger = get_logger(__name__)

# Highest levels of these features (core/cluster/features.py).
TRANSACTION_VERSION, GROUP_VERSION, STREAMS_VERSION, SHARE_VERSION = 2, 1, 1, 2


async def prepare(store: Store, known_id: str | None, clock: Clock, wanted_id: str | None = None) -> str:
    """Make the fixed paths and return the cluster's id.

    known_id: what the log dirs say (meta.properties); None if they are new. A new cluster takes it, or wanted_id, or draws
    one.

    Raises: StartError when the log dirs belong to another cluster, or a copy of the znodes is not whole.
    """
    while True:
        try:
            return await _prepare(store, known_id, clock, wanted_id)
        except ConnectionLoss:
            continue  # nobody knows whether it was done: look again
        except MultiError as error:  # brokers that start together do it together
            if not isinstance(error.error, NodeExists):
                raise


async def _prepare(store: Store, known_id: str | None, clock: Clock, wanted_id: str | None) -> str:
    missing = await store.missing((*znodes.PERSISTENT_PATHS, "/cluster", znodes.CONTROLLER_EPOCH))
    ops: list[Step] = [Create(path, None) for path in znodes.PERSISTENT_PATHS if path in missing]
    try:
        data, _ = await store.get(znodes.CLUSTER_ID)
    except NoNode:
        if await store.exists(znodes.COPY_BEGUN) is not None:
            raise StartError(
                "the metadata is a part of a copy that was interrupted, or is under way: run `pykbroker copy-metadata`"
                " to its end",
                ExitCode.TEMPFAIL,
            ) from None
        cluster_id = known_id or wanted_id or format_uuid(random_uuid(clock))
        if "/cluster" in missing:
            ops.append(Create("/cluster", None))
        ops.append(Create(znodes.CLUSTER_ID, znodes.format_cluster_id(cluster_id)))
        if known_id is not None:
            # It was lost: whoever starts from now on has its logs speak, also if this start is cut short.
            former, stat = await restore_progress.find(store)
            ops += restore_progress.beginning(
                stat, restore_progress.RestoreProgress(losses=former.losses + 1)
            )
    else:
        try:
            cluster_id = znodes.parse_cluster_id(data)
        except znodes.MalformedZnode as error:
            if known_id is None:  # it could be that of any cluster
                raise
            logger.error("%s; the log dirs belong to %s: write that there", error, known_id)
            cluster_id = known_id
    if znodes.CONTROLLER_EPOCH in missing:
        ops.append(Create(znodes.CONTROLLER_EPOCH, znodes.format_controller_epoch(0)))
    if known_id is not None and known_id != cluster_id:
        raise StartError(
            f"the log dirs belong to the cluster {known_id}, but the store holds the cluster {cluster_id}: point the broker"
            " at the data of one cluster. If its metadata was lost, and a broker with an empty disk has begun the other"
            ' one, see "Which loss needs a person" in docs/cluster.md',
            ExitCode.DATAERR,
        )
    if known_id is None and wanted_id not in (None, cluster_id):
        raise StartError(
            f"this node is configured for cluster {wanted_id}, but the metadata belongs to cluster {cluster_id}"
            " (INCONSISTENT_CLUSTER_ID); correct pykbroker.cluster.id or the ID given to `kafka-storage format`, or"
            " connect the node to the other cluster",
            ExitCode.CONFIG,
        )
    if ops:
        await store.multi(ops)
    return cluster_id


async def join(store: Store, broker: BrokerImage, now_ms: int) -> tuple[BrokerImage, ControllerTerm]:
    """Register this broker, and become the controller if there is none. It is returned with its epoch, and the levels of
    features that this program supports.

    Raises: StartError when another process holds the registration of this id.
    """
    broker_id = broker.id
    broker = broker._replace(
        transaction_version=TRANSACTION_VERSION,
        group_version=GROUP_VERSION,
        streams_version=STREAMS_VERSION,
        share_version=SHARE_VERSION,
    )
    path = znodes.broker_path(broker_id)
    register: list[Step] = [
        Create(path, None, ephemeral=True),
        SetData(path, format_broker(broker, now_ms), 0),
    ]
    while True:
        stands, leadership = await candidacy(store, broker_id, now_ms)
        try:
            await store.multi([*register, *stands])
        except ConnectionLoss:
            continue  # nobody knows whether it was done: the next try shows it
        except MultiError as error:
            if isinstance(error.error, NoNode):
                await store.ensure_paths(znodes.PERSISTENT_PATHS)  # somebody has deleted what is above it
            elif error.index < len(register):
                with suppress(ConnectionLoss):
                    if not await withdraw(store, broker_id):
                        raise registered_already(broker_id) from None
            continue  # or another broker has won the election in between: look again
        _, stat = await store.get(path)
        return broker._replace(epoch=stat.czxid), leadership


class RegisteredAlready(StartError):
    """By another process, or by a session that has yet to end."""


def registered_already(broker_id: int) -> RegisteredAlready:
    return RegisteredAlready(
        f"a broker with broker.id={broker_id} is registered already: stop the other one, or give this one another broker.id",
        ExitCode.CANTCREAT,
    )


async def wait_unregistered(store: Store, broker_id: int) -> None:
    """Returns when no session holds the registration of this id. What somebody wrote by hand ends with none.

    Raises: ZkError.
    """
    path = znodes.broker_path(broker_id)
    while True:
        changed = OneChange()
        stat = await store.exists(path, changed)
        if stat is None or not stat.ephemeral_owner:
            return
        logger.info("%s is still there: waiting for the end of that session", path)
        await changed.wait()


async def withdraw(store: Store, broker_id: int) -> bool:
    """Take back a registration of this session: a try whose answer was lost may have come through. One that belongs to no
    session stands for no broker, and goes as well. False: there is neither.

    Raises: ZkError.
    """
    path = znodes.broker_path(broker_id)
    stat = await store.exists(path)
    if stat is None or stat.ephemeral_owner not in (0, store.session_id):
        return False
    if not stat.ephemeral_owner:
        logger.warning("%s belongs to no session, so it stands for no broker: it is removed", path)
    await store.multi([Delete(each) for each in await below(store, path)])
    return True
