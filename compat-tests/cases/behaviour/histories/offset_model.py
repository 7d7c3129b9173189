"""A model of one group's committed offsets, with two transactional producers and partly rejected requests."""

from __future__ import annotations

from itertools import count
from random import Random
from typing import Any, NamedTuple

from pykbroker_conformance.frame import Kafka, eventually, make
from pykbroker_conformance.frame.brokers import COORDINATOR_NOT_READY
from pykbroker_conformance.frame.groups import fetched
from pykbroker_conformance.frame.histories import Model, Step, expect
from pykbroker_conformance.frame.messages import error_codes
from pykbroker_conformance.frame.transactions import transactional
from wire.errors import ErrorCode
from wire.messages.delete_groups import DeleteGroupsRequest
from wire.messages.offset_commit import OffsetCommitRequest
from wire.messages.offset_delete import OffsetDeleteRequest
from wire.messages.txn_offset_commit import TxnOffsetCommitRequest

PARTITIONS = "a-0", "a-1", "b-0"
UNKNOWN_PARTITION = "a-7"
TOO_LARGE = "too large"
TOO_LARGE_CHARS = 30_000  # Far above the default of offset.metadata.max.bytes.
UNSTABLE = ErrorCode.UNSTABLE_OFFSET_COMMIT.name


class Entry(NamedTuple):
    partition: str
    offset: int
    leader_epoch: int
    metadata: str

    def __repr__(self) -> str:
        return f"<{self.partition}: offset {self.offset}, leader epoch {self.leader_epoch}, metadata {self.metadata!r}>"

    @property
    def error(self) -> ErrorCode:
        if self.partition == UNKNOWN_PARTITION:
            return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        return ErrorCode.OFFSET_METADATA_TOO_LARGE if self.metadata == TOO_LARGE else ErrorCode.NONE


class Written(NamedTuple):
    """An accepted entry. Of two for one partition, the later in the log counts, whichever transaction ends first."""

    position: int
    entry: Entry


