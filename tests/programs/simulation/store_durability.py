"""Check that the metadata store survives a power cut whenever it reports a write, a snapshot or an epoch as durable.

The check opens a copy of the disk with the store's own recovery code (crash_images.py). The copy must have every transaction
up to `Database.durable_zxid`, and none that the store has discarded. A voter must also keep its epochs and its membership.
"""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from functools import partial

from pykbroker.server.cluster.voter import VoterStore
from pykbroker.server.partitions.partition import Partition
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.programs.simulation.crash_images import Crash, crash_image
from tests.programs.simulation.run_context import InvariantViolation
from tests.programs.simulation.sampling import Sampler
from tests.support.world.cluster import STORE_HOST, Cluster
from tests.support.world.voters import VotingCluster
from zk.database import Database
from zk.ensemble.replica import Replica
from zk.errors import StoreOpenError
from zk.tree import Node

POWER_CUTS = (Crash.NOTHING, Crash.NOTHING, Crash.NAMES, Crash.WRITES, Crash.SOME)
COUNTER_MASK = 0xFFFFFFFF  # A zxid whose counter is 0 starts an epoch, and is no transaction.


class StoreDurabilityCheck:
    """Finds the promises that the store or its voters have made since the last call, and checks a sample of them."""

    def __init__(self, cluster: Cluster, seed: int, rate: float) -> None:
        self._cluster = cluster
        self._rng = random.Random(f"{seed} store durability")
        self._sampler = Sampler(self._rng, rate)
        self._seen: dict[str, tuple[object, ...]] = {}  # by host

    def __call__(self, changed: Sequence[Partition]) -> None:
        if not isinstance(self._cluster, VotingCluster):
            self._observe(STORE_HOST, self._cluster.znodes, None)
            return
        for broker_id, broker in self._cluster.alive.items():
            if isinstance(broker.metadata_store, VoterStore):
                replica = broker.metadata_store.voter.replica
                if not replica.is_closed:
                    self._observe(self._cluster.host_names[broker_id], replica.database, replica)

    def _observe(self, host: str, database: Database, replica: Replica | None) -> None:
        epochs = replica and (replica.accepted_epoch, replica.current_epoch, replica.is_provisional)
        state = database, epochs, database._snapshots, database.durable_zxid
        before, self._seen[host] = self._seen.get(host, state), state
        if before == state or database.closed:
            return
        events = ("reopen", "epoch", "snapshot", "write")
        event = next(name for name, old, new in zip(events, before, state, strict=True) if old != new)
        if not self._sampler.selects(event):
            return
        crash, disk = self._rng.choice(POWER_CUTS), database.storage._files
        assert isinstance(disk, MemoryDisk)
        with crash_image(disk, crash, self._rng) as image:
            for problem in broken_promises(image, database, replica):
                raise InvariantViolation(
                    f"the metadata on {host} is not durable (checked at: {event}). After {crash.value}, {problem}"
                )


def stored_znodes(database: Database) -> dict[str, Node]:
    """Return the znodes except the voter set, which a voter publishes from its configuration without a transaction."""
    return {path: node for path, node in database.tree.nodes.items() if path != "/zookeeper/config"}


def broken_promises(image: MemoryDisk, database: Database, replica: Replica | None) -> Iterator[str]:
    """Recover the copy of `database` on `image`, and yield a sentence for each way in which it breaks a promise."""
    try:
        recovered = Replica(
            image, partial(Database.open, database.storage.directory, now_ms=database.now_ms, files=image)
        )
    except (StoreOpenError, OSError) as error:
        yield f"the store cannot be opened: {error}"
        return
    zxid, durable_zxid = recovered.last_zxid, database.durable_zxid
    if zxid < durable_zxid and durable_zxid & COUNTER_MASK:
        yield f"the store ends at zxid {zxid:#x}, before {durable_zxid:#x}"
    if zxid > database.tree.zxid or (replica and zxid > replica.zxids[0] and zxid not in replica.zxids):
        yield f"the discarded transaction {zxid:#x} has returned"
    nodes, found = stored_znodes(database), stored_znodes(recovered.database)
    for path, node in nodes.items():
        is_promised = max(node.mzxid, node.pzxid) <= max(zxid, durable_zxid)
        if is_promised and found.get(path, (None,))[0] != node.data:
            yield f"the znode {path} is missing or has other data"
    if zxid == database.tree.zxid:
        if found != nodes:
            yield f"the znodes at zxid {zxid:#x} differ"
        if recovered.database.sessions.timeouts_ms() != database.sessions.timeouts_ms():
            yield f"the sessions at zxid {zxid:#x} differ"
    if replica is not None:
        if (
            recovered.accepted_epoch < replica.accepted_epoch
            or recovered.current_epoch < replica.current_epoch
        ):
            yield f"the voter is back in epoch {recovered.current_epoch}, and has accepted {recovered.accepted_epoch}"
        # Recovery makes a voter provisional if it has to remove a torn transaction, which it saves in a file.
        is_torn = any("/cut.log." in path and inode.unsynced for path, inode in image.names.items())
        if recovered.database.storage.is_member != (database.storage.is_member and not is_torn):
            yield "the voter's membership differs"
