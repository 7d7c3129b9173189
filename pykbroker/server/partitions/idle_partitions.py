"""The partitions of a fetch session that no request needs to read.

Each partition of a session is *active* (`FetchSession.active`) or *idle*. A request sets a partition aside as idle if its
fetcher has everything that a read would return. It becomes active again when its log reports a change
(`Log.invalidate_reads`), or when the request's parameters or the client's permissions change. So a partition that has
failed, is throttled, is cold or was cut off by max_bytes simply stays active.

Invariants:

1. A partition reports a change before it wakes its fetches. A waiting fetch is registered with it in between, so it needs no
   registration with idle partitions.
2. A follower's partition becomes idle only just after its fetch offset was recorded, and if that is the log end offset. From
   then on, each request of the session counts as a fetch from that offset (`FollowerState.idle`). That changes only times,
   so only an offset that the follower has sent can advance the high watermark.
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import NamedTuple

from pykbroker.core.fetch_sessions import FetchSession, SessionPartition
from pykbroker.core.replication.in_sync_replicas import FollowerState
from pykbroker.core.replication.nearest_replica import has_follower_among
from pykbroker.log.state.epochs import NO_EPOCH
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.roles import Role
from pykbroker.server.partitions.slow_pass import SlowPass
from pykbroker.server.partitions.waiters import RequestWaiter


class Reader(NamedTuple):
    """The parameters of a request that apply to all of its partitions.

    Attributes:
        roles: Those in which a replica serves this reader.
        nearer_brokers: Those to which this reader may be redirected.
    """

    isolation: int
    roles: tuple[Role, ...]
    replica_id: int
    broker_epoch: int
    nearer_brokers: tuple[int, ...]


class IdlePartition:
    """One idle partition, which its log calls at the next change."""

    __slots__ = ("_owner", "follower", "partition", "requested")

    def __init__(
        self,
        owner: IdlePartitions,
        requested: SessionPartition,
        partition: Partition,
        follower: FollowerState | None,
    ) -> None:
        self._owner = owner
        self.requested = requested
        self.partition = partition
        self.follower = follower

    @property
    def fetched_ms(self) -> int:
        return self._owner.fetched_ms

    def activate(self, _log: object = None) -> None:
        self._owner.activate(self.requested)

    __call__ = activate


class IdlePartitions:
    """The idle partitions of one session.

    Attributes:
        partitions: The idle ones.
        fetched_ms: When the session's last request arrived.
        activations: How often a partition has become active.
        in_doubt: Those whose leadership is in doubt (roles.py).
        waiter: The waiter of the session's last waiting request.
    """

    def __init__(self, session: FetchSession, reader: Reader, now_ms: int) -> None:
        self.fetched_ms = now_ms
        self.activations = 0
        self.in_doubt: set[SessionPartition] = set()
        self.waiter: RequestWaiter | None = None
        self._session = session
        self._reader = reader
        self._permissions: Hashable = None
        self.partitions: dict[SessionPartition, IdlePartition] = {}
        self._slow_pass: SlowPass[SessionPartition] = SlowPass(now_ms)

    def begin_request(self, reader: Reader, now_ms: int) -> None:
        if reader != self._reader:
            self.activate_all()
            self._reader = reader
        if self.partitions:
            self._take_slice_of_slow_pass(now_ms)
        self.fetched_ms = now_ms

    def _take_slice_of_slow_pass(self, now_ms: int) -> None:
        for requested in self._slow_pass.next_slice(self.partitions, now_ms):
            idle = self.partitions.get(requested)
            if idle is not None and not self.is_unchanged(requested, idle.partition):
                self._slow_pass.report_missed_change(idle.partition)
                self.activate(requested)

    def update_permissions(self, permissions: Hashable) -> None:
        if permissions != self._permissions:
            self.activate_all()
            self._permissions = permissions

    def is_unchanged(self, requested: SessionPartition, partition: Partition) -> bool:
        """Return whether a read would add nothing to the partition's last response."""
        if requested.current_leader_epoch == NO_EPOCH and requested.last_fetched_epoch >= 0:
            # No new leader epoch fences this reader, so only a read detects that it has diverged.
            return False
        nearer_brokers = self._reader.nearer_brokers
        if nearer_brokers and has_follower_among(partition.followers, nearer_brokers):
            # The log reports no change when that follower catches up, and a read would then redirect the consumer.
            return False
        return (
            requested.is_reported
            and requested.fetch_offset == partition.readable_end_offset(self._reader.isolation)
            and requested.sent_high_watermark == partition.high_watermark
            and requested.sent_log_start_offset == partition.log_start_offset
            and partition.role in self._reader.roles
            and requested.current_leader_epoch in (NO_EPOCH, partition.leader_epoch)
        )

    def add(
        self, requested: SessionPartition, partition: Partition, follower: FollowerState | None = None
    ) -> None:
        """Set aside an active partition that `is_unchanged`."""
        del self._session.active[requested]
        idle = IdlePartition(self, requested, partition, follower)
        self.partitions[requested] = idle
        partition.log.watchers[idle] = None
        if follower is not None:
            follower.idle = idle
        if partition.in_doubt:
            self.in_doubt.add(requested)

    def activate(self, requested: SessionPartition) -> None:
        """Make a partition active if it is idle."""
        idle = self.partitions.pop(requested, None)
        if idle is None:
            return
        self._session.active[requested] = None
        self.activations += 1
        self.in_doubt.discard(requested)
        idle.partition.log.watchers.pop(idle, None)
        if idle.follower is not None:
            idle.follower.end_idle(self.fetched_ms)
        if self.waiter is not None:
            self.waiter.add(idle.partition)

    def activate_all(self) -> None:
        for requested in list(self.partitions):
            self.activate(requested)
