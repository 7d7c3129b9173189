"""A model of the delivery of one partition's records to two members of a share group (KIP-932).

The broker chooses which available records a fetch acquires, so the model checks its choice and then adopts it.
"""

from __future__ import annotations

from dataclasses import dataclass
from itertools import cycle
from random import Random
from typing import Any

from pykbroker_conformance.frame import (
    Kafka,
    eventually,
    records_in,
)
from pykbroker_conformance.frame.histories import Model, Step, expect
from pykbroker_conformance.frame.share_groups import (
    ACCEPT,
    CLOSE,
    OPEN,
    REJECT,
    RELEASE,
    Acknowledgement,
    acquired,
    partition_of,
    share_group,
    sharing,
)
from wire.errors import ErrorCode
from wire.messages.share_acknowledge import ShareAcknowledgeRequest
from wire.messages.share_fetch import ShareFetchRequest

TYPES = {"accept": ACCEPT, "release": RELEASE, "reject": REJECT}
FIRST_STRICT_FETCH = 2
DEFAULT_DELIVERY_LIMIT = 5


@dataclass
class Delivery:
    """The state of a record that is not yet accepted, rejected or out of attempts."""

    count: int = 0
    holder: int | None = None


class ShareDelivery(Model):
    def __init__(self, kafka: Kafka) -> None:
        super().__init__(kafka)
        self.topic = kafka.topic(replicas=min(3, len(kafka.nodes)))
        self.group = share_group(kafka)
        self.members = [sharing(kafka, self.topic, group=self.group) for _ in range(2)]
        self.limit = int(
            kafka.broker_info.setting("group.share.delivery.count.limit") or DEFAULT_DELIVERY_LIMIT
        )
        self.unfinished: dict[int, Delivery] = {}
        self.end = 0
        self.produce(4)

    @classmethod
    def random_step(cls, rng: Random) -> Step:
        member = {"member": rng.randrange(2)}
        types = rng.choices([*TYPES, "keep"], weights=(2, 6, 1, 1), k=rng.randint(1, 3))
        steps = [
            Step("produce", {"count": rng.randint(1, 4)}),
            Step("fetch", member | {"max_records": rng.choice((1, 3, 500)), "is_strict": rng.random() < 0.5}),
            Step("acknowledge", member | {"types": types}),
            Step("acknowledge_foreign_record", member),
            Step("close_session", member),
        ]
        return rng.choices(steps, weights=(2, 7, 6, 1, 1))[0]

    # --- steps

    def produce(self, count: int) -> None:
        offsets = range(self.end, self.end + count)
        result = self.kafka.produce(self.topic, *(b"%d" % offset for offset in offsets))
        expect("Produce", "the base offset", result.base_offset, self.end)
        self.unfinished.update({offset: Delivery() for offset in offsets})
        self.end += count

    def fetch(self, member: int, max_records: int = 500, is_strict: bool = False) -> None:
        is_strict = is_strict and self.kafka.version(ShareFetchRequest) >= FIRST_STRICT_FETCH
        options = {
            "max_records": max_records,
            "batch_size": max_records,
            "share_acquire_mode": int(is_strict),
        }

        def acquire() -> Any:
            row = partition_of(self.members[member].fetch(self.topic, **options))
            expect("ShareFetch", "whether it acquires an available record", bool(row and acquired(row)), True)
            return row

        if self._held_by(None):
            row = eventually(acquire, self.settle_timeout_s)
        else:
            row = partition_of(self.members[member].fetch(self.topic, max_wait_ms=10, **options))
        count = self._adopt(member, row) if row else 0
        if is_strict:
            expect("ShareFetch", "the number of records above max_records", max(0, count - max_records), 0)

    def _adopt(self, member: int, row: Any) -> int:
        """Check and record the acquired records, and return their number."""
        values = {record.offset: record.value for record in records_in(row.records)}
        counts = [
            (offset, count) for first, last, count in acquired(row) for offset in range(first, last + 1)
        ]
        for offset, count in counts:
            expect(
                "ShareFetch",
                f"whether acquired offset {offset} was available",
                offset in self._held_by(None),
                True,
            )
            expect(
                "ShareFetch",
                f"the delivery count of offset {offset}",
                count,
                self.unfinished[offset].count + 1,
            )
            expect("ShareFetch", f"the value at offset {offset}", values.get(offset), b"%d" % offset)
            self.unfinished[offset] = Delivery(count, member)
        return len(counts)

    def acknowledge(self, member: int, types: list[str]) -> None:
        """Apply the types in turn to the member's records."""
        pairs = zip(self._held_by(member), cycle(types))
        chosen = {offset: TYPES[name] for offset, name in pairs if name != "keep"}
        if not chosen:
            return
        self._send(member, _batches(chosen), ErrorCode.NONE)
        for offset, kind in chosen.items():
            if kind == RELEASE:
                self._release(offset)
            else:
                del self.unfinished[offset]

    def acknowledge_foreign_record(self, member: int) -> None:
        foreign = self._held_by(1 - member)
        if foreign and self.members[member].session != OPEN:
            self._send(member, [(foreign[0], foreign[0], ACCEPT)], ErrorCode.INVALID_RECORD_STATE)

    def close_session(self, member: int) -> None:
        if self.members[member].session == OPEN:
            return
        request = ShareAcknowledgeRequest(
            group_id=self.group, member_id=self.members[member].id, share_session_epoch=CLOSE
        )
        response = self.kafka.request(request, to=self.kafka.leader(self.topic))
        self.members[member].session = OPEN
        expect("ShareAcknowledge", "the error", response.error_code, 0)
        for offset in self._held_by(member):
            self._release(offset)

    def finish(self) -> None:
        """Accept everything, which shows that no record was lost."""
        self.produce(1)
        self.acknowledge(1, ["accept"])
        while self.unfinished:
            self.fetch(0)
            self.acknowledge(0, ["accept"])

    # --- state

    def _send(self, member: int, batches: list[Acknowledgement], error: ErrorCode) -> None:
        response = self.members[member].acknowledge(self.topic, *batches)
        expect(
            "ShareAcknowledge", "the error", response.error_code or partition_of(response).error_code, error
        )

    def _held_by(self, member: int | None) -> list[int]:
        return [offset for offset, delivery in self.unfinished.items() if delivery.holder == member]

    def _release(self, offset: int) -> None:
        self.unfinished[offset].holder = None
        if self.unfinished[offset].count >= self.limit:
            del self.unfinished[offset]

    def check_state(self) -> None:
        """Do nothing, because only a fetch shows the state of a record."""

    def close(self) -> None:
        for member in self.members:
            member.leave()


def _batches(types: dict[int, int]) -> list[Acknowledgement]:
    """Join adjacent offsets, with a single type if they all have the same one, as the Java client does."""
    runs: list[list[int]] = []
    for offset in types:
        if offset - 1 not in types:
            runs.append([])
        runs[-1].append(offset)
    batches: list[Acknowledgement] = []
    for run in runs:
        kinds = [types[offset] for offset in run]
        batches.append((run[0], run[-1], kinds[0] if len(set(kinds)) == 1 else kinds))
    return batches
