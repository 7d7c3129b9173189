"""The znode that tracks a metadata recovery (server/znode_recovery/restore_from_logs.py).

    /brokers/witnesses    {"version":1,"losses":1,"brokers":[1],"finders":[2]}

    losses      how often the metadata was lost so far, which distinguishes it from the metadata that it replaced
    brokers     the brokers that have finished reporting their logs
    finders     the brokers that detected the loss themselves, and are still reporting

The znode's czxid marks the start of the recovery: anything that was written later is trusted. Every broker that is not
in `brokers` must report its logs at its next startup, including one that was killed while reporting. So the znode must
exist before anything else is written after a loss. If the cluster ID is lost, both are created in one transaction
(broker_registration.py).
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.core.cluster.stored_json import MalformedZnode, broker_ids, number, numbers, parse
from pykbroker.core.cluster.znodes import CLUSTER_ID, parse_cluster_id
from pykbroker.log.znodes_copy import TRANSACTIONS, Count
from zk.data import Stat
from zk.errors import MultiError, NoNode
from zk.operations import Create, Delete, Multi, Step
from zk.store import Store

if TYPE_CHECKING:
    from zk.database import Database

WITNESSES = "/brokers/witnesses"


class RestoreProgress(NamedTuple):
    """The content of /brokers/witnesses."""

    brokers: frozenset[int] = frozenset()
    finders: frozenset[int] = frozenset()
    losses: int = 0

    def format(self) -> bytes:
        brokers, finders = numbers(sorted(self.brokers)), numbers(sorted(self.finders))
        return f'{{"version":1,"losses":{self.losses},"brokers":{brokers},"finders":{finders}}}'.encode()


async def find(store: Store) -> tuple[RestoreProgress, Stat | None]:
    """Read the progress. The Stat is None if the metadata was never lost."""
    try:
        data, stat = await store.get(WITNESSES)
    except NoNode:
        return RestoreProgress(), None
    return _parse(data), stat


def _parse(data: bytes | None) -> RestoreProgress:
    try:
        value = parse(WITNESSES, data)
        brokers, finders = (frozenset(broker_ids(value.get(name, ()))) for name in ("brokers", "finders"))
        return RestoreProgress(brokers, finders, number(value.get("losses", 0)))
    except (MalformedZnode, TypeError, ValueError):
        return RestoreProgress()  # All brokers then report again.


def begin_if_older(local_count: Count, cluster_id: str | None, broker_id: int, database: Database) -> None:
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
    node = nodes.get(WITNESSES)
    progress_in_store = RestoreProgress() if node is None else _parse(node.data)
    if local_count.kind != TRANSACTIONS or local_count.order <= (
        progress_in_store.losses,
        database.found_zxid,
    ):
        return
    stat = None if node is None else database.tree.stat(WITNESSES, node)
    progress = RestoreProgress(
        finders=frozenset({broker_id}), losses=max(progress_in_store.losses, local_count.losses) + 1
    )
    database.submit(Multi(tuple(beginning(stat, progress))), 0)


async def begin(store: Store, broker_id: int) -> None:
    """Start a recovery for a loss that this broker has detected, unless one is already waiting for its report."""
    previous, stat = await find(store)
    if stat is not None and broker_id not in previous.brokers:
        return
    with suppress(MultiError):  # Another broker was faster.
        await store.multi(beginning(stat, RestoreProgress(losses=previous.losses + 1)))


def beginning(previous: Stat | None, progress: RestoreProgress) -> list[Step]:
    """Return the steps that start a recovery. `previous` is the Stat of the znode from an earlier loss, if any."""
    steps: list[Step] = [] if previous is None else [Delete(WITNESSES, previous.version)]
    return [*steps, Create(WITNESSES, progress.format())]