class Offsets(Model):
    def __init__(self, kafka: Kafka) -> None:
        super().__init__(kafka)
        self.group = kafka.group()
        self.topics = {"a": kafka.topic(2), "b": kafka.topic()}
        self.producers = [transactional(kafka, timeout_ms=600_000) for _ in range(2)]
        self.committed: dict[str, Written] = {}
        self.pending: dict[int, dict[str, Written]] = {}  # By producer, while it has a transaction.
        self._positions = count()

    @classmethod
    def random_step(cls, rng: Random) -> Step:
        weights = {
            "commit": 4,
            "commit_in_transaction": 7,
            "end": 5,
            "fence": 1,
            "delete": 2,
            "delete_group": 1,
        }
        (action,) = rng.choices([*weights], [*weights.values()])
        partitions = sorted(rng.sample((*PARTITIONS, *PARTITIONS, UNKNOWN_PARTITION), rng.randint(1, 3)))
        entries = [
            Entry(name, rng.randint(0, 99), rng.choice((-1, 0)), rng.choice(("", "x", "y", "z", TOO_LARGE)))
            for name in dict.fromkeys(partitions)
        ]
        producer = rng.randint(0, 1)
        arguments: dict[str, dict[str, Any]] = {
            "commit": {"entries": entries},
            "commit_in_transaction": {"producer": producer, "entries": entries},
            "end": {"producer": producer, "committed": rng.random() < 0.7},
            "fence": {"producer": producer},
            "delete": {"partition": rng.choice(PARTITIONS)},
            "delete_group": {},
        }
        return Step(action, arguments[action])

    def commit(self, entries: list[Entry]) -> None:
        self._write(OffsetCommitRequest, {}, entries, self.committed)

    def commit_in_transaction(self, producer: int, entries: list[Entry]) -> None:
        writer = self.producers[producer]
        busy = {ErrorCode.CONCURRENT_TRANSACTIONS, *COORDINATOR_NOT_READY}
        (code,) = eventually(lambda: None if (code := writer.add_offsets(self.group)) in busy else [code])
        expect("AddOffsetsToTxn", "the error", ErrorCode(code).name, "NONE")
        identity = {
            "transactional_id": writer.transactional_id,
            "producer_id": writer.id,
            "producer_epoch": writer.epoch,
        }
        self._write(TxnOffsetCommitRequest, identity, entries, self.pending.setdefault(producer, {}))

    def _write(
        self, api: Any, fields: dict[str, Any], entries: list[Entry], target: dict[str, Written]
    ) -> None:
        topics = []
        for letter, topic in self.topics.items():
            if rows := [partition_row(entry) for entry in entries if entry.partition[0] == letter]:
                topics.append({"name": topic.name, "topic_id": topic.id, "partitions": rows})
        response = self._request(make(api, {"group_id": self.group, "topics": topics, **fields}))
        found = {name: ErrorCode(row.error_code).name for name, row in self._rows(response.topics).items()}
        expected = {entry.partition: entry.error.name for entry in entries}
        expect(api.name.removesuffix("Request"), "the error of", found, expected)
        for entry in entries:
            if not entry.error:
                target[entry.partition] = Written(next(self._positions), entry)

    def end(self, producer: int, committed: bool) -> None:
        """End the producer's transaction, if it has one."""
        if producer not in self.pending:
            return
        written = self.pending.pop(producer)
        if not committed:
            self.producers[producer].abort()
            return
        self.producers[producer].commit()
        for partition, new in written.items():
            self.committed[partition] = max(new, self.committed.get(partition, new))

    def fence(self, producer: int) -> None:
        self.producers[producer] = self.producers[producer].again(timeout_ms=600_000)
        self.pending.pop(producer, None)

    def delete(self, partition: str) -> None:
        """Delete the partition's offset, together with its pending ones."""
        topic = {
            "name": self.topics[partition[0]].name,
            "partitions": [{"partition_index": int(partition[2:])}],
        }
        request = make(OffsetDeleteRequest, {"group_id": self.group, "topics": [topic]})
        self._expect_deletion("OffsetDelete", self._request(request))
        for offsets in (self.committed, *self.pending.values()):
            offsets.pop(partition, None)

    def delete_group(self) -> None:
        self._expect_deletion("DeleteGroups", self._request(DeleteGroupsRequest(groups_names=[self.group])))
        for offsets in (self.committed, *self.pending.values()):
            offsets.clear()

    def _expect_deletion(self, api: str, response: Any) -> None:
        errors = error_codes(response)
        if not self.committed and not any(self.pending.values()):  # Such a group can expire at any time.
            errors.discard(ErrorCode.GROUP_ID_NOT_FOUND)
        expect(api, "the list of errors", [ErrorCode(code).name for code in errors], [])

    def _request(self, request: Any) -> Any:
        """Send a request until no coordinator is loading, or is just removing the expired group."""

        def final_response() -> Any:
            response = self.kafka.request(request)
            return None if error_codes(response) & COORDINATOR_NOT_READY else response

        return eventually(final_response)

    def _rows(self, topics: Any) -> dict[str, Any]:
        """Return the partitions of a response by their names in the model."""
        letters: dict[str | bytes, str] = {}
        for letter, topic in self.topics.items():
            letters |= {topic.name: letter, topic.id: letter}
        return {
            f"{letters.get(topic.name or bytes(topic.topic_id))}-{row.partition_index}": row
            for topic in topics
            for row in topic.partitions
        }

    def _fetch(self, is_listed: bool, require_stable: bool) -> dict[str, Entry | str]:
        wanted = {topic: [*range(topic.partitions)] for topic in self.topics.values()} if is_listed else None
        code, topics = fetched(self.kafka, self.group, wanted, require_stable=require_stable)
        expect("OffsetFetch", "the error", ErrorCode(code).name, "NONE")
        return {name: entry_of(name, row) for name, row in self._rows(topics).items()}

    def check_state(self) -> None:
        stored = {partition: written.entry for partition, written in self.committed.items()}
        expect(
            "OffsetFetch", "among all offsets,", self._fetch(is_listed=False, require_stable=False), stored
        )
        listed = {partition: Entry(partition, -1, -1, "") for partition in PARTITIONS} | stored
        expect("OffsetFetch", "the offset of", self._fetch(is_listed=True, require_stable=False), listed)
        unstable = {partition: UNSTABLE for offsets in self.pending.values() for partition in offsets}
        found = self._fetch(is_listed=True, require_stable=True)
        expect("OffsetFetch", "with require_stable, the offset of", found, listed | unstable)

    def close(self) -> None:
        for producer in [*self.pending]:
            self.producers[producer].end(committed=False)


def partition_row(entry: Entry) -> dict[str, Any]:
    return {
        "partition_index": int(entry.partition[2:]),
        "committed_offset": entry.offset,
        "committed_leader_epoch": entry.leader_epoch,
        "committed_metadata": "x" * TOO_LARGE_CHARS if entry.metadata == TOO_LARGE else entry.metadata,
    }


def entry_of(partition: str, row: Any) -> Entry | str:
    if row.error_code:
        return ErrorCode(row.error_code).name
    return Entry(partition, row.committed_offset, row.committed_leader_epoch, row.metadata)
