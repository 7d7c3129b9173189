"""The handling of extra rebalances during a replay.

The recorded broker may have put several members into one generation, while the target broker needs two. It then waits
for the members of the first generation to rejoin. Their clients would do that, so the replay does it for them.
"""

from __future__ import annotations

from collections import defaultdict
from typing import Any, Protocol

from pykbroker.tools.traffic.recording import REQUEST, Event
from pykbroker.tools.traffic.replayed_requests import RecordedRequest
from wire.api_keys import JOIN_GROUP, SYNC_GROUP
from wire.errors import ErrorCode
from wire.headers import build_request_header
from wire.messages.heartbeat import HeartbeatRequest

PROBE_CORRELATION_ID = -2  # Clients do not use this correlation ID.
POLL_INTERVAL_MS = 100


class RequestSender(Protocol):
    """The part of the replayer that `ReplayedGroups` uses (replayer.py)."""

    def send(self, request: RecordedRequest) -> None: ...

    def wait(self, *requests: RecordedRequest, timeout_ms: float) -> bool: ...

    def learn(self, request: RecordedRequest) -> None: ...


class ReplayedGroups:
    """The latest JoinGroup and SyncGroup request of each group member. A member is identified by its connection."""

    def __init__(self, sender: RequestSender) -> None:
        self._sender = sender
        self._joins: dict[str, dict[int, RecordedRequest]] = defaultdict(dict)
        self._syncs: dict[str, dict[int, RecordedRequest]] = defaultdict(dict)

    def track(self, request: RecordedRequest) -> None:
        """Remember a request that is being sent for the first time."""
        if request.key == JOIN_GROUP:
            group = request.body().group_id
            self._joins[group][request.connection] = request
            self._syncs[group].pop(request.connection, None)
        elif request.key == SYNC_GROUP:
            self._syncs[request.body().group_id][request.connection] = request

    def forget(self, connection: int) -> None:
        for members in (*self._joins.values(), *self._syncs.values()):
            members.pop(connection, None)

    def await_join(self, request: RecordedRequest, timeout_ms: float) -> None:
        """Wait until all pending joins of the group have completed, and rejoin the members that the rebalance waits for."""
        group = request.body().group_id
        joins, rejoined = self._joins[group], {}
        while not self._sender.wait(request, *joins.values(), timeout_ms=POLL_INTERVAL_MS) and timeout_ms > 0:
            timeout_ms -= POLL_INTERVAL_MS
            for connection, join in joins.items():
                if join.response_data is not None and self._must_rejoin(group, join):
                    self._resend_join(join)
                    rejoined[connection] = join
        for connection, join in rejoined.items():
            if join.recorded_data is not None and join.response_data is not None and join is not request:
                self._sender.learn(join)
            if connection in self._syncs[group]:
                self._sender.send(self._syncs[group][connection])

    def rejoin(self, request: RecordedRequest, timeout_ms: float) -> bool:
        """Rejoin a member whose request failed with REBALANCE_IN_PROGRESS, and return whether the join completed."""
        group = getattr(request.body(), "group_id", "")
        join = self._joins[group].get(request.connection)
        if join is None or join.recorded_data is None:
            return False
        self._resend_join(join)
        self.await_join(join, timeout_ms)
        if join.response_data is None:
            return False
        self._sender.learn(join)
        sync = self._syncs[group].get(request.connection)
        if sync is not None and sync is not request:
            self._sender.send(sync)
        return True

    def _resend_join(self, join: RecordedRequest) -> None:
        """Resend a JoinGroup request with the assigned member ID. Without it, the group would gain another member."""
        if join.response_data is not None:
            join.member_id = join.response().member_id or join.member_id
        self._sender.send(join)

    def _must_rejoin(self, group: str, join: RecordedRequest) -> bool:
        """Send a heartbeat, and return whether it reports a rebalance."""
        joined: Any = join.response()
        if joined.error_code:
            return False
        body = HeartbeatRequest(
            group_id=group, generation_id=joined.generation_id, member_id=joined.member_id
        )
        header = build_request_header(12, 0, PROBE_CORRELATION_ID, join.client_id)
        data = b"".join([header, *map(bytes, HeartbeatRequest.build(0, body))])
        heartbeat = RecordedRequest(Event(join.ms, join.connection, REQUEST, data))
        heartbeat.has_recorded_ids = False
        self._sender.send(heartbeat)
        return (
            self._sender.wait(heartbeat, timeout_ms=10 * POLL_INTERVAL_MS)
            and heartbeat.response_data is not None
            and heartbeat.response().error_code == ErrorCode.REBALANCE_IN_PROGRESS
        )
