"""The in-flight batches of a share-partition. Kafka counterpart: InFlightBatch."""

from __future__ import annotations

from typing import NamedTuple

from pykbroker.core.share_state.records import ACKNOWLEDGED, ACQUIRED, ARCHIVED, AVAILABLE

DONE = (ACKNOWLEDGED, ARCHIVED)
NOBODY = ""


class Handed(NamedTuple):
    """A range of records that a member has acquired. The delivery count includes this delivery."""

    first: int
    last: int
    deliveries: int


class Run:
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
        "member_id",
        "pending",
        "size",
        "state",
        "until_ms",
    )

    def __init__(self, first: int, last: int, state: int = AVAILABLE, deliveries: int = 0) -> None:
        self.first, self.last = first, last
        self.state, self.deliveries = state, deliveries
        self.member_id, self.until_ms = NOBODY, 0
        self.size = last - first + 1
        self.pending: tuple[int, int] | None = None
        self.is_rejected = False

    def hold(self, member_id: str, until_ms: int) -> Handed:
        self.state, self.member_id, self.until_ms = ACQUIRED, member_id, until_ms
        self.deliveries += 1
        return Handed(self.first, self.last, self.deliveries)

    def settle(self, state: int, deliveries: int) -> None:
        self.state, self.deliveries = state, deliveries
        self.member_id, self.until_ms, self.pending = NOBODY, 0, None

    @property
    def is_free(self) -> bool:
        return self.state == AVAILABLE and self.pending is None

    @property
    def is_done(self) -> bool:
        return self.state in DONE

    def cut(self, offset: int) -> Run:
        """End this batch before `offset`, and return the rest as a new batch."""
        rest = Run(offset, self.last, self.state, self.deliveries)
        rest.member_id, rest.until_ms, rest.pending = self.member_id, self.until_ms, self.pending
        rest.size, rest.is_rejected = self.size, self.is_rejected
        self.last = offset - 1
        return rest

    def continues(self, other: Run) -> bool:
        if self.pending is not None or other.pending is not None or self.state != other.state:
            return False
        return self.is_done or (
            self.state == AVAILABLE and (self.deliveries, self.size) == (other.deliveries, other.size)
        )
