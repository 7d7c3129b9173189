"""The table of live sessions and their deadlines (SessionTrackerImpl).

It has no I/O: callers pass in the time and the secret.

It uses two clocks. `wall_ms` seeds session IDs, which must differ after a restart. The monotonic `now_ms` measures timeouts.

A session begins with a CreateSessionTxn and ends with a CloseSessionTxn, and every snapshot in between has its ID and
timeout. So ephemeral znodes survive a restart of the server, after which each session gets a full timeout to reconnect.

The highest byte of a session ID is the server's ID. In-process sessions have `EMBEDDED_SERVER_ID` there. They never expire,
and the next process that opens the directory recognizes them by that byte and closes them.

Expiry uses a heap with one entry per session. A touch only updates the session's deadline, and the entry is corrected when
it reaches the top.
"""

from __future__ import annotations

import hashlib
import heapq

from zk.transactions import CloseSessionTxn, CreateSessionTxn, Txn

EMBEDDED_SERVER_ID = 0x7E
NETWORK_SERVER_ID = 1  # The ID of a standalone ZooKeeper.
PASSWORD_BYTES = 16
# The defaults of minSessionTimeout and maxSessionTimeout.
MIN_TICKS = 2
MAX_TICKS = 20
RETRY_MS = 1000  # `expired` returns a session again after this time if it could not be closed.


def first_session_id(server_id: int, wall_ms: int) -> int:
    """Return an ID with one byte of server ID, five of time and two for a counter (initializeNextSessionId)."""
    return server_id << 56 | (wall_ms << 24 & 0xFFFF_FFFF_FFFF_FFFF) >> 8


def is_embedded(session_id: int) -> bool:
    return session_id >> 56 == EMBEDDED_SERVER_ID


def session_timeout_range(
    tick_ms: int, min_ms: int | None = None, max_ms: int | None = None
) -> tuple[int, int]:
    """Return minSessionTimeout and maxSessionTimeout, with ZooKeeper's defaults for those that are None."""
    return min_ms or MIN_TICKS * tick_ms, max_ms or MAX_TICKS * tick_ms


def negotiated_timeout_ms(
    requested_ms: int, tick_ms: int, min_ms: int | None = None, max_ms: int | None = None
) -> int:
    shortest, longest = session_timeout_range(tick_ms, min_ms, max_ms)
    return min(max(requested_ms, shortest), longest)


class Session:
    """A live session. `expires_at_ms` is on the monotonic clock, and None if the session never expires."""

    __slots__ = ("expires_at_ms", "id", "timeout_ms")

    def __init__(self, id: int, timeout_ms: int, expires_at_ms: int | None) -> None:
        self.id = id
        self.timeout_ms = timeout_ms
        self.expires_at_ms = expires_at_ms


class SessionTable:
    def __init__(self) -> None:
        self._sessions: dict[int, Session] = {}
        self._last_id: dict[int, int] = {}  # by server ID
        self._expiry_heap: list[tuple[int, int]] = []  # A heap of (earliest expiry, session ID).

    def __len__(self) -> int:
        return len(self._sessions)

    def __contains__(self, session_id: int) -> bool:
        return session_id in self._sessions

    def ids(self) -> list[int]:
        return list(self._sessions)

    def timeouts_ms(self) -> dict[int, int]:
        """Return the timeout of each session by ID, as a snapshot stores them."""
        return {session.id: session.timeout_ms for session in self._sessions.values()}

    def get(self, session_id: int) -> Session | None:
        return self._sessions.get(session_id)

    def next_id(self, server_id: int, wall_ms: int) -> int:
        """Return a session ID that has never been used."""
        last = self._last_id.get(server_id, 0)
        self._last_id[server_id] = max(first_session_id(server_id, wall_ms), last + 1)
        return self._last_id[server_id]

    def apply(self, txn: Txn, now_ms: int) -> None:
        """Add or remove a session if the transaction creates or closes one."""
        if isinstance(txn.body, CreateSessionTxn):
            self.add(txn.session_id, txn.body.timeout_ms, now_ms)
        elif isinstance(txn.body, CloseSessionTxn):
            self._sessions.pop(txn.session_id, None)

    def add(self, session_id: int, timeout_ms: int, now_ms: int) -> None:
        expires_at_ms = None if is_embedded(session_id) else now_ms + timeout_ms
        self._sessions[session_id] = Session(session_id, timeout_ms, expires_at_ms)
        server_id = session_id >> 56
        self._last_id[server_id] = max(session_id, self._last_id.get(server_id, session_id))
        if expires_at_ms is not None:
            heapq.heappush(self._expiry_heap, (expires_at_ms, session_id))

    def touch(self, session_id: int, now_ms: int) -> bool:
        """Restart a session's timeout. Return False if the session does not exist."""
        session = self._sessions.get(session_id)
        if session is None:
            return False
        if session.expires_at_ms is not None:
            session.expires_at_ms = now_ms + session.timeout_ms
        return True

    def touch_all(self, now_ms: int) -> None:
        """Restart all timeouts, because clients could not reach the server before it started."""
        for session_id in self._sessions:
            self.touch(session_id, now_ms)

    def expired(self, now_ms: int, limit: int) -> list[int]:
        """Return up to `limit` expired sessions, for each of which the caller must submit a CloseSession."""
        expired_ids: list[int] = []
        while self._expiry_heap and self._expiry_heap[0][0] <= now_ms and len(expired_ids) < limit:
            _, session_id = heapq.heappop(self._expiry_heap)
            session = self._sessions.get(session_id)
            if session is None or session.expires_at_ms is None:
                continue
            check_at_ms = session.expires_at_ms
            if check_at_ms <= now_ms:
                expired_ids.append(session_id)
                check_at_ms = now_ms + RETRY_MS
            heapq.heappush(self._expiry_heap, (check_at_ms, session_id))
        return expired_ids

    def next_expiry_ms(self) -> int | None:
        """Return the monotonic time at which to call `expired` again, or None if no session can expire."""
        return self._expiry_heap[0][0] if self._expiry_heap else None


def password(secret: bytes, session_id: int) -> bytes:
    """Return the 16-byte password for resuming a session, which cannot be computed without the secret."""
    raw = session_id.to_bytes(8, "big", signed=True)
    return hashlib.blake2b(raw, digest_size=PASSWORD_BYTES, key=secret).digest()


def shared_password(session_id: int) -> bytes:
    """Return a session's password in an ensemble, where every server, including Apache's, must compute the same.

    It is 16 bytes of java.util.Random, seeded with the session ID (ZooKeeperServer.generatePasswd). It guards against
    mistakes, but not against attackers.
    """
    state = (session_id ^ 0xB3415C00 ^ 0x5DEECE66D) & 0xFFFF_FFFF_FFFF
    result = b""
    while len(result) < PASSWORD_BYTES:
        state = (state * 0x5DEECE66D + 0xB) & 0xFFFF_FFFF_FFFF
        result += (state >> 16).to_bytes(4, "little")
    return result
