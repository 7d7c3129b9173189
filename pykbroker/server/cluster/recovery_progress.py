"""The znode that tracks a metadata recovery (server/znode_recovery/restore_from_logs.py).

    /brokers/witnesses    {"version":1,"losses":1,"brokers":[1],"finders":[2]}

    losses      how often the metadata was lost so far, which distinguishes it from the metadata that it replaced
    brokers     the brokers that have finished reporting their logs
    finders     the brokers that detected the loss themselves, and are still reporting
    cause       absent if a broker found the metadata lost or outdated; otherwise TOPICS_DELETED or QUORUM_RESTORED

The znode's czxid marks the start of the recovery: anything that was written later is trusted. Every broker that
is not in `brokers` must report its logs at its next startup, including one that was killed while reporting. So
the znode must exist before anything else is written after a loss. If the cluster ID is lost, both are created
in one transaction (broker_registration.py).
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.core.cluster.stored_json import MalformedZnode, broker_ids, format_ints, parse, parse_int
from pykbroker.core.cluster.znodes import CLUSTER_ID, parse_cluster_id
from pykbroker.log.directories.metadata_copy import TRANSACTIONS, ChangeCount
from zk.data import Stat
from zk.errors import MultiError, NoNode
from zk.operations import Create, Delete, Multi, Step
from zk.store import Store

if TYPE_CHECKING:
    from zk.database import Database

PROGRESS_PATH = "/brokers/witnesses"
LOCK_PATH = "/brokers/recovery/lock"  # Exists while a broker reports (server/znode_recovery/newest_copy.py).
TOPICS_DELETED = "topics-deleted"  # The znodes of all topics were deleted directly.
# The quorum has formed from backups, so the logs may be backups of any age too.
QUORUM_RESTORED = "quorum-restored"


class RecoveryProgress(NamedTuple):
    """The content of /brokers/witnesses."""

    brokers: frozenset[int] = frozenset()
    finders: frozenset[int] = frozenset()
    losses: int = 0
    cause: str = ""

    def format(self) -> bytes:
        brokers = format_ints(sorted(self.brokers))
        finders = format_ints(sorted(self.finders))
        cause = f',"cause":"{self.cause}"' if self.cause else ""
        return (
            f'{{"version":1,"losses":{self.losses},"brokers":{brokers},"finders":{finders}{cause}}}'.encode()
        )


async def read_progress(store: Store) -> tuple[RecoveryProgress, Stat | None]:
    """Read the progress. The Stat is None if the metadata was never lost."""
    try:
        data, stat = await store.get(PROGRESS_PATH)
    except NoNode:
        return RecoveryProgress(), None
    return _parse(data), stat


def _parse(data: bytes | None) -> RecoveryProgress:
    try:
        value = parse(PROGRESS_PATH, data)
        brokers, finders = (frozenset(broker_ids(value.get(name, ()))) for name in ("brokers", "finders"))
        cause = next((each for each in (TOPICS_DELETED, QUORUM_RESTORED) if each == value.get("cause")), "")
        return RecoveryProgress(brokers, finders, parse_int(value.get("losses", 0)), cause)
    except (MalformedZnode, TypeError, ValueError):
        return RecoveryProgress()  # All brokers then report again.


def start_if_outdated(
    local_count: ChangeCount, cluster_id: str | None, broker_id: int, database: Database
) -> None:
    """Start a recovery if an embedded store is older than the change count in the log directories.

    This must be the store's first write. Every startup raises the store's count, so repeated failed startups would
    eventually make outdated metadata look current. `cluster_id` is that of the log directories.
    """
    nodes = database.tree.nodes
    if cluster_id is None or CLUSTER_ID not in nodes:
        return  # `broker_registration.prepare_cluster` starts the recovery, if there was a loss.
    with suppress(MalformedZnode):
        if parse_cluster_id(nodes[CLUSTER_ID].data) != cluster_id:
            return  # Startup will fail.
    node = nodes.get(PROGRESS_PATH)
    progress_in_store = RecoveryProgress() if node is None else _parse(node.data)
    if local_count.kind != TRANSACTIONS or local_count.sort_key <= (
        progress_in_store.losses,
        database.recovered_zxid,
    ):
        return
    stat = None if node is None else database.tree.stat(PROGRESS_PATH, node)
    progress = RecoveryProgress(
        finders=frozenset({broker_id}), losses=max(progress_in_store.losses, local_count.losses) + 1
    )
    database.submit(Multi(tuple(start_steps(stat, progress))), 0)


def start_after_restore(database: Database) -> bool:
    """Start a recovery in a quorum whose leader has a backup of the metadata. Return False if no broker has used it.

    The recorded ISRs say nothing about the backups of the logs, so the brokers have to compare their logs.
    """
    nodes = database.tree.nodes
    if CLUSTER_ID not in nodes or PROGRESS_PATH.rpartition("/")[0] not in nodes:
        return False
    node = nodes.get(PROGRESS_PATH)
    stat, losses = (
        (None, 0) if node is None else (database.tree.stat(PROGRESS_PATH, node), _parse(node.data).losses)
    )
    database.submit(
        Multi(tuple(start_steps(stat, RecoveryProgress(losses=losses + 1, cause=QUORUM_RESTORED)))), 0
    )
    return True


async def start_recovery(store: Store, broker_id: int, cause: str = "") -> None:
    """Start a recovery for a loss that this broker has detected, unless one is already waiting for its report."""
    previous, stat = await read_progress(store)
    if stat is not None and broker_id not in previous.brokers:
        return
    with suppress(MultiError):  # Another broker was faster.
        await store.multi(start_steps(stat, RecoveryProgress(losses=previous.losses + 1, cause=cause)))


def start_steps(previous: Stat | None, progress: RecoveryProgress) -> list[Step]:
    """Return the steps that start a recovery. `previous` is the Stat of the znode from an earlier loss, if any."""
    steps: list[Step] = [] if previous is None else [Delete(PROGRESS_PATH, previous.version)]
    return [*steps, Create(PROGRESS_PATH, progress.format())]
