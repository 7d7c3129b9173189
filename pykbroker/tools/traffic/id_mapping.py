"""The mapping from the IDs that the recorded broker assigned to those that the target broker assigns during a replay.

Clients repeat these values in later requests: producer IDs and epochs, member IDs and generations, fetch session IDs,
topic IDs and offsets (offset_mapping.py). Leader epochs are set to -1 instead, which turns off their validation.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

from pykbroker.api.security.named_resources import NO_ID
from pykbroker.tools.traffic.offset_mapping import OffsetMapping
from pykbroker.tools.traffic.redaction import walk_structs
from wire.api_keys import (
    CONSUMER_GROUP_HEARTBEAT,
    CREATE_TOPICS,
    DELETE_RECORDS,
    DESCRIBE_TOPIC_PARTITIONS,
    END_TXN,
    FETCH,
    GET_TELEMETRY_SUBSCRIPTIONS,
    INIT_PRODUCER_ID,
    JOIN_GROUP,
    LIST_OFFSETS,
    METADATA,
    OFFSET_COMMIT,
    OFFSET_FETCH,
    PRODUCE,
    SHARE_GROUP_HEARTBEAT,
    STREAMS_GROUP_HEARTBEAT,
    TXN_OFFSET_COMMIT,
)
from wire.errors import WireError
from wire.records.batch import HEADER_SIZE, iterate_batches, pack_header

GROUP_HEARTBEATS = (CONSUMER_GROUP_HEARTBEAT, SHARE_GROUP_HEARTBEAT, STREAMS_GROUP_HEARTBEAT)
OFFSETS_IN_RESPONSE = (PRODUCE, FETCH, LIST_OFFSETS, OFFSET_FETCH)
OFFSETS_IN_REQUEST = (FETCH, OFFSET_COMMIT, DELETE_RECORDS, TXN_OFFSET_COMMIT)
UUID_LENGTH = 36
MEMBER_EPOCH_FIELDS = ("generation_id", "member_epoch", "generation_id_or_member_epoch")
LEADER_EPOCH_FIELDS = ("current_leader_epoch", "last_fetched_epoch", "committed_leader_epoch")
TOPIC_NAME_FIELDS = ("name", "topic", "topic_name")


class IdMapping:
    """Learns IDs from pairs of responses, and substitutes them in recorded requests.

    Attributes:
        names: Topic names by both their recorded and their new IDs.
    """

    def __init__(self) -> None:
        self.names: dict[bytes, str] = {}
        self._offsets = OffsetMapping(self.names)
        self._topics: dict[bytes, bytes] = {}
        self._producers: dict[tuple[int, int], tuple[int, int]] = {}
        self._members: dict[str, str] = {}
        self._epochs: dict[tuple[str, str, int], int] = {}
        self._sessions: dict[tuple[int, int], int] = {}
        self._subscriptions: dict[int, int] = {}

    def learn(self, key: int, connection: int, request: Any, recorded: Any, actual: Any) -> None:
        """Learn the IDs in the recorded and the actual response to a recorded request."""
        if key in OFFSETS_IN_RESPONSE:
            self._offsets.learn(recorded, actual)
        if key in (METADATA, CREATE_TOPICS, DESCRIBE_TOPIC_PARTITIONS):
            self._learn_topics(recorded.topics, actual.topics)
        elif key in (INIT_PRODUCER_ID, END_TXN) and min(recorded.producer_id, actual.producer_id) >= 0:
            old = recorded.producer_id, recorded.producer_epoch
            self._producers[old] = actual.producer_id, actual.producer_epoch
        elif key == FETCH and recorded.session_id:
            self._sessions[connection, recorded.session_id] = actual.session_id
        elif key == GET_TELEMETRY_SUBSCRIPTIONS:
            self._topics[bytes(recorded.client_instance_id)] = bytes(actual.client_instance_id)
            self._subscriptions[recorded.subscription_id] = actual.subscription_id
        elif key == JOIN_GROUP or key in GROUP_HEARTBEATS:
            self._learn_member(key, request, recorded, actual)

    def _learn_topics(self, recorded: Iterable[Any], actual: Iterable[Any]) -> None:
        new = {row.name: bytes(row.topic_id) for row in actual}
        for row in recorded:
            old = bytes(row.topic_id)
            if row.name and old != NO_ID:
                self.names[old] = row.name
                if new.get(row.name, NO_ID) != NO_ID:
                    self._topics[old] = new[row.name]
                    self.names[new[row.name]] = row.name

    def _learn_member(self, key: int, request: Any, recorded: Any, actual: Any) -> None:
        member = recorded.member_id or request.member_id
        if recorded.member_id and actual.member_id:
            self._members[recorded.member_id] = actual.member_id
        field = "generation_id" if key == JOIN_GROUP else "member_epoch"
        old, new = getattr(recorded, field), getattr(actual, field)
        if old > 0 and new > 0:
            for member_id in ("", member):
                self._epochs[request.group_id, member_id, old] = new
        if key == JOIN_GROUP:
            for recorded_member, actual_member in zip(
                sorted_members(recorded.members), sorted_members(actual.members), strict=False
            ):
                self._members.setdefault(recorded_member.member_id, actual_member.member_id)

    def apply(self, key: int, connection: int, request: Any) -> None:
        """Replace the IDs in a recorded request, in place."""
        if key in OFFSETS_IN_REQUEST:
            self._offsets.apply(request)
        group, member = getattr(request, "group_id", ""), getattr(request, "member_id", "")
        for field in MEMBER_EPOCH_FIELDS:
            old = getattr(request, field, 0)
            new = self._epochs.get((group, member, old), self._epochs.get((group, "", old)))
            if new is not None:
                setattr(request, field, new)
        if key == FETCH:
            request.session_id = self._sessions.get((connection, request.session_id), request.session_id)
        if hasattr(request, "subscription_id"):
            request.subscription_id = self._subscriptions.get(
                request.subscription_id, request.subscription_id
            )
        for struct in walk_structs(request):
            self._apply_to_struct(struct)

    def _apply_to_struct(self, struct: Any) -> None:
        for field in ("topic_id", "client_instance_id"):
            if hasattr(struct, field):
                old = bytes(getattr(struct, field))
                setattr(struct, field, self._topics.get(old, old))
        if getattr(struct, "member_id", ""):
            struct.member_id = self._members.get(struct.member_id, struct.member_id)
        for prefix in ("", "v3_and_below_"):
            names = f"{prefix}producer_id", f"{prefix}producer_epoch"
            if hasattr(struct, names[1]):
                old_producer = getattr(struct, names[0]), getattr(struct, names[1])
                for name, value in zip(names, self._producers.get(old_producer, old_producer), strict=True):
                    setattr(struct, name, value)
        for field in LEADER_EPOCH_FIELDS:
            if hasattr(struct, field):
                setattr(struct, field, -1)
        if getattr(struct, "records", None):
            struct.records = b"".join(self._rewrite_batches(struct.records))

    def _rewrite_batches(self, records: Any) -> Iterator[bytes]:
        """Yield the record batches with their new producer IDs and epochs."""
        end = 0
        try:
            for at, header in iterate_batches(records):
                end = at + header.size
                new = self._producers.get((header.producer_id, header.producer_epoch))
                if new is None:
                    yield bytes(records[at:end])
                else:
                    body = records[at + HEADER_SIZE : end]
                    yield pack_header(header._replace(producer_id=new[0], producer_epoch=new[1]), [body])
                    yield bytes(body)
        except WireError:  # The legacy message formats have no producer ID.
            pass
        yield bytes(records[end:])

    def fill_topic_names(self, request: Any) -> None:
        """Add topic names to a request that is downgraded to a version without topic IDs. Call this before `apply`."""
        for struct in walk_structs(request):
            name = self.names.get(bytes(getattr(struct, "topic_id", NO_ID)))
            for field in TOPIC_NAME_FIELDS:
                if name and hasattr(struct, field) and not getattr(struct, field):
                    setattr(struct, field, name)


def sorted_members(members: Iterable[Any]) -> list[Any]:
    """Sort members so that those of two runs line up. A member ID is the client ID followed by a UUID."""
    return sorted(
        members,
        key=lambda row: (row.group_instance_id or "", row.member_id[:-UUID_LENGTH], bytes(row.metadata)),
    )
