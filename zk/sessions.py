"""The session table: who is connected, and until when it is believed to live. Pure: the time and the secret
come in.

Two clocks go in, and they must not be mixed up: `wall_ms` makes session ids (they must differ after a
restart), `now_ms` of a clock that never goes back measures timeouts.

A session exists in the log as a CreateSessionTxn and a CloseSessionTxn, and between them in every snapshot
(id and timeout): so the ephemeral znodes of clients survive a restart of the server, and their sessions get a
whole timeout to come back.

The sessions of a store that lives in this process (`EMBEDDED_SERVER_ID` in the highest byte of the id, where
ZooKeeper puts the number of the server) never expire: they last as long as the process. Whoever opens the
directory next knows them by that byte and ends them.

Expiry is one heap with an entry for each session. A sign of life only notes the new time; the entry is
corrected when it comes to the top.
"""

from __future__ import annotations

import heapq

from zk.transactions import CloseSessionTxn, CreateSessionTxn, Txn

EMBEDDED_SERVER_ID = 0x7E
NETWORK_SERVER_ID = 1  # as a ZooKeeper that stands alone has it
PASSWORD_BYTES = 16
MIN_TICKS, MAX_TICKS = 2, 20  # ZooKeeper's minSessionTimeout and maxSessionTimeout, in ticks
RETRY_MS = 1000  # a session whose end could not be written is named again after this time


def first_session_id(server_id: int, wall_ms: int) -> int:
    """High byte: the server; five bytes of time; two for counting on.
    (SessionTrackerImpl.initializeNextSessionId)
    """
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
    """One session. expires_at_ms: on the clock that never goes back; None: never."""

    __slots__ = ("expires_at_ms", "id", "timeout_ms")

    def __init__(self, id: int, timeout_ms: int, expires_at_ms: int | None) -> None:
        self.id = id
        self.timeout_ms = timeout_ms
        self.expires_at_ms = expires_at_ms


class SessionTable:
    """The living sessions."""

    def __init__(self) -> None:
        self._sessions: dict[int, Session] = {}
        self._last_id: dict[int, int] = {}  # by server id
        self._due: list[tuple[int, int]] = []  # heap of (not before this time, session id)

    def __len__(self) -> int:
        return len(self._sessions)

    def __contains__(self, session_id: int) -> bool:
        return session_id in self._sessions

    def ids(self) -> list[int]:
        return list(self._sessions)

    def timeouts_ms(self) -> dict[int, int]:
        """What a snapshot keeps."""
        return {session.id: session.timeout_ms for session in self._sessions.values()}

    def get(self, session_id: int) -> Session | None:
        return self._sessions.get(session_id)

    def next_id(self, server_id: int, wall_ms: int) -> int:
        """An id that no session has had, and none has after this call."""
        last = self._last_id.get(server_id, 0)
        self._last_id[server_id] = max(first_session_id(server_id, wall_ms), last + 1)
        return self._last_id[server_id]

    def apply(self, txn: Txn, now_ms: int) -> None:
        """Follows the log: sessions begin and end there."""
        if isinstance(txn.body, CreateSessionTxn):
            self.add(txn.session_id, txn.body.timeout_ms, now_ms)
        elif isinstance(txn.body, CloseSessionTxn):
            self._sessions.pop(txn.session_id, None)

    def add(self, session_id: int, timeout_ms: int, now_ms: int) -> None:
        expires_at_ms = None if is_embedded(session_id) else now_ms + timeout_ms
        self._sessions[session_id] = Session(session_id, timeout_ms, expires_at_ms)
        self._last_id[session_id >> 56] = max(session_id, self._last_id.get(session_id >> 56, session_id))
        if expires_at_ms is not None:
            heapq.heappush(self._due, (expires_at_ms, session_id))

    def touch(self, session_id: int, now_ms: int) -> bool:
        """A sign of life. False: the session is over."""
        session = self._sessions.get(session_id)
        if session is None:
            return False
        if session.expires_at_ms is not None:
            session.expires_at_ms = now_ms + session.timeout_ms
        return True

    def touch_all(self, now_ms: int) -> None:
        """After a restart: nobody could give a sign of life before."""
        for session_id in self._sessions:
            self.touch(session_id, now_ms)

    def expired(self, now_ms: int, most: int) -> list[int]:
        """Up to `most` sessions whose time is up, to be ended by a CloseSession each."""
        over: list[int] = []
        while self._due and self._due[0][0] <= now_ms and len(over) < most:
            _, session_id = heapq.heappop(self._due)
            session = self._sessions.get(session_id)
            if session is None or session.expires_at_ms is None:
                continue
            again_ms = session.expires_at_ms
            if again_ms <= now_ms:
                over.append(session_id)
                again_ms = now_ms + RETRY_MS
            heapq.heappush(self._due, (again_ms, session_id))
        return over

    def next_expiry_ms(self) -> int | None:
        """When to ask `expired` again, on the clock that never goes back; None: no session can expire."""
        return self._due[0][0] if self._due else None


def password(secret: bytes, session_id: int) -> bytes:
    """What a client must show to take up its session again: 16 bytes that only who knows the secret can make."""
    import hashlib  # brings OpenSSL with it, and a broker without network clients never needs it

    raw = session_id.to_bytes(8, "big", signed=True)
    return hashlib.blake2b(raw, digest_size=PASSWORD_BYTES, key=secret).digest()


def shared_password(session_id: int) -> bytes:
    """As `password`, in an ensemble: what all its servers can make, Apache's too. It keeps out mistakes, and nobody else.

    16 bytes of Java's generator of random numbers, begun with the session's id. (ZooKeeperServer.generatePasswd)
    """
    state = (session_id ^ 0xB3415C00 ^ 0x5DEECE66D) & 0xFFFF_FFFF_FFFF
    made = b""
    while len(made) < PASSWORD_BYTES:
        state = (state * 0x5DEECE66D + 0xB) & 0xFFFF_FFFF_FFFF
        made += (state >> 16).to_bytes(4, "little")
    return made
