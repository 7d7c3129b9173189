"""The writes with which a broker joins the cluster: persistent paths, cluster ID, registration and controller election.

Each transaction is a disk write, so startup uses only two: one for the missing persistent paths and the cluster ID, and
one for the registration and the election. The registration is an ephemeral znode. Its czxid is the broker epoch, which
therefore changes with every restart.

Kafka counterparts: KafkaServer.startup, KafkaZkClient.registerBroker.
"""

from __future__ import annotations

from contextlib import suppress

from pykbroker.base.machine.clock import Clock, random_uuid
from pykbroker.base.program_log import get_logger
from pykbroker.base.uuids import format_uuid
from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.broker_znodes import format_broker
from pykbroker.core.cluster.image import BrokerImage
from pykbroker.errors import ExitCode, StartError
from pykbroker.server.cluster import recovery_progress
from pykbroker.server.cluster.controller_election import ControllerTerm, election_steps
from pykbroker.server.cluster.image_loading import list_subtree_children_first
from pykbroker.server.cluster.watches import OneShotWatch
from zk.errors import ConnectionLoss, MultiError, NodeExists, NoNode
from zk.operations import Create, Delete, SetData, Step
from zk.store import Store

logger = get_logger(__name__)

# The highest supported feature levels (core/cluster/features.py).
TRANSACTION_VERSION = 2
GROUP_VERSION = 1
STREAMS_VERSION = 1
SHARE_VERSION = 2


async def prepare_cluster(
    store: Store, known_id: str | None, clock: Clock, configured_id: str | None = None
) -> str:
    """Create the persistent paths, and return the cluster ID.

    Args:
        known_id: The ID in the log directories' meta.properties, or None if they are new.
        configured_id: The ID from the settings. A new cluster uses `known_id`, this one or a random one, in that order.

    Raises:
        StartError: The IDs do not match, or the metadata is an incomplete copy.
    """
    while True:
        try:
            return await _prepare(store, known_id, clock, configured_id)
        except ConnectionLoss:
            continue  # The outcome is unknown, so read the state again.
        except MultiError as error:  # Brokers that start together race to create the paths.
            if not isinstance(error.error, NodeExists):
                raise


async def _prepare(store: Store, known_id: str | None, clock: Clock, configured_id: str | None) -> str:
    missing = await store.missing((*znodes.PERSISTENT_PATHS, "/cluster", znodes.CONTROLLER_EPOCH))
    ops: list[Step] = [Create(path, None) for path in znodes.PERSISTENT_PATHS if path in missing]
    try:
        data, _ = await store.get(znodes.CLUSTER_ID)
    except NoNode:
        if await store.exists(znodes.COPY_BEGUN) is not None:
            raise StartError(
                "the metadata is incomplete, because `pykbroker copy-metadata` was interrupted or is still running;"
                " let it finish, or run it again",
                ExitCode.TEMPFAIL,
            ) from None
        cluster_id = known_id or configured_id or format_uuid(random_uuid(clock))
        if "/cluster" in missing:
            ops.append(Create("/cluster", None))
        ops.append(Create(znodes.CLUSTER_ID, znodes.format_cluster_id(cluster_id)))
        if known_id is not None:
            # The metadata was lost. From now on every broker must report its logs, even if this startup is interrupted.
            previous, stat = await recovery_progress.read_progress(store)
            ops += recovery_progress.start_steps(
                stat, recovery_progress.RecoveryProgress(losses=previous.losses + 1)
            )
    else:
        try:
            cluster_id = znodes.parse_cluster_id(data)
        except znodes.MalformedZnode as error:
            if known_id is None:  # The metadata could belong to any cluster.
                raise
            logger.error("%s; set the cluster ID to %s, as in the log directories", error, known_id)
            cluster_id = known_id
    if znodes.CONTROLLER_EPOCH in missing:
        ops.append(Create(znodes.CONTROLLER_EPOCH, znodes.format_controller_epoch(0)))
    if known_id is not None and known_id != cluster_id:
        raise StartError(
            f"the log directories belong to cluster {known_id}, but the metadata belongs to cluster {cluster_id}"
            " (INCONSISTENT_CLUSTER_ID); give the broker the logs and metadata of the same cluster. If the metadata was"
            " lost and a broker with an empty disk then created a new cluster, see `pykbroker manual failures`",
            ExitCode.DATAERR,
        )
    if known_id is None and configured_id not in (None, cluster_id):
        raise StartError(
            f"this node is configured for cluster {configured_id}, but the metadata belongs to cluster {cluster_id}"
            " (INCONSISTENT_CLUSTER_ID); correct pykbroker.cluster.id or the ID given to `kafka-storage format`, or"
            " connect the node to the other cluster",
            ExitCode.CONFIG,
        )
    if ops:
        await store.multi(ops)
    return cluster_id


async def register_broker(
    store: Store, broker: BrokerImage, now_ms: int
) -> tuple[BrokerImage, ControllerTerm]:
    """Register the broker, and make it the controller if there is none.

    Return the registration, with its broker epoch and supported feature levels, and the current controller. Raise
    `AlreadyRegistered` if another session has registered this broker ID.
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
        election, term = await election_steps(store, broker_id, now_ms)
        try:
            await store.multi([*register, *election])
        except ConnectionLoss:
            continue  # The next attempt shows whether the write succeeded.
        except MultiError as error:
            if isinstance(error.error, NoNode):
                await store.ensure_paths(znodes.PERSISTENT_PATHS)  # A parent znode was deleted.
            elif error.index < len(register):
                with suppress(ConnectionLoss):
                    if not await deregister(store, broker_id):
                        raise already_registered(broker_id) from None
            continue  # Or another broker has just won the election.
        _, stat = await store.get(path)
        return broker._replace(epoch=stat.czxid), term


async def update_registration(store: Store, broker: BrokerImage, now_ms: int) -> None:
    """Rewrite a registration without changing its broker epoch. Do nothing if it no longer exists."""
    path = znodes.broker_path(broker.id)
    stat = await store.exists(path)
    if stat is not None and stat.czxid == broker.epoch:
        await store.set(path, format_broker(broker, now_ms), stat.version)


class AlreadyRegistered(StartError):
    """Another process, or a session that has not expired yet, has registered this broker ID."""


def already_registered(broker_id: int) -> AlreadyRegistered:
    return AlreadyRegistered(
        f"another broker is already registered with broker.id={broker_id}; stop it, or give this one a different broker.id",
        ExitCode.CANTCREAT,
    )


async def wait_unregistered(store: Store, broker_id: int) -> None:
    """Wait until no session holds this broker ID. A persistent znode, such as a hand-written one, does not count."""
    path = znodes.broker_path(broker_id)
    while True:
        changed = OneShotWatch()
        stat = await store.exists(path, changed)
        if stat is None or not stat.ephemeral_owner:
            return
        logger.info("Waiting for the session that registered %s to expire", path)
        await changed.wait()


async def deregister(store: Store, broker_id: int) -> bool:
    """Delete this session's registration, and return whether there was one.

    An attempt whose response was lost may have created it. A persistent znode at that path represents no broker,
    and is deleted too.
    """
    path = znodes.broker_path(broker_id)
    stat = await store.exists(path)
    if stat is None or stat.ephemeral_owner not in (0, store.session_id):
        return False
    if not stat.ephemeral_owner:
        logger.warning("Deleting %s: it belongs to no session, so it represents no broker", path)
    await store.multi([Delete(each) for each in await list_subtree_children_first(store, path)])
    return True
