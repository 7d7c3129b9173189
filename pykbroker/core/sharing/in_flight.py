"""The in-flight batches of a share-partition. Kafka counterpart: InFlightBatch."""

from __future__ import annotations

from typing import NamedTuple

from pykbroker.core.share_state.records import ACKNOWLEDGED, ACQUIRED, ARCHIVED, AVAILABLE

TERMINAL_STATES = (ACKNOWLEDGED, ARCHIVED)
NO_MEMBER = ""


class AcquiredRecords(NamedTuple):
    """A range of records that a member has acquired. The delivery count includes this delivery."""

    first: int
    last: int
    deliveries: int


class InFlightBatch:
    """A range of offsets with the same delivery state.

    Attributes:
        member_id, lock_expiry_ms: The owner and the expiry of the acquisition lock.
        size: The number of offsets before any split.
        pending: The state and delivery count that are being stored.
    """

    __slots__ = (
        "deliveries",
        "first",
        "is_rejected",
        "last",
        "lock_expiry_ms",
        "member_id",
        "pending",
        "size",
        "state",
    )

    def __init__(self, first: int, last: int, state: int = AVAILABLE, deliveries: int = 0) -> None:
        self.first = first
        self.last = last
        self.state = state
        self.deliveries = deliveries
        self.member_id = NO_MEMBER
        self.lock_expiry_ms = 0
        self.size = last - first + 1
        self.pending: tuple[int, int] | None = None
        self.is_rejected = False

    def acquire(self, member_id: str, lock_expiry_ms: int) -> AcquiredRecords:
        self.state = ACQUIRED
        self.member_id = member_id
        self.lock_expiry_ms = lock_expiry_ms
        self.deliveries += 1
        return AcquiredRecords(self.first, self.last, self.deliveries)

    def set_state(self, state: int, deliveries: int) -> None:
        self.state = state
        self.deliveries = deliveries
        self.member_id = NO_MEMBER
        self.lock_expiry_ms = 0
        self.pending = None

    @property
    def is_available(self) -> bool:
        return self.state == AVAILABLE and self.pending is None

    @property
    def is_complete(self) -> bool:
        return self.state in TERMINAL_STATES

    def split_at(self, offset: int) -> InFlightBatch:
        """End this batch before `offset`, and return the rest as a new batch."""
        rest = InFlightBatch(offset, self.last, self.state, self.deliveries)
        rest.member_id = self.member_id
        rest.lock_expiry_ms = self.lock_expiry_ms
        rest.pending = self.pending
        rest.size = self.size
        rest.is_rejected = self.is_rejected
        self.last = offset - 1
        return rest

    def can_merge(self, other: InFlightBatch) -> bool:
        if self.pending is not None or other.pending is not None or self.state != other.state:
            return False
        return self.is_complete or (
            self.state == AVAILABLE and (self.deliveries, self.size) == (other.deliveries, other.size)
        )
