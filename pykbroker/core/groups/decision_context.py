"""The context that is passed through one decision of the group coordinator."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from pykbroker.core.coordinator_machine import Decision, Timer
from pykbroker.core.groups.commands import SessionExpired
from pykbroker.core.groups.records import EncodedRecord, GroupRecord, OffsetRecord, PartRecord, Record, encode
from pykbroker.core.groups.rules import GroupRules
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.records.batch import HEADER_SIZE
from wire.records.record import record_size

if TYPE_CHECKING:
    from pykbroker.core.groups.group import Group

SESSION = "session"  # The kind of a member's session timer.
SESSION_GRACE_MS = 1_000  # Enough to read the heartbeats that have arrived while the broker was blocked.


class DecisionContext(NamedTuple):
    """The settings, the current time, and the decision being built (`out`)."""

    rules: GroupRules
    now_ms: int
    out: Decision[Record]

    def rollback(self, records: int = 0, timers: int = 0) -> None:
        """Discard the decision, except for its replies and the given number of leading records and timers."""
        del self.out.records[records:], self.out.timers[timers:]
        self.out.log_messages.clear()
        self.out.effects.clear()

    def encode_if_fits(
        self, record: OffsetRecord | GroupRecord | PartRecord, group: Group | None = None
    ) -> EncodedRecord | None:
        """Encode a record, or return None if it does not fit into a batch."""
        key, value = encode(record, self.rules.offset_value_version)
        size = HEADER_SIZE + record_size(0, len(key), -1 if value is None else len(value))
        return EncodedRecord(record, key, value, group) if size <= self.rules.max_batch_bytes() else None

    def encode_records(self, group: Group | None = None) -> None:
        """Encode all records in place. An offloaded decision passes its updated copy as `group`.

        Like Kafka, raise UNKNOWN_SERVER_ERROR if a record does not fit into a batch.
        """
        records = self.out.records
        for index, record in enumerate(records):
            written = record if isinstance(record, EncodedRecord) else self.encode_if_fits(record, group)
            if written is None:
                raise ApiError(
                    ErrorCode.UNKNOWN_SERVER_ERROR,
                    "the member's record is larger than max.message.bytes; subscribe to fewer topics",
                )
            records[index] = written


def session_timer(group_id: str, member_id: str, timeout_ms: int) -> Timer:
    expired = SessionExpired(group_id, member_id)
    return Timer((SESSION, group_id, member_id), timeout_ms, expired, SESSION_GRACE_MS)
